/* search.h - executes a search on the keys of one shard, at one point of its log. Runs in a task on any replica.
 *
 * A short search runs within one iteration, on the applied keys and a current index (indexer.h). A long one becomes a
 * job with a snapshot (node/engine/jobs/job_snapshot.h), and never stops the indexer: it only holds the history. A
 * job without a snapshot locks the database instead. A search skips the keys that have expired, that belong to another
 * shard, or that its user may not read.
 *
 *   search.c        the selection of rows
 *   search_open.c   the definition
 *   search_access.c access to an index
 *   search_load.c   the fields of rows
 *   search_info.c   FT.INFO */
#ifndef KV_SEARCH_SEARCH_H
#define KV_SEARCH_SEARCH_H

#include "node/search/indexer.h"
#include "node/search/search_match.h"
#include "node/search/search_rows.h"

struct search {
    struct eval *eval; /* Its task has the memory. */
    struct document_context context;
    struct slice key; /* Of the definition. */
    struct slice definition;
    struct search_rules
        rules; /* Unless a coordinator has sent them, search_parse() takes this shard's. */
    /* Empty unless a coordinator of release 0.4 has sent the name of a restricted user instead of its rules. */
    struct slice legacy_user;
    uint32_t place; /* Of the client's command, for user_has_command(). */
    struct search_request request;
    /* The first fields of the schema, which include all that it needs from the index. search_parse() sets this. */
    uint32_t field_count;
    struct indexer_index *index;
    uint64_t position; /* In its history: the state that is searched. */
    /* For a part of a search across shards, which has awaited the intents that matter. */
    bool is_validated;
    bool has_floor;
    uint64_t earlier_ms; /* Of its timeout, what the earlier rounds have used. */
    struct moment floor_time;
    bool
        has_expired_match; /* search_select() has met a document that has expired since that time. */
    struct buf *scratch;
    char error[ARGUMENTS_ERROR_SIZE];
};

/* For a search whose definition the caller sets. */
void search_init(struct search *search, struct eval *eval);
void search_describe_missing(struct slice name, char error[ARGUMENTS_ERROR_SIZE]);
/* Copies the definition of the index @name in @database. False: search.error has the reply. */
bool search_open(struct search *search, struct eval *eval, uint8_t database, struct slice name);
/* Parses the @args of a query command. Errors as search_open(). */
bool search_parse(struct search *search, const struct slice *args, uint32_t count);

/* On a follower, ends the task, and has its command forwarded. */
void search_require_leader(struct eval *eval);
/* Call before search_acquire() to search the snapshot of a cut. False if there is none at @revision. */
bool search_open_cut(struct search *search, uint64_t revision);
/* False while the index lacks documents or fields that @search needs. Ends the task if the index is stalled. */
bool search_is_built(const struct search *search);
/* These wait, and end the task if the index is stalled or is replaced meanwhile. The first takes no lock, and waits
 * only until the index is built. The second sets search.index, until search_release(). */
void search_await_build(struct search *search);
void search_acquire(struct search *search);
void search_release(struct search *search);
/* Keeps the history of search.index from @position on, until search_release(). */
void search_hold(const struct search *search, uint64_t position);
/* The first revision at which @index has all that the parsed search needs. */
uint64_t search_first_revision(const struct search *search, const struct indexer_index *index);
/* The timeout of the parsed search; 0: none. */
uint64_t search_time_limit_ms(const struct search *search);
/* Starts or resumes its timer (node/engine/jobs/task_timer.h). search_acquire() calls this. */
void search_start_timer(const struct search *search);
/* Pauses the timer for the build of the index, unless the client has given a TIMEOUT: programs wait for a build by
 * searching. */
void search_exclude_build(const struct search *search);
/* Sets search.index once it has followed the writes applied so far, or at once in its first build or a stall. */
void search_await_writes(struct search *search);

/* Adds this shard's @statistics (search_match.h). */
void search_count(struct search *search, uint64_t *statistics);
/* True if a matching document may have changed since the floor with @revision and @time. */
bool search_has_changed(struct search *search, uint64_t revision, struct moment time);
/* Offers @rows all matches of their query. Without @statistics, this shard's apply. */
void search_select(struct search *search, const uint64_t *statistics, struct search_rows *rows);
/* Deletes the keys of all documents. Requires a write set. */
void search_delete_documents(struct search *search);

/* ---- search_load.c --------------------------------------------------------------------------- */

/* Reads what the match @row is filtered, sorted or grouped by, and offers it to @rows. */
void search_load_match(struct search *search, struct search_rows *rows, struct search_row *row);
/* Sets the fields of @row. */
void search_load_row(struct search *search, struct search_row *row);
/* Returns the inputs of the pipeline from a @row with its fields. Ends the task if those are malformed. */
struct aggregate_row search_load_inputs(const struct search_rows *rows,
                                        const struct search_row *row);

/* ---- search_info.c --------------------------------------------------------------------------- */

/* Returns how many of indexer_index.expected_count keys the build has covered. */
uint64_t search_info_indexed_count(const struct indexer_index *index);
/* Appends the state of search.index in this shard. */
void search_info_encode(const struct search *search, struct buf *out);
/* Appends the reply of FT.INFO, for the @states of one or more shards. Errors as search_open(). */
bool search_info_reply(struct search *search, struct slice states, struct buf *out, int protocol);

#endif
