/* control_plan.c - translates between the shard map and the planner (placement.h). */
#include "node/engine/memory/budget.h"
#include "node/monitoring/health.h"
#include "node/replication/membership/conf_change.h"
#include "node/sharding/control/control_inner.h"
#include "node/sharding/control/control_slots.h"
#include "storage/base/hash.h"

uint32_t control_plan_node(const struct shard_map *map, uint64_t id)
{
    const struct shard_node *node = shard_map_node(map, id);
    return node != NULL ? (uint32_t)(node - map->nodes) : PLACEMENT_NONE;
}

static void list_replicas(const struct shard_map *map, const struct shard_entry *entry,
                          struct placement_shard *shard)
{
    for (uint32_t i = 0; i < entry->replica_count; i++) {
        const struct shard_replica *replica = &entry->members[i];
        const uint32_t node = control_plan_node(
            map, replica->state == SHARD_REPLICA_LEAVING ? replica->successor : entry->replicas[i]);
        if (node != PLACEMENT_NONE && !shard_map_is_replaced(entry, entry->replicas[i]))
            shard->replicas[shard->replica_count++] = node;
    }
}

static void add_usage(struct core *core, struct placement *placement)
{
    struct budgets budgets;
    (void)budget_load(core->shard, &budgets); /* The defaults are no limits. */
    placement->data_size_max = budgets.scopes[BUDGET_CLUSTER].size_max;
    for (uint32_t i = 0; i < placement->database_count; i++)
        placement->databases[i].size_max = budgets.scopes[i].size_max;

    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        struct placement_shard *shard = &placement->shards[id];
        if (!shard->exists) continue;
        const struct control_usage usage = core->sharding->map != NULL
                                               ? control_of(core)->root->usage[id]
                                               : control_usage_measure(core);
        shard->flushed_databases = usage.flushed_databases;
        shard->flush_left_ms = usage.flush_left_ms;
        shard->flush_spare_size = (int64_t)usage.flush_spare_size;
        for (uint32_t i = 0; i < placement->database_count; i++) {
            shard->data_sizes[i] = usage.sizes[i];
            placement->databases[i].crossing_count += usage.cross_slot_counts[i];
            placement->databases[i].index_size += usage.index_sizes[i];
            placement->databases[i].data_size += usage.sizes[i];
            if (core->sharding->map == NULL) placement->databases[i].size = usage.sizes[i];
        }
    }
}

/* A founding member has no intent, and is meant to vote. */
static void add_roles(const struct core *core, const struct shard_map *map,
                      struct placement *placement)
{
    struct replica_member members[SHARD_NODES_MAX];
    const struct replica *replica = core->shard->replica;
    const uint32_t count = replica != NULL ? replica_members(replica, members, SHARD_NODES_MAX) : 0;
    for (uint32_t i = 0; i < map->node_count; i++) {
        struct placement_node *node = &placement->nodes[i];
        struct conf_change row;
        node->is_standby = true;
        for (uint32_t at = 0; at < count; at++)
            if (members[at].id == map->nodes[i].id) node->is_standby = !members[at].is_voter;
        node->is_learner = node->is_standby && replica != NULL &&
                           conf_change_find(core, map->nodes[i].id, &row) && !row.auto_promote;
    }
}

void control_plan_init(struct core *core, const struct shard_map *map, uint32_t database_count,
                       struct placement *placement)
{
    const struct control *control = core->sharding->control;
    placement_init(placement, map->node_count, SHARDS_MAX, database_count);
    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct shard_node *node = &map->nodes[i];
        placement->nodes[i] = (struct placement_node){
            .zone = node->zone[0] != 0 ? hash64(node->zone, strlen(node->zone)) : 0,
            .is_up = control_status_is_up(core, node->id),
            .is_draining = node->is_draining,
            .is_unhealthy = health_avoids(core, node->id)};
    }
    add_roles(core, map, placement);
    placement->shards[0].leader = control_plan_node(map, bus_self(core).node);
    for (uint32_t id = 1; id < SHARDS_MAX; id++) {
        if (map->shards[id].state != SHARD_ACTIVE) continue;
        placement->shards[id].exists = true;
        placement->shards[id].leader = control_plan_node(map, shard_status_leader(core, id));
        list_replicas(map, &map->shards[id], &placement->shards[id]);
    }
    for (uint32_t id = 0; control != NULL && id < SHARDS_MAX; id++)
        placement->shards[id].weight = control->root->loads[id].weight;
    control_capacity_fill(core, map, placement);
    if (database_count > 0) add_usage(core, placement);
    for (uint32_t i = 0; i < database_count; i++) {
        struct placement_database *database = &placement->databases[i];
        database->is_split = map->is_split[i];
        if (core->sharding->map != NULL)
            database->size = control_of(core)->root->usage[map->owners[i][0]].sizes[i];
        if (!database->is_split && map->owners[i][0] == 0) continue;
        for (uint32_t slot = 0; slot < SLOT_COUNT; slot++)
            database->owners[slot] = map->owners[i][slot];
    }
}

