/* shard.h - the state of one shard that commands execute against, and whether it accepts them now.
 *
 * The shard owns the store and the replica. node/engine/run/shard_run.h drives it. */
#ifndef KV_ENGINE_SHARD_H
#define KV_ENGINE_SHARD_H

#include <stdint.h>

#include "node/config/config.h"
#include "node/engine/batch/batch.h"
#include "node/engine/batch/block_cache.h"
#include "node/engine/batch/fetch.h"
#include "node/engine/batch/outbox.h"
#include "node/engine/batch/prepare.h"
#include "node/engine/batch/work_budget.h"
#include "node/engine/block_writer_state.h"
#include "node/engine/cluster_version.h"
#include "node/engine/distributed.h"
#include "node/engine/eviction_state.h"
#include "node/engine/expiry.h"
#include "node/engine/gc.h"
#include "node/engine/idle.h"
#include "node/engine/jobs/job.h"
#include "node/engine/jobs/roll_forward.h"
#include "node/engine/locks/intents.h"
#include "node/engine/memory/growth.h"
#include "node/engine/memory/memory.h"
#include "node/engine/notices.h"
#include "node/engine/order.h"
#include "node/engine/touches.h"
#include "node/runtime/context.h"
#include "raft/peer.h"
#include "raft/replica.h"
#include "storage/disk.h"
#include "storage/store.h"
#include "node/engine/read_snapshot.h"

#define SHARD_MANY_ARGS 1024u /* More arguments are checked only before their job starts. */
#define SHARD_BATCH_EFFECTS_SOFT 2048u /* an entry is applied as a whole, on every node */

struct command;
struct eval;
struct session;
struct integrity;

/* Leader: what a full disk does not take (node/server/unsaved.h). */
struct unsaved {
    bool is_watched;          /* The disk has been full in this term. */
    uint64_t batch, since_ms; /* The oldest batch that is not applied, and since when; 0: none. */
    bool is_log_blocked;      /* That batch has waited too long. */
    uint64_t missed_read;     /* floor_missed_read(), as far as it has been acted on. */
    uint64_t relied_count;    /* Lookups that have relied on a pending time floor. */
};

struct shard {
    struct core *core;
    const struct config *config;
    struct disk *disk;
    struct peers *peers;
    uint8_t id;
    bool is_sharded;             /* The cluster has or had several shards. */
    struct ownership *ownership; /* NULL: this shard owns every slot. */
    uint64_t ownership_index;    /* The applied index at which that was last checked. */
    struct migration *migration; /* node/sharding/migration/migration.h; may be NULL. */
    uint64_t storage_id;         /* What the files of the log carry, see identity.h. */
    uint64_t random;             /* For the seeds of store and replica: grows with each use. */
    struct integrity *integrity; /* node/replication/repair/integrity.h */
    struct store *store;         /* NULL while being opened again */
    struct replica *replica;
    struct batches batches;
    /* An applied key that the next command probably names (warm.h); NULL: none. Only while clients are served. */
    const struct keydir_entry *guess;
    uint16_t guess_space;
    const struct read_snapshot
        *snapshot; /* That of the running job; NULL: commands see the present. */
    struct fetches fetches;
    struct order_ties ties;
    struct order order;
    struct busy_key *busy_keys; /* node/types/collection_busy.c; NULL: never needed. */
    struct jobs jobs;
    struct roll_forward roll_forward;
    struct gc gc;
    struct block_writer block_writer;
    struct block_cache block_cache;
    struct cache_warming *cache_warming; /* node/replication/cache_warming.h; may be NULL. */
    struct cached_count *hll_counts;     /* node/engine/eval_cache.c; NULL: never needed. */
    struct outbox outbox;
    struct notices notices;
    uint64_t heavy_ms; /* The turn of this time had a long script that was not sliced; 0: not. */
    uint64_t rest_ms;  /* No other one runs before; 0: it may. */
    struct script_machine *machine; /* For scripts that end at once; NULL: none came yet. */
    struct buf element_key;         /* That a task has in hand. */
    struct buf name_record;         /* A short record of storage/format/long_name.h. */
    uint64_t error_offset;          /* Where the error that was replied last begins. */
    char failure[320];   /* The last error of a part that was the server's doing (eval.h). */
    struct buf packed;   /* The value that was packed last, */
    struct buf unpacked; /* and the one that was unpacked last. */
    struct work_budget work;
    bool has_read_clock;  /* The current command has called eval_now(). */
    bool measures_growth; /* A limit is near in this iteration. */
    struct growth growth; /* Of the current command, unless it has a write set. */
    struct memory memory;

    bool was_ready; /* This replica has evaluated commands in `term`. */
    uint64_t term;
    uint64_t leaderless_ms; /* Since when no leader is known; 0: one is. */
    struct moment now;      /* The time of this iteration. */
    struct clock clock; /* Saved while the replica is closed, so that log time never goes back. */
    struct expiry expiry;
    struct idle idle;
    struct touches touches;
    struct eviction eviction;
    struct cluster_version version;
    struct replica_stats past; /* Counters of the replicas before the last restart of the store. */

