/* migration_keys.h - the stored keys, subkeys and GC tasks of a slot range, and the log times that they contain. */
#ifndef KV_SHARDING_MIGRATION_MIGRATION_KEYS_H
#define KV_SHARDING_MIGRATION_MIGRATION_KEYS_H

#include "node/engine/slots/migration_record.h"
#include "storage/format/effect.h"
#include "storage/store.h"

#define MIGRATION_ONCE_PREFIX RESERVED_PREFIX "once:"

/* Both shards have the same rules from BEGIN on, and keep them until their cleanup has ended. */
const struct slot_rules *migration_keys_rules(struct shard *shard, struct slot_range range);
/* Ignores the database. Reserved keys and the subkeys of large transactions belong to no slot. */
bool migration_keys_in_range(const struct slot_rules *rules, struct slot_range range,
                             uint16_t space, struct slice key);
/* True for the record of a KV.ONCE client. */
bool migration_keys_is_once(uint16_t space, struct slice key);

enum migration_scan_stage {
    MIGRATION_SCAN_ONCE,
    MIGRATION_SCAN_SUBKEYS,
    MIGRATION_SCAN_GC_TASKS,
    MIGRATION_SCAN_KEYS,
    MIGRATION_SCAN_END,
};

/* A sliced scan of the applied KV.ONCE records and of a range. Zero-initialized; the owner frees `next`. */
struct migration_scan {
    enum migration_scan_stage stage;
    struct buf next; /* The key to resume at; empty at the start of a stage. */
};

/* Examines up to @count_max keys, and calls @visit for those of @record until it returns false. Returns the number of
 * keys examined. A key that exists throughout the scan is visited exactly once. */
uint32_t migration_keys_scan(struct migration_scan *scan, struct shard *shard,
                             const struct migration_record *record, uint32_t count_max,
                             bool (*visit)(void *context, uint16_t space,
                                           const struct keydir_entry *entry),
                             void *context);

/* Converts from the source's log time to the target's. The owner frees `bytes`. */
struct migration_shift {
    int64_t ms;
    bool is_used; /* A time has been converted. */
    struct buf bytes;
};

/* Leaves 0 and wall clock times unchanged. */
uint64_t migration_keys_shift_expiry(struct migration_shift *shift, uint64_t expiry_ms);
/* Converts all times in @effect, whose key or value may borrow from @shift until the next call. */
void migration_keys_shift(struct migration_shift *shift, struct effect *effect);

#endif
