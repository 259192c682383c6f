/* planner_inner.h - internals shared by the source files of planner.h.
 *
 *   planner.c            chooses the plan of a part; calls and their replies
 *   planner_txn.c        WATCH, EXEC and KV.TXN
 *   planner_keys.c       commands that treat each key separately
 *   planner_fetch.c     commands that compute their result from copies of keys
 *   planner_json.c       JSON.MSET
 *   planner_pop.c        pops and stream reads, which may block
 *   planner_keyspace.c   commands on whole databases
 *   planner_search.c     searches */
#ifndef KV_TRANSACTIONS_PLANNER_PLANNER_INNER_H
#define KV_TRANSACTIONS_PLANNER_PLANNER_INNER_H

#include "node/engine/blocking.h"
#include "node/engine/jobs/task_run.h"
#include "node/runtime/reply_scan.h"
#include "node/transactions/eval_job.h"
#include "node/transactions/planner/planner.h"
#include "node/transactions/twopc/coordinator.h"

struct planner_key {
    uint32_t at; /* Its position among the arguments. */
    uint32_t shard;
};

struct planner {
    struct coordinator coordinator;
    struct eval *job;
    uint64_t confirmed; /* The shards that were found to have a quorum. */
    uint64_t asked_ms;  /* How long those took to reply, if not to a check of their quorums. */
    uint64_t hinted;    /* The shards that were sent the declared keys of the script. */
    struct planner_cuts *cuts; /* Not NULL while it takes a cut. */
    uint64_t locked_since_ms;  /* When it began to lock a database in all shards; 0: it has not. */
    bool is_contended;         /* One of those has reported OPERATION_CONTENDED. */
    bool locks_for_read;       /* It locks a database until its snapshots are open. */
    uint64_t searched_shards;  /* They have replaced their locks with snapshots for searches. */
    bool is_probing;           /* Its calls get OPERATION_PROBE, as do those for any write. */
    uint64_t result_size_max;  /* Of a call, unless it is serial; or OPERATION_REPLY_SHARE. */
    /* The current part. */
    struct eval *part;
    uint64_t begin; /* Of its reply. */
    struct planner_key *keys;
    uint32_t key_count;
    uint64_t shards;     /* The owners of its keys. */
    uint64_t share_size; /* Their slots of a locked database, without head.slots.skipped_shards. */
    uint32_t pending[SHARDS_MAX]; /* Results that it has not taken. */
    uint64_t kept_size; /* Of those that it has taken for its reply, if it sends more calls. */
    struct buf key_list, args, data, items;
    uint8_t result_flags;    /* Of the last result that planner_take() has returned. */
    struct buf export_flags; /* A byte for each key that it has exported: OPERATION_PINNED or 0. */
    /* The parts of EXEC that were not awaited, and the replies to the first `settled_count` of them. */
    struct buf deferred, replies;
    uint64_t settled_count;
    struct blocking_request blocking; /* If it has keys, the command blocks after the commit. */
};

/* ---- planner.c ------------------------------------------------------------------------------- */

/* Makes @part the current one, and finds the owners of its keys. */
struct planner *planner_begin(struct eval *part);
/* Takes the remaining results. An error after a write discards the transaction. */
void planner_end(struct planner *planner);
/* True if the part is the client's command, possibly wrapped in KV.ONCE. */
bool planner_is_outermost(const struct planner *planner);
/* Call when the part has sent its last operation to a participant. */
void planner_finish_early(struct planner *planner);

/* Add arguments to the next operation. */
void planner_add_args(struct planner *planner, const struct slice *args, uint32_t count);
void planner_add_text(struct planner *planner, const char *text);
/* Sends @operation with those arguments, and with the flags of the part. */
void planner_send(struct planner *planner, uint64_t shard, struct operation operation);
void planner_call(struct planner *planner, uint64_t shard);

/* Applies @result to the state of @eval, except for its output. */
void planner_account(struct eval *eval, const struct operation_result *result);
struct operation_result planner_receive(struct planner *planner, uint64_t shard);
/* Takes the next @reply of @shard. False if it is an error, which becomes the reply of the part. */
bool planner_take(struct planner *planner, uint64_t shard, struct slice *reply);
bool planner_take_number(struct planner *planner, uint64_t shard, uint64_t *number);
void planner_reply(struct planner *planner, struct slice reply);
/* Ends the use of all results, and moves planner.items to the reply. */
void planner_reply_items(struct planner *planner);
/* Runs the part as it is on @shard. */
void planner_forward(struct planner *planner, uint64_t shard);

bool planner_is_null(struct slice reply);
/* Reads one value of a reply. */
struct slice planner_next_value(struct planner *planner, struct reader *reply);
/* These end the job if a reply, or copies of keys, must not have @size bytes. */
void planner_check_reply_size(struct planner *planner, uint64_t size);
void planner_check_copy_size(struct planner *planner, uint64_t size);

/* ---- planner_txn.c --------------------------------------------------------------------------- */

/* Sends a part of EXEC to @shard. */
void planner_defer(struct planner *planner, uint64_t shard);
/* Receives the results of those parts. */
void planner_settle(struct planner *planner);
bool planner_is_settled(const struct planner *planner);

/* ---- planner_read.c -------------------------------------------------------------------------- */

/* Call before a part sends its keys to their owners. Does nothing unless it is a read that is sent by itself. */
void planner_open_snapshots(struct planner *planner);
/* Like planner_lock_database(), for a search. If only searches follow, snapshots then replace all locks. */
void planner_lock_for_search(struct planner *planner);
void planner_end_read_lock(struct planner *planner); /* Call if planner.locks_for_read is set. */

/* ---- the plans ------------------------------------------------------------------------------- */

void planner_watch(struct planner *planner);
/* Sends the command @name to each owner, with its keys. */
void planner_call_owners(struct planner *planner, const char *name);
void planner_sum(struct planner *planner);
void planner_mget(struct planner *planner);
void planner_mset(struct planner *planner);
void planner_json_mset(struct planner *planner);
void planner_smove(struct planner *planner);
void planner_compute(struct planner *planner);
void planner_transfer(struct planner *planner);
void planner_pop(struct planner *planner);
void planner_lmove(struct planner *planner);
void planner_xread(struct planner *planner);
void planner_dbsize(struct planner *planner);
void planner_scan(struct planner *planner);
void planner_randomkey(struct planner *planner);
void planner_range(struct planner *planner);
void planner_flush(struct planner *planner);
void planner_swapdb(struct planner *planner);
void planner_snapshot(struct planner *planner);
void planner_search(struct planner *planner);
void planner_search_drop(struct planner *planner);
void planner_search_info(struct planner *planner);

/* planner_keyspace.c: locks the database of the part in the shards that own its slots, and sets planner.shards. */
void planner_lock_database(struct planner *planner);
/* The same for a cut, which is expected to take @expected_ms. The transaction restarts unless it ends soon. */
void planner_lock_briefly(struct planner *planner, uint64_t expected_ms);
/* Returns how long to wait before the next such lock, if this one ends now. */
uint64_t planner_pause_ms(const struct planner *planner);
/* planner_cut.c. Call when a job with planner.cuts is dropped. */
void planner_end_cut(struct planner *planner);

/* planner_fetch.c: appends an import (operation.h) of each of the @keys, as in write_set.missing, to planner.data.
 * False after an error reply. */
bool planner_export(struct planner *planner, struct slice keys);

#endif
