#include "node/replication/membership/member_successor.h"

#include "node/engine/shard.h"
#include "node/metadata/map/shard_map.h"
#include "node/replication/membership/member_reconcile_view.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"

#define RECENT_MS 3600000u

bool member_successor_matches(const struct conf_change *row, struct slice address)
{
    return row->replaces != 0 && row->state < CONF_CHANGE_LEAVING &&
           (address.size == 0 || slice_equal(address, slice_text(row->address)));
}

bool member_successor_overlaps(const struct member_reconcile_view *view, const char *name)
{
    for (uint32_t i = 0; i < view->count; i++) {
        const struct conf_change *row = &view->rows[i];
        if (row->state == CONF_CHANGE_MEMBER && strcmp(row->name, name) == 0 &&
            guard_find(&view->members, row->replaces) != NULL &&
            member_reconcile_is_reachable(view, row->id))
            return true;
    }
    return false;
}

static bool awaits_replica(const struct shard_map *map, uint64_t node)
{
    for (uint32_t id = 1; map != NULL && id < SHARDS_MAX; id++) {
        const struct shard_entry *entry = &map->shards[id];
        const uint32_t at = shard_map_replica(entry, node);
        if (at < entry->replica_count && entry->members[at].replaces == 0 &&
            (entry->members[at].state == SHARD_REPLICA_PENDING ||
             entry->members[at].state == SHARD_REPLICA_JOINING))
            return true;
    }
    return false;
}

bool member_successor_is_recent(const struct core *core, const struct member_reconcile_view *view,
                                const struct conf_change *row)
{
    if (row->auto_promote && !row->is_standby && guard_role(&view->members, row->id) != GUARD_VOTER)
        return true;
    for (uint32_t i = 0; i < view->count; i++) {
        const struct conf_change *old = &view->rows[i];
        if (old->state == CONF_CHANGE_LEAVING && old->id == row->replaces) return true;
        if (old->state == CONF_CHANGE_GONE && strcmp(old->name, row->name) == 0 &&
            core->shard->now.wall_ms < old->removed_ms + RECENT_MS)
            return true;
    }
    return awaits_replica(core->sharding->map, row->id);
}
