#include "node/search/postings.h"

#include "storage/base/check.h"
#include "storage/base/mem.h"

#define BLOCK_COUNT_MAX 256u
#define GROWTH_STEP 16u

/* ---- lists that are not split ---------------------------------------------------------------- */

static struct posting *items_of(const struct postings *list)
{
    return list->capacity > 1 ? list->items : (struct posting *)&list->only;
}

static uint64_t items_size(uint32_t capacity)
{
    return capacity > 1 ? POSTINGS_ALLOCATION_SIZE + capacity * sizeof(struct posting) : 0;
}

static void resize(struct postings *list, uint32_t capacity, uint64_t *size)
{
    CHECK(capacity >= list->count);
    const struct posting first = list->count > 0 ? *items_of(list) : (struct posting){0};
    struct posting *old = list->capacity > 1 ? list->items : NULL;
    *size += items_size(capacity) - items_size(list->capacity);
    list->capacity = capacity & INT32_MAX;
    if (capacity > 1) {
        list->items = mem_resize(old, capacity * sizeof first);
    } else {
        mem_free(old);
        list->spare = 0;
    }
    *items_of(list) = first;
}

/* The position of the first posting from @slot on. A build only appends, and a scan begins at the start of a block. */
static uint32_t position_of(const struct postings *list, uint32_t slot)
{
    const struct posting *items = items_of(list);
    if (list->count == 0 || items[list->count - 1].slot < slot) return list->count;
    if (items[0].slot >= slot) return 0;
    uint32_t low = 0;
    for (uint32_t count = list->count; count > 1; count -= count / 2)
        low += items[low + count / 2].slot < slot ? count / 2 : 0;
    return low + 1;
}

/* Doubling would let one small write take much memory, when many lists are full at once. */
static uint32_t grown_capacity(uint32_t count, uint32_t total_count)
{
    const uint32_t capacity = count + (total_count < GROWTH_STEP ? total_count
                                                                 : GROWTH_STEP + total_count / 16);
    return capacity == 0 ? 1 : capacity < BLOCK_COUNT_MAX ? capacity : BLOCK_COUNT_MAX;
}

/* ---- blocks ---------------------------------------------------------------------------------- */

static uint64_t blocks_capacity(uint32_t count)
{
    return align_up(count, count < GROWTH_STEP ? 2 : GROWTH_STEP);
}

static uint64_t blocks_size(uint32_t count)
{
    return count > 0
               ? POSTINGS_ALLOCATION_SIZE + blocks_capacity(count) * sizeof(struct postings_block)
               : 0;
}

static void set_block_count(struct postings *postings, uint32_t count, uint64_t *size)
{
    *size += blocks_size(count) - blocks_size(postings->capacity);
    if (blocks_capacity(count) != blocks_capacity(postings->capacity))
        postings->blocks = mem_resize(postings->blocks,
                                      blocks_capacity(count) * sizeof *postings->blocks);
    postings->capacity = count & INT32_MAX;
}

/* The number of the block that covers @slot. */
static uint32_t block_of(const struct postings *postings, uint32_t slot)
{
    if (!postings->is_split) return 0;
    const struct postings_block *blocks = postings->blocks;
    uint32_t count = postings->capacity;
    uint32_t low = 0;
    if (blocks[count - 1].first_slot <= slot) return count - 1;
    for (; count > 1; count -= count / 2)
        low += blocks[low + count / 2].first_slot <= slot ? count / 2 : 0;
    return low;
}

static struct postings *list_at(const struct postings *postings, uint32_t block)
{
    return postings->is_split ? &postings->blocks[block].list : (struct postings *)postings;
}

/* Makes room for @slot in the full @block. Appends leave full blocks behind. */
static void split(struct postings *postings, uint32_t block, uint32_t slot, uint64_t *size)
{
    if (!postings->is_split) {
        const struct postings whole = *postings;
        *postings = (struct postings){.blocks = NULL, .count = whole.count, .is_split = true};
        set_block_count(postings, 1, size);
        postings->blocks[0] = (struct postings_block){.list = whole};
    }
    const uint32_t later_count = postings->capacity - block - 1;
    set_block_count(postings, postings->capacity + 1u, size);
    struct postings_block *next = &postings->blocks[block + 1];
    struct postings *full = &next[-1].list;
    memmove(next + 1, next, later_count * sizeof *next);
    *next = (struct postings_block){.first_slot = slot};
    if (later_count == 0 && full->items[full->count - 1].slot < slot) return;

    const uint32_t half = BLOCK_COUNT_MAX / 2;
    resize(&next->list, half + GROWTH_STEP, size);
    memcpy(next->list.items, full->items + half, half * sizeof *full->items);
    next->first_slot = full->items[half].slot;
    next->list.count = full->count = half;
    resize(full, half + GROWTH_STEP, size);
}

