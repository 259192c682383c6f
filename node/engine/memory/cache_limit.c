#include "node/engine/memory/cache_limit.h"

#include "node/engine/shard.h"
#include "storage/base/mem_cache.h"
#include "storage/store_cache.h"

void cache_limit_tick(struct shard *shard)
{
    const struct config *config = shard->config;
    struct value_cache *cache = store_cache(shard->store);
    const uint64_t room = mem_cache_room();
    /* A quarter of the free memory is left to the page cache and to bursts. */
    uint64_t total = (room < config->memory_size ? room : config->memory_size) / 4 * 3;
    if (total > config->max_cache_memory) total = config->max_cache_memory;

    /* Each shard is entitled to an equal share, and may also take what the others do not use. Without a host's limit,
     * the other caches of the process may belong to other simulated nodes. */
    uint64_t limit = total / (config->other_shard_count + 1);
    if (room != UINT64_MAX) {
        const uint64_t all = mem_cache_used();
        const uint64_t own = value_cache_stats(cache).size;
        const uint64_t others = all > own ? all - own : 0;
        if (others + limit < total) limit = total - others;
    }
    value_cache_set_limit(cache, limit);
}
