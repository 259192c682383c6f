/* control_operation.c - takes the running operation one step towards its goal. */
#include <inttypes.h>
#include <stdio.h>

#include "node/replication/membership/autopilot_state.h"
#include "node/runtime/logger.h"
#include "node/sharding/control/control_inner.h"
#include "node/sharding/global/global.h"

#define REMOVAL_GRACE_MS                                                                           \
    1000u /* Commands that are on their way to a removed shard are still redirected. */
#define CACHE_SLOTS_MAX 1024u
#define TRANSFERS_MAX 8u /* For each shard. An attempt that fails pauses the shard's writes. */

const char *control_operation_name(enum shard_operation_kind kind)
{
    static const char *const names[] = {"add",   "remove",    "move",  "split",
                                        "merge", "rebalance", "group", "ungroup"};
    return names[kind];
}

/* ---- creating a shard ------------------------------------------------------------------------------------ */

/* This and the next function return the number of @nodes, or 0 if the shard cannot be created now. */
static uint32_t requested_nodes(struct core *core, struct shard_map *map, uint64_t *nodes)
{
    struct shard_operation *operation = &map->operation;
    uint32_t count = 0;
    for (; count < SHARD_NODES_MAX && operation->nodes[count] != 0; count++) {
        const struct shard_node *node = shard_map_node(map, operation->nodes[count]);
        if (node == NULL || node->is_draining) {
            (void)snprintf(operation->error, sizeof operation->error,
                           "a requested replica's node was removed: add the shard again");
            return 0;
        }
        if (!control_status_is_up(core, node->id)) return 0;
        nodes[count] = node->id;
    }
    /* The founder becomes the leader, so it is the node that leads the fewest shards. */
    uint32_t fewest = UINT32_MAX;
    for (uint32_t i = 0; i < count; i++) {
        const uint64_t node = nodes[i];
        uint32_t led_count = 0;
        for (uint32_t id = 0; id < SHARDS_MAX; id++)
            led_count += shard_status_leader(core, id) == node;
        if (led_count >= fewest) continue;
        fewest = led_count;
        nodes[i] = nodes[0];
        nodes[0] = node;
    }
    return count;
}

static uint32_t planned_nodes(struct core *core, const struct shard_map *map, uint64_t *nodes)
{
    struct placement placement;
    struct placement_step step;
    control_plan_init(core, map, 0, &placement);
    const uint32_t count = placement_new_shard(&placement, &step) ? step.replica_count : 0;
    for (uint32_t i = 0; i < count; i++) nodes[i] = map->nodes[step.replicas[i]].id;
    placement_close(&placement);
    return count;
}

bool control_operation_awaits(struct core *core, const struct shard_map *map, uint32_t shard)
{
    const struct shard_entry *entry = &map->shards[shard];
    if (shard_status_leader(core, shard) == 0) {
        control_leader_progress(core, "wait for shard %u to elect a leader", shard);
        return true;
    }
    for (uint32_t i = 0; i < entry->replica_count; i++) {
        const enum shard_replica_state state = entry->members[i].state;
        if (state == SHARD_REPLICA_VOTER) continue;
        control_leader_progress(
            core,
            state == SHARD_REPLICA_LEAVING ? "remove the replica of shard %u from %s%s"
                                           : "add a replica of shard %u on %s%s",
            shard, peers_name(core->peers, entry->replicas[i]),
            control_status_is_up(core, entry->replicas[i]) ? "" : ", which is down");
        return true;
    }
    return false;
}

static void advance_creation(struct core *core, struct shard_map *map, uint32_t shard)
{
    struct shard_entry *entry = &map->shards[shard];
    uint64_t nodes[SHARD_NODES_MAX];
    if (map->operation.error[0] != 0) {
        *entry = (struct shard_entry){0};
    } else if (entry->replica_count == 0) {
        const uint32_t count = map->operation.nodes[0] != 0 ? requested_nodes(core, map, nodes)
                                                            : planned_nodes(core, map, nodes);
        control_leader_progress(core, "create shard %u%s", shard,
                                count == 0 ? ": too few nodes are up and have room" : "");
        if (count > 0) control_topology_found(core, entry, nodes, count);
    } else if (!control_operation_awaits(core, map, shard)) {
        control_leader_progress(core, "copy users and scripts to shard %u", shard);
        if (!global_is_synced(core, shard)) return;
        entry->state = SHARD_ACTIVE;
        autopilot_state_put_shard(
            core, map, shard, (struct autopilot_shard){.is_managed = map->operation.nodes[0] == 0});
    }
}

/* ---- steps ----------------------------------------------------------------------------------------------- */

void control_operation_transfer(struct core *core, const struct placement_step *step)
{
    const struct shard_map *map = &control_of(core)->root->leader->next;
    const struct shard_entry *entry = &map->shards[step->shard];
    const uint32_t at = shard_map_replica(entry, map->nodes[step->to].id);
    if (at < entry->replica_count)
        control_send_number(core, shard_status_address(core, step->shard), CONTROL_TRANSFER,
                            entry->members[at].id);
}

