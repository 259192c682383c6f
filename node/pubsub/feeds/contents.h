/* contents.h - how KV.GET, KV.RANGE, KV.WATCH and KV.HISTORY represent collections and JSON keys.
 *
 * These commands present every type as a map from names to values, so a client can handle all types the same way:
 *
 *     [name, value, expiry]   hash: field, value   set: member, ""   sorted set: member, score   list: position, value
 *
 * Positions are hexadecimal and sort in list order. A stream uses ids as names, and each value holds the entry's fields
 * as a RESP-encoded array. A null value means that the element was removed.
 *
 * A JSON key is presented as a string with its text, followed by its type. KV.GET appends only the type's name. Rows
 * end in a tag of three items, whose first two take the place of a collection's type and count, because libkvclient 0.3
 * rejects the whole reply if it finds an unknown type there:
 *
 *     "string", 0, "ReJSON-RL"
 *
 * A Bloom filter has no elements that could be listed. It is presented like a document with an empty text, and its tag
 * has the number of its items:
 *
 *     "string", count, "MBbloom--" */
#ifndef KV_PUBSUB_FEEDS_CONTENTS_H
#define KV_PUBSUB_FEEDS_CONTENTS_H

#include "storage/format/metadata.h"
#include "storage/index/keydir.h"

/* The output buffer and format for the elements of one collection. */
struct contents {
    struct buf *out;
    enum key_type type;
    int protocol;
    int64_t offset_ms; /* Wall clock offset (storage/format/moment.h). */
};

struct eval;

/* Whether these commands list the elements of a key of @type. */
static inline bool contents_has_elements(enum key_type type)
{
    return key_type_is_collection(type) && !key_type_has_chunks(type);
}
/* What they show of the stored @value of any other key. */
static inline struct slice contents_value(enum key_type type, struct slice value)
{
    return type == KEY_BLOOM ? slice_of("", 0) : value;
}

/* Writes the KV.GET reply for a key without elements. @value is as for eval_reply(). */
void contents_reply_value(struct eval *eval, enum key_type type, struct slice value,
                          uint64_t revision, int64_t ttl_ms);
/* Writes the KV.GET reply for a collection, up to the array of elements. */
void contents_put_head(const struct contents *to, uint64_t revision, int64_t ttl_ms);
void contents_put_element(const struct contents *to, const struct element *element,
                          bool is_removed);
/* Like metadata_decode(), but also validates all embedded elements. */
bool contents_decode(enum key_type type, struct slice value, struct metadata *metadata);
/* Writes the array of elements of an embedded collection. @metadata comes from contents_decode(). */
void contents_put_embedded(const struct contents *to, const struct metadata *metadata);
/* Writes the KV.RANGE row of a collection, or of an omitted string, whose size replaces the count. */
void contents_put_row(struct buf *out, const struct keydir_info *info,
                      const struct metadata *metadata);

/* The number of items in the tag of a key of @type. */
static inline uint32_t contents_tag_items(enum key_type type)
{
    return type == KEY_JSON || type == KEY_BLOOM ? 3 : 0;
}
/* @value is as stored. */
void contents_put_tag(struct buf *out, enum key_type type, struct slice value);

#endif
