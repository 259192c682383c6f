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

struct sharding *context_sharding(const struct core *core)
{
    return core->sharding;
}

struct disk *context_disk(const struct core *core)
{
    return core->disk;
}

struct roster *context_roster(const struct core *core)
{
    return (struct roster *)&core->roster;
}

struct users *context_users(const struct core *core)
{
    return (struct users *)&core->users;
}

struct list *context_sessions(const struct core *core)
{
    return (struct list *)&core->sessions;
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
