#include "node/runtime/arena.h"

#include "storage/base/check.h"
#include "storage/base/inlining.h"
#include "storage/base/limits.h"
#include "storage/base/mem.h"

#define BLOCK_SIZE (64u * KIB)
#define FREE_SIZE (8u * MIB)

struct arena_block {
    struct arena_block *next;
    uint64_t size;
};

struct arena_buf {
    struct buf buf;
    struct arena_buf *next;
};

static void add_block(struct arena *arena, void *memory, uint64_t size)
{
    struct arena_block *block = memory;
    *block = (struct arena_block){.next = arena->blocks, .size = size};
    arena->blocks = block;
    arena->size += size;
}

static NOINLINE uint8_t *new_block(struct arena *arena, uint64_t size)
{
    struct arena_block *block = mem_alloc(sizeof *block + size);
    add_block(arena, block, sizeof *block + size);
    return (uint8_t *)(block + 1);
}

void *arena_alloc(struct arena *arena, uint64_t size)
{
    size = align_up(size, 8);
    if (size >= arena->room_size) {
        if (size > BLOCK_SIZE / 4) return new_block(arena, size);
        arena->room = new_block(arena, BLOCK_SIZE);
        arena->room_size = BLOCK_SIZE;
    }
    arena->room += size;
    arena->room_size -= size;
    return arena->room - size;
}

struct slice arena_copy(struct arena *arena, struct slice bytes)
{
    uint8_t *copy = arena_alloc(arena, bytes.size);
    if (bytes.size > 0) memcpy(copy, bytes.data, bytes.size);
    return slice_of(copy, bytes.size);
}

struct buf *arena_buf(struct arena *arena)
{
    struct arena_buf *made = arena_alloc(arena, sizeof *made);
    *made = (struct arena_buf){.next = arena->bufs};
    arena->bufs = made;
    return &made->buf;
}

uint64_t arena_size(const struct arena *arena)
{
    uint64_t size = 0;
    for (; arena != NULL; arena = arena->next) {
        size += arena->size;
        for (const struct arena_buf *at = arena->bufs; at != NULL; at = at->next)
            size += at->buf.size;
    }
    return size;
}

struct arena *arena_attach(struct arena *arena)
{
    struct arena *attached = arena_alloc(arena, sizeof *attached);
    *attached = (struct arena){.next = arena->next};
    return arena->next = attached;
}

void arena_rewind(struct arena *arena, const struct arena *mark)
{
    CHECK(arena->next == mark->next);
    for (struct arena_buf *at = arena->bufs; at != mark->bufs; at = at->next) buf_close(&at->buf);
    for (struct arena_block *at = arena->blocks, *next; at != mark->blocks; at = next) {
        next = at->next;
        mem_free(at);
    }
    *arena = *mark;
}

static void move_blocks(struct arena *arena, struct arena_block **free_list)
{
    for (struct arena_buf *at = arena->bufs; at != NULL; at = at->next) {
        if (at->buf.capacity < BLOCK_SIZE) {
            buf_close(&at->buf);
        } else {
            add_block(arena, at->buf.data, at->buf.capacity);
        }
    }
    if (arena->blocks == NULL) return;
    struct arena_block *last = arena->blocks;
    while (last->next != NULL) last = last->next;
    last->next = *free_list;
    *free_list = arena->blocks;
}

void arena_close(struct arena *arena, struct arena_block **free_list)
{
    const struct arena_block *before = *free_list;
    for (; arena != NULL; arena = arena->next) move_blocks(arena, free_list);
    if (*free_list != before) arena_free_some(free_list);
}

void arena_free_later(void *memory, struct arena_block **free_list)
{
    struct arena_block *block = memory;
    *block = (struct arena_block){.next = *free_list, .size = mem_size(memory)};
    *free_list = block;
}

void arena_free_some(struct arena_block **free_list)
{
    for (uint64_t freed = 0; *free_list != NULL && freed < FREE_SIZE;) {
        struct arena_block *block = *free_list;
        if (block->size > 2 * FREE_SIZE) {
            block->size -= FREE_SIZE;
            *free_list = mem_resize(block, block->size);
            return;
        }
        freed += block->size;
        *free_list = block->next;
        mem_free(block);
    }
}
