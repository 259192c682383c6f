/* router_stale.c - Cluster clients whose topology may be out of date.
 *
 * Most clients reload the topology after MOVED. Two do not, and fail unless they already know the target:
 *
 *   Redisson polls every 5 s. Until then, it may follow MOVED through the closed pool of a former replica. It sends no
 *   library name, so all unnamed clients are served instead of redirected for ROUTER_GRACE_MS after a change.
 *   Lettuce rejects a node that was not in its last topology, and version 6 by default never loads another. */
#include "node/sharding/router/router_stale.h"

#include "node/replication/bus/shard_status.h"
#include "node/replication/discovery/slot_share.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/session/sessions.h"
#include "node/sharding/router/router_inner.h"

static const struct router_member *find_member(const struct router_changes *changes, uint64_t node)
{
    for (uint32_t i = 0; i < SHARD_MAP_NODES_MAX; i++)
        if (changes->members[i].node == node) return &changes->members[i];
    return NULL;
}

void router_stale_note_map(struct router *router, const struct shard_map *map)
{
    struct router_changes *changes = &router->changes;
    struct router_member members[SHARD_MAP_NODES_MAX] = {{0}};
    const uint64_t now_ms = router->core->now_ms;
    const bool is_first = changes->members[0].node == 0;
    changes->grace_until_ms = now_ms + ROUTER_GRACE_MS;
    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct router_member *known = find_member(changes, map->nodes[i].id);
        members[i] = (struct router_member){map->nodes[i].id, is_first ? 0 : now_ms};
        if (known != NULL) members[i] = *known;
    }
    memcpy(changes->members, members, sizeof members);
}

void router_stale_note_leaders(struct router *router)
{
    (void)slot_share_get(router->core); /* It notes the time of a change. */
    ROUTER_EACH(shard, router->shards) {
        const uint64_t leader = shard_status_leader(router->core, (uint32_t)shard);
        if (router->changes.leaders[shard] == leader) continue;
        router->changes.leaders[shard] = leader;
        router->changes.grace_until_ms = router->core->now_ms + ROUTER_GRACE_MS;
    }
}

bool router_may_redirect(const struct core *core, const struct session *session, uint32_t shard,
                         uint64_t leader)
{
    const struct router *router = core->sharding->router;
    if (router_pin_is_set(session)) return false;
    if (router == NULL || session->mode != CLIENT_MODE_CLUSTER) return true;
    const struct router_changes *changes = &router->changes;
    if (session->library == NULL)
        return changes->leaders[shard] == leader && core->now_ms >= changes->grace_until_ms;
    if (strncmp(session->library, "Lettuce", strlen("Lettuce")) != 0) return true;
    const struct router_member *member = find_member(changes, leader);
    return member != NULL && member->joined_ms < session->opened_ms;
}

bool router_has_stale_clients(struct core *core)
{
    struct router *router = router_of(core);
    if (router == NULL) return false;
    router_stale_note_leaders(router);
    if (core->now_ms >= router->changes.grace_until_ms) return false;
    LIST_EACH(const struct session, session, &core->sessions->all, all) {
        if (session->mode == CLIENT_MODE_CLUSTER && !session_is_upstream(session) &&
            session->library == NULL)
            return true;
    }
    return false;
}
