/* control_topology.c - the controller's changes to the nodes and replicas in the map.
 *
 * A replica goes from pending through joining to voter, and from there to leaving. A move adds the new replica first.
 * A lost replica is removed first, because its successor may have the same name and address. */
#include <stdio.h>

#include "node/monitoring/doctor_zones.h"
#include "node/replication/membership/member_reconcile_view.h"
#include "node/replication/peering.h"
#include "node/runtime/logger.h"
#include "node/sharding/control/control_inner.h"

#define REPORT_MS 5000u    /* After this long, the sizes of a node and a shard are known. */
#define DRAIN_MOVES_MAX 4u /* Shards that copy a replica at the same time. */

/* ---- nodes ----------------------------------------------------------------------------------------------- */

static enum conf_change_state intent_of(const struct member_reconcile_view *view, uint64_t id)
{
    for (uint32_t i = 0; i < view->count; i++)
        if (view->rows[i].id == id) return view->rows[i].state;
    return guard_find(&view->members, id) != NULL ? CONF_CHANGE_MEMBER : CONF_CHANGE_GONE;
}

/* KV.MEMBER LIST passes the committed members. member_check lacks one of them while its removal is in flight. */
static const char *name_of(const struct member_reconcile_view *view, uint64_t id)
{
    for (uint32_t i = 0; i < view->member_check.count; i++)
        if (view->member_check.nodes[i].id == id) return view->member_check.nodes[i].name;
    return "";
}

/* Returns false if the map has no room. */
static bool put_node(struct shard_map *map, uint64_t id, const char *name, const char *address)
{
    uint32_t at = 0;
    while (at < map->node_count && map->nodes[at].id != id) at++;
    if (at == SHARD_MAP_NODES_MAX) return false;
    struct shard_node *node = &map->nodes[at];
    if (at == map->node_count) map->nodes[map->node_count++] = (struct shard_node){.id = id};
    if (name[0] != 0) (void)snprintf(node->name, sizeof node->name, "%s", name);
    (void)snprintf(node->address, sizeof node->address, "%s", address);
    return true;
}

void control_topology_nodes(struct core *core, const struct member_reconcile_view *view,
                            struct shard_map *map)
{
    struct peers *peers = core->peers;
    struct shard_entry *first = &map->shards[0];
    for (uint32_t i = 0; i < view->members.count; i++) {
        const struct guard_member *member = &view->members.members[i];
        const struct peer *peer = peers_find(peers, member->id);
        const char *address = peer != NULL ? peer->listed_address : member->address;
        if (member->id == peers->self.node_id) address = core->peering->listed_address;
        (void)put_node(map, member->id, name_of(view, member->id),
                       address); /* The next pass retries. */
    }
    map->cluster_id = peers->cluster_id;
    *first = (struct shard_entry){.state = SHARD_ACTIVE, .cluster_id = peers->cluster_id};
    uint32_t count = 0;
    for (uint32_t i = 0; i < map->node_count; i++) {
        struct shard_node node = map->nodes[i];
        const struct gossip_node *report = control_status_of(core, node.id);
        const bool is_member = guard_find(&view->members, node.id) != NULL;
        node.is_draining = intent_of(view, node.id) >= CONF_CHANGE_LEAVING;
        /* Nodes send the reports of gossip.h only once there is a map. */
        const char *zone = map->version == 0 ? doctor_zones_of_peer(core, node.id) : NULL;
        if (zone != NULL) (void)snprintf(node.zone, sizeof node.zone, "%s", zone);
        if (report != NULL) memcpy(node.zone, report->zone, sizeof node.zone);
        if (node.id == peers->self.node_id) memcpy(node.zone, core->config->zone, sizeof node.zone);
        if ((node.is_draining || !is_member) && shard_map_load(map, node.id) == 0) continue;
        map->nodes[count++] = node;
        if (!is_member) continue;
        first->members[first->replica_count].id = node.id;
        first->replicas[first->replica_count++] = node.id;
    }
    map->node_count = count;
}

/* Returns the node that `member replace` has announced for @node, and adds it to the map. Returns 0 if none. */
static uint64_t add_successor(const struct member_reconcile_view *view, struct shard_map *map,
                              uint64_t node)
{
    for (uint32_t i = 0; i < view->count; i++) {
        const struct conf_change *row = &view->rows[i];
        if (row->replaces == node && row->state < CONF_CHANGE_LEAVING &&
            put_node(map, row->id, row->name, row->address))
            return row->id;
    }
    return 0;
}

/* ---- replicas -------------------------------------------------------------------------------------------- */

static uint64_t random_id(struct core *core)
{
    return (shard_random(core->shard) & INT64_MAX) | 1;
}

