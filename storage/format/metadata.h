/* metadata.h - the value stored at a collection's key. Every change to the collection rewrites the metadata, after
 * the effects on its elements and joined to them. Metadata is never compressed.
 *
 * A small collection is embedded: the metadata contains all elements. A larger one is stored as subkeys: each
 * element is a separate key (element.h), and the metadata is short enough to live in the keydir. Layout
 * (little-endian):
 *
 *              0 u8 flags   1 u8 event   2 u8 second event
 *   embedded   3 u8 count, 1 or more; then for each element, as far as the type has them:
 *                u16 size, name;  u16 size, value;  f64 score
 *   flat       3 the body of flat.h: a larger embedded collection, with tables for lookups
 *   subkeys    3 id   13 id of a delta   23 u64 count   31 u64, u64: first and end of a list, dues of a hash
 *              47 u8 1, only in a sorted set that may have range tombstones
 *   stream     as subkeys, but the count may be 0;   31 its last id   47 u64 count of all entries that were added
 *   string     as subkeys, with the count of stored chunks;   31 u32 size   35 u32 chunk size   39 u64 bits that are 1
 *   filter     as a string;   47 u64 count of items   55 u8 1: a Bloom filter. Requires cluster version 9.
 *
 * A command that removes the last element or the key writes a delete effect. That effect carries the type, and both
 * events in the low bytes of its expiry. */
#ifndef KV_FORMAT_METADATA_H
#define KV_FORMAT_METADATA_H

#include "storage/base/check.h"
#include "storage/format/element.h"

#define METADATA_HEADER_SIZE 3u /* flags and events */
#define METADATA_SUBKEYS_SIZE 47u
#define METADATA_STREAM_SIZE 55u
#define METADATA_EMBEDDED_COUNT_MAX 128u
/* Total size of the elements; each change rewrites all of them. */
#define METADATA_EMBEDDED_SIZE_MAX 1024u

enum metadata_flag {
    METADATA_SUBKEYS = 1,
    METADATA_FRACTIONS = 2, /* A list may have positions that are longer than a u64. */
    /* Not a list: it is presented as if it were embedded (insertion_order.h). Release 0.3 keeps this bit and
     * ignores it. */
    METADATA_SMALL = METADATA_FRACTIONS,
    /* The next two describe this change to a collection stored as subkeys. If neither is set, the effects before the
     * metadata are the complete change. */
    METADATA_FRESH = 4, /* The effects started from an empty collection. */
    /* The effects do not describe the change: the collection was renamed, or changed over several entries. */
    METADATA_UNTOLD = 8,
    METADATA_STREAM = 16,
    METADATA_HOLES = 32,       /* The stream's notes hold an id that XDEL deleted. */
    METADATA_FLAT = 64,        /* Excludes all other flags. Requires cluster version 8. */
    METADATA_LONG_NAMES = 128, /* Some elements may have the form of long_name.h. */
};

/* The cause of a change. The metadata of a chunked string has EVENT_SET for any change of its bytes, and the effect has
 * the exact event (effect.h). EVENT_EVICTED is only in a delete effect, which then has the type of a string. */
enum metadata_event {
    EVENT_NONE,
#define EVENT(code, name, class, next) EVENT_##code,
#include "storage/format/events.def"
#undef EVENT
    EVENT_CODES
};
STATIC_CHECK(EVENT_CODES <= 256 && EVENT_EVICTED == 52, "a code is a byte, and is stored on disk");

struct metadata {
    uint8_t flags;
    uint8_t events[2];
    bool has_tombstones; /* Applies only while the sorted set's PURGE task exists. */
    bool is_filter;      /* The key is a KEY_BLOOM. */
    uint64_t count;
    struct slice embedded; /* Borrowed; pass to metadata_element_read(). */
    struct element_id id;
    /* While this delta's MERGE task exists, the elements lag behind the metadata. */
    struct element_id delta;
    union {
        struct {
            /* Every position in a list starts with a number in [first, end). */
            uint64_t first, end;
        };
        /* Lower bounds on a hash's field expiries, by log time and by wall clock; 0: no field expires. */
        uint64_t dues[2];
        struct stream_id last; /* Upper bound on a stream's entry ids. */
        struct {
            /* Of a chunked string (string_chunk.h). */
            uint32_t string_size, chunk_size;
            uint64_t bit_count;
        };
    };
    uint64_t added_count; /* All entries that were added to a stream, or the items of a filter. */
};

/* Both append to @out. For an embedded collection, encode each element after the metadata, and for a
 * flat one the body. */
void metadata_encode(const struct metadata *metadata, struct buf *out);
void metadata_element_encode(enum key_type type, const struct element *element, struct buf *out);
uint64_t metadata_element_size(enum key_type type, const struct element *element);

/* False if @value is not valid metadata. Embedded elements are not checked. */
bool metadata_decode(struct slice value, struct metadata *metadata);
/* @value has METADATA_FLAT. */
static inline struct slice metadata_flat_body(struct slice value)
{
    return slice_of(value.data + METADATA_HEADER_SIZE, value.size - METADATA_HEADER_SIZE);
}
/* Consumes the next element of @embedded. False if no complete element is left. */
bool metadata_element_read(enum key_type type, struct slice *embedded, struct element *element);
/* NULL for no event, or an event from a newer version. */
const char *metadata_event_name(uint8_t event);
/* The event that follows @event on the same key, or EVENT_NONE. */
uint8_t metadata_event_next(uint8_t event);

#endif
