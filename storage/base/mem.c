#include "storage/base/mem.h"

#include <malloc.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "storage/base/check.h"

static _Atomic uint64_t used_size, peak_size;

static void *counted(void *pointer, size_t size)
{
    if (pointer == NULL) fatal(EXIT_BUG, "out of memory: cannot allocate %zu bytes", size);
    const uint64_t added = malloc_usable_size(pointer);
    const uint64_t used = atomic_fetch_add_explicit(&used_size, added, memory_order_relaxed) +
                          added;
    for (uint64_t peak = mem_peak(); used > peak;) {
        if (atomic_compare_exchange_weak(&peak_size, &peak, used)) break;
    }
    return pointer;
}

void *mem_alloc(size_t size)
{
    return counted(malloc(size > 0 ? size : 1), size);
}

void *mem_zero(size_t size)
{
    return counted(calloc(1, size > 0 ? size : 1), size);
}

void *mem_resize(void *pointer, size_t size)
{
    if (pointer != NULL) {
        atomic_fetch_sub_explicit(&used_size, malloc_usable_size(pointer), memory_order_relaxed);
    }
    return counted(realloc(pointer, size > 0 ? size : 1), size);
}

void *mem_copy(const void *data, size_t size)
{
    void *copy = mem_alloc(size);
    if (size > 0) memcpy(copy, data, size);
    return copy;
}

void mem_free(void *pointer)
{
    if (pointer == NULL) return;
    atomic_fetch_sub_explicit(&used_size, malloc_usable_size(pointer), memory_order_relaxed);
    free(pointer);
}

uint64_t mem_size(void *pointer)
{
    return malloc_usable_size(pointer);
}

void *mem_ring_grow(void *ring, uint32_t *capacity, uint32_t *first, size_t size)
{
    const size_t count = *capacity;
    const size_t behind = (count - *first) *
                          size; /* bytes from the first item to the end of the memory */
    uint8_t *grown = mem_alloc((count > 0 ? 2 * count : 8) * size);
    if (count > 0) {
        memcpy(grown, (const uint8_t *)ring + *first * size, behind);
        memcpy(grown + behind, ring, *first * size);
    }
    mem_free(ring);
    *capacity = (uint32_t)(count > 0 ? 2 * count : 8);
    *first = 0;
    return grown;
}

uint64_t mem_used(void)
{
    return atomic_load_explicit(&used_size, memory_order_relaxed);
}

uint64_t mem_peak(void)
{
    return atomic_load_explicit(&peak_size, memory_order_relaxed);
}
