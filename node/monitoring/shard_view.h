/* shard_view.h - the latest reports (shard_reports.h) of this node's replicas and of every shard's leader.
 *
 * Only core 0 has a view. In other cores, and without shards, these functions describe the core's own shard. */
#ifndef KV_MONITORING_SHARD_VIEW_H
#define KV_MONITORING_SHARD_VIEW_H

#include "node/engine/distributed.h"
#include "node/metadata/map/shard_map.h"
#include "node/monitoring/finding.h"
#include "node/monitoring/undo_status.h"

#define SHARD_VIEW_HEALTH_SIZE 200u

struct core;

/* These values are part of the wire format. */
enum shard_number {
    SHARD_GENERATION,
    SHARD_TERM,
    SHARD_IS_LEADER,
    SHARD_IS_READY, /* The replica serves, votes and has caught up. */
    SHARD_APPLIED,
    SHARD_VOTERS,
    SHARD_VOTERS_IN_SYNC,
    SHARD_KEYS,
    SHARD_DATA_SIZE,
    SHARD_DISK_SIZE,
    SHARD_READS,
    SHARD_WRITES,
    SHARD_READS_S,
    SHARD_WRITES_S,
    SHARD_INTENT_AGE_MS,
    SHARD_INDEX_SIZE,
    SHARD_CPU_PERCENT, /* Of the replica's thread, in steps of 5. */
    SHARD_SYNC_P99_US, /* 0: no recent fsync. */
    /* From a leader, one for each index of shard_entry.replicas: see shard_view_pack_lag(). */
    SHARD_LAGS,
    SHARD_LAGS_LAST = SHARD_LAGS + SHARD_NODES_MAX - 1,
    SHARD_UNDO, /* From a leader: enum undo_number. */
    SHARD_UNDO_LAST = SHARD_UNDO + UNDO_NUMBERS - 1,
    /* For each database, as in struct shard_usage. Since 0.6. */
    SHARD_MEAN_EXPIRY,
    SHARD_TIMERS = SHARD_MEAN_EXPIRY + SPACE_DATABASES,
    SHARD_NUMBERS = SHARD_TIMERS + SPACE_DATABASES
};

/* How far a replica is behind its leader. UINT64_MAX: unknown. */
struct shard_lag {
    uint64_t entry_count, ms;
};

struct shard_usage {
    uint64_t key_count, expiring_count, size;
    uint64_t mean_expiry_ms; /* Unix time, estimated from a sample; 0: unknown. */
    uint64_t timer_count;    /* Hashes with expiring fields. */
};

struct shard_report {
    uint64_t numbers[SHARD_NUMBERS];
    struct shard_usage databases[SPACE_DATABASES]; /* Only owned keys count. */
    uint64_t received_ms;                          /* 0: there has been no report. */
};

struct shard_view {
    struct shard_view_entry {
        struct shard_report leader, local;
        char health[SHARD_VIEW_HEALTH_SIZE]; /* Of the local replica, like the findings. */
        struct findings findings;
        uint8_t search; /* enum peer_search, of the local replica. */
        struct distributed_hot_key hot_keys[DISTRIBUTED_HOT_KEYS]; /* See shard_view_hot_keys(). */
        struct buf indexes;  /* The leader's report of its search indexes (search_view.h), */
        uint64_t indexes_ms; /* and when it arrived. */
    } shards[SHARDS_MAX];
    bool is_ready;    /* See shard_view_is_ready(). */
    bool has_started; /* Afterwards, no replica was rebuilding its search indexes (readiness.h). */
    /* From the controller, for doctor: a node whose replicas would not fit elsewhere, and why; or empty. */
    char irreplaceable[SHARD_TEXT_SIZE];
    /* What the controller is doing for the running operation, or else for the autopilot. */
    char controller_step[SHARD_TEXT_SIZE];
    uint64_t copied_count, total_count; /* Keys of a migration. */
    bool is_autopilot_off;              /* On another node. */
};

/* Creates the view on first use. */
struct shard_view *shard_view_get(struct core *core);
void shard_view_close(struct core *core);

/* Returns NULL unless this node's replica of @shard has reported recently. */
const struct shard_view_entry *shard_view_local(const struct core *core, uint32_t shard);
/* Returns the last report of a leader of @shard, however old, or NULL. */
const struct shard_report *shard_view_leader(const struct core *core, uint32_t shard);
/* Returns NULL if the shard has no leader. */
const char *shard_view_leader_name(const struct core *core, uint32_t shard);
/* Encodes a known lag as one nonzero number: the entries plus 1 in the upper 32 bits, and the milliseconds. */
uint64_t shard_view_pack_lag(struct shard_lag lag);
/* Returns the lag of the replica at index @at of @shard. */
struct shard_lag shard_view_lag(const struct core *core, uint32_t shard, uint32_t at);
/* Returns how many more nodes may fail, whichever they are, before some shard has no quorum; -1 if one has none. */
int32_t shard_view_fault_tolerance(const struct core *core);
/* Sums a number over this node's replicas of the shards other than shard 0. */
uint64_t shard_view_local_sum(const struct core *core, enum shard_number number);
/* Copies the recently contended keys of this node's replica of @shard, with their databases as clients name them.
 * Unused entries are zero. */
void shard_view_hot_keys(const struct core *core, uint32_t shard,
                         struct distributed_hot_key keys[DISTRIBUTED_HOT_KEYS]);

/* Sums the usage of @database over the @shards, a bit for each. The core's own shard is read from its store. */
struct shard_usage shard_view_usage(const struct core *core, uint32_t database, uint64_t shards);
/* These count the keys of the whole cluster, and of this node's replicas. */
uint64_t shard_view_key_count(const struct core *core);
uint64_t shard_view_node_key_count(const struct core *core);
/* The size of the files of this node's replicas. The core of a shard other than 0 knows only its own. */
uint64_t shard_view_node_disk_size(const struct core *core);

/* False from the start of the node until all its replicas have caught up, so that a rolling restart keeps every quorum.
 * It then stays true: a shard that fails must not take its nodes out of a load balancer. If it is false, writes the
 * cause to @reason, which has SHARD_VIEW_HEALTH_SIZE bytes. */
bool shard_view_is_ready(const struct core *core, char *reason);
/* Overwrites @health in the same way if the node is not ready or one of its replicas is unhealthy. */
void shard_view_health(const struct core *core, char *health);

#endif
