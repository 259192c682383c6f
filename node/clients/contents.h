/* contents.h - what KV.GET, KV.RANGE, KV.WATCH and KV.HISTORY say of a collection.
 *
 * To them every type is a map from names to values, so a program that follows one follows all:
 *
 *   [name, value, expiry]    hash: field, value   set: member, ""   sorted set: member, score   list: position, value
 *
 * Positions are hexadecimal, and sort as the elements stand. A stream has ids as names, and as each value the fields of
 * the entry: the bytes of an array in RESP. A value that is null says that the element was removed. */
#ifndef KV_CLIENTS_CONTENTS_H
#define KV_CLIENTS_CONTENTS_H

#include "storage/metadata.h"
#include "storage/index/keydir.h"

/* Where the elements of one collection are told, and how. */
struct contents {
    struct buf *out;
    enum key_type type;
    int protocol;
    int64_t offset_ms; /* of the wall clock (storage/moment.h) */
};

/* The reply to KV.GET, up to the array of the elements. */
void contents_put_head(const struct contents *to, uint64_t revision, int64_t ttl_ms);
void contents_put_element(const struct contents *to, const struct element *element,
                          bool is_removed);
/* As metadata_decode(), and all embedded elements are whole. */
bool contents_decode(enum key_type type, struct slice value, struct metadata *metadata);
/* The array of the elements of an embedded @metadata, which that gave. */
void contents_put_embedded(const struct contents *to, const struct metadata *metadata);
/* A row of KV.RANGE. */
void contents_put_row(struct buf *out, const struct keydir_info *info,
                      const struct metadata *metadata);

#endif