static void transfer(struct core *core, struct control_leader *leader,
                     const struct placement_step *step)
{
    struct shard_map *map = &leader->next;
    const struct shard_entry *entry = &map->shards[step->shard];
    const struct shard_node *node = &map->nodes[step->to];
    const uint32_t at = shard_map_replica(entry, node->id);
    if (at == entry->replica_count || leader->transfer_counts[step->shard]++ >= TRANSFERS_MAX) {
        (void)snprintf(map->operation.error, sizeof map->operation.error,
                       "the leadership of shard %u could not be transferred to %s: see `kvctl "
                       "doctor`, then rebalance again",
                       step->shard, node->name);
        return;
    }
    control_operation_transfer(core, step);
    leader->transfer_shard = step->shard;
    leader->transfer_node = node->id;
    leader->retry_ms = core->now_ms + 1000 + 4 * core->config->election_timeout_ms;
}

/* A migration can be aborted only by its two shards, so one that cannot begin is kept out of the map. */
static bool awaits_leader(struct core *core, const struct shard_map *map,
                          const struct placement_step *step)
{
    if (step->kind != PLACEMENT_MOVE_SLOTS && step->kind != PLACEMENT_MOVE_DATABASE) return false;
    const uint32_t shard = control_migration_awaited(core, map, step);
    if (shard == SHARD_NONE) return false;
    control_leader_progress(core, "shard %u has no leader: " SHARD_LOSS_ADVICE, shard);
    return true;
}

static void start_step(struct core *core, struct control_leader *leader,
                       const struct placement_step *step)
{
    struct shard_map *map = &leader->next;
    struct buf text = {0};
    if (awaits_leader(core, map, step)) return;
    control_plan_describe(map, step, &text);
    control_leader_progress(core, "%.*s", (int)text.size, (const char *)text.data);
    logger_write(core, CONFIG_INFO, "shard_step", "operation %" PRIu64 ": %.*s", map->operation.id,
                 (int)text.size, (const char *)text.data);
    buf_close(&text);
    switch (step->kind) {
    case PLACEMENT_ADD_SHARD: map->shards[step->shard].state = SHARD_CREATING; break;
    case PLACEMENT_MOVE_REPLICA: control_topology_move(map, step); break;
    case PLACEMENT_TRANSFER_LEADER: transfer(core, leader, step); break;
    case PLACEMENT_MOVE_SLOTS:
    case PLACEMENT_MOVE_DATABASE:
        map->is_split[step->database] = step->kind == PLACEMENT_MOVE_SLOTS;
        map->migration = (struct shard_migration){
            .id = map->version + 1,
            .range = {(uint8_t)step->database, step->first, step->last},
            .source = (uint8_t)step->from,
            .target = (uint8_t)step->to,
            .is_split = map->is_split[step->database]};
        break;
    }
}

/* A rebalance plans from the leaders, replicas and sizes, so those must be stable and known. */
static bool may_rebalance(struct core *core, struct control_leader *leader)
{
    const struct shard_map *map = &leader->next;
    for (uint32_t id = 1; id < SHARDS_MAX; id++) {
        if (map->shards[id].state != SHARD_ACTIVE) continue;
        if (shard_status_leader(core, id) == 0 || control_topology_is_moving(core, map, id))
            return !control_operation_awaits(core, map, id);
    }
    return control_usage_refresh(core, &leader->usage_round, &leader->usage_until_ms);
}

/* A node may hold the range twice. A target of release 0.3 does not reject that in a cache, but evicts. */
static void limit_range(const struct shard *shard, const struct control_leader *leader,
                        struct placement_step *step)
{
    uint32_t count = step->last + 1u - step->first;
    const bool may_evict = shard->eviction.is_enabled &&
                           memory_index_size(shard) > memory_index_limit(shard) / 2;
    if (may_evict && count > CACHE_SLOTS_MAX) count = CACHE_SLOTS_MAX;
    if (leader->slots_max != 0 && count > leader->slots_max) count = leader->slots_max;
    step->first = (uint16_t)(step->last + 1u - count);
}

/* Returns true if the planner has no further step towards @goal. */
static bool plan(struct core *core, struct control_leader *leader,
                 const struct shard_operation *goal)
{
    struct shard_map *map = &leader->next;
    struct placement placement;
    struct placement_step step;
    if (map->operation.kind == SHARD_OPERATION_REBALANCE && !may_rebalance(core, leader))
        return false;
    control_plan_init(core, map, SPACE_DATABASES, &placement);
    const enum placement_result result = control_plan_next(&placement, goal, &step);
    placement_close(&placement);
    if (step.kind == PLACEMENT_MOVE_SLOTS) limit_range(core->shard, leader, &step);
    if (result == PLACEMENT_STEP) start_step(core, leader, &step);
    if (result == PLACEMENT_BLOCKED)
        control_leader_progress(core, "wait for a node to take the replica of shard %u from %s",
                                step.shard, map->nodes[step.from].name);
    if (result == PLACEMENT_NO_ROOM) {
        struct buf text = {0};
        control_capacity_explain(map, &step, &text);
        (void)snprintf(map->operation.error, sizeof map->operation.error, "%.*s", (int)text.size,
                       (const char *)text.data);
        buf_close(&text);
    }
    return result == PLACEMENT_DONE;
}

