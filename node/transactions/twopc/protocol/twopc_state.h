/* twopc_state.h - the transactions that a leader takes part in during one term. See twopc.h. */
#ifndef KV_TRANSACTIONS_TWOPC_PROTOCOL_TWOPC_STATE_H
#define KV_TRANSACTIONS_TWOPC_PROTOCOL_TWOPC_STATE_H

#include "node/acl/user_cache.h"
#include "node/engine/shard.h"
#include "node/transactions/twopc/protocol/twopc_link.h"

#define TWOPC_RETRY_MS 100u
#define TWOPC_BIT(shard) (UINT64_C(1) << (shard))
/* Iterates over the bits that are set in @mask. */
/* NOLINTBEGIN(bugprone-macro-parentheses): a declaration takes none. */
#define TWOPC_EACH(bit, mask)                                                                      \
    for (uint64_t bit##s_left = (mask), bit = 0;                                                   \
         bit##s_left != 0 && (bit = (uint64_t)__builtin_ctzll(bit##s_left), true);                 \
         bit##s_left &= bit##s_left - 1)
/* NOLINTEND(bugprone-macro-parentheses) */

/* The first member of a coordinator, participant or decision. */
struct twopc_entry {
    struct hashtable_node node;
    struct list all;
    struct intent_id id;
};

struct twopc_table {
    struct hashtable by_id;
    struct list all; /* In the order of insertion. */
};

struct twopc_queued_answer {
    uint64_t round;
    struct bus_address to;
    struct intent_id id;
    enum twopc_type type;
};

struct twopc {
    struct core *core;
    struct shard *shard;
    uint64_t term;        /* 0: this replica does not lead. */
    bool is_active;       /* Something may be left to do. */
    bool had_waiters;     /* intents.has_waiters in the last iteration. */
    uint64_t last_number; /* Of a transaction id. */
    struct twopc_table coordinators, participants, decisions;
    /* The sessions of the participants that wait to start, oldest first, and of those that are not parked. */
    struct list unadmitted, run_queue;
    struct user_cache users;         /* Of the participants. */
    struct buf answers;              /* Those of twopc_answer() that wait for their read round. */
    uint64_t retired, confirmed;     /* The batch and the read round that twopc_serve() saw. */
    uint64_t tick_ms, deadline_ms;   /* For heartbeats; for the next resolution or retry. */
    uint64_t contacted;              /* The shards that get operations in this iteration. */
    uint64_t contended_ms;           /* When TWOPC_CONTENDED last arrived. */
    uint64_t busy_ms;                /* When a distributed job last existed. */
    uint64_t completed_migration_id; /* Its target probably owns the slots, though the map lags. */
};

void twopc_insert(struct twopc_table *table, struct twopc_entry *entry, const struct intent_id *id);
void *twopc_find(const struct twopc_table *table, const struct intent_id *id);
void twopc_remove(struct twopc_table *table, struct twopc_entry *entry);

/* True if @time_ms has come. Otherwise schedules an iteration for then. */
bool twopc_is_due(struct twopc *twopc, uint64_t time_ms);
/* The node is 0 if no leader is known. */
struct bus_address twopc_leader(const struct twopc *twopc, uint64_t shard);
/* True if @shard has been removed or declared lost since the transaction @id began. */
bool twopc_is_removed(const struct twopc *twopc, uint64_t shard, const struct intent_id *id);
/* Replies to @question about an unknown transaction, once a read round has shown that no newer leader can know it. */
void twopc_answer(struct twopc *twopc, const struct twopc_message *question, enum twopc_type type);

#endif
