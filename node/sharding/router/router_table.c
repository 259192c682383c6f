/* router_table.c - the shard for each slot, and the replica for each shard. */
#include "node/replication/bus/shard_status.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/sharding/router/router_inner.h"
#include "storage/base/check.h"
#include "node/sharding/router/router_fence.h"

#define AVOID_MS 1000u /* Time for the status of a failed replica to arrive. */

static void summarize(struct router *router, const struct shard_map *map, uint32_t database)
{
    const uint8_t *owners = router->owners[database];
    uint64_t shards = ROUTER_BIT(owners[0]);
    if (memcmp(owners, owners + 1, SLOT_COUNT - 1) != 0) {
        for (uint32_t slot = 1; slot < SLOT_COUNT; slot++) shards |= ROUTER_BIT(owners[slot]);
    }
    router->shards_of[database] = shards;
    router->home_databases &= ~(1u << database);
    if (shards == ROUTER_BIT(0) && !map->is_split[database])
        router->home_databases |= 1u << database;
}

static uint64_t changed_owners(const struct router *router, const struct shard_map *map)
{
    uint64_t shards = 0;
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        const uint8_t *before = router->owners[database];
        const uint8_t *after = map->owners[database];
        if (memcmp(before, after, SLOT_COUNT) == 0) continue;
        for (uint32_t slot = 0; slot < SLOT_COUNT; slot++) {
            if (before[slot] != after[slot])
                shards |= ROUTER_BIT(before[slot]) | ROUTER_BIT(after[slot]);
        }
    }
    return shards;
}

COLD void router_table_load(struct router *router, const struct shard_map *map)
{
    router->map_version = map->version;
    router_stale_note_map(router, map);
    router_upstream_close_absent(router, map);
    const uint64_t moved = changed_owners(router, map);
    if (moved != 0) {
        memcpy(router->owners, map->owners, sizeof router->owners);
        router->version++;
        router_recall(router->core); /* A shard without slots may be deleted next. */
    }
    router->shards = ROUTER_BIT(0);
    for (uint32_t shard = 1; shard < SHARDS_MAX; shard++) {
        if (map->shards[shard].state == SHARD_ACTIVE) router->shards |= ROUTER_BIT(shard);
    }
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        const struct slot_rules *rules = map->is_split[database] ? &map->rules[database]
                                                                 : slot_rules_none();
        router->version += rules->hash != router->rules_hashes[database];
        router->rules[database] = rules;
        router->rules_hashes[database] = rules->hash;
        summarize(router, map, database);
        router->shards |= router->shards_of[database];
    }
    if (moved != 0) router_fence_note_moved(router, moved);
}

COLD void router_table_learn(struct router *router, struct slot_range range, uint8_t shard)
{
    CHECK(shard < SHARDS_MAX);
    CHECK(range.first <= range.last);
    CHECK(range.last < SLOT_COUNT);

    uint8_t *owners = &router->owners[range.database][range.first];
    if (*owners == shard) return;
    router_fence_note_moved(router, ROUTER_BIT(*owners) | ROUTER_BIT(shard));
    memset(owners, shard, range.last + 1u - range.first);
    summarize(router, router->core->sharding->map, range.database);
    router->shards |= ROUTER_BIT(shard);
    router->version++;
}

bool router_is_home(const struct core *core, uint32_t database)
{
    const struct router *router = core->sharding->router;
    return router == NULL || (router->home_databases >> database & 1) != 0;
}

/* The local replica comes first, because it can establish the outcome of a write across a leader change. */
static NOINLINE uint64_t choose_replica(const struct router *router, uint32_t shard)
{
    const struct core *core = router->core;
    const struct router_replica *replica = &router->replicas[shard];
    const struct shard_entry *entry = &core->sharding->map->shards[shard];
    const uint64_t preferred[] = {bus_self(core).node, shard_status_leader(core, shard),
                                  replica->node};
    const uint32_t count = sizeof preferred / sizeof preferred[0];
    if (shard == 0) return preferred[0];
    for (uint32_t i = 0; i < count + entry->replica_count; i++) {
        const uint64_t node = i < count ? preferred[i] : entry->replicas[i - count];
        if (node == replica->avoided && core->now_ms < replica->avoided_until_ms) continue;
        if (node != 0 && shard_status_is_up(core, shard, node)) return node;
    }
    return shard_status_address(core, shard).node;
}

uint64_t router_node_of(const struct core *core, uint32_t shard)
{
    const struct router *router = core->sharding->router;
    return router != NULL ? choose_replica(router, shard) : 0;
}

uint64_t router_replica(struct router *router, uint64_t shard)
{
    struct router_replica *replica = &router->replicas[shard];
    const uint64_t now_ms = router->core->now_ms;
    if (replica->chosen_ms != now_ms) {
        replica->node = choose_replica(router, (uint32_t)shard);
        replica->chosen_ms = now_ms;
    }
    return replica->node;
}

void router_avoid(struct router *router, struct bus_address address)
{
    struct router_replica *replica = &router->replicas[address.shard];
    replica->avoided = address.node;
    replica->avoided_until_ms = router->core->now_ms + AVOID_MS;
    replica->chosen_ms = 0;
}
