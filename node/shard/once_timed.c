#include "node/shard/once_timed.h"

#include <inttypes.h>
#include <string.h>

#include "node/shard/eval_reserved.h"
#include "node/shard/shard.h"
#include "storage/base/check.h"
#include "storage/base/limits.h"
#include "storage/reserved.h"

#define FLOOR_KEY slice_of(RESERVED_PREFIX "once-floor", sizeof RESERVED_PREFIX "once-floor" - 1)
#define FLOOR_FORM 1u
#define AHEAD_MS 1000u     /* that a client's clock may be */
#define OFFSET_STEP_MS 250 /* A wall clock that moved by less is followed later. */
/* Space is low above this many records, one or two event loop iterations of commands short of the limits. */
#define COUNT_FULL (RESERVED_COUNT_MAX - 2048u)
#define SIZE_FULL (RESERVED_SIZE_MAX - MIB)
#define FORGOTTEN_MAX 1024u /* clients at once */

struct floor {
    uint64_t sequence; /* up to here clients may have been forgotten early */
    uint64_t retention_ms;
    int64_t offset_ms; /* from the log's time to that of sequences */
    struct item item;
};

bool once_timed_is(struct slice id)
{
    const uint64_t size = sizeof ONCE_TIMED_PREFIX - 1;
    return id.size >= size && memcmp(id.data, ONCE_TIMED_PREFIX, size) == 0;
}

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* ---- the floor ------------------------------------------------------------------------------------------ */

/* False: its value is not here yet, or an error was replied. */
static bool read_floor(struct eval *eval, struct floor *floor)
{
    struct slice value = {0};
    *floor = (struct floor){.item = eval_find(eval, FLOOR_KEY)};
    if (!floor->item.exists) return true;
    if (!eval_value(eval, &floor->item, &value)) return false;
    struct reader reader = reader_of(value);
    const uint8_t form = reader_u8(&reader);
    floor->sequence = reader_u64(&reader);
    floor->retention_ms = reader_u64(&reader);
    floor->offset_ms = (int64_t)reader_u64(&reader);
    if (form == FLOOR_FORM && !reader.bad && reader.at == reader.end) return true;
    return eval_error(
        eval,
        "ERR the record of evicted KV.ONCE clients has an unknown format: nothing was executed");
}

static void write_floor(struct eval *eval, struct floor *floor)
{
    struct buf value = {0};
    buf_u8(&value, FLOOR_FORM);
    buf_u64(&value, floor->sequence);
    buf_u64(&value, floor->retention_ms);
    buf_u64(&value, (uint64_t)floor->offset_ms);
    eval_put(eval, FLOOR_KEY, buf_slice(&value), 0, &floor->item);
    buf_close(&value);
}

/* The time of sequences. */
static uint64_t time_of(const struct eval *eval, const struct floor *floor)
{
    return moment_of(eval->now.log_ms, floor->offset_ms).wall_ms;
}

/* No sequence was taken yet that is higher. */
static uint64_t highest_now(const struct eval *eval, const struct floor *floor)
{
    return (time_of(eval, floor) + AHEAD_MS) * 1000;
}

/* The retention and the offset of the wall clock in force are part of what was decided: under a shorter retention, or a
 * clock that was ahead, more was forgotten than what is in force now says. */
static bool settle_floor(struct eval *eval, struct floor *floor)
{
    const uint64_t retention_ms = eval->shard->config->once_retention_ms;
    const int64_t offset_ms = eval->shard->expiry.offset_ms;
    if (!read_floor(eval, floor)) return false;
    const int64_t moved_ms = offset_ms - floor->offset_ms;
    const bool is_moved = moved_ms > OFFSET_STEP_MS || moved_ms < -OFFSET_STEP_MS;
    if (floor->retention_ms == retention_ms && !is_moved) return true;
    if (floor->item.exists && (floor->retention_ms < retention_ms || (is_moved && moved_ms < 0))) {
        floor->sequence = larger(floor->sequence, highest_now(eval, floor));
    }
    floor->retention_ms = retention_ms;
    if (is_moved) floor->offset_ms = offset_ms;
    write_floor(eval, floor);
    return true;
}

