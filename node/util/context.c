#include "node/util/context.h"

#include "node/core_inner.h"

struct config *context_config(const struct core *core)
{
    return core->config;
}

struct identity *context_identity(const struct core *core)
{
    return (struct identity *)&core->identity;
}

struct net *context_net(const struct core *core)
{
    return core->net;
}

struct peers *context_peers(const struct core *core)
{
    return (struct peers *)&core->peers;
}

struct shard *context_shard(const struct core *core)
{
    return (struct shard *)&core->shard;
}

struct core_stats *context_stats(const struct core *core)
{
    return (struct core_stats *)&core->stats;
}

uint64_t context_now_ms(const struct core *core)
{
    return core->now_ms;
}

uint64_t context_wall_ms(const struct core *core)
{
    return core->wall_ms;
}

void context_wake(struct core *core)
{
    core->more = true;
}
