/* search_rows.h - the best rows of a search: selected in one shard, sent to another, and merged.
 *
 * Ties are broken by the key, so the result does not depend on the order in which rows are offered. All functions use
 * the task of rows.eval.
 *
 *   rows     u64 total   row...
 *   row      sized key   double score   double distance   sort cell (cell_codec.h)   sized fields   u8 has_fields
 *   fields   in a pipeline, a cell for each column that is read from the key; then sized names and values
 *   null     u32 SEARCH_ROWS_NULL in place of a sized value, only for RETURN
 *
 * In release 0.4, a row lacks its last byte, and all its fields are names and values. */
#ifndef KV_SEARCH_SEARCH_ROWS_H
#define KV_SEARCH_SEARCH_ROWS_H

#include <math.h>

#include "node/search/reusable.h"
#include "node/search/search_request.h"

#define SEARCH_ROWS_MALFORMED_TEXT "ERR another shard has sent a malformed search result"
#define SEARCH_ROWS_NULL UINT32_MAX

struct search_row {
    struct slice key;
    double score;
    double distance;  /* NaN: it has none. */
    struct cell sort; /* In a fused row of FT.HYBRID, the score of SEARCH. */
    struct reusable sort_memory;
    struct slice fields;
    bool has_fields;
    uint8_t shard; /* That has sent it. */
    /* Only in the shard that has the key. */
    const struct search_document *document;
};

struct search_rows {
    struct eval *eval;
    const struct search_request *request;
    /* At first a heap of the best rows, with the worst on top. For KNN, these are the nearest, whatever SORTBY says. */
    struct buf *buf;
    struct search_row *rows;
    uint64_t count, capacity;
    uint64_t total; /* All matches. */
    /* For the head of a pipeline. */
    struct cell *cells; /* Of the current match. */
    struct buf *scratch;
    struct aggregate_groups *groups; /* These replace the rows, unless they are NULL. */
    struct search_keys *keys;        /* Likewise (search_keys.h). */
};

void search_rows_open(struct search_rows *rows, struct eval *eval,
                      const struct search_request *request);
/* Counts @row as a match, and keeps a copy of it and its sort value if it is among the best. */
void search_rows_offer(struct search_rows *rows, const struct search_row *row);
/* False if no row at @distance can be among the nearest. */
static inline bool search_rows_may_be_near(const struct search_rows *rows, double distance)
{
    return rows->count < rows->capacity || (rows->count > 0 && distance <= rows->rows[0].distance);
}
/* A row with a lower score is only counted. */
static inline double search_rows_score_min(const struct search_rows *rows)
{
    const struct search_request *request = rows->request;
    if (request->runs_head || request->query.vector != NULL || rows->count < rows->capacity)
        return 0;
    if (rows->capacity == 0) return INFINITY;
    return request->is_sorted ? 0 : rows->rows[0].score;
}

void search_rows_put_row(const struct search_rows *rows, const struct search_row *row,
                         struct buf *out);
struct search_row search_rows_read_row(const struct search_rows *rows, uint64_t shard,
                                       struct reader *reader);
/* Consumes the next value of a row's @fields if it is null. */
bool search_rows_take_null(struct reader *fields);
void search_rows_encode(const struct search_rows *rows, struct buf *out);
/* Adds the rows of @shard, and borrows from @bytes. False if they are malformed. */
bool search_rows_merge(struct search_rows *rows, uint64_t shard, struct slice bytes);

/* Sorts the rows, and leaves those that LIMIT selects. */
void search_rows_finish(struct search_rows *rows);

#endif
