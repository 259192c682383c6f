#include "node/replication/membership/member_shards.h"

#include <stdio.h>

#include "node/engine/cluster_version.h"
#include "node/engine/eval.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/metadata/map/shard_loss.h"
#include "node/replication/bus/shard_status.h"
#include "node/replication/membership/member_reconcile_view.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"

bool member_shards_exist(const struct shard_map *map)
{
    for (uint32_t id = 1; map != NULL && id < SHARDS_MAX; id++)
        if (map->shards[id].state == SHARD_ACTIVE) return true;
    return false;
}

bool member_shards_retain(const struct core *core, uint64_t node)
{
    const struct shard_map *map = core->sharding->map;
    if (bus_self(core).shard != 0) return false;
    return map != NULL ? shard_map_node(map, node) != NULL : core->identity->is_sharded;
}

bool member_shards_is_new(const struct core *core)
{
    const struct shard_map *map = core->sharding->map;
    return map != NULL && map->shards[bus_self(core).shard].state == SHARD_CREATING;
}

/* Returns true if the shard has a quorum now, and after a spare node, if one is up, has replaced @node. */
static bool keeps_quorum(const struct core *core, const struct shard_map *map, uint32_t shard,
                         uint64_t node)
{
    const struct shard_entry *entry = &map->shards[shard];
    uint32_t count = 0;
    uint32_t up_count = 0;
    bool has_spare = false;
    for (uint32_t i = 0; i < map->node_count; i++) {
        const uint64_t other = map->nodes[i].id;
        const uint32_t at = shard_map_replica(entry, other);
        if (other == node) continue;
        if (at < entry->replica_count && entry->members[at].state == SHARD_REPLICA_VOTER) {
            count++;
            up_count += shard_status_is_up(core, shard, other);
        } else {
            has_spare |= shard_status_is_up(core, 0, other);
        }
    }
    return up_count + shard_status_is_up(core, shard, node) > (count + 1) / 2 &&
           up_count + has_spare > (count + has_spare) / 2;
}

bool member_shards_may_drain(const struct core *core, uint64_t node, struct buf *text)
{
    const struct shard_map *map = core->sharding->map;
    for (uint32_t id = 1; map != NULL && id < SHARDS_MAX; id++) {
        const struct shard_entry *entry = &map->shards[id];
        const uint32_t at = shard_map_replica(entry, node);
        if (entry->state != SHARD_ACTIVE || at == entry->replica_count) continue;
        if (entry->members[at].state != SHARD_REPLICA_VOTER || keeps_quorum(core, map, id, node))
            continue;
        text->size = 0;
        buf_printf(text, "shard %u would have no quorum without %s: " SHARD_LOSS_ADVICE, id,
                   peers_name(core->peers, node));
        return false;
    }
    return true;
}

const char *member_shards_note(const struct core *core, uint64_t node, char *text, uint64_t size)
{
    const struct shard_map *map = core->sharding->map;
    const uint32_t count = map != NULL ? shard_map_load(map, node) : 0;
    if (count == 0) return "is being removed";
    (void)snprintf(text, size, "is being drained: %u replica%s left", count, count == 1 ? "" : "s");
    return text;
}

bool member_shards_allow(struct eval *eval)
{
    if (bus_self(eval->core).shard == 0 || eval->command->routing != ROUTING_MEMBERSHIP)
        return true;
    return slice_equal_fold(eval->args[1], "list") ||
           eval_error(eval, "REFUSED invalid a membership change applies to all shards: send it "
                            "without KV.ROUTE");
}

bool member_shards_admit(struct eval *eval, const struct member_reconcile_view *view,
                         uint64_t directory_id, uint64_t level)
{
    if (level < WIRE_LEVEL_LARGE && eval->core->sharding->map != NULL)
        return eval_error(eval, "REFUSED too_old this version does not support shards: upgrade it");
    if (level < WIRE_LEVEL_RULES && cluster_version_logged(eval->shard) >= WIRE_LEVEL_RULES)
        return eval_error(
            eval, "REFUSED too_old this version does not support placement rules: upgrade it");
    if (level < WIRE_LEVEL_JSON && cluster_version_logged(eval->shard) >= WIRE_LEVEL_JSON)
        return eval_error(
            eval, "REFUSED too_old this version does not support JSON and search: upgrade it");
    if (level < WIRE_LEVEL_CHUNKS && cluster_version_logged(eval->shard) >= WIRE_LEVEL_CHUNKS)
        return eval_error(
            eval, "REFUSED too_old this version does not support chunked strings: upgrade it");
    if (level < WIRE_LEVEL && !cluster_version_can_roll_back(eval->shard))
        return eval_error(
            eval, "REFUSED too_old the cluster version is newer than this release: upgrade it");
    if (bus_self(eval->core).shard == 0) return true;
    /* A replica's directory id is also its Raft id. */
    bool is_known = !view->member_check.is_changing &&
                    guard_find(&view->members, directory_id) != NULL;
    for (uint32_t i = 0; view->member_check.is_empty && i < view->count; i++)
        is_known &= guard_find(&view->members, view->rows[i].id) != NULL;
    return is_known || eval_error(eval, "WAIT the replica is not a learner yet");
}
