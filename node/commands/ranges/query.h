/* query.h - reads that take more than one turn: ranges, histories, values of old revisions, large collections.
 *
 * Such a command stays at the head of its connection while it is carried out, on the node that was asked, from that
 * node's own applied keys (node/replication/readindex.h). It sees one revision, however long it takes
 * (storage/store_past.h). It works in slices, whose sum in one turn is bounded for all connections together, and its
 * reply leaves while it is made: first a range is counted, then its elements follow as fast as the client takes them.
 * So neither the size of a range nor a slow client costs memory.
 *
 * A follower that lags forwards the command instead (readindex_defer_to_leader()). The leader then builds the whole
 * reply before it sends it, and only one large one at a time.
 *
 * Whoever reads a range in pages asks for the next one at the revision of the first, from the key behind the last. The
 * keys of a page are kept for some seconds for that, so that they need not be found in the log again.
 *
 * A query waits while its range has a key of a large transaction (storage/prewrite.h) that is committed at the
 * query's revision but not yet rolled forward on this node.
 *
 * What is asked for can go while it is being told (a client so slow that retention and compaction overtake it, a base
 * that is received, FLUSHALL). The first 64 KiB of a reply are held back, so a short query then restarts, or fails as a
 * whole if it names its revision. A longer reply keeps the length in its header: the error COMPACTED replaces the first
 * missing element, and null the others. If a value is unreadable, which it may not be on another node, the connection
 * is closed. */
#ifndef KV_COMMANDS_RANGES_QUERY_H
#define KV_COMMANDS_RANGES_QUERY_H

#include <stdint.h>

#include "storage/base/bytes.h"

struct command;
struct core;
struct eval;
struct session;
struct shard;
struct query;

#define QUERY_SLICE_MIN 100 /* Smallest share of WORK_QUERY_UNITS for one connection. */

#define QUERY_PAGES_MAX 8u
#define QUERY_PAGE_MS 5000u

/* What KV.RANGE is asked for beside its range. */
struct query_options {
    uint64_t limit;     /* UINT64_MAX: none */
    uint64_t at;        /* The revision that is shown, */
    bool has_at;        /* if there is one. */
    uint32_t token_arg; /* The argument with a revision token (token.h) instead; 0: none. */
    bool is_reverse;
    bool keys_only;
    bool count_only;
    bool tells_revision;
    bool has_time;   /* KV.HISTORY WITHTIME or WITHCOMMIT */
    bool has_commit; /* KV.HISTORY WITHCOMMIT */
};
struct queries {
    uint32_t count;            /* Read commands that are executing in slices. */
    const struct query *large; /* The only forwarded one whose reply may grow large; NULL: none. */
    struct query *pages[QUERY_PAGES_MAX]; /* Resumable range scans, or NULL. */
};

/* Reads them. Those that a transaction cannot serve are refused if @is_part of one. False: an error was replied. */
bool query_read_options(struct eval *eval, bool is_part, struct query_options *options);

/* The command is executed in slices, as it is called. */
bool query_takes(const struct session *session, const struct command *command,
                 const struct slice *args, uint32_t count);
/* KV.GET found a collection stored as subkeys: the command waits, and runs in slices from now on. */
void query_take_over(struct eval *eval);
/* Goes on with the head command of @session. True: it is answered. */
bool query_run(struct shard *shard, struct session *session, const struct command *command,
               const struct slice *args, uint32_t count);
/* Its client has gone. */
void query_drop(struct session *session);
/* Lets go of pages that nobody went on with; @is_all: of all. */
void query_tick(struct core *core, bool is_all);
/* Part of the reply to its head command has been sent. */
bool query_has_begun(const struct session *session);

#endif
