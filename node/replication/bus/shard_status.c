#include "node/replication/bus/shard_status.h"

#include "node/runtime/context.h"
#include "node/runtime/sharding.h"

static const struct shard_status *known_status(const struct core *core, uint32_t shard)
{
    return shard < SHARDS_MAX ? core->sharding->status : NULL;
}

uint64_t shard_status_leader(const struct core *core, uint32_t shard)
{
    const struct shard_status *status = known_status(core, shard);
    return status != NULL ? status->leaders[shard] : 0;
}

bool shard_status_is_up(const struct core *core, uint32_t shard, uint64_t node)
{
    const struct shard_status *status = known_status(core, shard);
    for (uint32_t i = 0; status != NULL && i < SHARD_NODES_MAX; i++)
        if (status->nodes[i] == node) return (status->up[shard] >> i & 1u) != 0;
    return false;
}

struct bus_address shard_status_address(const struct core *core, uint32_t shard)
{
    const struct shard_status *status = known_status(core, shard);
    struct bus_address address = {.node = shard_status_leader(core, shard),
                                  .shard = (uint8_t)shard};
    if (address.node == 0 && status != NULL && status->up[shard] != 0)
        address.node = status->nodes[__builtin_ctz(status->up[shard])];
    return address;
}
