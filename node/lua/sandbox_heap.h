/* sandbox_heap.h - the allocator of a sandbox: small blocks in pages of one size class each, large blocks in a list.
 *
 * Blocks have no header, because Lua passes their size. Pages are allocated in chunks, and an empty chunk is freed.
 * Under AddressSanitizer every block is treated as large, so that the sanitizer sees each one. */
#ifndef KV_LUA_SANDBOX_HEAP_H
#define KV_LUA_SANDBOX_HEAP_H

#include <stddef.h>
#include <stdint.h>

#include "storage/base/list.h"

#define SANDBOX_HEAP_CLASS_COUNT 24

struct sandbox_heap {
    struct list pages[SANDBOX_HEAP_CLASS_COUNT]; /* Pages with free blocks, by size class. */
    struct list spare_pages;
    struct list chunks;
    struct list large;
    uint64_t used_size; /* Bytes in use, as Lua counts them. */
    uint64_t held_size; /* Bytes allocated through mem.h. */
    /* Bit n is set if a large block has at least 2^n and less than 2^(n+1) bytes. */
    uint64_t large_bits;
    uint32_t large_counts[32]; /* Number of large blocks for each bit of large_bits. */
};

void sandbox_heap_init(struct sandbox_heap *heap);
void sandbox_heap_close(struct sandbox_heap *heap); /* Frees all blocks. */
/* Gives one of the heap's allocations, or NULL if none is left. The heap can only be closed afterwards. */
void *sandbox_heap_detach(struct sandbox_heap *heap);
/* Like lua_Alloc, but never fails. Sizes are below 2^32. */
void *sandbox_heap_resize(struct sandbox_heap *heap, void *block, size_t old_size, size_t size);

#endif
