/* cut.h - a consistent cut: the last log index of every shard at one instant.
 *
 * The state at a cut is one that a crash of all nodes could have left, and each hash slot has exactly one owner in it.
 * KV.BACKUP CUT, backup files and archives use the same little-endian encoding:
 *
 *   0 u64 wall clock time   8 u64 ownership hash   16 u8 number of shards
 *   for each shard, by ascending id from 0:   0 u8 id   1 u64 cluster id   9 u64 index */
#ifndef KV_METADATA_MAP_CUT_H
#define KV_METADATA_MAP_CUT_H

#include "node/metadata/map/shard_map.h"

struct cut_shard {
    uint8_t id;
    uint64_t cluster_id; /* Of this shard. Distinguishes shards that have used the same id. */
    uint64_t index;
};

struct cut {
    uint64_t wall_ms;        /* The cut has all writes that were acknowledged before this time. */
    uint64_t ownership_hash; /* Changes when slots move, or a shard is added or removed. */
    uint32_t count;
    struct cut_shard shards[SHARDS_MAX];
};

void cut_encode(const struct cut *cut, struct buf *out);
/* Consumes one cut. Returns false if it is malformed. */
bool cut_decode(struct reader *reader, struct cut *cut);
/* Returns NULL if the cut has no shard @id. */
const struct cut_shard *cut_find(const struct cut *cut, uint32_t id);
/* Returns true if @cut is a later state than @earlier. Does not depend on clocks. */
bool cut_follows(const struct cut *cut, const struct cut *earlier);

#endif
