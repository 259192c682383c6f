/* global_sync.c - copies the global keys (global_keys.h) from shard 0 to the other shards. */
#include <inttypes.h>
#include <stdio.h>

#include "node/engine/shard.h"
#include "node/replication/bus/shard_status.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/sharding/global/global_inner.h"
#include "node/sharding/global/global_keys.h"

#define CALL_MS 10000u
#define CHECK_MS 500u
#define REPEAT_MS 60000u /* The digest misses a key that is added and removed between two checks. */

/* A new shard can wait indefinitely for nodes with room. Its first copy then has all earlier changes. */
static bool needs_copy(const struct shard_map *map, uint32_t shard)
{
    if (map->shards[shard].state == SHARD_REMOVING)
        return memchr(map->owners, (int)shard, sizeof map->owners) != NULL;
    return map->shards[shard].replica_count > 0;
}

bool global_is_synced(struct core *core, uint32_t shard)
{
    const struct shard_map *map = core->sharding->map;
    const struct global_target *target = &global_of(core)->targets[shard];
    return shard == 0 || (map != NULL && target->generation == map->shards[shard].generation &&
                          target->synced_round > 0);
}

uint64_t global_sync_start(struct core *core, uint64_t until_ms)
{
    struct global *global = global_of(core);
    if (until_ms > global->wanted_ms) global->wanted_ms = until_ms;
    core->more = true;
    return ++global->round;
}

static void send_export(struct core *core, struct global_target *target)
{
    char since[24];
    (void)snprintf(since, sizeof since, "%" PRIu64, target->synced_index);
    const struct slice args[] = {slice_text(GLOBAL_EXPORT), slice_text(since)};
    target->round = global_of(core)->round;
    target->is_installing = false;
    rpc_send(core, &target->rpc, bus_self(core), args, 2);
}

/* Returns false unless @reply is a snapshot. */
static bool send_install(struct core *core, uint32_t shard, struct global_target *target,
                         struct slice reply)
{
    struct global_snapshot snapshot;
    const uint8_t *line_end = memchr(reply.data, '\n', reply.size);
    const uint64_t start = (uint64_t)(line_end - reply.data) + 1;
    if (reply.data[0] != '$' || reply.size < start + 2) return false;
    const struct slice args[] = {slice_text(GLOBAL_INSTALL),
                                 slice_of(reply.data + start, reply.size - start - 2)};
    if (!global_keys_decode(args[1], &snapshot)) return false;
    target->index = snapshot.index;
    target->is_installing = true;
    rpc_send(core, &target->rpc, shard_status_address(core, shard), args, 2);
    return true;
}

static void poll_target(struct core *core, uint32_t shard, struct global_target *target)
{
    struct slice reply;
    const enum rpc_result result = rpc_poll(core, &target->rpc, CALL_MS, &reply);
    if (result == RPC_WAITING) return;
    if (result == RPC_REPLY && !target->is_installing && send_install(core, shard, target, reply))
        return;
    if (result == RPC_REPLY && reply.data[0] == '+') {
        target->synced_round = target->round;
        target->synced_index = target->index;
    } else {
        target->synced_index = 0;
        target->retry_ms = core->now_ms + 4 * GLOBAL_POLL_MS;
    }
    rpc_close(&target->rpc);
}

static void check_for_changes(struct core *core, struct global *global)
{
    const struct shard *shard = core->shard;
    const uint64_t now_ms = core->now_ms;
    const uint64_t digest = global_keys_digest(shard);
    global->check_ms = now_ms + CHECK_MS;
    if (digest == global->digest && shard->term == global->term && now_ms < global->repeat_ms)
        return;
    global->digest = digest;
    global->term = shard->term;
    global->repeat_ms = now_ms + REPEAT_MS;
    global->round++;
}

/* Returns the last round that @shard has completed. */
static uint64_t advance(struct core *core, const struct shard_map *map, uint32_t shard,
                        bool is_wanted)
{
    struct global *global = global_of(core);
    struct global_target *target = &global->targets[shard];
    if (target->generation != map->shards[shard].generation) {
        rpc_close(&target->rpc);
        *target = (struct global_target){.generation = map->shards[shard].generation};
    }
    poll_target(core, shard, target);
    if (target->synced_round == global->round) return global->round;
    if (!needs_copy(map, shard)) {
        rpc_close(&target->rpc);
        return global->round;
    }
    if (is_wanted && target->rpc.pending_count == 0 && core->now_ms >= target->retry_ms &&
        shard_status_leader(core, shard) != 0)
        send_export(core, target);
    global->is_calling |= target->rpc.pending_count > 0;
    return target->synced_round;
}

uint64_t global_sync_turn(struct core *core)
{
    struct global *global = global_of(core);
    const struct shard_map *map = core->sharding->map;
    const uint64_t now_ms = core->now_ms;
    const bool leads = shard_ready(core->shard);
    const bool is_wanted = leads || now_ms < global->wanted_ms;
    if (map == NULL) return UINT64_MAX;
    if (leads && now_ms >= global->check_ms) check_for_changes(core, global);
    const bool is_synced = global->synced_round == global->round &&
                           global->map_version == map->version;
    if (!global->is_calling && (is_synced || !is_wanted))
        return leads ? global->check_ms : UINT64_MAX;
    global->map_version = map->version;
    global->synced_round = global->round;
    global->is_calling = false;
    for (uint32_t shard = 1; shard < SHARDS_MAX; shard++) {
        const uint64_t round = advance(core, map, shard, is_wanted);
        if (round < global->synced_round) global->synced_round = round;
    }
    return now_ms + GLOBAL_POLL_MS;
}
