/* cmd_shard_list.c - KV.SHARD LIST: the shards, nodes and operation as this node knows them. It needs no quorum. */
#include "node/engine/eval.h"
#include "node/metrics/status.h"
#include "node/monitoring/autopilot_view.h"
#include "node/monitoring/shard_view.h"
#include "node/monitoring/vitals.h"
#include "node/sharding/control/cmd_shard.h"
#include "node/sharding/control/control_inner.h"
#include "storage/base/mem.h"

static const char *name_of(const struct shard_map *map, uint64_t id)
{
    const struct shard_node *node = shard_map_node(map, id);
    return node != NULL ? node->name : NULL;
}

/* Lists the replicas in the states from @first to @last. */
static void put_replicas(struct json *json, const char *name, const struct shard_map *map,
                         uint32_t shard, enum shard_replica_state first,
                         enum shard_replica_state last)
{
    const struct shard_entry *entry = &map->shards[shard];
    json_list(json, name);
    for (uint32_t i = 0; i < map->node_count; i++) {
        const uint32_t at = shard_map_replica(entry, map->nodes[i].id);
        if (at < entry->replica_count && entry->members[at].state >= first &&
            entry->members[at].state <= last)
            json_text(json, NULL, map->nodes[i].name);
    }
    json_end(json);
}

/* Returns true if @shard has slots of @database. */
static bool put_slots(struct json *json, const struct shard_map *map, uint32_t shard,
                      uint32_t database)
{
    bool has_slots = false;
    for (uint32_t first = 0, last; first < SLOT_COUNT; first = last + 1) {
        last = map->is_split[database] ? shard_map_run_end(map, database, first) : SLOT_COUNT - 1;
        if (map->owners[database][first] != shard) continue;
        has_slots = true;
        json_map(json, NULL);
        json_number(json, "database", database);
        json_number(json, "first", first);
        json_number(json, "last", last);
        json_end(json);
    }
    return has_slots;
}

static void put_shard(struct json *json, struct core *core, const struct shard_map *map,
                      uint32_t shard)
{
    static const char *const states[] = {
        [SHARD_CREATING] = "creating", [SHARD_ACTIVE] = "active", [SHARD_REMOVING] = "removing"};
    const struct control_usage usage = map->version > 0 ? control_of(core)->root->usage[shard]
                                                        : control_usage_measure(core);
    const uint64_t leader = map->version > 0 ? shard_status_leader(core, shard)
                                             : replica_leader(core->shard->replica);
    uint64_t key_count = 0;
    uint64_t size = 0;
    json_map(json, NULL);
    json_number(json, "id", shard);
    json_text(json, "state", states[map->shards[shard].state]);
    json_text(json, "leader", name_of(map, leader));
    put_replicas(json, "replicas", map, shard, SHARD_REPLICA_VOTER, SHARD_REPLICA_VOTER);
    put_replicas(json, "joining", map, shard, SHARD_REPLICA_PENDING, SHARD_REPLICA_JOINING);
    put_replicas(json, "leaving", map, shard, SHARD_REPLICA_LEAVING, SHARD_REPLICA_LEAVING);
    json_list(json, "slots");
    for (uint32_t database = 0; database < core->config->databases; database++) {
        if (!put_slots(json, map, shard, database)) continue;
        key_count += usage.key_counts[database];
        size += usage.sizes[database];
    }
    json_end(json);
    json_number(json, "keys", key_count);
    json_number(json, "bytes", size);
    json_end(json);
}

static void put_node(struct json *json, struct core *core, const struct shard_map *map,
                     const struct placement *placement, uint32_t at)
{
    const struct shard_node *node = &map->nodes[at];
    const struct vitals_report *vitals = control_capacity_vitals(core, node->id);
    const int64_t memory = placement_free_memory(placement, at);
    const bool is_known = placement->nodes[at].capacity.memory_size != 0;
    struct peers *peers = core->peers;
    const struct peer *peer = peers_find(peers, node->id);
    const char *client = peer != NULL ? status_client(&peer->identity, false) : "";
    json_map(json, NULL);
    json_text(json, "name", node->name);
    json_text(json, "zone", node->zone);
    json_text(json, "client",
              node->id == peers->self.node_id ? status_client(&peers->self, false) : client);
    json_bool(json, "up", control_status_is_up(core, node->id));
    json_bool(json, "draining", node->is_draining);
    json_number(json, "memory_free",
                is_known ? (uint64_t)(memory > 0 ? memory : 0) : VITALS_UNKNOWN);
    json_number(json, "disk_free",
                vitals != NULL ? vitals->numbers.disk_free_size : VITALS_UNKNOWN);
    json_end(json);
}

static void put_operation(struct json *json, struct core *core,
                          const struct shard_operation *operation)
{
    const struct gossip_node *leader = control_status_of(core, shard_status_leader(core, 0));
    const char *outcome = operation->error[0] != 0 ? "failed" : "done";
    struct gossip_progress progress = {0};
    if (operation->is_running)
        progress = leader != NULL
                       ? leader->progress
                       : (struct gossip_progress){.step = "wait for shard 0 to elect a leader"};
    json_map(json, "operation");
    json_number(json, "id", operation->id);
    json_text(json, "kind", control_operation_name(operation->kind));
    json_text(json, "state", operation->is_running ? "running" : outcome);
    json_text(json, "step", progress.step);
    json_number(json, "keys_copied", progress.copied_count);
    json_number(json, "keys_total", progress.total_count);
    json_text(json, "error", operation->error);
    json_end(json);
}

static void put_rules(struct json *json, const struct shard_map *map)
{
    json_list(json, "rules");
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        for (uint32_t i = 0; i < map->rules[database].count; i++) {
            const struct slot_rule *rule = &map->rules[database].list[i];
            json_map(json, NULL);
            json_number(json, "db", database);
            json_text(json, "pattern", rule->pattern);
            json_text(json, "name", rule->name);
            json_bool(json, "spread", rule->is_spread);
            json_end(json);
        }
    }
    json_end(json);
}

void cmd_shard_list(struct eval *eval)
{
    struct buf text = {0};
    struct json json = {.out = &text};
    struct placement placement;
    eval_defer_local(eval, !cmd_shard_has_usage(eval), WAIT_SHARD);
    struct shard_map *map = eval->is_later ? NULL : cmd_shard_copy_map(eval);
    if (map == NULL) return;
    json_map(&json, NULL);
    json_number(&json, "version", map->version);
    json_list(&json, "shards");
    for (uint32_t id = 0; id < SHARDS_MAX; id++)
        if (map->shards[id].state != SHARD_ABSENT) put_shard(&json, eval->core, map, id);
    json_end(&json);
    json_list(&json, "nodes");
    control_plan_init(eval->core, map, 0, &placement);
    for (uint32_t i = 0; i < map->node_count; i++) put_node(&json, eval->core, map, &placement, i);
    placement_close(&placement);
    json_end(&json);
    const int32_t tolerance = map->version > 0 ? shard_view_fault_tolerance(eval->core) : -1;
    if (map->version > 0)
        json_number(&json, "fault_tolerance", tolerance > 0 ? (uint64_t)tolerance : 0);
    autopilot_view_json(eval->core, &json);
    json_list(&json, "split");
    for (uint32_t database = 0; database < SPACE_DATABASES; database++)
        if (map->is_split[database]) json_number(&json, NULL, database);
    json_end(&json);
    put_rules(&json, map);
    if (map->operation.id != 0) {
        put_operation(&json, eval->core, &map->operation);
    } else {
        json_text(&json, "operation", NULL);
    }
    cmd_shard_reply(eval, &json);
    mem_free(map);
}
