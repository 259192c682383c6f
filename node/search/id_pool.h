/* id_pool.h - allocates the lowest free number, so that an array that is indexed by these stays dense. */
#ifndef KV_SEARCH_ID_POOL_H
#define KV_SEARCH_ID_POOL_H

#include <stdint.h>

/* Zero-initialized. It has no memory while no number below `end` is free. */
struct id_pool {
    uint64_t *free;       /* A bit for each free number below `end`. */
    uint64_t *summary;    /* A bit for each word of those that is not zero. */
    uint32_t group_count; /* The words of the summary. */
    uint32_t free_count;
    uint32_t end; /* The highest number in use, plus 1. */
};

uint32_t id_pool_take(struct id_pool *pool);
void id_pool_release(struct id_pool *pool, uint32_t id);
void id_pool_close(struct id_pool *pool);

/* The capacity for such an array, which has @capacity now. */
uint32_t id_pool_capacity(const struct id_pool *pool, uint32_t capacity);

#endif
