/* ownership_record.h - the durable record of the slots that a shard owns in one database (ownership.h).
 *
 * The record is encoded in the name of a reserved key, because all keys are in memory and long values are not. A change
 * replaces that key and rewrites OWNERSHIP_MARKER_KEY, whose revision shows that something has changed. Numbers are
 * little-endian.
 *
 *   key       OWNERSHIP_PREFIX   u8 database   u8 format   u8 flags   u8 released_to   u64 revision offset
 *             u64 version   2,048 bytes: a bit for each slot   rules   segments, at least one, ascending from slot 0
 *   format    1, or 2 once the placement rules have changed
 *   rules     only in format 2: u64 rules index, the rules (node/resp/slot_rules.h)
 *   flags     1 is_split   2 has_foreign_keys   4 is_aligned   8 is_release
 *   segment   u16 first slot   u64 revision offset   u64 floor index   u64 arrival index   u64 release index */
#ifndef KV_ENGINE_SLOTS_OWNERSHIP_RECORD_H
#define KV_ENGINE_SLOTS_OWNERSHIP_RECORD_H

#include "node/metadata/map/shard_map.h"
#include "storage/format/reserved.h"

#define OWNERSHIP_PREFIX RESERVED_PREFIX "slots:"
#define OWNERSHIP_MARKER_KEY RESERVED_PREFIX "slots"
#define OWNERSHIP_SEGMENTS_MAX 512u
#define OWNERSHIP_REVISION_MAX (UINT64_C(1) << 60) /* WATCH uses the higher bits. */

struct store;

struct ownership_record {
    uint64_t slots[SLOT_COUNT / 64]; /* A bit for each owned slot. */
    bool is_split;                   /* Other shards may own slots of the database. */
    bool has_foreign_keys;           /* Keys of slots that are not owned may be present. */
    uint8_t released_to; /* The target of the last migration from here, or SHARD_NONE. */
    /* Added to the revisions of the slots that arrive with this record. It never decreases. */
    uint64_t revision_offset;
    /* The same in all shards that own slots, so they change only in one that owns all slots or none. */
    struct slot_rules rules;
};

/* Consecutive slots that have migrated together. An index of 0 means never. */
struct ownership_segment {
    uint32_t first;
    uint64_t revision_offset;
    uint64_t floor_index; /* Clients cannot use revisions from before this log entry. */
    uint64_t arrival_index, release_index;
};

/* A record with what is derived from its predecessors. */
struct ownership_state {
    struct ownership_record record;
    uint8_t database;
    bool is_aligned;  /* The database is split, and each collection's id has the slot of its key. */
    bool is_release;  /* The previous record had a slot that this one lacks. */
    uint64_t version; /* Counts the changes of the slots, of is_split and of the rules. */
    uint64_t rules_index; /* The log entry that last changed the rules; 0: none has. */
    uint32_t slot_count;
    struct buf segments; /* struct ownership_segment */
};

static inline bool ownership_has_slot(const struct ownership_record *record, uint32_t slot)
{
    return (record->slots[slot / 64] >> slot % 64 & 1) != 0;
}
static inline bool ownership_has_key(const struct ownership_record *record, struct slice key)
{
    return ownership_has_slot(record, slot_rules_place(&record->rules, key));
}
static inline struct slice ownership_marker_key(void)
{
    return slice_of(OWNERSHIP_MARKER_KEY, sizeof OWNERSHIP_MARKER_KEY - 1);
}
/* True for the marker and the records. */
bool ownership_is_key(struct slice key);
bool ownership_is_key_of(struct slice key, uint32_t database);
/* True for a record with is_release. */
bool ownership_is_release_key(struct slice key);
/* The applied record of @database; empty if there is none. */
struct slice ownership_find_key(struct store *store, uint32_t database);
/* Reads the applied record, or the default of @shard_id. False if the record is corrupt or too new. */
bool ownership_read(struct store *store, uint32_t shard_id, uint32_t database,
                    struct ownership_record *record);

/* The next two functions initialize @state, which the caller closes in any case. An empty @key gives the default of
 * @shard_id. A malformed one returns false, and a state without slots. */
bool ownership_state_decode(struct slice key, uint32_t shard_id, uint32_t database,
                            struct ownership_state *state);
/* The state after @record has replaced @before in the log entry @index. */
void ownership_state_next(const struct ownership_state *before,
                          const struct ownership_record *record, uint64_t index,
                          struct ownership_state *state);
void ownership_state_encode(const struct ownership_state *state, struct buf *key);
const struct ownership_segment *ownership_state_segment(const struct ownership_state *state,
                                                        uint32_t slot);
static inline bool ownership_state_is_whole(const struct ownership_state *state)
{
    return state->slot_count == SLOT_COUNT && !state->record.is_split;
}
void ownership_state_close(struct ownership_state *state);

#endif
