/* doctor_shards.c - findings about the placement and the quorums of shards. The leader of shard 0 creates them. */
#include "node/monitoring/doctor_inner.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/engine/shard.h"
#include "node/metadata/map/shard_loss.h"
#include "node/monitoring/autopilot_view.h"
#include "node/monitoring/shard_view.h"
#include "node/replication/bus/topology.h"
#include "node/replication/membership/member_shards.h"
#include "node/runtime/context.h"
#include "storage/base/hash.h"

#define REPLICAS_WANTED 3u
#define STUCK_MS 600000u

/* Returns the zone of @node, or "". */
static const char *zone_of(const struct shard_map *map, uint64_t node)
{
    const struct shard_node *found = shard_map_node(map, node);
    return found != NULL ? found->zone : "";
}

static uint32_t replicas_in_zone(const struct shard_map *map, const struct shard_entry *shard,
                                 const char *zone)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < shard->replica_count; i++)
        count += strcmp(zone_of(map, shard->replicas[i]), zone) == 0;
    return count;
}

/* Returns true if two replicas share a zone although another zone has none. */
static bool shares_zone(const struct shard_map *map, const struct shard_entry *shard)
{
    bool is_shared = false;
    bool has_unused = false;
    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct shard_node *node = &map->nodes[i];
        if (node->zone[0] == 0) continue;
        const uint32_t count = replicas_in_zone(map, shard, node->zone);
        is_shared |= count > 1;
        has_unused |= count == 0 && !node->is_draining;
    }
    return is_shared && has_unused;
}

static bool is_under_replicated(const struct shard_map *map, const struct shard_report *report)
{
    const uint64_t count = report->numbers[SHARD_VOTERS_IN_SYNC];
    return count < report->numbers[SHARD_VOTERS] ||
           (count < REPLICAS_WANTED && count < map->node_count);
}

/* @shards has a bit for each affected shard. */
static void observe(struct core *core, enum doctor_kind kind, enum finding_severity severity,
                    uint64_t shards, const char *what, const char *advice)
{
    struct buf ids = {0};
    if (shards == 0) return;
    for (uint64_t left = shards; left != 0; left &= left - 1)
        buf_printf(&ids, "%s%d", ids.size > 0 ? ", " : "", __builtin_ctzll(left));
    const bool is_one = (shards & (shards - 1)) == 0;
    doctor_observe(core, kind, severity, "", 0, advice, "%s %.*s %s %s",
                   is_one ? "Shard" : "Shards", (int)ids.size, (const char *)ids.data,
                   is_one ? "has" : "have", what);
    buf_close(&ids);
}

static void check_replicas(struct core *core, const struct shard_map *map)
{
    char advice[FINDING_TEXT_SIZE];
    uint64_t leaderless = 0;
    uint64_t under_replicated = 0;
    uint64_t sharing = 0;
    for (uint32_t id = 1; id < SHARDS_MAX; id++) {
        if (map->shards[id].state != SHARD_ACTIVE) continue;
        const struct shard_report *report = shard_view_leader(core, id);
        if (shard_view_leader_name(core, id) == NULL) leaderless |= 1ull << id;
        /* The last leader's report counts too, because a missing leader is reported after a delay. */
        if (report != NULL && is_under_replicated(map, report)) under_replicated |= 1ull << id;
        if (!map->operation.is_running && shares_zone(map, &map->shards[id])) sharing |= 1ull << id;
    }
    observe(core, DOCTOR_SHARD_NO_LEADER, FINDING_CRITICAL, leaderless,
            "no leader, so commands on those slots fail.",
            "A shard needs more than half of the replicas in `kvctl shard list`: " SHARD_LOSS_ADVICE
            ".");
    (void)snprintf(advice, sizeof advice,
                   "`kvctl status --shard %d` shows each replica, and `kvctl autopilot status` "
                   "whether they are being rebuilt. "
                   "Start or remove the nodes that are down. If a shard has fewer than three "
                   "replicas, run `kvctl rebalance`.",
                   __builtin_ctzll(under_replicated | 1ull << (SHARDS_MAX - 1)));
    observe(core, DOCTOR_SHARD_REPLICAS, FINDING_WARNING, under_replicated,
            "too few replicas in sync. Another failure may cost the quorum.", advice);
    observe(core, DOCTOR_SHARD_ZONES, FINDING_WARNING, sharing,
            "several replicas in one zone and none in another.",
            "Run `kvctl rebalance`, so that the loss of a zone costs as few replicas as possible.");
}

/* The map's version is no measure of progress, because it also increases when a step is retried. */
static uint64_t progress_of(const struct shard_map *map)
{
    uint64_t hash = hash64_seeded(map->owners, sizeof map->owners, map->operation.id);
    for (const struct shard_entry *shard = map->shards; shard < map->shards + SHARDS_MAX; shard++)
        hash = hash64_seeded(shard->replicas, shard->replica_count * sizeof shard->replicas[0],
                             hash);
    return hash;
}

static void check_operation(struct core *core, struct doctor *doctor, const struct shard_map *map)
{
    char text[FINDING_SIZE_TEXT];
    const uint64_t progress = progress_of(map);
    doctor->step_ms = progress == doctor->progress ? doctor->step_ms + doctor->elapsed_ms : 0;
    doctor->progress = progress;
    if (doctor->step_ms < STUCK_MS) return;
    doctor_observe(core, DOCTOR_SHARD_OPERATION, FINDING_WARNING, "", doctor->step_ms - STUCK_MS,
                   "`kvctl shard list` shows the step, which may simply have much data to copy. "
                   "Otherwise start the nodes that it needs, or run `kvctl shard cancel`.",
                   "An operation on shards has completed no step for %s.",
                   finding_time_text(doctor->step_ms, text));
}

static void check_shard_0(struct core *core, const struct shard_map *map)
{
    const struct shard_view_entry *own = shard_view_local(core, 0);
    if (!member_shards_exist(map) || map->node_count <= REPLICAS_WANTED || own == NULL ||
        own->local.numbers[SHARD_KEYS] == 0)
        return;
    doctor_observe(core, DOCTOR_SHARD_0_DATA, FINDING_NOTE, "", 0,
                   "Run `kvctl rebalance` to move the data to shards with three replicas.",
                   "Shard 0 holds %" PRIu64
                   " keys, which take memory and disk space on all %u nodes.",
                   own->local.numbers[SHARD_KEYS], map->node_count);
}

static void check_resilience(struct core *core, const struct shard_map *map)
{
    const char *irreplaceable = shard_view_get(core)->irreplaceable;
    if (irreplaceable[0] != 0)
        doctor_observe(core, DOCTOR_NO_SPARE_ROOM, FINDING_WARNING, "", 0,
                       "Add a node, or give the nodes more room. Otherwise the shard keeps too few "
                       "replicas after such a loss.",
                       "The cluster could not absorb the loss of a node. %s.", irreplaceable);
    if (member_shards_exist(map) && autopilot_view_mode(core) == AUTOPILOT_PAUSED)
        doctor_observe(core, DOCTOR_AUTOPILOT_PAUSED, FINDING_NOTE, "", 0,
                       "Run `kvctl autopilot resume` when the maintenance is over.",
                       "The autopilot is paused, so the replicas of a dead node are not rebuilt.");
}

void doctor_check_shards(struct core *core, struct doctor *doctor)
{
    const struct shard_map *map = topology_map(core);
    if (map == NULL || !shard_ready(core->shard)) return;
    check_replicas(core, map);
    check_resilience(core, map);
    if (map->operation.is_running) {
        check_operation(core, doctor, map);
    } else {
        check_shard_0(core, map);
    }
}
