/* control_capacity.c - gives the planner the capacity of the nodes and the sizes of the shards, and explains
 * shortages. */
#include <inttypes.h>
#include <stdio.h>

#include "node/config/config_shards.h"
#include "node/engine/memory/budget.h"
#include "node/monitoring/doctor.h"
#include "node/monitoring/shard_view.h"
#include "node/monitoring/vitals.h"
#include "node/sharding/control/control_inner.h"

#define UNLIMITED (INT64_MAX / 4)
#define EMPTY_SEGMENTS 4u /* See config_shard_segment_size(). */

const struct vitals_report *control_capacity_vitals(struct core *core, uint64_t node)
{
    const struct vitals_member *members[VITALS_MEMBERS_MAX];
    const uint32_t count = vitals_members(core, members);
    for (uint32_t i = 0; i < count; i++)
        if (members[i]->id == node && members[i]->heard_ms != 0) return &members[i]->report;
    return NULL;
}

static uint64_t known_or(uint64_t number, uint64_t otherwise)
{
    return number != VITALS_UNKNOWN ? number : otherwise;
}

/* An unknown amount is unlimited. */
static int64_t bounded(uint64_t amount)
{
    return amount < UNLIMITED ? (int64_t)amount : UNLIMITED;
}

static struct placement_capacity capacity_of(const struct vitals_numbers *numbers)
{
    return (struct placement_capacity){
        .memory_size = known_or(numbers->unsharded_size, known_or(numbers->memory_size_max, 0)),
        .replica_size = known_or(numbers->replica_size, 0),
        .index_size_max = known_or(numbers->max_index_memory, 0),
        .disk_size = bounded(numbers->disk_free_size),
        .file_count = bounded(numbers->spare_file_count)};
}

static bool is_disk_full(const struct core *core, uint64_t node)
{
    const struct gossip_node *report = control_status_of(core, node);
    for (uint32_t id = 0; report != NULL && id < SHARDS_MAX; id++)
        if ((report->replicas[id].flags & GOSSIP_NOSPACE) != 0) return true;
    return false;
}

static bool is_impaired(const struct core *core, const char *name)
{
    static const enum doctor_kind kinds[] = {
        DOCTOR_DISK_SLOW,    DOCTOR_DISK_HANGS,  DOCTOR_DAMAGED,      DOCTOR_QUARANTINED,
        DOCTOR_REPAIRING,    DOCTOR_FLAPS,       DOCTOR_LAGS,         DOCTOR_READS_HANG,
        DOCTOR_THREAD_STUCK, DOCTOR_CPU_STARVED, DOCTOR_NETWORK_SLOW, DOCTOR_CRASH_LOOP};
    for (uint32_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        const struct finding *finding = findings_find(doctor_unfiltered(core),
                                                      doctor_code(kinds[i]), name);
        if (finding != NULL && finding->severity != FINDING_NOTE) return true;
    }
    return false;
}

static bool has_eviction_policy(const struct shard *shard)
{
    struct budgets budgets;
    (void)budget_load(shard, &budgets); /* The default is noeviction. */
    for (uint32_t i = 0; i < SPACE_DATABASES; i++)
        if (budget_policy_of(&budgets, i) != BUDGET_NOEVICTION) return true;
    return false;
}

void control_capacity_fill(struct core *core, const struct shard_map *map,
                           struct placement *placement)
{
    placement->empty_disk_size = EMPTY_SEGMENTS * config_shard_segment_size(core->config);
    placement->evicts = has_eviction_policy(core->shard);
    if (core->shard->store != NULL) {
        placement->shards[0].index_size = store_memory(core->shard->store)->used_size;
        placement->shards[0].disk_size = store_stats(core->shard->store).disk_size;
    }
    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct vitals_report *report = control_capacity_vitals(core, map->nodes[i].id);
        if (report != NULL) placement->nodes[i].capacity = capacity_of(&report->numbers);
        placement->nodes[i].is_impaired = is_impaired(core, map->nodes[i].name);
        placement->nodes[i].is_disk_full = is_disk_full(core, map->nodes[i].id);
        if (placement->nodes[i].is_disk_full) placement->nodes[i].capacity.disk_size = 0;
    }
    for (uint32_t id = 1; id < SHARDS_MAX; id++) {
        const struct shard_entry *entry = &map->shards[id];
        const struct shard_report *report = shard_view_leader(core, id);
        if (report == NULL || !placement->shards[id].exists) continue;
        placement->shards[id].index_size = report->numbers[SHARD_INDEX_SIZE];
        placement->shards[id].disk_size = report->numbers[SHARD_DISK_SIZE];
        /* The free space of a node does not yet reflect the replicas that it is about to copy. */
        for (uint32_t i = 0; i < entry->replica_count; i++) {
            const uint32_t node = control_plan_node(map, entry->replicas[i]);
            if (node != PLACEMENT_NONE && entry->members[i].state == SHARD_REPLICA_PENDING)
                placement->nodes[node].capacity.disk_size -= (int64_t)
                                                                 report->numbers[SHARD_DISK_SIZE];
        }
    }
}

