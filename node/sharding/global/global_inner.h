/* global_inner.h - the state of node/sharding/global/. */
#ifndef KV_SHARDING_GLOBAL_GLOBAL_INNER_H
#define KV_SHARDING_GLOBAL_GLOBAL_INNER_H

#include "node/metadata/map/shard_map.h"
#include "node/replication/bus/rpc.h"
#include "node/sharding/global/global.h"
#include "storage/base/list.h"

#define GLOBAL_POLL_MS 50u

/* This node's copying to one shard. */
struct global_target {
    struct rpc rpc;
    bool is_installing; /* Otherwise the pending call is the export. */
    uint64_t generation;
    uint64_t round, index; /* Of the copy in progress. */
    /* Of the last completed copy; the index is that of shard 0. */
    uint64_t synced_round, synced_index;
    uint64_t retry_ms;
};

struct global {
    /* A round copies the state as of its start, or a later one, to all shards. */
    uint64_t round;
    uint64_t synced_round; /* Completed by all shards of map_version. */
    uint64_t map_version;
    uint64_t wanted_ms; /* Retries end at this time, except on the leader. */
    bool is_calling;    /* A target has a pending call. */
    struct global_target targets[SHARDS_MAX];
    /* The leader's check for changes. */
    uint64_t check_ms, repeat_ms, term, digest;
    struct list changes; /* Commands in progress. */
    /* When the other cores are next asked for MONITOR lines; 0: there is no monitor. */
    uint64_t monitor_ms;
};

struct global *global_of(struct core *core);

/* global_sync.c: starts a round that is retried until @until_ms, and returns its number. */
uint64_t global_sync_start(struct core *core, uint64_t until_ms);
uint64_t global_sync_turn(struct core *core);

/* global_change.c: frees the commands of closed sessions, or all. */
void global_change_reap(struct core *core, bool is_all);

#endif
