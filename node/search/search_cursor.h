/* search_cursor.h - the cursors of FT.AGGREGATE: the rows that the client has yet to read, or for a large export
 * (search_export.h) only their keys.
 *
 * A cursor is in the memory of the core that built the reply. In a cluster with several shards, its id names that core,
 * and any router reaches it over the bus. Other clusters have no bus, so the leader keeps all cursors.
 *
 *   id   bits 0-5 shard   6-10 position of the node in the shard map   11-52 random */
#ifndef KV_SEARCH_SEARCH_CURSOR_H
#define KV_SEARCH_SEARCH_CURSOR_H

#include "node/search/arguments.h"
#include "node/search/search_batch.h"

#define SEARCH_CURSORS_MAX 1024u /* In one core. A user may have half of them. */
#define SEARCH_CURSOR_ID_AT 3u   /* Among the arguments of FT.CURSOR. */
#define SEARCH_CURSOR_LOST_TEXT "Cursor not found"

struct core;
struct eval;

struct search_cursor_options {
    bool is_requested;
    uint64_t batch_count, idle_ms; /* 0: not given. */
};

struct search_cursor_result {
    uint64_t total;
    struct slice rows; /* One RESP value each. */
    /* Unless there are no keys, the rows are only those of the first keys. */
    struct search_batch_keys keys;
    struct slice definition; /* After the command's rules (search_rules.h). */
};

/* The FT.AGGREGATE that has opened a cursor. */
struct search_cursor_command {
    struct slice args; /* Sized. */
    uint32_t count;
};

/* Reads the options that follow WITHCURSOR, or the id in FT.CURSOR READ. */
bool search_cursor_parse(struct arguments *arguments, struct search_cursor_options *options);
/* Call before the search. Ends the task, and has its command forwarded, if this replica cannot keep the cursor. */
void search_cursor_prepare(struct eval *eval, const struct search_cursor_options *options);
/* The size of the unread rows that one user may have in the core of @shard. */
uint64_t search_cursor_size_max(const struct shard *shard);
/* The size of the first batch of @rows. */
uint64_t search_cursor_first_size(const struct search_cursor_options *options, struct slice rows);
/* Appends the first batch of @result to @out, and keeps the other rows or keys. @command is the client's, and @task
 * the one that may pause or fail. Call this last: if the task then restarts, the cursor stays until it expires. */
void search_cursor_open(struct eval *task, const struct eval *command,
                        const struct search_cursor_options *options,
                        struct search_cursor_result result, struct buf *out);

/* Finds the core that has the cursor @id. False if there is none, or the cluster has no shard map. */
bool search_cursor_locate(const struct core *core, uint64_t id, uint64_t *node, uint8_t *shard);
/* These reply to FT.CURSOR. The @options stay in force for later batches. The first returns false, and does not
 * reply, if the batch must be loaded. */
bool search_cursor_read(struct eval *eval, uint64_t id,
                        const struct search_cursor_options *options);
void search_cursor_delete(struct eval *eval, uint64_t id);

/* These two require that search_cursor_read() has just returned false. The first appends the sized definition of the
 * index and the request for the batch (search_batch.h). Its result borrows from the cursor. */
struct search_cursor_command search_cursor_put_plan(const struct eval *eval, uint64_t id,
                                                    uint32_t shard_count, struct buf *out);
/* Replies with the batch from the @replies of the shards. False, without a reply, if they lack its first key. */
bool search_cursor_put_batch(struct eval *eval, uint64_t id, const struct slice *replies,
                             uint32_t count);

/* Frees the cursors that have been idle for too long. */
void search_cursor_tick(struct core *core);
void search_cursor_close_all(struct core *core);

#endif
