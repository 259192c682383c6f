/* cache_limit.h - divides a node's free memory among the value caches of its shards (storage/value_cache.h).
 *
 * These limits let a cache shrink gradually and keep its hottest values. A faster allocation reclaims cache memory by
 * itself (storage/base/mem_cache.h). */
#ifndef KV_ENGINE_MEMORY_CACHE_LIMIT_H
#define KV_ENGINE_MEMORY_CACHE_LIMIT_H

struct shard;

/* Sets the limit of the shard's cache. Call between commands. */
void cache_limit_tick(struct shard *shard);

#endif
