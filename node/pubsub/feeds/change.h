/* change.h - encodes a put of a collection for change feeds and histories. These items follow those of a string put:
 *
 *     type, count, [event ...], extent, [element ...]
 *
 * If the extent is "whole", the elements (contents.h) apply to an empty collection. If it is "changes", they apply to
 * the key's previous contents. If it is "untold", there are no elements and the client must read the key at this
 * revision.
 *
 * A chunked string has these items only if its value is omitted (assembly.h). It is then "untold", and the count is its
 * size. */
#ifndef KV_PUBSUB_FEEDS_CHANGE_H
#define KV_PUBSUB_FEEDS_CHANGE_H

#include "node/pubsub/feeds/contents.h"
#include "node/pubsub/feeds/unpacking.h"

#define CHANGE_ITEMS 5u

/* A change that is being encoded. Zero-initialize before use. */
struct change {
    struct contents to; /* The caller sets `to` and `revision` before change_begin(). */
    uint64_t revision;
    struct buf offsets; /* Offsets of the remaining effects, from chains_find(). */
    struct unpacking value;
};

static inline bool change_is_of_collection(const struct effect *effect)
{
    return effect->kind == EFFECT_PUT && contents_has_elements(effect_type(effect));
}
static inline bool change_is_chunked(const struct effect *effect)
{
    return effect->kind == EFFECT_PUT && effect_type(effect) == KEY_CHUNKED_STRING;
}
/* Encodes the CHANGE_ITEMS of an omitted string of @size bytes. */
void change_put_omitted(struct buf *out, uint64_t size);
/* The number of items that the row of @effect has in addition to those of a string. */
static inline uint32_t change_extra_items(const struct effect *effect)
{
    if (effect->kind != EFFECT_PUT) return 0;
    return change_is_of_collection(effect) ? CHANGE_ITEMS : contents_tag_items(effect_type(effect));
}
/* Encodes the metadata in @value. @payload is its log entry, or empty if the entry is no longer retained. May return
 * ERR_CORRUPT or ERR_NEWER. */
enum err change_begin(struct core *core, struct change *change, struct slice payload,
                      struct slice value, int64_t *budget);
static inline bool change_has_more(const struct change *change)
{
    return change->offsets.size > 0;
}
/* Encodes the remaining elements, if any. ERR_MORE: call again in the next slice. May return ERR_CORRUPT. */
enum err change_continue(struct core *core, struct change *change, struct slice payload,
                         int64_t *budget);
void change_close(struct change *change);

#endif