static void add_replica(struct shard_entry *entry, uint64_t node, uint64_t replaces)
{
    if (entry->replica_count == SHARD_NODES_MAX ||
        shard_map_replica(entry, node) < entry->replica_count)
        return;
    entry->replicas[entry->replica_count] = node;
    entry->members[entry->replica_count++] = (struct shard_replica){.state = SHARD_REPLICA_PENDING,
                                                                    .replaces = replaces};
}

static void retire_replica(struct shard_entry *entry, uint64_t node, uint64_t successor)
{
    const uint32_t at = shard_map_replica(entry, node);
    if (at == entry->replica_count) return;
    struct shard_replica *replica = &entry->members[at];
    replica->state = SHARD_REPLICA_LEAVING;
    replica->successor = shard_map_is_replaced(entry, node) ? 0 : successor;
    if (replica->successor == 0) replica->replaces = 0;
}

static void drop_replica(struct shard_entry *entry, uint32_t at)
{
    const struct shard_replica replica = entry->members[at];
    const uint32_t rest = --entry->replica_count - at;
    memmove(&entry->replicas[at], &entry->replicas[at + 1], rest * sizeof entry->replicas[0]);
    memmove(&entry->members[at], &entry->members[at + 1], rest * sizeof entry->members[0]);
    if (replica.successor != 0) add_replica(entry, replica.successor, replica.replaces);
}

/* Allows the current run of the replica's node to create it. */
static void grant(struct core *core, struct shard_entry *entry, uint32_t at,
                  enum shard_replica_state state)
{
    entry->members[at].state = state;
    entry->members[at].id = random_id(core);
    entry->members[at].run_id = control_status_of(core, entry->replicas[at])->run_id;
}

void control_topology_found(struct core *core, struct shard_entry *entry, const uint64_t *nodes,
                            uint32_t count)
{
    *entry = (struct shard_entry){.state = SHARD_CREATING,
                                  .generation = core->sharding->map->version + 1,
                                  .cluster_id = random_id(core)};
    for (uint32_t i = 0; i < count; i++) add_replica(entry, nodes[i], 0);
    for (uint32_t i = 0; i < entry->replica_count; i++)
        grant(core, entry, i, i == 0 ? SHARD_REPLICA_FOUNDING : SHARD_REPLICA_JOINING);
}

void control_topology_move(struct shard_map *map, const struct placement_step *step)
{
    const uint64_t from = step->from != PLACEMENT_NONE ? map->nodes[step->from].id : 0;
    if (step->to != PLACEMENT_NONE) {
        add_replica(&map->shards[step->shard], map->nodes[step->to].id, from);
    } else {
        retire_replica(&map->shards[step->shard], from, 0);
    }
}

/* Records what the shard's @leader has committed. */
static void advance_replica(struct core *core, struct shard_map *map, uint32_t shard, uint32_t at,
                            const struct gossip_replica *leader)
{
    struct shard_entry *entry = &map->shards[shard];
    struct shard_replica *replica = &entry->members[at];
    if (replica->state == SHARD_REPLICA_LEAVING) {
        if (replica->id == 0 || replica->id == leader->removed_id) drop_replica(entry, at);
    } else if (replica->state == SHARD_REPLICA_PENDING) {
        if (control_status_is_up(core, entry->replicas[at]) &&
            control_capacity_admits(core, map, shard, entry->replicas[at]))
            grant(core, entry, at, SHARD_REPLICA_JOINING);
    } else if (replica->state != SHARD_REPLICA_VOTER && replica->id == leader->promoted_id) {
        retire_replica(entry, replica->replaces, 0);
        *replica = (struct shard_replica){.state = SHARD_REPLICA_VOTER, .id = replica->id};
    }
}

