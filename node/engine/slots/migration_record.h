/* migration_record.h - a shard's durable state in its latest migration (docs/internals/migration.md).
 *
 * The record is a reserved key, short enough to live in the keydir. Numbers are little-endian.
 *
 *    0 u8 format (1)   1 u8 state   2 u8 reason   3 u8 peer   4 u8 flags: 1 is_split, 2 is_clean
 *    5 u8 stored database   6 u8 database   7 u16 first slot   9 u16 last slot
 *   11 u64 id   19 u64 key count   27 u64 log time   35 u64 wall clock time */
#ifndef KV_ENGINE_SLOTS_MIGRATION_RECORD_H
#define KV_ENGINE_SLOTS_MIGRATION_RECORD_H

#include "node/metadata/map/shard_map.h"
#include "storage/format/moment.h"
#include "storage/format/reserved.h"

#define MIGRATION_RECORD_KEY RESERVED_PREFIX "migration"

struct shard;

/* The values of both enums are stored on disk. */
enum migration_state {
    MIGRATION_NONE,
    /* The source. */
    MIGRATION_OUTGOING,
    MIGRATION_RELEASED, /* The commit point. */
    MIGRATION_DONE,
    MIGRATION_ABORTING, /* The target has not confirmed the abort yet. */
    MIGRATION_ABORTED,
    /* The target. */
    MIGRATION_INCOMING,
    MIGRATION_READY, /* The copy is complete, and the source may have released the slots. */
    MIGRATION_OWNED,
    MIGRATION_DISCARDED,
    MIGRATION_STATES,
};

/* Why a migration was aborted. */
enum migration_reason {
    MIGRATION_NO_REASON,
    MIGRATION_CANCELED,
    MIGRATION_LEADER_CHANGED,
    MIGRATION_UNREACHABLE,
    MIGRATION_FLUSHED,
    MIGRATION_OOM,
    MIGRATION_ONCE_FULL,
    MIGRATION_NOSPACE,
    MIGRATION_BACKLOG,
    MIGRATION_UNREADABLE,
    MIGRATION_CLOCK_DRIFT,
    MIGRATION_MISMATCH,
    MIGRATION_TARGET_BLOCKED,
    MIGRATION_TOO_OLD,
    MIGRATION_REASONS,
};

struct migration_record {
    enum migration_state state;
    enum migration_reason reason;
    uint64_t id;
    struct slot_range range;
    uint8_t stored_database; /* In this shard. */
    uint8_t peer;            /* The other shard. */
    bool is_split;
    bool is_clean;          /* The migration has ended, and no key remains to be deleted. */
    uint64_t key_count;     /* Source: keys copied. */
    struct moment released; /* Source: the time of the release, in the target's log time. */
};

static inline struct slice migration_record_key(void)
{
    return slice_of(MIGRATION_RECORD_KEY, sizeof MIGRATION_RECORD_KEY - 1);
}

/* True in a source whose target may be too full to confirm the abort. The controller does not wait for that. */
static inline bool migration_record_is_abort_stalled(const struct migration_record *record)
{
    return record->state == MIGRATION_ABORTING && record->reason == MIGRATION_NOSPACE;
}

void migration_record_encode(const struct migration_record *record, struct buf *out);
bool migration_record_decode(struct slice value, struct migration_record *record);

/* Includes the effects in flight. Without a record, the state is MIGRATION_NONE and is_clean is set. */
struct migration_record migration_record_get(const struct shard *shard);
/* True if a flush of the stored @databases, a bit for each, must wait: it would destroy a copy that is READY. */
bool migration_record_blocks_flush(const struct shard *shard, uint32_t databases);

#endif
