#include "node/sharding/router/merge.h"

#include "node/runtime/reply_scan.h"
#include "storage/base/hash.h"
#include "storage/index/hashdir.h"

#define CURSOR_END UINT64_MAX
#define PARTIAL_TEXT                                                                               \
    "UNCERTAIN some shards were flushed, but at least one did not confirm it: check kvctl shard "  \
    "list, then send the command again"

static uint32_t size_of(struct slot_range range)
{
    return range.last + 1u - range.first;
}

void merge_want(struct merge *merge, struct slot_range range)
{
    uint64_t *missing = merge->missing[range.database];
    merge->missing_count += size_of(range) - coverage_count(missing, range);
    coverage_set(missing, range, true);
}

static void keep_least(struct merge *merge, uint32_t at, uint64_t number)
{
    if (merge->reply_count == 0 || number < merge->least[at]) merge->least[at] = number;
}

static const struct slot_rules *rules_of(const struct merge *merge)
{
    return merge->rules != NULL ? merge->rules : slot_rules_none();
}

/* With @overlaps, the reply also has keys of slots that are not missing. */
static void add_keys(struct merge *merge, struct reader *reply, bool overlaps)
{
    const uint64_t size = merge->keys.size;
    uint64_t count = 0;
    for (uint64_t left = reply_read_number(reply, RESP_ARRAY); left > 0; left--) {
        const uint8_t *bulk = reply->at;
        const struct slice key = reply_read_string(reply, RESP_BULK);
        if (reply->bad) {
            merge->keys.size = size;
            return;
        }
        if (overlaps &&
            !coverage_has(merge->missing[merge->database], slot_rules_place(rules_of(merge), key)))
            continue;
        buf_append(&merge->keys, bulk, (uint64_t)(reply->at - bulk));
        count++;
    }
    merge->count += count;
}

static void add_scan(struct merge *merge, struct reader *reply, bool overlaps)
{
    int64_t cursor = 0;
    if (reply_read_number(reply, RESP_ARRAY) != 2 ||
        !slice_int64(reply_read_string(reply, RESP_BULK), &cursor))
        reply->bad = true;
    add_keys(merge, reply, overlaps);
    if (!reply->bad) keep_least(merge, 0, cursor == 0 ? CURSOR_END : (uint64_t)cursor);
}

/* Reservoir sampling, weighted by the number of slots. */
static void add_random_key(struct merge *merge, struct reader reply, uint32_t slot_count)
{
    const struct slice key = reply_read_string(&reply, RESP_BULK);
    if (reply.bad) return; /* Null: the shard has no key. */
    merge->count += slot_count;
    if (hash64_seeded(&merge->count, sizeof merge->count, merge->seed) % merge->count >= slot_count)
        return;
    merge->keys.size = 0;
    resp_put_bulk(&merge->keys, key);
}

/* Slots of different replies add up to all keys only if the same rules have placed the keys. */
static void check_rules(struct merge *merge, uint32_t hash, bool is_part, bool overlaps)
{
    if (is_part) {
        merge->must_restart |= merge->has_part && merge->rules_hash != hash;
        merge->has_part = true;
        merge->rules_hash = hash;
    }
    if (overlaps && merge->has_part && (merge->kind == MERGE_SCAN || merge->kind == MERGE_KEYS))
        merge->must_restart |= merge->rules_hash != rules_of(merge)->hash;
}

static void add_covered(struct merge *merge, struct reader *reply)
{
    struct slot_range range;
    uint32_t new_count = 0;
    uint32_t slot_count = 0;
    bool overlaps = false;
    if (reply_read_number(reply, RESP_ARRAY) != 2) return;
    struct slice coverage = reply_read_string(reply, RESP_BULK);
    const uint32_t rules_hash = coverage_take_rules(&coverage);
    struct reader ranges = reader_of(coverage);
    while (coverage_next(&ranges, &range)) {
        const uint32_t count = coverage_count(merge->missing[range.database], range);
        new_count += count;
        slot_count += size_of(range);
        overlaps |= count < size_of(range);
    }
    if (ranges.bad || new_count == 0) return;
    check_rules(merge, rules_hash, slot_count < SLOT_COUNT, overlaps);
    switch (merge->kind) {
    case MERGE_SCAN: add_scan(merge, reply, overlaps); break;
    case MERGE_KEYS: add_keys(merge, reply, overlaps); break;
    case MERGE_RANDOMKEY: add_random_key(merge, *reply, new_count); break;
    case MERGE_DBSIZE:
        merge->count += reply_read_number(reply, RESP_INT);
        merge->must_restart |= overlaps;
        break;
    default: break;
    }
    if (reply->bad) return;
    merge->reply_count++;
    for (ranges = reader_of(coverage); coverage_next(&ranges, &range);) {
        merge->missing_count -= coverage_count(merge->missing[range.database], range);
        coverage_set(merge->missing[range.database], range, false);
    }
}

