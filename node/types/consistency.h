/* consistency.h - whether the subkeys of a collection (storage/format/element.h) agree with its metadata.
 *
 * Replicas apply the same effects, so their state hashes cannot reveal a wrong effect. Release 0.3 could log one: it
 * deleted a key of a prepared transaction, whose resolution then put the metadata back while the garbage collector
 * deleted the subkeys. The rules here compare only counts, which the index gives without a disk read. */
#ifndef KV_TYPES_CONSISTENCY_H
#define KV_TYPES_CONSISTENCY_H

#include "storage/format/metadata.h"
#include "storage/format/stream_notes.h"
#include "storage/index/keydir.h"

/* consistency_count() examines at most this many masks of a list or stream, and about as many blocks. */
#define CONSISTENCY_STEPS_MAX 8192u

struct consistency_counts {
    uint64_t sections[ELEMENT_OWNED + 1]; /* The number of subkeys in each section. */
    /* The subkeys of storage/format/stream_notes.h, which `sections` omits: those of delivery indexes, and by tag. */
    uint64_t indexed_count, tagged[STREAM_TAG_QUEUE - STREAM_TAG_SETTINGS + 1];
    /* Bounds on the number of elements, including those in blocks and excluding those under range tombstones. They
     * differ only if the steps did not suffice, or if a range tombstone may end within a block. */
    int64_t live_min, live_max;
    bool is_garbage; /* The garbage collector is deleting the subkeys. */
};

/* Counts the @subkeys of a collection that has no unmerged delta and no roll forward in progress. Overwrites @key.
 * Returns the work done, in the units of node/engine/batch/work_budget.h. */
uint64_t consistency_count(const struct keydir *subkeys, enum key_type type,
                           const struct metadata *metadata, struct buf *key,
                           struct consistency_counts *counts);
/* Returns what is wrong with the collection, or NULL. */
const char *consistency_error(enum key_type type, const struct metadata *metadata,
                              const struct consistency_counts *counts);

#endif
