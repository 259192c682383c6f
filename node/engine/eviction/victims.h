/* victims.h - chooses the keys to evict (eviction.h) by sampling. */
#ifndef KV_ENGINE_EVICTION_VICTIMS_H
#define KV_ENGINE_EVICTION_VICTIMS_H

#include "node/engine/eviction/eviction.h"
#include "storage/index/keydir.h"

#define VICTIMS_MAX 8u

struct victim {
    const struct keydir_entry *entry; /* Valid until the next log entry is applied. */
    uint32_t database;
    uint64_t score; /* The highest score is evicted first. */
};

/* Returns the number of keys that the policy of the stored @database samples from. */
uint64_t victims_population(const struct shard *shard, uint32_t database);
/* Samples the stored databases in the mask @databases. Fills @victims with up to VICTIMS_MAX distinct keys, in the
 * order of eviction, and returns their number. */
uint32_t victims_choose(struct shard *shard, uint32_t databases, struct victim *victims);
/* Adds the deletion of @victim to the open batch. */
struct eviction_cost victims_evict(struct shard *shard, const struct victim *victim);

#endif
