/* memory_check.h - the invariants of a shard's memory reservations: each counter is the sum of what its holders have
 * reserved, and no reservation outlives its holder. */
#ifndef KV_ENGINE_MEMORY_MEMORY_CHECK_H
#define KV_ENGINE_MEMORY_MEMORY_CHECK_H

struct shard;

/* Call between event loop iterations. */
void memory_check(const struct shard *shard);

#endif
