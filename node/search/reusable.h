/* reusable.h - arena memory for a value that is replaced many times. It takes at most four times the largest value. */
#ifndef KV_SEARCH_REUSABLE_H
#define KV_SEARCH_REUSABLE_H

#include "node/types/json/document.h"

/* Zero-initialized. */
struct reusable {
    uint8_t *data;
    uint64_t capacity;
};

/* Returns a copy of @bytes, which overwrites the previous one. */
static inline struct slice reusable_copy(const struct document_context *context,
                                         struct reusable *memory, struct slice bytes)
{
    if (bytes.size == 0) return slice_text("");
    document_charge(context, bytes.size / 512);
    if (bytes.size > memory->capacity) {
        memory->capacity = bytes.size > 2 * memory->capacity ? bytes.size : 2 * memory->capacity;
        memory->data = arena_alloc(context->arena, memory->capacity);
    }
    return slice_of(memcpy(memory->data, bytes.data, bytes.size), bytes.size);
}

#endif