static void remove_block(struct postings *postings, uint32_t block, uint64_t *size)
{
    struct postings_block *blocks = postings->blocks;
    const uint32_t count = postings->capacity - 1u;
    memmove(blocks + block, blocks + block + 1, (count - block) * sizeof *blocks);
    blocks[0].first_slot = 0;
    if (count > 1) {
        set_block_count(postings, count, size);
        return;
    }
    *size -= blocks_size(postings->capacity);
    *postings = blocks[0].list;
    mem_free(blocks);
}

/* ---- postings -------------------------------------------------------------------------------- */

struct postings_run postings_seek(const struct postings *postings, uint32_t slot)
{
    const uint32_t block = block_of(postings, slot);
    const struct postings *list = list_at(postings, block);
    uint32_t at = position_of(list, slot);
    if (at == list->count && postings->is_split && block + 1u < postings->capacity) {
        list = list_at(postings, block + 1);
        at = 0;
    }
    return (struct postings_run){items_of(list) + at, items_of(list) + list->count};
}

bool postings_put(struct postings *postings, uint32_t slot, uint32_t frequency, uint64_t *size)
{
    const struct posting posting = {
        slot, (uint8_t)(frequency < POSTINGS_FREQUENCY_MAX ? frequency : POSTINGS_FREQUENCY_MAX)};
    const uint32_t block = block_of(postings, slot);
    struct postings *list = list_at(postings, block);
    uint32_t at = position_of(list, slot);
    if (at < list->count && items_of(list)[at].slot == slot) {
        items_of(list)[at] = posting;
        return false;
    }

    if (list->count == BLOCK_COUNT_MAX) {
        split(postings, block, slot, size);
        list = list_at(postings, block_of(postings, slot));
        at = position_of(list, slot);
    }
    if (list->count == list->capacity)
        resize(list, grown_capacity(list->count, postings->count), size);
    struct posting *items = items_of(list);
    if (at < list->count) memmove(items + at + 1, items + at, (list->count - at) * sizeof *items);
    /* NOLINTNEXTLINE(clang-analyzer-security.ArrayBound): a list of capacity 1 was empty. */
    items[at] = posting;
    list->count++;
    postings->count += postings->is_split;
    return true;
}

bool postings_remove(struct postings *postings, uint32_t slot, uint64_t *size)
{
    const uint32_t block = block_of(postings, slot);
    struct postings *list = list_at(postings, block);
    struct posting *items = items_of(list);
    const uint32_t at = position_of(list, slot);
    if (at == list->count || items[at].slot != slot) return false;

    list->count--;
    postings->count -= postings->is_split;
    memmove(items + at, items + at + 1, (list->count - at) * sizeof *items);
    if (list->count < list->capacity / 2u || list->count == 0)
        resize(list, list->count + list->count / 2, size);
    if (list->count == 0 && postings->is_split) remove_block(postings, block, size);
    return true;
}

void postings_reserve(struct postings *postings, uint32_t count, uint64_t *size)
{
    const uint32_t capacity = count < BLOCK_COUNT_MAX ? count : BLOCK_COUNT_MAX;
    CHECK(postings->count > 0);
    if (!postings->is_split && capacity > postings->capacity) resize(postings, capacity, size);
}

static uint32_t block_count(const struct postings *postings)
{
    return postings->is_split ? postings->capacity : 1;
}

void postings_close(struct postings *postings, uint64_t *size)
{
    for (uint32_t block = 0; block < block_count(postings); block++) {
        struct postings *list = list_at(postings, block);
        list->count = 0;
        resize(list, 0, size);
    }
    if (postings->is_split) {
        *size -= blocks_size(postings->capacity);
        mem_free(postings->blocks);
    }
    *postings = (struct postings){0};
}

uint64_t postings_check(const struct postings *postings)
{
    uint64_t size = postings->is_split ? blocks_size(postings->capacity) : 0;
    uint32_t count = 0;
    int64_t previous = -1;
    for (uint32_t block = 0; block < block_count(postings); block++) {
        const struct postings *list = list_at(postings, block);
        const struct posting *items = items_of(list);
        CHECK(list->count <= list->capacity);
        CHECK((list->count == 0) == (list->capacity == 0));
        if (postings->is_split) {
            CHECK(list->count > 0);
            CHECK(previous < postings->blocks[block].first_slot);
            CHECK(postings->blocks[block].first_slot <= items[0].slot);
        }
        for (uint32_t i = 0; i < list->count; previous = items[i++].slot)
            CHECK(previous < items[i].slot);
        count += list->count;
        size += items_size(list->capacity);
    }
    CHECK(count == postings->count);
    return size;
}
