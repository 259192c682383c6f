/* config_memory.h - how a node divides its memory limit (docs/internals/decisions/0023-memory-limit.md).
 *
 * A @limit is a node's config.memory_size in bytes. */
#ifndef KV_CONFIG_CONFIG_MEMORY_H
#define KV_CONFIG_CONFIG_MEMORY_H

#include "node/config/config.h"

#define CONFIG_MEMORY_UNKNOWN                                                                      \
    (UINT64_C(1) << 35) /* Assumed without a host: nothing is scaled down. */

/* Sets config.memory_size, and lowers the defaults to suit it. Call before setting options. */
void config_fit_memory(struct config *config, uint64_t limit);
/* The limit has changed while the node runs: adapts the options that still have their defaults. A segment-size is
 * only ever lowered (store_limit_segments()). */
void config_refit_memory(struct config *config, uint64_t limit);
/* The default of max-value for config.memory_size. */
uint64_t config_default_max_value(const struct config *config);
/* config.memory_size, less what hint files take in memory if segment-size is above its default. */
uint64_t config_usable_memory(const struct config *config);

/* The size of the index from which writes that grow the data are rejected. */
uint64_t config_index_limit(uint64_t limit);
/* The smallest limit with which an index of @index_size bytes leaves some space for writes. */
uint64_t config_memory_needed(uint64_t index_size);
/* The largest reply that fits beside an index of @index_size bytes. */
uint64_t config_reply_limit(uint64_t limit, uint64_t index_size);
/* By how much one reply may exceed output-limit: 0 unless that option has a lowered default. */
uint64_t config_reply_extra(const struct config *config, uint64_t index_size);
/* What the heap may take. The rest is for code, stacks, kernel objects and a minimal page cache. */
static inline uint64_t config_heap_limit(uint64_t limit)
{
    return limit > 32 * MIB ? limit - limit / 32 - 16 * MIB : limit / 2;
}
/* The bound of a buffer or table that takes up to @size bytes on a node with plenty of memory. */
static inline uint64_t config_buffer_limit(const struct config *config, uint64_t size)
{
    const uint64_t share = config->memory_size > 64 * MIB ? config->memory_size / 32 : 2 * MIB;
    return share < size ? share : size;
}
/* Like config_buffer_limit(), for a buffer that each shard of the node has. */
uint64_t config_shard_buffer_limit(const struct config *config, uint64_t size);
/* The size of the largest request. */
static inline uint64_t config_request_limit(const struct config *config)
{
    const uint64_t share = 2 * config_buffer_limit(config, REQUEST_SIZE_MAX / 2);
    const uint64_t value = config->max_value_size + MIB;
    return share > value ? share : value;
}

#endif
