/* cmd_shard_plan.c - KV.SHARD PLAN lists the commands that grow or shrink the cluster, and checks that all their steps
 * fit. It changes nothing. The plan follows from the current state, so it also resumes an interrupted one. */
#include <stdio.h>

#include "node/engine/databases.h"
#include "node/replication/membership/member_reconcile_view.h"
#include "node/sharding/control/cmd_shard.h"
#include "node/sharding/control/control_inner.h"
#include "storage/base/mem.h"

struct plan {
    struct eval *eval;
    struct shard_map *map;
    struct placement placement;
    struct buf commands, steps, warnings; /* Texts that each end with a zero byte. */
};

/* Nodes hold equal shares with one shard for each three of them. Up to three need only shard 0. */
static uint32_t shards_for(uint32_t node_count)
{
    return node_count > PLACEMENT_REPLICAS
               ? (node_count + PLACEMENT_REPLICAS - 1) / PLACEMENT_REPLICAS
               : 0;
}

static uint64_t data_shards(const struct placement *placement)
{
    uint64_t shards = 0;
    for (uint32_t id = 1; id < SHARDS_MAX; id++)
        shards |= (uint64_t)placement->shards[id].exists << id;
    return shards;
}

static uint32_t data_shard_count(const struct placement *placement)
{
    return (uint32_t)__builtin_popcountll(data_shards(placement));
}

/* This and the other functions return false after an error reply. */
static bool simulate(struct plan *plan, struct shard_operation operation)
{
    return cmd_shard_simulate(plan->eval, plan->map, &plan->placement, &operation, &plan->steps,
                              &plan->warnings);
}

static bool rebalance(struct plan *plan)
{
    buf_printf(&plan->commands, "KV.SHARD REBALANCE%c", 0);
    return simulate(plan, (struct shard_operation){.kind = SHARD_OPERATION_REBALANCE});
}

/* ---- growing --------------------------------------------------------------------------------- */

/* Gives the databases in the arguments. The default is the largest one, unless one is split already. */
static bool read_databases(struct plan *plan, uint32_t *databases)
{
    struct eval *eval = plan->eval;
    const struct placement_database *all = plan->placement.databases;
    uint32_t largest = 0;
    for (uint32_t at = 3; at < eval->count; at++) {
        int64_t database = 0;
        if (!eval_int(eval, at, &database)) return false;
        if ((uint64_t)database >= eval->shard->config->databases)
            return eval_error(eval, DATABASES_RANGE_TEXT);
        *databases |= 1u << database;
    }
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) {
        if (all[i].is_split || eval->count > 3) return true;
        if (all[i].data_size > all[largest].data_size) largest = i;
    }
    *databases = 1u << largest;
    return true;
}

static bool add_shard(struct plan *plan)
{
    struct placement_step step = {0};
    if (!placement_new_shard(&plan->placement, &step))
        return step.shortage.amount != 0
                   ? control_capacity_reject(plan->eval, plan->map, &step)
                   : eval_error(plan->eval, "REFUSED unreachable too few nodes are up: start them");
    control_plan_describe(plan->map, &step, &plan->steps);
    buf_u8(&plan->steps, 0);
    buf_printf(&plan->commands, "KV.SHARD ADD%c", 0);
    placement_apply(&plan->placement, &step);
    return true;
}

static bool split(struct plan *plan, uint8_t database)
{
    const uint64_t targets = data_shards(&plan->placement);
    buf_printf(&plan->commands, "KV.SHARD SPLIT %u SHARDS ", database);
    for (uint64_t left = targets; left != 0; left &= left - 1)
        buf_printf(&plan->commands, "%d%c", __builtin_ctzll(left),
                   (left & (left - 1)) != 0 ? ',' : 0);
    buf_printf(
        &plan->warnings,
        "database %u will be split: commands on keys of several shards stay atomic but are slower, "
        "which hash tags avoid%c",
        database, 0);
    return simulate(plan, (struct shard_operation){.kind = SHARD_OPERATION_SPLIT,
                                                   .database = database,
                                                   .targets = targets});
}

