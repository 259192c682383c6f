/* autopilot_state.h - what the autopilot (node/sharding/control/autopilot.h) replicates in shard 0.
 *
 * The state is not part of the shard map, whose format release 0.3 must be able to read. Each fact is a reserved key
 * that begins with "autopilot:" and has a value that fits in the index:
 *
 *   "paused"
 *   "confirmed"                          u64 id of the last operation, if the operator has confirmed it
 *   "shard:" u8 id                       u64 generation, u64 chosen term, u8 is managed, u8 is released
 *   "dead:" u64 node id
 *   "action:" u64 big-endian number, text   u64 milliseconds since the epoch
 *
 * The functions that read see applied keys. Those that write are for the leader, and add to the open batch. */
#ifndef KV_REPLICATION_MEMBERSHIP_AUTOPILOT_STATE_H
#define KV_REPLICATION_MEMBERSHIP_AUTOPILOT_STATE_H

#include "node/metadata/map/shard_map.h"

#define AUTOPILOT_ACTIONS_MAX 16u

struct core;

/* The operator's choices. Zero for a shard that release 0.3 created, whose replicas may have been chosen. */
struct autopilot_shard {
    bool is_managed; /* The planner has placed the replicas, so they may move for balance. */
    /* The last term whose leader an operator has chosen, and whether a rebalance has overridden that since. */
    uint64_t chosen_term;
    bool is_released;
};

struct autopilot_action {
    uint64_t number, time_ms;
    char text[SHARD_TEXT_SIZE];
};

bool autopilot_state_is_paused(const struct core *core);
void autopilot_state_pause(struct core *core, bool is_paused);

bool autopilot_state_is_confirmed(const struct core *core, uint64_t operation);
/* 0: the last operation was not confirmed. */
void autopilot_state_put_confirmed(struct core *core, uint64_t operation);

struct autopilot_shard autopilot_state_shard(const struct core *core, const struct shard_map *map,
                                             uint32_t shard);
void autopilot_state_put_shard(struct core *core, const struct shard_map *map, uint32_t shard,
                               struct autopilot_shard state);

/* A node is dead from when it has been unreachable for dead-after until it is back. */
bool autopilot_state_is_dead(const struct core *core, uint64_t node);
void autopilot_state_put_dead(struct core *core, uint64_t node, bool is_dead);
/* Forgets the dead nodes that are no longer in @map. */
void autopilot_state_prune(struct core *core, const struct shard_map *map);

/* Lists the recent actions, oldest first, and returns their count. */
uint32_t autopilot_state_actions(const struct core *core,
                                 struct autopilot_action actions[AUTOPILOT_ACTIONS_MAX]);
/* No other action may be in flight. */
void autopilot_state_add_action(struct core *core, const char *text);

#endif
