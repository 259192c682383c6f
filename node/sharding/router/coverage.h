/* coverage.h - sets of hash slots, with which shards prove what a reply covers.
 *
 * In memory, the set for a database is a bitmap. Encoded, it is a list of ranges: u8 database, u16 first, u16 last.
 * In a proof, u8 255 and the u32 hash of the shard's placement rules follow, if it has any. */
#ifndef KV_SHARDING_ROUTER_COVERAGE_H
#define KV_SHARDING_ROUTER_COVERAGE_H

#include "node/metadata/map/shard_map.h"

#define COVERAGE_WORDS (SLOT_COUNT / 64u)

void coverage_encode(const uint64_t slots[COVERAGE_WORDS], uint32_t database, struct buf *out);
void coverage_put_rules(const struct slot_rules *rules, struct buf *out);
/* Removes the hash of the rules from the end of @proof, and returns it; 0: there are none. */
uint32_t coverage_take_rules(struct slice *proof);
/* Returns false at the end, or after setting ranges.bad. */
bool coverage_next(struct reader *ranges, struct slot_range *range);

/* Returns how many slots of @range are in the set. */
uint32_t coverage_count(const uint64_t slots[COVERAGE_WORDS], struct slot_range range);
void coverage_set(uint64_t slots[COVERAGE_WORDS], struct slot_range range, bool is_member);

static inline bool coverage_has(const uint64_t slots[COVERAGE_WORDS], uint32_t slot)
{
    return (slots[slot / 64] >> slot % 64 & 1) != 0;
}

#endif
