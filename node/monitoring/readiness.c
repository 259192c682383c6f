#include "node/monitoring/readiness.h"

#include <stdio.h>

#include "node/engine/shard.h"
#include "node/monitoring/health.h"
#include "node/monitoring/vitals_inner.h"
#include "node/replication/bus/shard_status.h"
#include "node/replication/leader.h"
#include "node/replication/outage.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/search/indexer.h"
#include "storage/store_changes.h"

enum peer_search readiness_search(const struct core *core)
{
    const struct replica *replica = core->shard->replica;
    if (replica == NULL || core->stage != CORE_RUNNING || replica_is_paused(replica))
        return PEER_SEARCH_UNUSABLE;
    if (core->peers->self_search == PEER_SEARCH_UNKNOWN) return PEER_SEARCH_CATCHING_UP;
    if (core->peers->self_search == PEER_SEARCH_COMPLETE && indexer_find_stalled(core) != NULL)
        return PEER_SEARCH_UNUSABLE;
    return core->peers->self_search;
}

/* PEER_SEARCH_UNKNOWN: this core knows of no such replica on its node. */
static enum peer_search state_of(const struct core *core, uint32_t shard)
{
    if (shard == core->shard->id) return readiness_search(core);
    const struct shard_view_entry *entry = shard_view_local(core, shard);
    return entry != NULL ? entry->search : PEER_SEARCH_UNKNOWN;
}

uint32_t readiness_count(const struct core *core, enum peer_search state)
{
    if (core->sharding->view == NULL) return readiness_search(core) == state;
    uint32_t count = 0;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) count += state_of(core, id) == state;
    return count;
}

static uint32_t unfinished_count(const struct core *core)
{
    return readiness_count(core, PEER_SEARCH_CATCHING_UP) +
           readiness_count(core, PEER_SEARCH_REBUILDING);
}

bool readiness_is_complete(const struct core *core)
{
    char reason[READINESS_REASON_SIZE];
    if (unfinished_count(core) + readiness_count(core, PEER_SEARCH_UNUSABLE) > 0) return false;
    return core->shard->id != 0 || shard_view_is_ready(core, reason);
}

bool readiness_is_current(const struct core *core)
{
    return leader_serves(core, NULL) && !replica_is_paused(core->shard->replica) &&
           store_changes(core->shard->store)->rebuild.has_caught_up;
}

/* The map is current only once this node is in it and has caught up with shard 0. */
static bool has_current_map(const struct core *core)
{
    const struct shard *shard = core->shard;
    const struct sharding *sharding = core->sharding;
    return shard_map_node(sharding->map, sharding->node_id) != NULL && leader_serves(core, NULL) &&
           store_applied_index(shard->store) >= replica_committed(shard->replica);
}

void readiness_turn(struct core *core)
{
    struct shard_view *view = shard_view_get(core);
    char reason[READINESS_REASON_SIZE];
    if (view->has_started) return;
    if (!view->is_ready && has_current_map(core))
        view->is_ready = shard_view_is_ready(core, reason);
    view->has_started = view->is_ready && unfinished_count(core) == 0;
}

static bool votes_in(const struct core *core, const struct peer *peer, uint32_t shard)
{
    if (shard == 0) return (peer->votes & PEER_VOTES_NEWEST) != 0;
    const struct shard_entry *entry = &core->sharding->map->shards[shard];
    const uint32_t at = shard_map_replica(entry, peer->identity.node_id);
    return at < entry->replica_count && entry->members[at].state == SHARD_REPLICA_VOTER;
}

/* A node that has not said otherwise counts: its first report may be under way, or it runs release 0.4 or older. */
static bool has_complete_peer(const struct core *core, uint32_t shard)
{
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct peer *peer = &core->peers->list[i];
        if (peer->is_connected && votes_in(core, peer, shard) &&
            core->vitals->members[i].report.numbers.is_complete != 0)
            return true;
    }
    return false;
}

/* Returns true if the node waits for a replica in @state. A replica that moves to a running node is no reason. */
static bool awaits(const struct core *core, enum peer_search state, const char *text, char *reason)
{
    const struct shard_view *view = core->sharding->view;
    const uint32_t count = view != NULL && !view->has_started ? SHARDS_MAX : 1;
    for (uint32_t id = 0; core->shard->id == 0 && id < count; id++) {
        if (state_of(core, id) != state || !has_complete_peer(core, id)) continue;
        if (view == NULL) {
            (void)snprintf(reason, READINESS_REASON_SIZE, "%s", text);
        } else {
            (void)snprintf(reason, READINESS_REASON_SIZE, "shard %u: %s", id, text);
        }
        return true;
    }
    return false;
}

bool readiness_awaits_index(const struct core *core, char reason[READINESS_REASON_SIZE])
{
    return awaits(core, PEER_SEARCH_REBUILDING, "rebuilding the search indexes", reason);
}

bool readiness_is_sick(const struct core *core, char reason[READINESS_REASON_SIZE])
{
    const char *text = health_unready_reason(core);
    if (text != NULL) (void)snprintf(reason, READINESS_REASON_SIZE, "%s", text);
    return text != NULL;
}

static bool owns_slots(const struct shard_map *map, uint32_t shard)
{
    return map->shards[shard].state != SHARD_ABSENT &&
           memchr(map->owners, (int)shard, sizeof map->owners) != NULL;
}

/* A node cannot tell a lost quorum from a partition that leaves it in the minority. Clients should go to the side
 * with more shards. In a tie, that is the side with shard 0, if there can be one. */
static bool serves_without_shard_0(const struct core *core)
{
    const struct sharding *sharding = core->sharding;
    if (sharding->view == NULL || !sharding->view->is_ready || sharding->map == NULL) return false;
    if (!leader_would_serve(core) || health_misses_shard_0(core)) return false;

    uint32_t count = 0;
    uint32_t led_count = 0;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        if (!owns_slots(sharding->map, id)) continue;
        count++;
        led_count += id != 0 && shard_status_leader(core, id) != 0;
    }
    if (2 * led_count == count && outage_may_be_minority(core)) return false;
    return 2 * led_count >= count;
}

bool readiness_is_ready(const struct core *core, char reason[READINESS_REASON_SIZE])
{
    return (leader_serves(core, reason) || serves_without_shard_0(core)) &&
           shard_view_is_ready(core, reason) &&
           !awaits(core, PEER_SEARCH_CATCHING_UP, "the replica is catching up", reason) &&
           !readiness_awaits_index(core, reason) && !readiness_is_sick(core, reason);
}
