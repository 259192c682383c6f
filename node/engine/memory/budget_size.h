/* budget_size.h - the size of what clients can see in a database, which is what counts toward a budget.
 *
 * The keydir counts all stored keys and subkeys, without the removed entries of blocks. These are deducted from that
 * sum:
 *
 *   garbage and shadows     the subkeys of an id with a GARBAGE task (storage/format/element.h)
 *   deltas                  their deletes, and the subkeys that they delete or replace
 *   range tombstones        their bounds, and the members between those
 *   prewrites and intents   all of their subkeys
 *   foreign keys            the keys and subkeys of slots that the shard does not own (ownership_filter.h)
 *
 * All of these are temporary. Large amounts are estimated from samples, so a measurement has an error bound. */
#ifndef KV_ENGINE_MEMORY_BUDGET_SIZE_H
#define KV_ENGINE_MEMORY_BUDGET_SIZE_H

#include "node/engine/eviction_state.h"
#include "storage/format/element.h"
#include "storage/index/keydir.h"

struct budget_measurement {
    uint64_t size;
    uint64_t error_size;    /* The size may be too high by this much. */
    uint64_t hidden_memory; /* Index memory of the deducted subkeys in owned slots. */
};

/* Returns the bytes of all keys, subkeys and stored values in the stored @database: a cheap upper bound. */
uint64_t budget_stored_size(const struct shard *shard, uint32_t database);
struct budget_measurement budget_measure(const struct shard *shard, uint32_t database);
/* Estimates what the deletion of a key's @entry frees. @id is that of its subkeys, or NULL. */
struct eviction_cost budget_key_cost(const struct shard *shard, uint32_t database,
                                     const struct keydir_entry *entry, const struct element_id *id);

#endif