/* Handles a replica that is lost or force-recovered, or whose node is dead or being removed. */
static void repair_replica(struct core *core, const struct member_reconcile_view *view,
                           struct shard_map *map, uint32_t shard, uint32_t at)
{
    struct shard_entry *entry = &map->shards[shard];
    const struct shard_replica replica = entry->members[at];
    const uint64_t node = entry->replicas[at];
    const struct gossip_node *status = control_status_of(core, node);
    const struct gossip_replica *report = status != NULL && replica.id != 0 &&
                                                  status->replicas[shard].id == replica.id
                                              ? &status->replicas[shard]
                                              : NULL;
    const bool is_missing = report != NULL && (report->flags & GOSSIP_MISSING) != 0;
    const bool has_no_room = report != NULL && (report->flags & GOSSIP_NO_ROOM) != 0;
    const bool is_draining = intent_of(view, node) >= CONF_CHANGE_LEAVING;
    if (entry->state == SHARD_CREATING) {
        /* The shard has no data yet, so it starts over as a new generation. */
        if (is_missing || is_draining || control_status_is_dead(core, node))
            *entry = (struct shard_entry){.state = SHARD_CREATING};
    } else if (report != NULL && !is_missing && !has_no_room &&
               report->cluster_id != entry->cluster_id) {
        logger_write(core, CONFIG_WARN, "shard_recovered",
                     "shard %u was recovered on %s, now its only replica: run `kvctl rebalance`",
                     shard, peers_name(core->peers, node));
        entry->cluster_id = report->cluster_id;
        entry->replica_count = 1;
        entry->replicas[0] = node;
        entry->members[0] = (struct shard_replica){.state = SHARD_REPLICA_VOTER, .id = replica.id};
    } else if (replica.state == SHARD_REPLICA_LEAVING) {
        return;
    } else if (is_draining) {
        const uint64_t successor = add_successor(view, map, node);
        if (successor != 0 || replica.state != SHARD_REPLICA_VOTER)
            retire_replica(entry, node, successor);
    } else if (is_missing && shard_status_leader(core, shard) != 0) {
        retire_replica(entry, node, node);
    } else if (has_no_room && replica.state != SHARD_REPLICA_VOTER) {
        retire_replica(entry, node, replica.replaces != 0 ? 0 : node);
    } else if (replica.replaces != 0 && (control_status_is_dead(core, node) ||
                                         control_topology_is_stuck(core, map, shard, at))) {
        retire_replica(entry, node, 0);
    }
}

bool control_topology_is_stuck(struct core *core, const struct shard_map *map, uint32_t shard,
                               uint32_t at)
{
    const struct shard_entry *entry = &map->shards[shard];
    if (entry->members[at].state != SHARD_REPLICA_PENDING) return false;
    /* A replica that this pass has added is not in the logged map yet. */
    const struct shard_entry *logged = &core->sharding->map->shards[shard];
    const struct control_node *node = control_status_node(core, entry->replicas[at]);
    return shard_map_replica(logged, entry->replicas[at]) < logged->replica_count && node != NULL &&
           node->is_up && core->now_ms - node->changed_ms >= REPORT_MS &&
           core->now_ms - control_of(core)->root->map_ms >= REPORT_MS &&
           !control_capacity_admits(core, map, shard, entry->replicas[at]);
}

bool control_topology_is_moving(struct core *core, const struct shard_map *map, uint32_t shard)
{
    const struct shard_entry *entry = &map->shards[shard];
    for (uint32_t i = 0; i < entry->replica_count; i++) {
        const struct shard_replica *replica = &entry->members[i];
        if (replica->state == SHARD_REPLICA_VOTER || control_topology_is_stuck(core, map, shard, i))
            continue;
        if (replica->state == SHARD_REPLICA_LEAVING ||
            !control_status_is_dead(core, entry->replicas[i]))
            return true;
    }
    return false;
}

static void drain(struct core *core, struct shard_map *map)
{
    struct placement placement;
    struct placement_step step;
    uint32_t moving_count = 0;
    bool has_draining = false;
    for (uint32_t i = 0; i < map->node_count; i++) has_draining |= map->nodes[i].is_draining;
    if (!has_draining) return;
    for (uint32_t id = 1; id < SHARDS_MAX; id++)
        moving_count += control_topology_is_moving(core, map, id);
    if (moving_count >= DRAIN_MOVES_MAX) return;
    control_plan_init(core, map, 0, &placement);
    /* Members are removed one at a time, so waiting for a dead node would also block its own removal. */
    const enum placement_result result = placement_next(
        &placement, &(struct placement_goal){.kind = PLACEMENT_DRAIN}, &step);
    bool may_move = result == PLACEMENT_STEP;
    /* For lack of room, a shard gives up only a replica that is lost anyway. */
    if (result == PLACEMENT_BLOCKED ||
        (result == PLACEMENT_NO_ROOM && !placement.nodes[step.from].is_up)) {
        may_move = map->shards[step.shard].replica_count > 1;
        for (uint32_t i = 0; i < map->node_count; i++)
            may_move &= placement.nodes[i].is_up || control_status_is_dead(core, map->nodes[i].id);
    }
    if (may_move && !control_topology_is_moving(core, map, step.shard))
        control_topology_move(map, &step);
    placement_close(&placement);
}

void control_topology_advance(struct core *core, struct shard_map *map)
{
    struct member_reconcile_view view;
    member_reconcile_collect(core, &view);
    if (view.member_check.is_changing) return;
    control_topology_nodes(core, &view, map);
    for (uint32_t id = 1; id < SHARDS_MAX; id++) {
        struct shard_entry *entry = &map->shards[id];
        const struct gossip_node *leader = control_status_of(core, shard_status_leader(core, id));
        for (uint32_t i = 0; leader != NULL && i < entry->replica_count; i++)
            advance_replica(core, map, id, i, &leader->replicas[id]);
        for (uint32_t i = 0; i < entry->replica_count; i++) repair_replica(core, &view, map, id, i);
    }
    drain(core, map);
}
