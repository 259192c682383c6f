/* mem.h - allocation that cannot return NULL, counted.
 *
 * Running out of memory ends the process with one line: no state is left half changed. The counter is
 * the sum of usable sizes and is what INFO reports as used_memory_allocated.
 * It is atomic: any thread may call these. */
#ifndef KV_BASE_MEM_H
#define KV_BASE_MEM_H

#include <stddef.h>
#include <stdint.h>

void *mem_alloc(size_t size);                  /* gives; contents undefined */
void *mem_zero(size_t size);                   /* gives; zeroed */
void *mem_resize(void *pointer, size_t size);  /* takes @pointer (may be NULL), gives */
void *mem_copy(const void *data, size_t size); /* gives */
void mem_free(void *pointer);                  /* takes; NULL is allowed */
uint64_t mem_size(void *pointer);              /* what an allocation adds to mem_used() */
/* Frees a full ring of @size-byte items and returns a copy with twice the capacity, whose first item is at index 0. The
 * capacity is a power of two, or 0 before the first allocation. */
void *mem_ring_grow(void *ring, uint32_t *capacity, uint32_t *first, size_t size);
uint64_t mem_used(void); /* bytes now allocated through this module */
uint64_t mem_peak(void); /* the highest value of mem_used() since the process started */
/* @hook runs within allocations, after each few pages of growth. Set it before there is a second thread. */
void mem_set_growth_hook(void (*hook)(void));

#endif
