/* blocks_rank.c - counts and skips entries by an exponential search over the keys of blocks. The cost is logarithmic,
 * plus a step for each mask on the way. Only the blocks at the two ends are read. */
#include "node/types/blocks.h"
#include "node/types/collection_raw.h"

#define WALK_COUNT_MAX 8u    /* So few entries are skipped one by one. */
#define LOOKUP_COUNT_MAX 16u /* For more entries, merging is cheaper than a lookup of each. */

static struct slice far_name(const struct blocks_span *span, const struct block_key *key)
{
    return span->is_reverse ? block_first(key) : block_last(key);
}

/* The next two skip up to @limit entries of @part, the start of @span. For this one, @part must have no blocks. */
static uint64_t skip_loose(const struct collection *collection, struct blocks_span *span,
                           const struct blocks_span *part, uint64_t limit)
{
    const struct keydir_entry *entry = NULL;
    struct order_range range;
    uint64_t rank = 0;
    const uint64_t all = blocks_locate_loose(collection, part, &range, &rank);
    const uint64_t count = all < limit ? all : limit;
    if (count == 0) return 0;
    order_list(&range, span->is_reverse ? rank + all - count : rank + count - 1, 1, &entry);
    const struct slice key = keydir_entry_key(entry);
    if (key.size > ELEMENT_PREFIX_SIZE + COLLECTION_POSITION_SIZE_MAX)
        collection_raw_fail(collection);
    blocks_span_pass(span,
                     slice_of(key.data + ELEMENT_PREFIX_SIZE, key.size - ELEMENT_PREFIX_SIZE));
    return count;
}

static uint64_t skip_each(struct collection *collection, struct blocks_span *span,
                          const struct blocks_span *part, uint64_t limit)
{
    struct blocks_cursor cursor;
    uint64_t count = 0;
    blocks_cursor_init(&cursor, collection, part, limit, false);
    for (struct element element; blocks_next(&cursor, &element); count++) {
        blocks_span_pass(span, element.name);
        if (limit > WALK_COUNT_MAX) count += blocks_fast_forward(&cursor);
    }
    return count;
}

/* The live entries in the @count blocks from @low to @high. UINT64_MAX: try fewer blocks. */
static uint64_t count_live(const struct collection *collection, const struct block_key *low,
                           const struct block_key *high, uint64_t count)
{
    const struct keydir_entry *entries[COLLECTION_RUN_MAX];
    if (high->serial - low->serial != count - 1) return UINT64_MAX;
    const struct order_range masks = collection_subkeys_range(collection, ELEMENT_MASK);
    const uint64_t first = order_rank(&masks, blocks_key(collection, ELEMENT_MASK, low));
    const uint64_t mask_count = order_rank(&masks, blocks_key(collection, ELEMENT_MASK, high)) -
                                first;
    if (mask_count > COLLECTION_RUN_MAX) return UINT64_MAX;
    struct block_mask mask = blocks_mask(collection, high);
    uint64_t live = high->base - low->base + high->count - block_mask_count(&mask);
    order_list(&masks, first, (uint32_t)mask_count, entries);
    for (uint64_t i = 0; i < mask_count; i++) {
        struct block_key key;
        if (!block_key_decode(keydir_entry_key(entries[i]), &key)) collection_raw_fail(collection);
        mask = blocks_mask(collection, &key);
        live -= block_mask_count(&mask);
    }
    collection->eval->task->units -= (int64_t)mask_count;
    return live;
}