enum placement_result control_plan_next(const struct placement *placement,
                                        const struct shard_operation *operation,
                                        struct placement_step *step)
{
    bool targets[SHARDS_MAX];
    struct placement_goal goal = {
        .database = operation->database, .shard = operation->shard, .targets = targets};
    for (uint32_t id = 0; id < SHARDS_MAX; id++) targets[id] = (operation->targets >> id & 1) != 0;
    *step = (struct placement_step){0};
    if (control_slots_are_listed(operation)) return control_slots_next(placement, operation, step);
    switch (operation->kind) {
    case SHARD_OPERATION_ADD: return PLACEMENT_DONE;
    case SHARD_OPERATION_REMOVE: goal.kind = PLACEMENT_VACATE; break;
    case SHARD_OPERATION_MOVE:
    case SHARD_OPERATION_MERGE: goal.kind = PLACEMENT_GATHER; break;
    case SHARD_OPERATION_SPLIT:
    case SHARD_OPERATION_GROUP:
    case SHARD_OPERATION_UNGROUP:
        if (operation->targets == 0) return PLACEMENT_DONE;
        goal.kind = PLACEMENT_SPLIT;
        break;
    case SHARD_OPERATION_REBALANCE: goal.kind = PLACEMENT_REBALANCE; break;
    }
    return placement_next(placement, &goal, step);
}

void control_plan_skip_leaderless(struct placement *placement)
{
    for (uint32_t id = 1; id < SHARDS_MAX; id++)
        placement->shards[id].exists &= placement->shards[id].leader != PLACEMENT_NONE;
}

void control_plan_describe(const struct shard_map *map, const struct placement_step *step,
                           struct buf *text)
{
    const struct shard_node *nodes = map->nodes;
    switch (step->kind) {
    case PLACEMENT_ADD_SHARD:
        buf_printf(text, "create shard %u", step->shard);
        for (uint32_t i = 0; i < step->replica_count; i++)
            buf_printf(text, "%s%s", i == 0 ? " on " : ", ", nodes[step->replicas[i]].name);
        break;
    case PLACEMENT_MOVE_REPLICA:
        if (step->from == PLACEMENT_NONE) {
            buf_printf(text, "add a replica of shard %u on %s", step->shard, nodes[step->to].name);
        } else if (step->to == PLACEMENT_NONE) {
            buf_printf(text, "remove the replica of shard %u from %s", step->shard,
                       nodes[step->from].name);
        } else {
            buf_printf(text, "move a replica of shard %u from %s to %s", step->shard,
                       nodes[step->from].name, nodes[step->to].name);
        }
        break;
    case PLACEMENT_TRANSFER_LEADER:
        buf_printf(text, "transfer the leadership of shard %u to %s", step->shard,
                   nodes[step->to].name);
        break;
    case PLACEMENT_MOVE_SLOTS:
        buf_printf(text, "move slots %u-%u of database %u from shard %u to shard %u", step->first,
                   step->last, step->database, step->from, step->to);
        break;
    case PLACEMENT_MOVE_DATABASE:
        buf_printf(text, "move database %u from shard %u to shard %u", step->database, step->from,
                   step->to);
        break;
    }
    if ((step->kind == PLACEMENT_MOVE_SLOTS || step->kind == PLACEMENT_MOVE_DATABASE) &&
        shard_loss_is_declared(map, step->from))
        buf_text(text, ", without the keys");
}
