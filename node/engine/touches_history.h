/* touches_history.h - moves the access history (touches.h) of migrating keys from their source to their target.
 *
 * Like reports, the history is never logged and may be lost. The target records the last access of a key that has one.
 * For other keys it records the last write in a separate cell, because an import gives every key a new revision.
 *
 *   message   0 u8 database as clients name it   1 u16 first slot   3 u16 last slot   5 u8 is_lfu
 *             6 u64 keys still to come   14 records
 *   record    0 u40 hash as in a report   5 u8 LFU counter, or else is_reused   6 u32 idle time in milliseconds */
#ifndef KV_ENGINE_TOUCHES_HISTORY_H
#define KV_ENGINE_TOUCHES_HISTORY_H

#include "node/engine/touches.h"
#include "node/metadata/map/shard_map.h"

#define TOUCHES_RECORD_SIZE 10u

/* Appends the record of the applied @key to @records, if the stored @database is tracked. */
void touches_export(const struct shard *shard, uint32_t database, struct slice key,
                    uint64_t revision, struct buf *records);
/* Appends a message with the @records of keys in @range to @out. */
void touches_encode_history(const struct shard *shard, struct slot_range range, uint64_t left_count,
                            struct slice records, struct buf *out);
/* Any replica of the target: handles a message. Ignores one that is malformed or for another policy. */
void touches_import(struct shard *shard, struct slice message);

#endif