/* Skips whole blocks, and the loose entries among them. The first block of @span has @rank. */
static uint64_t skip_blocks(struct collection *collection, struct blocks_span *span, uint64_t rank,
                            uint64_t limit)
{
    const bool is_reverse = span->is_reverse;
    uint64_t done = 0;
    for (uint64_t step = limit > BLOCK_COUNT_MAX ? limit / BLOCK_COUNT_MAX : 1; step > 0;
         step /= 2) {
        task_work(collection->eval, 4);
        struct order_range range = collection_subkeys_range(collection, ELEMENT_BLOCK);
        if (rank >= order_count(&range)) break;
        const uint64_t left = is_reverse ? rank + 1 : order_count(&range) - rank;
        if (step > left) step = left;
        CHECK(step > 0);
        uint64_t first = is_reverse ? rank + 1 - step : rank;
        const struct block_key low = blocks_key_at(collection, &range, first);
        const struct block_key high = blocks_key_at(collection, &range, first + step - 1);
        if (!blocks_span_contains(span, is_reverse ? &high : &low)) break;
        if (!blocks_span_contains(span, is_reverse ? &low : &high)) continue;
        uint64_t count = count_live(collection, &low, &high, step);
        if (count == UINT64_MAX || count > limit - done) continue;
        const struct slice name = far_name(span, is_reverse ? &low : &high);
        const struct blocks_span part = blocks_span_until(span, name, true);
        count += blocks_locate_loose(collection, &part, &range, &first);
        if (count > limit - done) continue;
        blocks_span_pass(span, name);
        done += count;
        rank = is_reverse ? rank - step : rank + step;
        /* The next step has as many blocks of that size as fit, but is at most twice as long. */
        const uint64_t fitting = (limit - done) / (count / step + 1);
        step = 2 * (2 * step < fitting ? 2 * step : fitting);
    }
    return done;
}

uint64_t blocks_skip(struct collection *collection, struct blocks_span *span, uint64_t limit)
{
    uint64_t done = 0;
    while (limit - done > WALK_COUNT_MAX) {
        struct block_key key;
        uint64_t rank = 0;
        task_work(collection->eval, 4);
        const struct order_range range = collection_subkeys_range(collection, ELEMENT_BLOCK);
        if (!blocks_seek(collection, &range, span, &key, &rank))
            return done + skip_loose(collection, span, span, limit - done);
        struct blocks_span part = blocks_span_until(
            span, span->is_reverse ? block_last(&key) : block_first(&key), false);
        done += skip_loose(collection, span, &part, limit - done);
        const struct block_mask mask = blocks_mask(collection, &key);
        const bool may_fit = key.count - block_mask_count(&mask) <= limit - done;
        const uint64_t skipped = may_fit ? skip_blocks(collection, span, rank, limit - done) : 0;
        done += skipped;
        if (skipped > 0) continue;
        part = blocks_span_until(span, far_name(span, &key), true);
        done += skip_each(collection, span, &part, limit - done);
        if (done < limit) blocks_span_pass(span, far_name(span, &key));
    }
    return done < limit ? done + skip_each(collection, span, span, limit - done) : done;
}

void blocks_bound_at(struct collection *collection, uint64_t rank, struct blocks_bound *bound)
{
    const struct blocks *blocks = collection->blocks;
    struct blocks_span span;
    CHECK(rank <= blocks->count);
    blocks_span_all(&span, rank > blocks->count / 2);
    blocks_bound_set(&span.end, blocks_slice(&blocks->end), false);
    const uint64_t count = span.is_reverse ? blocks->count - rank : rank;
    if (blocks_skip(collection, &span, count) != count) collection_raw_fail(collection);
    blocks_bound_set(bound, blocks_slice(span.is_reverse ? &span.end : &span.low), false);
}

void blocks_cursor_at(struct blocks_cursor *cursor, struct collection *collection, uint64_t rank,
                      uint64_t count, uint32_t flags)
{
    const bool is_dense = collection_is_dense(collection);
    const bool wants_values = (flags & WALK_NAMES) == 0;
    struct blocks_span span;
    blocks_span_all(&span, (flags & WALK_REVERSE) != 0);
    struct blocks_bound *start = span.is_reverse ? &span.end : &span.low;
    if (is_dense) {
        const uint64_t name = __builtin_bswap64(collection->metadata.first + rank);
        blocks_bound_set(start, slice_of(&name, sizeof name), span.is_reverse);
    } else {
        blocks_bound_at(collection, rank + span.is_reverse, start);
    }
    blocks_cursor_init(cursor, collection, &span, count, wants_values);
    cursor->is_dense = is_dense && (!wants_values || count <= LOOKUP_COUNT_MAX);
    cursor->position = collection->metadata.first + rank;
}

uint64_t blocks_key_count(const struct collection *collection)
{
    const struct order_range blocks = collection_subkeys_range(collection, ELEMENT_BLOCK);
    const struct order_range loose = collection_subkeys_range(collection,
                                                              element_section_of(collection->type));
    return order_count(&blocks) + order_count(&loose);
}
