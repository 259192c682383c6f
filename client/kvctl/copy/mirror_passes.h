/* mirror_passes.h - walks a source whose key index does not fit in memory, in several passes.
 *
 * The temporary stores have all files, but index only a range of key hashes at a time (struct store_subset). A pass
 * loads those keys, and then loads them again with the subkeys of their collections. The first walk halves a range
 * until it fits. Later walks use the same ranges, so all walks give the keys in the same order. */
#ifndef KV_KVCTL_COPY_MIRROR_PASSES_H
#define KV_KVCTL_COPY_MIRROR_PASSES_H

#include "storage/store.h"

struct mirror;
struct mirror_passes;

/* For an index of about @index_size bytes, of which a pass may load @size_max. A single collection may exceed that. */
struct mirror_passes *mirror_passes_create(uint64_t index_size, uint64_t size_max);
void mirror_passes_destroy(struct mirror_passes *passes);
/* For the stores of all shards. Before the first pass, it has only what describes the whole source. */
const struct store_subset *mirror_passes_subset(const struct mirror_passes *passes);

/* Loads the pass @number, which is 0 or follows the previous one. False: there is none, or the import has failed. */
bool mirror_passes_load(struct mirror *mirror, uint32_t number);
/* A dataset also has keys of other passes: those that committed transactions have yet to write. */
bool mirror_passes_has_key(const struct mirror_passes *passes, struct slice key);

#endif