void control_capacity_describe(const struct shard_map *map, struct placement_shortage shortage,
                               struct buf *text)
{
    static const char *const resources[] = {[PLACEMENT_INDEX] = "memory for its index",
                                            [PLACEMENT_MEMORY] = "memory-limit for another replica",
                                            [PLACEMENT_DISK] = "disk space"};
    buf_printf(text, "%s lacks ", map->nodes[shortage.node].name);
    if (shortage.resource == PLACEMENT_FILES) {
        buf_printf(text, "%" PRIu64 " file descriptors", shortage.amount);
    } else {
        buf_printf(text, "%" PRIu64 " MiB of %s", (shortage.amount + MIB - 1) / MIB,
                   resources[shortage.resource]);
    }
}

void control_capacity_explain(const struct shard_map *map, const struct placement_step *step,
                              struct buf *text)
{
    if (step->kind == PLACEMENT_ADD_SHARD) {
        buf_text(text, "a new shard does not fit");
    } else if (step->kind == PLACEMENT_MOVE_REPLICA) {
        buf_printf(text, "the replica of shard %u does not fit on another node", step->shard);
    } else {
        buf_printf(text, "the keys of database %u do not fit in shard %u", step->database,
                   step->to);
    }
    buf_text(text, ": ");
    control_capacity_describe(map, step->shortage, text);
}

bool control_capacity_admits(struct core *core, const struct shard_map *map, uint32_t shard,
                             uint64_t node)
{
    const uint32_t at = control_plan_node(map, node);
    struct placement placement;
    if (map->shards[shard].state != SHARD_ACTIVE) return true;
    if (at == PLACEMENT_NONE || control_capacity_vitals(core, node) == NULL ||
        shard_view_leader(core, shard) == NULL)
        return false;
    control_plan_init(core, map, 0, &placement);
    const struct placement_shortage shortage = placement_check_held(&placement, at);
    /* The replicas of a successor would impose its memory limit before its vote is confirmed. */
    const bool is_unconfirmed = placement.nodes[at].is_standby &&
                                placement_vote_excess(&placement, at) > 0;
    placement_close(&placement);
    return shortage.amount == 0 && !is_unconfirmed;
}

/* Returns false, with the step that does not fit, if the replicas of the node at @at have no room elsewhere. */
static bool absorbs(struct core *core, const struct shard_map *map, uint32_t at,
                    struct placement_step *step)
{
    struct placement placement;
    control_plan_init(core, map, 0, &placement);
    placement_remove_node(&placement, at);
    *step = placement.unfit;
    placement_close(&placement);
    return step->shortage.amount == 0;
}

void control_capacity_review(struct core *core, const struct shard_map *map)
{
    struct shard_view *view = shard_view_get(core);
    struct placement_step step;
    struct buf text = {0};
    for (uint32_t i = 0; i < map->node_count && text.size == 0; i++) {
        if (shard_map_load(map, map->nodes[i].id) == 0 || absorbs(core, map, i, &step)) continue;
        buf_printf(&text, "Without %s, ", map->nodes[i].name);
        control_capacity_explain(map, &step, &text);
    }
    buf_u8(&text, 0);
    (void)snprintf(view->irreplaceable, sizeof view->irreplaceable, "%s", (const char *)text.data);
    buf_close(&text);
}
