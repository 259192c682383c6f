/* arena.h - memory that is given back all together. */
#ifndef KV_UTIL_ARENA_H
#define KV_UTIL_ARENA_H

#include "storage/base/bytes.h"

struct arena_block;

/* All zero to begin with, or with room that the caller lends. */
struct arena {
    uint8_t *room;
    uint64_t room_size;
    struct arena_block *blocks;
    struct arena_buf *bufs;
    uint64_t size; /* Of the blocks. */
};

void *arena_alloc(struct arena *arena, uint64_t size); /* aligned to 8 */
struct buf *arena_buf(struct arena *arena);
uint64_t arena_size(const struct arena *arena);
/* To give a gigabyte back takes a tenth of a second. So a large arena becomes part of the list @litter, */
void arena_close(struct arena *arena, struct arena_block **litter);
/* of which this frees about a millisecond's worth. */
void arena_free_some(struct arena_block **litter);

#endif
