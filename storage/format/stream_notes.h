/* stream_notes.h - the subkeys that cluster version 8 adds to a stream (stream.h): delivery indexes and deduplication
 * records. All are in the NOTES section, after a u64: the number of a group, or one of the tags below.
 *
 *   number     rest of the key                    value
 *   a group    ordered time, u64 sequence, id     none: the group's pending entries in the order of their delivery
 *   SETTINGS   none                               struct stream_settings; absent: the defaults
 *   COUNTERS   none                               struct stream_counters
 *   RECORD     digest                             the id of the entry
 *   QUEUE      u64 producer, id, digest           the producer id and the idempotent id, as strings of an entry
 *
 * A group gets its delivery index with its first XNACK or XREADGROUP CLAIM. From then on, its GROUP value ends with a
 * u64 1, and each of its PENDING values with the u64 sequence, which orders the deliveries of one millisecond. An entry
 * that XNACK has released is owned by the number of its group, and its delivery time is STREAM_NEVER. Any other may
 * lose its sequence and its place in the index once the stream entry is deleted.
 *
 * Each deduplication record has a RECORD and a QUEUE subkey. The digest is the first 16 bytes of the SHA-1 of the QUEUE
 * value, and the producer the first 63 bits of that of the producer id. */
#ifndef KV_FORMAT_STREAM_NOTES_H
#define KV_FORMAT_STREAM_NOTES_H

#include "storage/format/element.h"

#define STREAM_TAG_SETTINGS (UINT64_C(1) << 63)
#define STREAM_TAG_COUNTERS (STREAM_TAG_SETTINGS + 1)
#define STREAM_TAG_RECORD (STREAM_TAG_SETTINGS + 2)
#define STREAM_TAG_QUEUE (STREAM_TAG_SETTINGS + 3)

#define STREAM_DIGEST_SIZE 16u
#define STREAM_QUEUE_SUFFIX_SIZE (8u + STREAM_ID_SIZE + STREAM_DIGEST_SIZE)
#define STREAM_TIME_BIAS (UINT64_C(1) << 63) /* Added to a time, it gives the ordered time. */

/* The limits and defaults of Redis. */
#define STREAM_DURATION_MAX 86400u
#define STREAM_RECORDS_MAX 10000u
#define STREAM_SETTINGS_DEFAULT ((struct stream_settings){.duration_s = 100, .record_max = 100})

/* These structs are stored in their in-memory layout. */
struct stream_settings {
    uint64_t generation; /* Counts the changes, each of which has deleted all records. */
    uint64_t duration_s;
    uint64_t record_max; /* Per producer. */
};
struct stream_counters {
    uint64_t added_count, duplicate_count;
    uint64_t next_producer; /* Where the search for expired records resumes. */
};

/* As in Redis, the id of the entry is the time of its record. Returns the lowest id whose record is live. */
static inline struct stream_id stream_notes_oldest_live(uint64_t duration_s, uint64_t wall_ms)
{
    return (struct stream_id){.ms = wall_ms >= 1000 * duration_s ? wall_ms - 1000 * duration_s + 1
                                                                 : 0};
}

static inline bool stream_notes_same_settings(struct stream_settings a, struct stream_settings b)
{
    return a.duration_s == b.duration_s && a.record_max == b.record_max;
}

/* Decodes a GROUP or PENDING value into @record, of @size bytes, and the u64 after it, or 0. False if malformed. */
static inline bool stream_notes_decode(struct slice value, void *record, uint64_t size,
                                       uint64_t *trailer)
{
    if (value.size != size && value.size != size + sizeof *trailer) return false;
    memcpy(record, value.data, size);
    *trailer = value.size > size ? get_u64(value.data + size) : 0;
    return true;
}

/* Returns the group or tag of a key in the element space, or 0 if it is not one of these subkeys. */
static inline uint64_t stream_notes_number(struct slice key)
{
    const bool has_number = key.size >= ELEMENT_PREFIX_SIZE + 8 && key.data[0] < ELEMENT_MERGE &&
                            key.data[ELEMENT_ID_SIZE] == ELEMENT_NOTES;
    return has_number ? element_number(key.data + ELEMENT_PREFIX_SIZE) : 0;
}

/* Whether a put in the element space requires cluster version 8. A value in a delta has one more byte. */
static inline bool stream_notes_is_extension(struct slice key, struct slice value)
{
    return stream_notes_number(key) != 0 ||
           (key.size >= ELEMENT_PREFIX_SIZE && key.data[0] < ELEMENT_MERGE &&
            key.data[ELEMENT_ID_SIZE] == ELEMENT_GROUP &&
            value.size > sizeof(struct stream_group) + 1);
}

#endif
