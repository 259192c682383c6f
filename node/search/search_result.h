/* search_result.h - the result of a query command, from the selection in each shard to the reply.
 *
 * In a whole database: open, select, finish, search_load_row(), reply. In a split one, each shard selects and
 * encodes; the coordinator merges and finishes, fetches the fields that its page lacks (search_page.h), and replies.
 * An export continues differently after the selection or the merge (search_export.h).
 *
 *   encoded   groups (aggregate_groups.h), keys (search_keys.h), or rows (search_rows.h)
 *             for FT.HYBRID: the sized rows of SEARCH, and then those of VSIM */
#ifndef KV_SEARCH_SEARCH_RESULT_H
#define KV_SEARCH_SEARCH_RESULT_H

#include "node/search/search.h"

struct search_result {
    struct search *search;
    struct search_rows rows;
    struct search_rows text,
        nearest; /* The subqueries of FT.HYBRID, from which the rows are fused. */
    /* These replace the rows of an export (search_export.h); otherwise NULL. */
    struct search_keys *keys;
    uint64_t opened_ns;  /* Only for FT.HYBRID. */
    uint64_t earlier_ms; /* How long the command had run by then. */
};

void search_result_open(struct search_result *result, struct search *search);
/* As search_select(). */
void search_result_select(struct search_result *result, const uint64_t *statistics);

/* Also loads the fields of the rows, if they are few. Returns false if the coordinator may have to fetch some. */
bool search_result_encode(struct search_result *result, struct buf *out);
/* Adds the result of @shard, and borrows from @bytes. Ends the task if they are malformed. */
void search_result_merge(struct search_result *result, uint64_t shard, struct slice bytes);

/* Leaves the rows of the page. */
void search_result_finish(struct search_result *result);

/* The execution time that FT.HYBRID reports. */
double search_result_elapsed_ms(const struct search_result *result);

/* ---- search_reply.c -------------------------------------------------------------------------- */

/* Appends what precedes the @count rows of FT.AGGREGATE, and one such row. */
void search_reply_put_begin(uint64_t total, uint64_t count, struct buf *out, int protocol);
void search_reply_put_row(const struct search_rows *rows, const struct aggregate_row *row,
                          struct buf *out, int protocol);
/* Appends the reply to the client's @command. Nothing may pause or restart the task afterwards. */
void search_result_reply(const struct search_result *result, struct eval *command, struct buf *out);

#endif
