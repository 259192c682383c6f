/* sandbox_heap.h - the memory of a box: small blocks in pages of one size each, large ones in a list.
 *
 * Blocks have no header, since Lua tells their size. Pages come in chunks, and a chunk goes back when it is empty.
 * Under AddressSanitizer every block is a large one, so that it sees them all. */
#ifndef KV_LUA_SANDBOX_HEAP_H
#define KV_LUA_SANDBOX_HEAP_H

#include <stddef.h>
#include <stdint.h>

#include "storage/base/list.h"

#define SANDBOX_HEAP_CLASS_COUNT 24

struct sandbox_heap {
    struct list pages[SANDBOX_HEAP_CLASS_COUNT]; /* those with room, by the size of their blocks */
    struct list spare_pages;
    struct list chunks;
    struct list large;
    uint64_t used_size; /* as Lua counts it */
    uint64_t held_size; /* taken from mem.h */
    uint64_t
        large_bits; /* Bit n: a large block has at least 2^n bytes, and less than twice that. */
    uint32_t large_counts[32]; /* how many */
};

void sandbox_heap_init(struct sandbox_heap *heap);
void sandbox_heap_close(struct sandbox_heap *heap); /* with all its blocks */
/* As lua_Alloc, but it never fails. Sizes are below 2^32. */
void *sandbox_heap_resize(struct sandbox_heap *heap, void *block, size_t old_size, size_t size);

#endif
