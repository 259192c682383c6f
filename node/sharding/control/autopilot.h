/* autopilot.h - the part of the controller that repairs and balances a sharded cluster on its own
 * (docs/internals/decisions/0034-autopilot.md).
 *
 * Each pass takes at most one action, and none while the previous one is in progress. What must outlast a controller
 * is replicated (node/replication/membership/autopilot_state.h) or measured by every node (control_load.c). */
#ifndef KV_SHARDING_CONTROL_AUTOPILOT_H
#define KV_SHARDING_CONTROL_AUTOPILOT_H

#include "node/metadata/map/shard_map.h"

struct conf_change;
struct core;
struct member_reconcile_view;

/* Lasts for one term as the controller. */
struct autopilot {
    uint64_t start_ms, pass_ms;
    uint64_t failure_ms; /* When it last saw a mass failure. */
    /* A shard's leadership is left alone for twice as long after each transfer, which damps any oscillation. */
    struct autopilot_backoff {
        uint64_t until_ms;
        uint32_t count;
    } backoffs[SHARDS_MAX];
    uint64_t backoff_ms; /* The last change of a node when the backoffs were reset. */
};

/* Call while no operation runs. Changes @map, which the caller then proposes. */
void autopilot_advance(struct core *core, struct autopilot *autopilot, struct shard_map *map);
/* Replicates the leaders that operators have chosen. Call in every pass of the controller. */
void autopilot_note_choices(struct core *core, const struct shard_map *map);
/* Forgets the operator's choices for @shard. */
void autopilot_release(struct core *core, const struct shard_map *map, uint32_t shard);
/* Logs and replicates an action with its reason. */
void autopilot_record(struct core *core, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* autopilot_voters.c. Gives the intent of a @dead voter of shard 0 that should become a standby, or returns false. */
bool autopilot_voters_find_dead(const struct core *core, const struct member_reconcile_view *view,
                                const struct shard_map *map, struct conf_change *dead);

#endif
