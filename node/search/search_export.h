/* search_export.h - an FT.AGGREGATE with a cursor and without GROUPBY, whose rows may be larger than memory.
 *
 * The search selects only keys (search_keys.h). It then loads their rows in rounds (search_batch.h), from the state
 * that it has searched, until they are complete or exceed what a cursor may keep. In the second case, the cursor keeps
 * the keys, and loads each later batch when it is read.
 *
 * In a whole database: choose, select (search_result.h), begin; put_request, load and receive while it needs rows;
 * reply. In a split one, the shards select and load, and the coordinator does the rest. */
#ifndef KV_SEARCH_SEARCH_EXPORT_H
#define KV_SEARCH_SEARCH_EXPORT_H

#include "node/search/search_result.h"

/* Added to the step of a request to a shard, if the coordinator has called search_export_choose(). */
#define SEARCH_EXPORT_STEP_FLAG 128u

/* All progress is in `state`, so that another task can continue with the same request. A task that restarts may
 * repeat any call but search_export_receive(). */
struct search_export {
    const struct search_result *result;
    struct buf *state;
};

/* False while a replica of @shard may run release 0.5, and so could not load a batch for another core. */
bool search_export_is_supported(const struct shard *shard);
/* Call before search_result_open(). Sets request.is_export if the request is one. */
void search_export_choose(struct search_request *request);

/* Call instead of search_result_finish(). */
void search_export_begin(const struct search_export *export);
bool search_export_needs_rows(const struct search_export *export);
/* Replaces the contents of @out with the next request for all @shard_count shards. */
void search_export_put_request(const struct search_export *export, uint32_t shard_count,
                               int protocol, struct buf *out);
/* Takes the @replies of all shards. Ends the task if they lack the next row. */
void search_export_receive(const struct search_export *export, const struct slice *replies,
                           uint32_t count);
/* As search_result_reply(). */
void search_export_reply(const struct search_export *export, const struct eval *command,
                         struct buf *out);

/* ---- search_export_load.c: in a shard. Malformed requests end the task ------------------------- */

/* Visits the keys of a request that this shard owns. */
struct search_export_walk {
    struct search *search;
    struct search_batch_request request;
    struct pair_reader reader;
    uint64_t next_number;
    struct search_row row; /* Of the key before that one, without fields. */
};

struct search_export_walk search_export_walk(struct search *search, struct slice request);
bool search_export_next(struct search_export_walk *walk);

/* Appends the reply to @request, whose keys must not have changed since their selection. Requires search_acquire(). */
void search_export_load(struct search *search, struct slice request, struct buf *out);
/* The same for a later batch, which has the keys as they are now. It needs no index: this parses the @args of
 * FT.AGGREGATE with the definition in @plan (search_cursor_put_plan()). */
void search_export_load_current(struct search *search, struct slice plan, const struct slice *args,
                                uint32_t count, struct buf *out);

#endif