    /* What the server log has last reported. */
    bool logged_disk_full;
    bool logged_index_full;
    uint64_t logged_leader, logged_term;
    uint64_t no_room_ms;    /* When a snapshot did not fit on the disk; 0: never. */
    uint64_t no_room_count; /* Snapshots rejected for that reason. */
    struct unsaved unsaved;
    uint64_t stalled_ms; /* How long the disk has stalled; 0: it does not. */
    uint64_t stall_count;

    uint64_t full_ms; /* The earliest next leadership transfer because of a full disk. */
    bool
        transfer_wanted; /* Evaluation has stopped, so that nothing is in flight at the transfer. */
    uint64_t transfer_target;
    uint64_t
        yielded_term; /* In which an operator last asked this replica to transfer leadership. */
    uint64_t read_awaited;   /* The last quorum check that a reply waits for. */
    uint64_t swap_number;    /* The newest batch that may have a SWAPDB. */
    uint64_t acl_number;     /* The newest batch with an ACL change; 0: it is applied. */
    uint64_t acl_turn;       /* No further ACL change is evaluated before this iteration. */
    uint64_t large_number;   /* The batch that waited an iteration because it is large. */
    uint64_t refused_number; /* The last batch that the log had no room for. */
    /* The newest batch with internal keys, which commands read only from the applied state. */
    uint64_t own_number;
    uint64_t transfer_until_ms; /* The deadline of the transfer. */
    bool lost; /* Leadership was lost: the core fails the replies, then drops the batches. */
    uint64_t retired_seen;    /* The last batch whose replies were released. */
    uint64_t confirmed_seen;  /* The last quorum check whose replies were released. */
    uint64_t retired_effects; /* Applied in this iteration, which counts as work. */

    /* Of the values that this node has written as the leader. */
    uint64_t value_raw_size, value_stored_size, packed_count;
    uint64_t oom_count; /* Commands rejected because the index is full. */
    uint64_t expired_count, write_count, read_count, uncertain_count, batch_count, effect_count;
    struct read_snapshots snapshots;
    struct intents intents;
    struct distributed distributed;
};

/* Any number. */
uint64_t shard_random(struct shard *shard);
/* Counted on when the replica is started again. */
struct replica_stats shard_stats(const struct shard *shard);

/* Commands may be evaluated here and now. */
bool shard_ready(const struct shard *shard);
/* The open batch or what is in flight is at its limit: no more writes this turn. */
bool shard_is_full(const struct shard *shard);
/* Bytes of values that one command may read. */
uint64_t shard_value_size_max(const struct shard *shard);
/* The size of the largest reply: output-limit, or more if that default was lowered and memory is free. */
uint64_t shard_reply_limit(const struct shard *shard);
/* The largest reply that can be forwarded to the origin node of @session; UINT64_MAX for a local client. */
uint64_t shard_forward_reply_size_max(const struct shard *shard, const struct session *session);
/* There is space for deletes, also on a full disk. */
bool shard_may_delete(const struct shard *shard);
/* And for those of single elements, which may be millions: they leave space for DEL and FLUSHDB. */
bool shard_may_delete_elements(const struct shard *shard);
/* The last @size bytes of a committed change may be written, on a full disk from the same space. */
bool shard_may_complete(const struct shard *shard, uint64_t size);
/* Leader: a change of a key of the server's own (storage/format/reserved.h) that no command asked for. */
void shard_put_own(struct shard *shard, struct slice key, struct slice value);
void shard_drop_own(struct shard *shard, struct slice key); /* which is there */
/* The keydir takes what max-index-memory or memory-limit allows. */
bool shard_keys_full(const struct shard *shard);
/* And eviction cannot free any of it. */
static inline bool shard_rejects_growth(const struct shard *shard)
{
    return shard_keys_full(shard) && !eviction_frees_index(&shard->eviction);
}
/* False: a key of the command is too long, and an error was replied. */
bool shard_keys_fit(struct eval *eval);
/* False: the command is refused now, for a key that is too long, a full disk or a full index (an error was replied). */
bool shard_admits(struct eval *eval);
/* Why commands with these flags are refused now; NULL: they are not. */
const char *shard_refusal(struct shard *shard, uint32_t flags);
/* Asks to hand leadership over (to @target, 0: any) as soon as nothing is in flight; evaluation stops until then. */
void shard_want_transfer(struct shard *shard, uint64_t target, uint64_t now_ms);

/* These functions log leader changes, and the start and end of a disk stall, a full disk or a full index. shard_log()
 * also logs snapshots that cannot be stored. */
void shard_log_leader(struct shard *shard);
void shard_log_index(struct shard *shard);
void shard_log(struct shard *shard, uint64_t now_ms);
/* Why the replica cannot continue; @message has 512 bytes. */
void shard_explain(const struct shard *shard, enum err err, char *message);

#endif
