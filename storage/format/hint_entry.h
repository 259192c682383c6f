/* hint_entry.h - an effect as a hint file stores it, and as the keydir applies it. */
#ifndef KV_FORMAT_HINT_ENTRY_H
#define KV_FORMAT_HINT_ENTRY_H

#include "storage/format/effect.h"

/* One effect without its value, unless that is small. */
struct hint_entry {
    uint8_t kind; /* enum effect_kind */
    uint8_t flags;
    uint16_t space;
    uint32_t offset; /* Of the effect in the segment. */
    uint32_t value_size;
    uint64_t revision;
    uint64_t expiry_ms;
    struct slice key;
    struct slice value; /* Adding: ignored unless inline. Reading: empty unless inline. */
    uint64_t hash;      /* No part of a hint: what spaces_warm() leaves for keydir_put_hashed(). */
};

static inline struct hint_entry hint_entry_of(const struct effect *effect, uint64_t revision,
                                              uint32_t offset)
{
    return (struct hint_entry){.kind = effect->kind,
                               .flags = effect->flags,
                               .space = effect->space,
                               .offset = offset,
                               .value_size = (uint32_t)effect->value.size,
                               .revision = revision,
                               .expiry_ms = effect->expiry_ms,
                               .key = effect->key,
                               .value = effect->value,
                               .hash = 0};
}

#endif
