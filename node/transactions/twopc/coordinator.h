/* coordinator.h - the side of a transaction that runs the client's command, in a distributed job.
 *
 * The job sends operations (operation.h) to shards and receives their results in the same order. Those for its own
 * shard are executed at once. The others leave when it first waits, so it holds its own keys before it locks any
 * elsewhere. If a participant fails, the job is dropped, and the command starts again.
 *
 * Each shard fixes its time when it first reads its clock. If several do so at different times, the transaction
 * restarts synchronized: it first locks the keys that it has used, and then fixes the time in all those shards at once.
 *
 * All shards share one reply limit. At first they work at once, each within a small share of it. If that is not enough,
 * the transaction restarts serial: each operation is awaited, and may use what the earlier results have left.
 *
 * The functions for the job may pause or end it. Its write set must not be entered. */
#ifndef KV_TRANSACTIONS_TWOPC_COORDINATOR_H
#define KV_TRANSACTIONS_TWOPC_COORDINATOR_H

#include "node/metadata/map/shard_map.h"
#include "node/transactions/twopc/protocol/operation.h"
#include "node/transactions/twopc/protocol/twopc_state.h"

struct coordinator {
    struct twopc_entry entry;
    struct twopc *twopc;
    struct write_set *write_set;
    struct eval *job;
    uint64_t local; /* The shard whose operations the job executes itself, or SHARD_NONE. */
    struct twopc_link *links[SHARDS_MAX];
    /* Sets of shards: all participants, those asked for their vote, those that voted, and those with an intent. */
    uint64_t participants, asked, voted, prepared;
    /* Participants that have read the clock, those that did so late, and those that were told when. */
    uint64_t timed, late, synchronized;
    /* Participants that report their activity (enum twopc_activity), and those that wait. */
    uint64_t reporting, waiting;
    /* The participant for whose result the job last slept, if any, and since when. */
    uint64_t awaited, awaited_ms;
    bool is_synchronizing;
    struct buf keys; /* Those of a command with parts, up to a limit. As head_restart.contended. */
    uint32_t databases; /* Those of its keys. */
    bool removes;       /* As growth.removes, in any shard. */
    bool is_decided;
    /* The last batch that an earlier command of its connection depends on. */
    uint64_t earlier_batch;
    bool has_asked_ahead; /* It asked for a vote before that batch was applied. */
    /* If nonzero, the transaction restarts at this time, unless locking_shard has granted its database lock. */
    uint64_t lock_deadline_ms, locking_shard;
    uint64_t batch_begun_ms; /* 0: it runs no batch, or can no longer give up. */
    struct buf error;        /* Of a participant, with a terminator. */
};

/* ---- for the job ----------------------------------------------------------------------------- */

void coordinator_init(struct coordinator *coordinator, struct write_set *write_set);
/* Allowed at any pause. Aborts the transaction unless it is decided. */
void coordinator_close(struct coordinator *coordinator);

/* The shard that probably owns @key. An operation on a key restarts the transaction if that is wrong. */
uint64_t coordinator_owner(struct coordinator *coordinator, uint32_t database, struct slice key);
/* The shards that may own slots of the @databases, a bit for each. */
uint64_t coordinator_owners(struct coordinator *coordinator, uint32_t databases);

/* Replaces job_prepare() if head_restart.is_synchronized. */
void coordinator_synchronize(struct coordinator *coordinator);
void coordinator_send(struct coordinator *coordinator, uint64_t shard,
                      const struct operation *operation);
/* Optional, once all locks are held: lets the participants begin before the job executes a long operation itself. */
void coordinator_flush(struct coordinator *coordinator);
/* Optional: no more keys will be locked, and no more operations sent to participants. Saves a round trip. */
void coordinator_finish_early(struct coordinator *coordinator);
/* Pauses until the connection's earlier commands are committed. Call before a read releases any lock. */
void coordinator_await_earlier_commands(const struct coordinator *coordinator);
/* The result is valid until the next one of @shard. */
struct operation_result coordinator_receive(struct coordinator *coordinator, uint64_t shard);
/* Ends the use of all results that were received. */
void coordinator_release(struct coordinator *coordinator);
bool coordinator_is_serial(const struct coordinator *coordinator);
/* The size of the results that have arrived, but were not received. */
uint64_t coordinator_unread_size(const struct coordinator *coordinator);

/* The first phase. Call after write_set_prepare(). */
void coordinator_prepare(struct coordinator *coordinator);
/* Adds the decision to the open batch. Call after write_set_commit(). */
void coordinator_commit(struct coordinator *coordinator);

/* ---- for the event loop ---------------------------------------------------------------------- */

void coordinator_deliver(struct twopc *twopc, const struct twopc_message *message);
/* Aborts the transaction @id if it is running. */
void coordinator_cancel(struct twopc *twopc, const struct intent_id *id);
/* Sends heartbeats. @lost_node: the connection to this node broke, or 0. */
void coordinator_tick_all(struct twopc *twopc, uint64_t lost_node);

#endif
