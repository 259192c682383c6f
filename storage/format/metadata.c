#include "storage/format/metadata.h"

#include "storage/base/check.h"
#include "storage/base/inlining.h"
#include "storage/base/limits.h"
#include "storage/format/flat.h"

#define FLAGS_KNOWN                                                                                \
    (METADATA_SUBKEYS | METADATA_FRACTIONS | METADATA_FRESH | METADATA_UNTOLD | METADATA_STREAM |  \
     METADATA_HOLES | METADATA_FLAT | METADATA_LONG_NAMES)
#define EMBEDDED_HEADER_SIZE 4u
#define FILTER_KIND_BLOOM 1u

STATIC_CHECK(METADATA_STREAM_SIZE <= VALUE_INLINE_MAX &&
                 KEY_BLOOM_METADATA_SIZE <= VALUE_INLINE_MAX,
             "deleting a key must find its elements without a disk read");

static bool has_name(enum key_type type)
{
    return type != KEY_LIST;
}

static bool has_value(enum key_type type)
{
    return type == KEY_LIST || type == KEY_HASH;
}

void metadata_encode(const struct metadata *metadata, struct buf *out)
{
    const bool is_subkeys = (metadata->flags & METADATA_SUBKEYS) != 0;
    uint8_t *at = buf_extend(out, is_subkeys ? METADATA_SUBKEYS_SIZE : EMBEDDED_HEADER_SIZE);
    const bool is_stream = (metadata->flags & METADATA_STREAM) != 0;
    CHECK(metadata->count > 0 || is_stream);
    CHECK(is_subkeys || !is_stream);
    at[0] = metadata->flags;
    at[1] = metadata->events[0];
    at[2] = metadata->events[1];
    if (metadata->flags == METADATA_FLAT) {
        out->size -= EMBEDDED_HEADER_SIZE - METADATA_HEADER_SIZE; /* The body has the count. */
        return;
    }
    if (!is_subkeys) {
        CHECK(metadata->count <= METADATA_EMBEDDED_COUNT_MAX);
        at[3] = (uint8_t)metadata->count;
        return;
    }
    memcpy(at + 3, metadata->id.bytes, ELEMENT_ID_SIZE);
    memcpy(at + 13, metadata->delta.bytes, ELEMENT_ID_SIZE);
    put_u64(at + 23, metadata->count);
    put_u64(at + 31, metadata->first);
    put_u64(at + 39, metadata->end);
    if (is_stream || metadata->is_filter) buf_u64(out, metadata->added_count);
    if (metadata->is_filter) buf_u8(out, FILTER_KIND_BLOOM);
    if (metadata->has_tombstones) buf_u8(out, 1);
}

uint64_t metadata_element_size(enum key_type type, const struct element *element)
{
    return (has_name(type) ? 2 + element->name.size : 0) +
           (has_value(type) ? 2 + element->value.size : 0) +
           (type == KEY_ZSET ? sizeof element->score : 0);
}

static uint8_t *put_sized(uint8_t *at, struct slice bytes)
{
    CHECK(bytes.size <= UINT16_MAX);
    put_u16(at, (uint16_t)bytes.size);
    if (bytes.size > 0) memcpy(at + 2, bytes.data, bytes.size);
    return at + 2 + bytes.size;
}

void metadata_element_encode(enum key_type type, const struct element *element, struct buf *out)
{
    uint8_t *at = buf_extend(out, metadata_element_size(type, element));
    if (has_name(type)) at = put_sized(at, element->name);
    if (has_value(type)) at = put_sized(at, element->value);
    if (type == KEY_ZSET) memcpy(at, &element->score, sizeof element->score);
}

static NOINLINE bool decode_flat(struct slice value, struct metadata *metadata)
{
    struct flat flat;
    if (metadata->flags != METADATA_FLAT || !flat_decode(metadata_flat_body(value), &flat))
        return false;
    metadata->count = flat.count;
    metadata->embedded = flat.elements;
    return true;
}

bool metadata_decode(struct slice value, struct metadata *metadata)
{
    const uint8_t *at = value.data;
    if (at == NULL || value.size < EMBEDDED_HEADER_SIZE || (at[0] & ~FLAGS_KNOWN) != 0)
        return false;
    *metadata = (struct metadata){.flags = at[0], .events = {at[1], at[2]}};
    if ((metadata->flags & METADATA_FLAT) != 0) return decode_flat(value, metadata);
    const bool is_stream = (metadata->flags & METADATA_STREAM) != 0;
    if ((metadata->flags & METADATA_SUBKEYS) == 0) {
        metadata->count = at[3];
        metadata->embedded = slice_of(at + EMBEDDED_HEADER_SIZE, value.size - EMBEDDED_HEADER_SIZE);
        return !is_stream && metadata->count > 0 && metadata->count <= METADATA_EMBEDDED_COUNT_MAX;
    }
    metadata->has_tombstones = value.size == METADATA_SUBKEYS_SIZE + 1 &&
                               at[METADATA_SUBKEYS_SIZE] == 1;
    if (value.size !=
        (is_stream ? METADATA_STREAM_SIZE : METADATA_SUBKEYS_SIZE + metadata->has_tombstones)) {
        metadata->is_filter = !is_stream && value.size == KEY_BLOOM_METADATA_SIZE &&
                              at[KEY_BLOOM_METADATA_SIZE - 1] == FILTER_KIND_BLOOM;
        if (!metadata->is_filter) return false;
    }
    metadata->id = element_id_at(at + 3);
    metadata->delta = element_id_at(at + 13);
    metadata->count = get_u64(at + 23);
    metadata->first = get_u64(at + 31);
    metadata->end = get_u64(at + 39);
    if (is_stream || metadata->is_filter)
        metadata->added_count = get_u64(at + METADATA_SUBKEYS_SIZE);
    return metadata->count > 0 || is_stream;
}

static bool take_sized(struct slice *from, struct slice *bytes)
{
    if (from->size < 2 || from->size - 2 < get_u16(from->data)) return false;
    *bytes = slice_of(from->data + 2, get_u16(from->data));
    *from = slice_of(bytes->data + bytes->size, from->size - 2 - bytes->size);
    return true;
}

bool metadata_element_read(enum key_type type, struct slice *embedded, struct element *element)
{
    const uint64_t score_size = sizeof element->score;
    *element = (struct element){0};
    if (has_name(type) && !take_sized(embedded, &element->name)) return false;
    if (has_value(type) && !take_sized(embedded, &element->value)) return false;
    if (type != KEY_ZSET) return true;
    if (embedded->size < score_size) return false;
    memcpy(&element->score, embedded->data, score_size);
    *embedded = slice_of(embedded->data + score_size, embedded->size - score_size);
    return true;
}

const char *metadata_event_name(uint8_t event)
{
    static const char *const names[EVENT_CODES] = {
#define EVENT(code, name, class, next) [EVENT_##code] = (name),
#include "storage/format/events.def"
#undef EVENT
    };
    return event < EVENT_CODES ? names[event] : NULL;
}

uint8_t metadata_event_next(uint8_t event)
{
    static const uint8_t nexts[EVENT_CODES] = {
#define EVENT(code, name, class, next) [EVENT_##code] = EVENT_##next,
#include "storage/format/events.def"
#undef EVENT
    };
    return event < EVENT_CODES ? nexts[event] : EVENT_NONE;
}
