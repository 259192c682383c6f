/* collection_repair.h - rebuilds a collection from the subkeys that exist, whatever its metadata says (consistency.h).
 *
 * The result has a new id, so no garbage mark, stray subkey or stale timer of the old one can affect it. */
#ifndef KV_TYPES_COLLECTION_REPAIR_H
#define KV_TYPES_COLLECTION_REPAIR_H

#include "node/types/collection.h"

/* Replaces the unchanged @collection when the task ends, and keeps its expiry. Returns the number of elements left.
 * Without any, the key is deleted, unless it is a stream: that keeps its last id. */
uint64_t collection_repair(struct collection *collection);

#endif