void merge_add(struct merge *merge, struct slice reply)
{
    struct reader reader = reader_of(reply);
    if (reply.size > 0 && reply.data[0] == RESP_ERROR) {
        if (merge->error.size == 0) buf_append(&merge->error, reply.data, reply.size);
    } else if (merge_has_coverage(merge->kind)) {
        add_covered(merge, &reader);
    } else if (merge->kind == MERGE_KILL) {
        /* Replies to FUNCTION STATS differ only in the running function, which makes one longer. */
        if (reply.size > merge->keys.size) {
            merge->keys.size = 0;
            buf_append(&merge->keys, reply.data, reply.size);
        }
        merge->reply_count++;
    } else {
        if (merge->kind == MERGE_WAITAOF && reply_read_number(&reader, RESP_ARRAY) == 2)
            keep_least(merge, 1, reply_read_number(&reader, RESP_INT));
        keep_least(merge, 0, reply_read_number(&reader, RESP_INT));
        merge->reply_count++;
    }
}

static void put_scan(const struct merge *merge, struct buf *out)
{
    const uint64_t cursor = merge->least[0];
    struct reader all = reader_of(buf_slice(&merge->keys));
    struct buf keys = {0};
    uint64_t count = 0;
    for (uint64_t i = 0; i < merge->count; i++) {
        const struct slice key = reply_read_string(&all, RESP_BULK);
        if (hash64_seeded(key.data, key.size, merge->seed) >> (64 - HASHDIR_CURSOR_BITS) >= cursor)
            continue;
        resp_put_bulk(&keys, key);
        count++;
    }
    resp_put_array(out, 2);
    resp_put_decimal(out, cursor == CURSOR_END ? 0 : cursor | merge->cursor_tag);
    resp_put_array(out, count);
    buf_append(out, keys.data, keys.size);
    buf_close(&keys);
}

static bool has_failed(const struct merge *merge)
{
    if (merge->error.size == 0 || merge->kind == MERGE_SYNC) return false;
    if (merge_has_coverage(merge->kind)) return merge->missing_count > 0 || merge->must_restart;
    return merge->kind != MERGE_KILL || merge->reply_count == 0;
}

void merge_reply(const struct merge *merge, int protocol, struct buf *out)
{
    if (has_failed(merge)) {
        if (merge_is_flush(merge->kind) && merge->reply_count > 0) {
            resp_put_error(out, PARTIAL_TEXT);
        } else {
            buf_append(out, merge->error.data, merge->error.size);
        }
        return;
    }
    switch (merge->kind) {
    case MERGE_SCAN: put_scan(merge, out); break;
    case MERGE_KEYS:
        resp_put_array(out, merge->count);
        buf_append(out, merge->keys.data, merge->keys.size);
        break;
    case MERGE_DBSIZE: resp_put_int(out, (int64_t)merge->count); break;
    case MERGE_RANDOMKEY:
        if (merge->keys.size == 0) resp_put_null(out, protocol);
        buf_append(out, merge->keys.data, merge->keys.size);
        break;
    case MERGE_KILL: buf_append(out, merge->keys.data, merge->keys.size); break;
    case MERGE_WAIT: resp_put_int(out, (int64_t)merge->least[0]); break;
    case MERGE_WAITAOF:
        resp_put_array(out, 2);
        resp_put_int(out, (int64_t)merge->least[1]);
        resp_put_int(out, (int64_t)merge->least[0]);
        break;
    default: resp_put_simple(out, "OK"); break;
    }
}

void merge_reset(struct merge *merge)
{
    buf_close(&merge->keys);
    buf_close(&merge->error);
    *merge = (struct merge){.kind = merge->kind,
                            .database = merge->database,
                            .cursor_tag = merge->cursor_tag,
                            .seed = merge->seed};
}