static bool grow(struct plan *plan)
{
    const struct shard_map *map = plan->map;
    uint32_t databases = 0;
    if (!read_databases(plan, &databases)) return false;
    for (uint32_t i = 0; i < map->node_count; i++)
        if (!plan->placement.nodes[i].is_up || map->nodes[i].is_draining)
            return eval_errorf(
                plan->eval,
                "REFUSED unreachable %s is down or leaving: start it, or finish its removal",
                map->nodes[i].name);
    if (shards_for(map->node_count) == 0)
        return eval_errorf(
            plan->eval,
            "REFUSED invalid the cluster has %u nodes, which hold all data anyway: add more with "
            "`kvctl member add` first",
            map->node_count);
    if (map->version == 0)
        buf_printf(&plan->warnings, "a sharded cluster cannot be downgraded to release 0.2%c", 0);
    while (data_shard_count(&plan->placement) < shards_for(map->node_count))
        if (!add_shard(plan)) return false;
    for (uint8_t database = 0; database < SPACE_DATABASES; database++)
        if ((databases >> database & 1) != 0 && !map->is_split[database] && !split(plan, database))
            return false;
    return rebalance(plan);
}

/* ---- shrinking ------------------------------------------------------------------------------- */

/* Gives a bit for each node in the arguments. A member that was removed already is skipped. */
static bool read_nodes(struct plan *plan, const struct member_reconcile_view *view, uint32_t *nodes)
{
    struct eval *eval = plan->eval;
    for (uint32_t at = 3; at < eval->count; at++) {
        const struct slice name = eval->args[at];
        const struct shard_node *node = cmd_shard_find_node(plan->map, name, true);
        bool is_known = node != NULL;
        for (uint32_t i = 0; i < view->count; i++)
            is_known |= view->rows[i].state >= CONF_CHANGE_LEAVING &&
                        slice_equal_fold(name, view->rows[i].name);
        if (!is_known)
            return eval_errorf(
                eval, "REFUSED not_found '%.*s' is not a member: see `kvctl member list`",
                (int)(name.size < NAME_SIZE_MAX ? name.size : NAME_SIZE_MAX), name.data);
        if (node != NULL) *nodes |= 1u << (node - plan->map->nodes);
    }
    return true;
}

/* Removes the shard that has the most replicas on the @leaving nodes. */
static bool remove_shard(struct plan *plan, uint32_t leaving)
{
    struct placement *placement = &plan->placement;
    uint32_t best = 0;
    uint32_t best_count = 0;
    for (uint32_t id = 1; id < SHARDS_MAX; id++) {
        const struct placement_shard *shard = &placement->shards[id];
        uint32_t count = 0;
        for (uint32_t i = 0; i < shard->replica_count; i++)
            count += leaving >> shard->replicas[i] & 1;
        if (!shard->exists || count < best_count) continue;
        best = id;
        best_count = count;
    }
    if (!simulate(plan,
                  (struct shard_operation){.kind = SHARD_OPERATION_REMOVE, .shard = (uint8_t)best}))
        return false;
    buf_printf(&plan->commands, "KV.SHARD REMOVE %u%c", best, 0);
    buf_printf(&plan->steps, "delete shard %u%c", best, 0);
    placement->shards[best] = (struct placement_shard){.leader = PLACEMENT_NONE};
    return true;
}

static bool merge_all(struct plan *plan)
{
    for (uint8_t database = 0; database < SPACE_DATABASES; database++) {
        if (!plan->map->is_split[database] && plan->map->owners[database][0] == 0) continue;
        buf_printf(&plan->commands, "KV.SHARD MERGE %u 0%c", database, 0);
        if (!simulate(plan, (struct shard_operation){.kind = SHARD_OPERATION_MERGE,
                                                     .database = database}))
            return false;
    }
    return true;
}