/* When the log's time is so much, a client is forgotten whose highest sequence is @sequence. */
static uint64_t until_of(const struct eval *eval, const struct floor *floor, uint64_t sequence)
{
    const uint64_t log_ms = moment_of(sequence / 1000, -floor->offset_ms).wall_ms;
    return log_ms + eval->shard->config->once_retention_ms;
}

bool once_timed_admits(struct eval *eval, uint64_t sequence)
{
    struct floor floor;
    if (!settle_floor(eval, &floor)) return false;
    const uint64_t now_ms = time_of(eval, &floor);
    if (sequence > floor.sequence && eval->now.log_ms < until_of(eval, &floor, sequence) &&
        sequence / 1000 <= now_ms + AHEAD_MS) {
        return true;
    }
    return eval_errorf(eval,
                       "STALE this sequence is too far from now: nothing was executed, but an "
                       "earlier command with it may have been. The next one is at least %" PRIu64,
                       larger(floor.sequence + 1, now_ms * 1000));
}

uint64_t once_timed_expiry_ms(struct eval *eval, uint64_t sequence)
{
    struct floor floor;
    CHECK(read_floor(eval, &floor)); /* Its value is small, and once_timed_admits() has read it. */
    return until_of(eval, &floor, sequence);
}

/* ---- eviction -------------------------------------------------------------------------------- */

/* False if @entry is NULL or its key lacks @prefix. */
static bool read_client(const struct keydir_entry *entry, struct slice prefix,
                        struct keydir_info *info)
{
    if (entry == NULL) return false;
    *info = keydir_info(entry);
    return info->key.size >= prefix.size && memcmp(info->key.data, prefix.data, prefix.size) == 0;
}

/* Of all clients the eighth of time that is the longest ago: until when they are remembered; 0: there are none. */
static uint64_t oldest_until(const struct keydir *keydir, struct slice prefix)
{
    struct keydir_cursor cursor;
    struct keydir_info info;
    uint64_t first = UINT64_MAX;
    uint64_t last = 0;
    const struct keydir_entry *entry = keydir_seek(keydir, prefix, &cursor);
    for (; read_client(entry, prefix, &info); entry = keydir_next(&cursor)) {
        if (info.expiry_ms < first) first = info.expiry_ms;
        if (info.expiry_ms > last) last = info.expiry_ms;
    }
    return last == 0 ? 0 : first + (last - first) / 8;
}

static void forget_until(struct eval *eval, struct slice prefix, uint64_t until_ms)
{
    struct keydir_cursor cursor;
    struct keydir_info info;
    uint32_t count = 0;
    const struct keydir *keydir = store_keys(eval->shard->store);
    const struct keydir_entry *entry = keydir_seek(keydir, prefix, &cursor);
    for (; read_client(entry, prefix, &info) && count < FORGOTTEN_MAX;
         entry = keydir_next(&cursor)) {
        if (info.expiry_ms > until_ms) continue;
        const struct item item = eval_find(eval, info.key); /* It may have written since. */
        if (!item.exists || item.expiry_ms > until_ms) continue;
        eval_delete(eval, info.key, &item);
        count++;
    }
}

void once_timed_make_room(struct eval *eval)
{
    struct floor floor;
    struct buf prefix = {0};
    const struct keydir *keydir = store_keys(eval->shard->store);
    const struct keydir_reserved used = keydir_reserved(keydir);
    if (used.count < COUNT_FULL && used.size < SIZE_FULL) return;
    /* While the last ones that were forgotten are on their way the keydir still has them. */
    if (!read_floor(eval, &floor) || floor.item.flight != 0) return;
    eval_reserved_key(&prefix, "once:", slice_text(ONCE_TIMED_PREFIX));
    const uint64_t until_ms = oldest_until(keydir, buf_slice(&prefix));
    if (until_ms > 0) {
        const uint64_t last_ms = until_ms + 1 - floor.retention_ms;
        const uint64_t sequence = moment_of(last_ms, floor.offset_ms).wall_ms * 1000;
        const uint64_t highest = highest_now(eval, &floor);
        floor.sequence = larger(floor.sequence, sequence < highest ? sequence : highest);
        write_floor(eval, &floor);
        forget_until(eval, buf_slice(&prefix), until_ms);
    }
    buf_close(&prefix);
}
