/* metadata.h - the value of a collection's key. Every change of the collection puts it anew, behind the effects on its
 * elements and joined to them. It is never packed.
 *
 * A small collection is embedded: the anchor has all its elements. A larger one is spread: each element is a key of its
 * own (element.h), and the anchor is short enough to live in the keydir. Layout (little-endian):
 *
 *              0 u8 flags   1 u8 event   2 u8 second event
 *   embedded   3 u8 count, 1 or more; then for each element, as far as the type has them:
 *                u16 size, name;  u16 size, value;  f64 score
 *   spread     3 id   13 id of a stage   23 u64 count   31 u64, u64: first and end of a list, dues of a hash
 *   a stream   is spread, and its count may be 0;   31 its last id   47 u64 count of all entries that were added
 *
 * A command that takes the last element, or the key, deletes it by an effect that has the type, and both events in the
 * low bytes of its expiry. */
#ifndef KV_STORAGE_METADATA_H
#define KV_STORAGE_METADATA_H

#include "storage/element.h"

#define METADATA_SUBKEYS_SIZE 47u
#define METADATA_STREAM_SIZE 55u
#define METADATA_EMBEDDED_COUNT_MAX 128u
#define METADATA_EMBEDDED_SIZE_MAX 1024u /* of the elements; each change writes all of them */

enum metadata_flag {
    METADATA_SUBKEYS = 1,
    METADATA_FRACTIONS = 2, /* A list may have positions that are longer than a u64. */
    /* Of this change of a spread collection. Without either, the effects before the anchor are what changed. */
    METADATA_FRESH = 4, /* Those effects began with an empty collection. */
    METADATA_UNTOLD =
        8, /* They do not tell it: the collection was renamed, or changed over several entries. */
    METADATA_STREAM = 16,
    METADATA_HOLES = 32, /* The notes of a stream have an id that XDEL took. */
};

/* What made a change, as Redis' notifications call it. The numbers are stored. */
enum metadata_event {
    EVENT_NONE,
    EVENT_LPUSH,
    EVENT_RPUSH,
    EVENT_LPOP,
    EVENT_RPOP,
    EVENT_LINSERT,
    EVENT_LSET,
    EVENT_LREM,
    EVENT_LTRIM,
    EVENT_SORTSTORE,
    EVENT_SADD,
    EVENT_SREM,
    EVENT_SPOP,
    EVENT_SINTERSTORE,
    EVENT_SUNIONSTORE,
    EVENT_SDIFFSTORE,
    EVENT_ZADD,
    EVENT_ZINCR,
    EVENT_ZREM,
    EVENT_ZREMRANGEBYSCORE,
    EVENT_ZREMRANGEBYRANK,
    EVENT_ZREMRANGEBYLEX,
    EVENT_ZPOPMIN,
    EVENT_ZPOPMAX,
    EVENT_ZINTERSTORE,
    EVENT_ZUNIONSTORE,
    EVENT_ZDIFFSTORE,
    EVENT_ZRANGESTORE,
    EVENT_GEORADIUSSTORE,
    EVENT_GEOSEARCHSTORE,
    EVENT_HSET,
    EVENT_HINCRBY,
    EVENT_HINCRBYFLOAT,
    EVENT_HDEL,
    EVENT_HEXPIRE,
    EVENT_HPERSIST,
    EVENT_HEXPIRED,
    EVENT_RENAME_FROM,
    EVENT_RENAME_TO,
    EVENT_MOVE_FROM,
    EVENT_MOVE_TO,
    EVENT_COPY_TO,
    EVENT_RESTORE,
    EVENT_XADD,
    EVENT_XTRIM,
    EVENT_XDEL,
    EVENT_XSETID,
    EVENT_XGROUP_CREATE,
    EVENT_XGROUP_SETID,
    EVENT_XGROUP_DESTROY,
    EVENT_XGROUP_CREATECONSUMER,
    EVENT_XGROUP_DELCONSUMER,
};

struct metadata {
    uint8_t flags;
    uint8_t events[2];
    uint64_t count;
    struct slice embedded; /* Borrows; for metadata_element_read(). */
    struct element_id id;
    struct element_id
        delta; /* While its MERGE chore exists, the elements are not yet what the anchor says. */
    union {
        struct {
            uint64_t first,
                end; /* All positions of a list begin with a number from first to below end. */
        };
        uint64_t dues
            [2]; /* No field of a hash expires before: by the log's time, by the wall clock. 0: none does. */
        struct stream_id last; /* No entry of a stream is above it. */
    };
    uint64_t added_count;
};

/* Both append to @out. The elements of an embedded one follow, each by a call. */
void metadata_encode(const struct metadata *metadata, struct buf *out);
void metadata_element_encode(enum key_type type, const struct element *element, struct buf *out);
uint64_t metadata_element_size(enum key_type type, const struct element *element);

/* False: @value is no anchor. Embedded elements are not looked at. */
bool metadata_decode(struct slice value, struct metadata *metadata);
/* Takes the next element off the front of @embedded. False: there is no whole one. */
bool metadata_element_read(enum key_type type, struct slice *embedded, struct element *element);
/* NULL: none, or of a newer program. */
const char *metadata_event_name(uint8_t event);

#endif
