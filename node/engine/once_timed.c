#include "node/engine/once_timed.h"

#include <inttypes.h>
#include <string.h>

#include "node/engine/eval_reserved.h"
#include "node/engine/shard.h"
#include "storage/base/check.h"
#include "storage/base/limits.h"
#include "storage/format/reserved.h"
#include "storage/store_poll.h"

#define FLOOR_KEY slice_of(RESERVED_PREFIX "once-floor", sizeof RESERVED_PREFIX "once-floor" - 1)
#define FLOOR_FORMAT 1u
#define AHEAD_MS 1000u     /* Maximum lead of a client's clock. */
#define OFFSET_STEP_MS 250 /* Smaller wall clock steps do not update the floor. */
/* Space is low above this many records, one or two event loop iterations of commands short of the limits. */
#define COUNT_FULL (RESERVED_COUNT_MAX - 2048u)
#define SIZE_FULL (RESERVED_SIZE_MAX - MIB)
#define EVICTIONS_MAX 1024u /* Clients evicted per call. */

struct floor {
    uint64_t sequence; /* Clients up to this sequence may have been evicted early. */
    uint64_t retention_ms;
    int64_t offset_ms; /* Offset from log time to the clock of sequences. */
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

static bool decode_floor(struct slice value, struct floor *floor)
{
    struct reader reader = reader_of(value);
    const uint8_t format = reader_u8(&reader);
    floor->sequence = reader_u64(&reader);
    floor->retention_ms = reader_u64(&reader);
    floor->offset_ms = (int64_t)reader_u64(&reader);
    return format == FLOOR_FORMAT && !reader.bad && reader.at == reader.end;
}

/* False if the value must be fetched first, or after an error reply. */
static bool read_floor(struct eval *eval, struct floor *floor)
{
    struct slice value = {0};
    /* A lock would serialize all transactions across shards. Their client's record is locked, and cannot be evicted. */
    const bool locks = !distributed_is_promoted(&eval->session->head);
    *floor = (struct floor){.item = locks ? eval_find(eval, FLOOR_KEY)
                                          : eval_reserved_find(eval, FLOOR_KEY)};
    if (!floor->item.exists) return true;
    if (!eval_value(eval, &floor->item, &value)) return false;
    if (decode_floor(value, floor)) return true;
    return eval_error(
        eval,
        "ERR the record of evicted KV.ONCE clients has an unknown format: nothing was executed");
}

static void write_floor(struct eval *eval, struct floor *floor)
{
    struct buf value = {0};
    buf_u8(&value, FLOOR_FORMAT);
    buf_u64(&value, floor->sequence);
    buf_u64(&value, floor->retention_ms);
    buf_u64(&value, (uint64_t)floor->offset_ms);
    eval_put(eval, FLOOR_KEY, buf_slice(&value), 0, &floor->item);
    buf_close(&value);
}

/* Returns the current time on the clock of sequences. */
static uint64_t time_of(const struct eval *eval, const struct floor *floor)
{
    return moment_of(eval->now.log_ms, floor->offset_ms).wall_ms;
}

/* Returns an upper bound on the sequences accepted so far. */
static uint64_t highest_now(const struct eval *eval, const struct floor *floor)
{
    return (time_of(eval, floor) + AHEAD_MS) * 1000;
}

/* The floor records the retention and wall clock offset in effect. With a shorter retention, or a clock that was
 * ahead, more records have expired than the current settings imply. */
static bool update_floor(struct eval *eval, struct floor *floor)
{
    const uint64_t retention_ms = eval->shard->config->once_retention_ms;
    const int64_t offset_ms = eval->shard->expiry.offset_ms;
    if (!read_floor(eval, floor)) return false;
    const int64_t moved_ms = offset_ms - floor->offset_ms;
    const bool is_moved = moved_ms > OFFSET_STEP_MS || moved_ms < -OFFSET_STEP_MS;
    if (floor->retention_ms == retention_ms && !is_moved) return true;
    (void)eval_find(eval, FLOOR_KEY); /* A job locks the floor, which may change until then. */
    if (!read_floor(eval, floor)) return false;
    if (floor->item.exists && (floor->retention_ms < retention_ms || (is_moved && moved_ms < 0))) {
        floor->sequence = larger(floor->sequence, highest_now(eval, floor));
    }
    floor->retention_ms = retention_ms;
    if (is_moved) floor->offset_ms = offset_ms;
    write_floor(eval, floor);
    return true;
}

/* Returns the log time at which a client whose highest sequence is @sequence expires. */
static uint64_t until_of(const struct eval *eval, const struct floor *floor, uint64_t sequence)
{
    const uint64_t log_ms = moment_of(sequence / 1000, -floor->offset_ms).wall_ms;
    return log_ms + eval->shard->config->once_retention_ms;
}

bool once_timed_admits(struct eval *eval, uint64_t sequence)
{
    struct floor floor;
    if (!update_floor(eval, &floor)) return false;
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
    CHECK(read_floor(eval, &floor)); /* The value is small, and once_timed_admits() has read it. */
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

/* Returns the end of the oldest eighth of the range of client expiries, or 0 if there are no clients. */
static uint64_t eviction_cutoff(const struct keydir *keydir, struct slice prefix)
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

static void evict_until(struct eval *eval, struct slice prefix, uint64_t until_ms)
{
    struct keydir_cursor cursor;
    struct keydir_info info;
    uint32_t count = 0;
    const struct keydir *keydir = store_keys(eval->shard->store);
    const struct keydir_entry *entry = keydir_seek(keydir, prefix, &cursor);
    for (; read_client(entry, prefix, &info) && count < EVICTIONS_MAX;
         entry = keydir_next(&cursor)) {
        if (info.expiry_ms > until_ms) continue;
        const struct item item = eval_find(eval, info.key); /* The client may have written since. */
        if (!item.exists || item.expiry_ms > until_ms) continue;
        eval_delete(eval, info.key, &item);
        count++;
    }
}

void once_timed_evict(struct eval *eval)
{
    struct floor floor;
    struct buf prefix = {0};
    const struct keydir *keydir = store_keys(eval->shard->store);
    const struct keydir_reserved used = keydir_reserved(keydir);
    if (used.count < COUNT_FULL && used.size < SIZE_FULL) return;
    /* While the previous eviction is in flight, the keydir still has those clients. */
    if (!read_floor(eval, &floor) || floor.item.flight != 0) return;
    eval_reserved_key(&prefix, "once:", slice_text(ONCE_TIMED_PREFIX));
    const uint64_t until_ms = eviction_cutoff(keydir, buf_slice(&prefix));
    if (until_ms > 0) {
        const uint64_t last_ms = until_ms + 1 - floor.retention_ms;
        const uint64_t sequence = moment_of(last_ms, floor.offset_ms).wall_ms * 1000;
        const uint64_t highest = highest_now(eval, &floor);
        floor.sequence = larger(floor.sequence, sequence < highest ? sequence : highest);
        write_floor(eval, &floor);
        evict_until(eval, buf_slice(&prefix), until_ms);
    }
    buf_close(&prefix);
}

/* ---- slot migration -------------------------------------------------------------------------- */

struct slice once_timed_floor_key(void)
{
    return FLOOR_KEY;
}

enum err once_timed_export_floor(struct shard *shard, uint64_t *sequence)
{
    struct floor floor;
    struct slice value;
    const struct keydir_entry *entry = keydir_find(store_keys(shard->store), FLOOR_KEY);
    *sequence = 0;
    if (entry == NULL) return OK;
    const enum err err = store_poll_value(shard->store, entry, &value);
    if (err != OK) return err;
    if (!decode_floor(value, &floor)) return ERR_CORRUPT;
    /* The other shard's clock may be behind, so expired records count as evicted. */
    const uint64_t expired_ms =
        moment_of(shard->now.log_ms, floor.offset_ms - (int64_t)floor.retention_ms).wall_ms;
    *sequence = larger(floor.sequence, expired_ms * 1000 + 999);
    return OK;
}

bool once_timed_raise_floor(struct eval *eval, uint64_t sequence)
{
    struct floor floor;
    if (!update_floor(eval, &floor) || !read_floor(eval, &floor)) return false;
    if (sequence <= floor.sequence) return true;
    floor.sequence = sequence;
    write_floor(eval, &floor);
    return true;
}
