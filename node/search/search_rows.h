/* search_rows.h - the best rows of a search: selected in one shard, sent to another, merged, and replied.
 *
 * Ties are broken by the key, so the result does not depend on the order in which rows are offered. All functions use
 * the task of rows.eval. */
#ifndef KV_SEARCH_SEARCH_ROWS_H
#define KV_SEARCH_SEARCH_ROWS_H

#include "node/search/search_request.h"

#define SEARCH_ROWS_MALFORMED_TEXT "ERR another shard has sent a malformed search result"

struct search_row {
    struct slice key;
    double score;
    double distance; /* NaN: it has none. */
    struct cell sort;
    struct slice fields; /* Sized names and values. */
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
};

void search_rows_open(struct search_rows *rows, struct eval *eval,
                      const struct search_request *request);
/* Counts @row as a match, and keeps a copy if it is among the best. */
void search_rows_offer(struct search_rows *rows, const struct search_row *row);
/* False if no row at @distance can be among the nearest. */
static inline bool search_rows_may_be_near(const struct search_rows *rows, double distance)
{
    return rows->count < rows->capacity || (rows->count > 0 && distance <= rows->rows[0].distance);
}

/* Appends the total and the rows. */
void search_rows_encode(const struct search_rows *rows, struct buf *out);
/* Adds those of another shard, and borrows from @bytes. False if they are malformed. */
bool search_rows_merge(struct search_rows *rows, struct slice bytes);

/* Sorts the rows, and leaves those that LIMIT selects. */
void search_rows_finish(struct search_rows *rows);
/* Appends the reply of the command, once the rows have their fields. */
void search_rows_reply(const struct search_rows *rows, struct buf *out, int protocol);

#endif