/* Nodes that are down go first, because the quorums depend on the others. */
static bool remove_nodes(struct plan *plan, uint32_t leaving)
{
    struct placement_step step;
    for (uint32_t pass = 0; pass < 2; pass++) {
        for (uint32_t i = 0; i < plan->map->node_count; i++) {
            if ((leaving >> i & 1) == 0 || plan->placement.nodes[i].is_up != (pass == 1)) continue;
            plan->placement.nodes[i].is_draining = true;
            buf_printf(&plan->commands, "KV.MEMBER REMOVE %s%c", plan->map->nodes[i].name, 0);
            buf_printf(&plan->steps, "move the replicas off %s and remove it%c",
                       plan->map->nodes[i].name, 0);
        }
    }
    return placement_can_drain(&plan->placement, &step) ||
           control_capacity_reject(plan->eval, plan->map, &step);
}

static bool shrink(struct plan *plan, const struct member_reconcile_view *view)
{
    const uint32_t node_count = plan->map->node_count;
    uint32_t leaving = 0;
    if (!read_nodes(plan, view, &leaving)) return false;
    const uint32_t staying_count = node_count - (uint32_t)__builtin_popcount(leaving);
    if (staying_count == 0)
        return eval_error(plan->eval, "REFUSED invalid at least one node must stay");
    for (uint32_t i = 0; i < node_count; i++)
        if ((leaving >> i & 1) == 0 && !plan->placement.nodes[i].is_up)
            return eval_errorf(
                plan->eval,
                "REFUSED unreachable %s is down but would stay: start it, or name it too",
                plan->map->nodes[i].name);
    if (staying_count < PLACEMENT_REPLICAS)
        buf_printf(&plan->warnings, "fewer than three nodes do not tolerate a failure%c", 0);
    /* More shards than the nodes need are the operator's choice, for example to use more CPUs. */
    if (data_shard_count(&plan->placement) <= shards_for(node_count)) {
        if (shards_for(staying_count) == 0 && !merge_all(plan)) return false;
        while (data_shard_count(&plan->placement) > shards_for(staying_count))
            if (!remove_shard(plan, leaving)) return false;
    }
    return remove_nodes(plan, leaving) &&
           (data_shard_count(&plan->placement) == 0 || rebalance(plan));
}

void cmd_shard_plan(struct eval *eval)
{
    struct plan plan = {.eval = eval};
    struct member_reconcile_view view;
    const bool grows = slice_equal_fold(eval->args[2], "grow");
    if (!grows && (!slice_equal_fold(eval->args[2], "shrink") || eval->count < 4)) {
        (void)eval_syntax_error(eval);
        return;
    }
    eval->waits = !cmd_shard_has_usage(eval);
    plan.map = eval->waits ? NULL : cmd_shard_copy_map(eval);
    if (plan.map == NULL) return;
    member_reconcile_collect(eval->core, &view);
    control_topology_nodes(eval->core, &view, plan.map);
    control_plan_init(eval->core, plan.map, SPACE_DATABASES, &plan.placement);
    if (plan.map->operation.is_running) {
        (void)eval_error(eval, "REFUSED busy an operation is running: wait for it, or cancel it");
    } else if (grows ? grow(&plan) : shrink(&plan, &view)) {
        struct buf text = {0};
        struct json json = {.out = &text};
        json_map(&json, NULL);
        cmd_shard_put_texts(&json, "commands", &plan.commands);
        cmd_shard_put_texts(&json, "steps", &plan.steps);
        cmd_shard_put_texts(&json, "warnings", &plan.warnings);
        cmd_shard_reply(eval, &json);
    }
    placement_close(&plan.placement);
    buf_close(&plan.commands);
    buf_close(&plan.steps);
    buf_close(&plan.warnings);
    mem_free(plan.map);
}
