/* arena.h - an arena allocator, whose memory is freed all at once. */
#ifndef KV_RUNTIME_ARENA_H
#define KV_RUNTIME_ARENA_H

#include "storage/base/bytes.h"

struct arena_block;

/* Zero-initialized, optionally with an initial buffer (`room`) from the caller. */
struct arena {
    uint8_t *room;
    uint64_t room_size;
    struct arena_block *blocks;
    struct arena_buf *bufs;
    uint64_t size;      /* Total size of the blocks. */
    struct arena *next; /* See arena_attach(). */
};

void *arena_alloc(struct arena *arena, uint64_t size); /* aligned to 8 */
struct slice arena_copy(struct arena *arena, struct slice bytes);
struct buf *arena_buf(struct arena *arena);
uint64_t arena_size(const struct arena *arena);
/* Returns another arena, which is counted and closed with @arena, but not rewound with it. */
struct arena *arena_attach(struct arena *arena);
/* Frees all that was allocated since @mark was copied from @arena. Older buffers may have grown meanwhile. */
void arena_rewind(struct arena *arena, const struct arena *mark);
/* Freeing a gigabyte takes a tenth of a second, so a large arena is moved to the list @free_list instead. */
void arena_close(struct arena *arena, struct arena_block **free_list);
/* Takes @memory, an allocation of at least 16 bytes, and adds it to @free_list. */
void arena_free_later(void *memory, struct arena_block **free_list);
/* Frees about a millisecond's worth of blocks from @free_list. */
void arena_free_some(struct arena_block **free_list);

#endif
