/* repair_values.h - values that a disk does not give back, asked from the other nodes and given to them.
 *
 * Compaction of a damaged file notes what it needs (storage/value_repair.h). Each is asked from one connected node
 * after the other until one has the key at that very revision. No leader is needed, and every node may have another
 * damaged place. Nobody having it, after all that are connected were asked, is an answer as well.
 *
 *   VALUE_WANT   0 u64 revision    8 key (u32 size, bytes)
 *   VALUE_GIVE   0 u64 revision    8 u8 1: here, 0: not   9 u8 1: packed   10 6 zeros
 *               16 key (u32 size, bytes), stored value (u32 size, bytes) */
#ifndef KV_REPLICATION_REPAIR_REPAIR_VALUES_H
#define KV_REPLICATION_REPAIR_REPAIR_VALUES_H

#include "raft/wire.h"
#include "storage/base/limits.h"
#include "storage/store_value.h"
#include "storage/value_repair.h"

struct shard;

#define REPAIR_ASKS_MAX 256u /* questions of others that wait; more are dropped, they ask again */

struct repair_ask {
    uint64_t from; /* node id */
    uint64_t revision;
    struct buf key;
};

struct repair_values {
    uint64_t piece_ms; /* when the last fragment of an answer arrived */
    struct repair_ask asks[REPAIR_ASKS_MAX];
    uint32_t ask_count;
    bool is_reading; /* the value for asks[0] */
    bool is_held;    /* all who ask have enough on their way to them */
    struct store_read read;
    uint64_t given_total; /* values given to others */
};

void repair_values_close(struct repair_values *repair);
/* The store was closed or is about to be. */
void repair_values_void(struct repair_values *repair);
/* The peer at @place goes: that it did not have a value says nothing about the next one there. */
void repair_values_forget(struct shard *shard, uint32_t place);
/* A VALUE_WANT or VALUE_GIVE. ERR_CORRUPT: malformed. */
enum err repair_values_receive(struct shard *shard, const struct wire_frame *frame);
/* A fragment of a file, value or records arrived. */
void repair_values_note_piece(struct repair_values *repair, uint64_t now_ms);
/* Values are wanted here or by others, or were in the last turn. */
static inline bool repair_values_is_busy(const struct repair_values *repair, struct store *store)
{
    return repair->ask_count > 0 || repair->is_held || store_value_repair(store)->count > 0;
}
/* Once a turn while it is. */
void repair_values_turn(struct shard *shard, uint64_t now_ms);
uint64_t repair_values_deadline(const struct shard *shard);

#endif
