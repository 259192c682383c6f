#include "client/kvctl/copy/ctl_import_digest.h"

#include "storage/base/hash.h"

static uint64_t hash_of(struct slice bytes)
{
    return hash64(bytes.data, bytes.size);
}

bool ctl_digest_is_expiring(const struct ctl_digest *digest, uint64_t expiry_ms)
{
    return expiry_ms != 0 && expiry_ms <= digest->horizon_ms;
}

void ctl_digest_add(struct ctl_digest *digest, enum key_type type, const struct element *element,
                    uint64_t rank)
{
    const uint64_t parts[] = {type,
                              hash_of(element->name),
                              hash_of(element->value),
                              element_score_order(element->score),
                              element->expiry_ms,
                              rank};
    uint64_t *sum = ctl_digest_is_expiring(digest, element->expiry_ms) ? &digest->expiring
                                                                       : &digest->lasting;
    *sum += hash64(parts, sizeof parts);
}

void ctl_digest_add_item(struct ctl_digest *digest, const struct rdb_stream_item *item)
{
    const uint64_t bytes = hash_of(item->bytes);
    const bool is_pending = item->kind == RDB_STREAM_PENDING;
    if (item->kind == RDB_STREAM_GROUP) digest->group = bytes;
    if (item->kind == RDB_STREAM_CONSUMER) digest->consumer = bytes;
    const uint64_t group = item->kind >= RDB_STREAM_GROUP ? digest->group : 0;
    const uint64_t parts[] = {item->kind,
                              item->id.ms,
                              item->id.sequence,
                              bytes,
                              group,
                              is_pending ? digest->consumer : 0,
                              is_pending ? item->count : 0};
    digest->lasting += hash64(parts, sizeof parts);
    if (item->kind != RDB_STREAM_HEAD && item->kind != RDB_STREAM_GROUP) return;
    const uint64_t counters[] = {group, item->count, item->deleted.ms, item->deleted.sequence};
    digest->counters += hash64(counters, sizeof counters);
}

bool ctl_digest_add_value(struct ctl_digest *digest, struct ctl_import *import,
                          const struct rdb_value *value)
{
    struct rdb_reader reader;
    rdb_read_begin(&reader, value, &import->room);
    if (reader.type == KEY_STREAM) {
        struct rdb_stream stream = {.reader = &reader, .index = &import->bufs[3]};
        struct rdb_stream_item item;
        digest->lacks_counters = rdb_stream_is_old(&reader);
        while (rdb_stream_read(&stream, &item)) ctl_digest_add_item(digest, &item);
    } else {
        struct element element;
        for (uint64_t rank = 0; rdb_read(&reader, &element); rank += reader.type == KEY_LIST) {
            ctl_digest_add(digest, reader.type, &element, rank);
        }
    }
    return reader.status == RDB_OK;
}

static bool is_same_expiry(uint64_t a_ms, uint64_t b_ms, uint64_t tolerance_ms)
{
    if (a_ms == 0 || b_ms == 0) return a_ms == b_ms;
    return (a_ms > b_ms ? a_ms - b_ms : b_ms - a_ms) <= tolerance_ms;
}

/* Whether the whole key has expired by the horizon. */
static bool expires_entirely(const struct ctl_digest *digest)
{
    return digest->lasting == 0 || ctl_digest_is_expiring(digest, digest->expiry_ms);
}

enum ctl_match ctl_digest_compare(const struct ctl_digest *source, const struct ctl_digest *copy,
                                  uint64_t tolerance_ms)
{
    CHECK(source->horizon_ms == copy->horizon_ms);
    if (source->lasting == copy->lasting &&
        (source->lacks_counters || source->counters == copy->counters) &&
        is_same_expiry(source->expiry_ms, copy->expiry_ms, tolerance_ms)) {
        return source->expiring == copy->expiring ? CTL_MATCH_EQUAL : CTL_MATCH_EXPIRING;
    }
    return expires_entirely(source) && expires_entirely(copy) ? CTL_MATCH_EXPIRING
                                                              : CTL_MATCH_DIFFERENT;
}