/* The rules change while the database is whole, so that no key changes its owner by them. */
static void advance_rules(struct core *core, struct control_leader *leader)
{
    struct shard_map *map = &leader->next;
    const uint8_t database = map->operation.database;
    const struct shard_operation merge = {
        .kind = SHARD_OPERATION_MERGE, .shard = map->operation.shard, .database = database};
    if (!map->is_split[database]) {
        map->rules[database] = map->operation.rules;
        map->rules_versions[database] = map->version + 1;
    } else if (plan(core, leader, &merge)) {
        control_migration_unsplit(core, leader, database);
    }
}

/* Only a lost shard still has slots at this point. */
static void advance_removal(struct core *core, struct control_leader *leader, uint8_t shard)
{
    struct shard_map *map = &leader->next;
    if (memchr(map->owners, shard, sizeof map->owners) == NULL) {
        control_leader_progress(core, "delete shard %u", shard);
        if (core->now_ms - control_of(core)->root->map_ms >= REMOVAL_GRACE_MS)
            map->shards[shard] = (struct shard_entry){0};
        return;
    }
    const struct shard_operation removal = {.kind = SHARD_OPERATION_REMOVE, .shard = shard};
    struct placement placement;
    struct placement_step step;
    control_plan_init(core, map, SPACE_DATABASES, &placement);
    control_plan_skip_leaderless(&placement);
    if (control_plan_next(&placement, &removal, &step) == PLACEMENT_STEP)
        start_step(core, leader, &step);
    placement_close(&placement);
}

/* A change of rules that fails may leave its database merged, in part or in full. */
static void advise_split(struct shard_operation *operation)
{
    struct buf text = {0};
    if (!operation->has_rules || __builtin_popcountll(operation->targets) < 2) return;
    buf_printf(&text, "%s; to spread its data, run `kvctl database split %u --shards ",
               operation->error, operation->database);
    for (uint64_t left = operation->targets; left != 0; left &= left - 1)
        buf_printf(&text, "%d%c", __builtin_ctzll(left), (left & (left - 1)) != 0 ? ',' : '`');
    buf_u8(&text, 0);
    if (text.size <= sizeof operation->error) memcpy(operation->error, text.data, text.size);
    buf_close(&text);
}

static void finish(struct core *core, struct control_leader *leader)
{
    struct shard_map *map = &leader->next;
    struct shard_operation *operation = &map->operation;
    const bool has_failed = operation->error[0] != 0;
    const bool wants_whole = operation->kind == SHARD_OPERATION_MERGE ||
                             ((operation->kind == SHARD_OPERATION_SPLIT || operation->has_rules) &&
                              has_failed);
    if (wants_whole && map->is_split[operation->database] &&
        shard_map_run_end(map, operation->database, 0) == SLOT_COUNT - 1) {
        control_migration_unsplit(core, leader, operation->database);
    } else if (operation->kind == SHARD_OPERATION_REMOVE && !has_failed &&
               map->shards[operation->shard].state == SHARD_ACTIVE) {
        map->shards[operation->shard].state = SHARD_REMOVING;
    } else {
        if (has_failed) advise_split(operation);
        operation->is_running = false;
        leader->slots_max = 0;
        memset(leader->transfer_counts, 0, sizeof leader->transfer_counts);
        logger_write(core, has_failed ? CONFIG_WARN : CONFIG_INFO, "shard_operation",
                     "operation %" PRIu64 " (%s) %s%s", operation->id,
                     control_operation_name(operation->kind), has_failed ? "failed: " : "is done",
                     operation->error);
    }
}

void control_operation_advance(struct core *core, struct control_leader *leader)
{
    struct shard_map *map = &leader->next;
    const uint64_t now_ms = core->now_ms;
    const bool is_transferred = leader->transfer_node != 0 &&
                                shard_status_leader(core, leader->transfer_shard) ==
                                    leader->transfer_node;
    if ((now_ms < leader->retry_ms && !is_transferred) || !control_status_has_spread(core)) return;
    leader->transfer_node = 0;
    leader->retry_ms = 0;
    for (uint32_t id = 1; id < SHARDS_MAX; id++) {
        if (map->shards[id].state == SHARD_CREATING) {
            advance_creation(core, map, id);
            return;
        }
        if (map->shards[id].state == SHARD_REMOVING) {
            advance_removal(core, leader, (uint8_t)id);
            return;
        }
    }
    const struct shard_operation *operation = &map->operation;
    if (operation->error[0] == 0 && operation->has_rules &&
        !slot_rules_equal(&operation->rules, &map->rules[operation->database])) {
        advance_rules(core, leader);
    } else if (operation->error[0] != 0 || plan(core, leader, operation)) {
        finish(core, leader);
    }
}
