/* control_members.c - turns a shard's entry in the map into membership intents
 * (node/replication/membership/conf_change.h).
 *
 * A leader may have an old map. That is safe: a replica id only ever goes from joining to leaving, and the intent of a
 * removed replica stays in the log, so that it is not added again. */
#include "node/engine/cluster_version.h"
#include "node/replication/membership/member_reconcile.h"
#include "node/replication/membership/member_reconcile_view.h"
#include "node/replication/membership/addresses.h"
#include "node/sharding/control/control_inner.h"

#define IDLE_MS 1000u

/* A leaving replica stops serving, so the intent is written only if the removal can follow. */
static bool may_remove(const struct member_reconcile_view *view, uint64_t id)
{
    struct guard_configuration next = view->members;
    const struct guard_member *member = member_reconcile_member(&next, id);
    struct buf text = {0};
    if (member == NULL) return true;
    for (uint32_t i = 0; i < view->count; i++)
        if (view->rows[i].state == CONF_CHANGE_LEAVING) return false;
    member_reconcile_remove(&next, member);
    const enum member_check_answer answer = member_check_decide(&view->member_check, &view->members,
                                                                &next, &text);
    buf_close(&text);
    return answer == MEMBER_CHECK_OK || answer == MEMBER_CHECK_TRANSFER;
}

static void reconcile(struct core *core, const struct member_reconcile_view *view,
                      const struct shard_replica *replica, const struct shard_node *node)
{
    struct control *control = control_of(core);
    const struct guard_member *member = guard_find(&view->members, replica->id);
    struct conf_change row;
    if (!conf_change_find(core, replica->id, &row)) {
        row = (struct conf_change){.id = replica->id,
                                   .directory_id = replica->id,
                                   .auto_promote = true,
                                   .level = WIRE_LEVEL_LARGE};
        memcpy(row.name, node->name, sizeof row.name);
        memcpy(row.address, node->address, sizeof row.address);
    }
    if (replica->state == SHARD_REPLICA_LEAVING) {
        if (row.state == CONF_CHANGE_GONE) control->removed_id = replica->id;
        if (row.state >= CONF_CHANGE_LEAVING || !may_remove(view, replica->id)) return;
        row.state = CONF_CHANGE_LEAVING;
        conf_change_put(core, &row);
    } else if (member != NULL) {
        if (replica->state != SHARD_REPLICA_VOTER && member->role == GUARD_VOTER)
            control->promoted_id = replica->id;
        if (strcmp(member->address, node->address) != 0)
            member_reconcile_move(core, replica->id, node->address);
    } else if (replica->state == SHARD_REPLICA_JOINING && row.state == CONF_CHANGE_NONE) {
        row.state = CONF_CHANGE_MEMBER;
        conf_change_put(core, &row);
    }
}

static void reconcile_all(struct core *core, const struct shard_map *map,
                          const struct shard_entry *entry)
{
    struct shard *shard = core->shard;
    struct member_reconcile_view view;
    member_reconcile_collect(core, &view);
    if (view.member_check.is_changing || !cluster_version_use(shard, WIRE_LEVEL_LARGE)) return;
    for (uint32_t i = 0; i < entry->replica_count && !control_is_writing(shard); i++) {
        const struct shard_node *node = shard_map_node(map, entry->replicas[i]);
        if (node != NULL && entry->members[i].id != 0)
            reconcile(core, &view, &entry->members[i], node);
    }
}

/* The periodic check of settled members needs no wakeup of its own: a shard ticks at least once per second. */
static uint64_t deadline_of(const struct control *control)
{
    return control->are_members_changing ? control->members_ms : UINT64_MAX;
}

uint64_t control_members_turn(struct core *core)
{
    struct control *control = control_of(core);
    const struct shard *shard = core->shard;
    const struct shard_map *map = core->sharding->map;
    if (map == NULL) return UINT64_MAX;
    if (core->now_ms < control->members_ms) return deadline_of(control);
    const struct shard_entry *entry = &map->shards[shard->id];
    bool is_busy = false;
    for (uint32_t i = 0; i < entry->replica_count; i++) {
        if (entry->members[i].id == 0) continue;
        is_busy |= entry->members[i].state != SHARD_REPLICA_VOTER;
        /* Replicas that moved need each other's new addresses before they can log them. */
        const struct shard_node *node = shard_map_node(map, entry->replicas[i]);
        struct peer *peer = peers_find(shard->peers, entry->members[i].id);
        if (node != NULL && peer != NULL) addresses_follow_map(peer, node->address);
    }
    if (shard_ready(shard) && entry->cluster_id == shard->peers->cluster_id)
        reconcile_all(core, map, entry);
    control->members_ms = core->now_ms + (is_busy ? CONTROL_POLL_MS : IDLE_MS);
    control->are_members_changing = is_busy;
    return deadline_of(control);
}
