/* blocks_cursor.c - merges the loose entries and the blocks of a span. */
#include "node/engine/eval_blocks.h"
#include "node/types/blocks.h"
#include "node/types/collection_raw.h"

/* ---- spans ----------------------------------------------------------------------------------- */

void blocks_bound_set(struct blocks_bound *bound, struct slice name, bool is_after)
{
    CHECK(name.size < sizeof bound->bytes);
    memmove(bound->bytes, name.data, name.size);
    bound->bytes[name.size] = 0;
    bound->size = (uint16_t)(name.size + is_after);
}

void blocks_span_all(struct blocks_span *span, bool is_reverse)
{
    span->is_reverse = is_reverse;
    span->low.size = 0;
    span->end.size = STREAM_ID_SIZE + 1;
    memset(span->end.bytes, 0xFF, span->end.size);
}

void blocks_span_pass(struct blocks_span *span, struct slice name)
{
    blocks_bound_set(span->is_reverse ? &span->end : &span->low, name, !span->is_reverse);
}

struct blocks_span blocks_span_until(const struct blocks_span *span, struct slice name,
                                     bool is_included)
{
    struct blocks_span part = *span;
    blocks_bound_set(span->is_reverse ? &part.low : &part.end, name,
                     is_included != span->is_reverse);
    if (slice_compare(blocks_slice(&part.low), blocks_slice(&span->low)) < 0) part.low = span->low;
    if (slice_compare(blocks_slice(&part.end), blocks_slice(&span->end)) > 0) part.end = span->end;
    return part;
}

bool blocks_span_contains(const struct blocks_span *span, const struct block_key *key)
{
    return slice_compare(blocks_slice(&span->low), block_first(key)) <= 0 &&
           slice_compare(block_last(key), blocks_slice(&span->end)) < 0;
}

/* ---- loose entries --------------------------------------------------------------------------- */

uint64_t blocks_locate_loose(const struct collection *collection, const struct blocks_span *span,
                             struct order_range *range, uint64_t *rank)
{
    *range = collection_subkeys_range(collection, element_section_of(collection->type));
    *rank = order_rank(range, blocks_loose_key(collection, blocks_slice(&span->low)));
    const uint64_t end = order_rank(range, blocks_loose_key(collection, blocks_slice(&span->end)));
    return end > *rank ? end - *rank : 0;
}

/* Lists up to @wanted next loose entries, in ascending order. */
static uint32_t list_loose(const struct blocks_cursor *cursor, uint32_t wanted,
                           const struct keydir_entry **entries)
{
    const struct collection *collection = cursor->collection;
    const struct blocks_span *span = &cursor->loose;
    uint32_t count = 0;
    if (span->is_reverse || !collection_is_applied(collection) ||
        collection->eval->shard->snapshot != NULL) {
        struct order_range range;
        uint64_t rank = 0;
        const uint64_t all = blocks_locate_loose(collection, span, &range, &rank);
        count = all < wanted ? (uint32_t)all : wanted;
        order_list(&range, span->is_reverse ? rank + all - count : rank, count, entries);
        return count;
    }
    struct keydir_cursor at;
    const struct keydir_entry *entry = keydir_seek(
        store_keydir(collection->eval->shard->store, collection_space(collection)),
        blocks_loose_key(collection, blocks_slice(&span->low)), &at);
    const struct slice end = blocks_loose_key(collection, blocks_slice(&span->end));
    for (; count < wanted && entry != NULL && slice_compare(keydir_entry_key(entry), end) < 0;
         entry = keydir_next(&at))
        entries[count++] = entry;
    return count;
}

static struct slice name_at(const struct blocks_cursor *cursor, uint32_t offset)
{
    return slice_of(cursor->names + offset + 2, get_u16(cursor->names + offset));
}

static void add_name(struct blocks_cursor *cursor, struct slice name)
{
    put_u16(cursor->names + cursor->names_size, (uint16_t)name.size);
    memcpy(cursor->names + cursor->names_size + 2, name.data, name.size);
    cursor->names_size += 2 + (uint32_t)name.size;
}

static void refill_names(struct blocks_cursor *cursor)
{
    const struct keydir_entry *entries[COLLECTION_RUN_MAX];
    const bool is_reverse = cursor->loose.is_reverse;
    const uint32_t wanted = cursor->left < COLLECTION_RUN_MAX ? (uint32_t)cursor->left
                                                              : COLLECTION_RUN_MAX;
    cursor->names_at = cursor->names_size = 0;
    for (uint32_t i = 0; cursor->is_dense && i < wanted; i++) {
        const uint64_t name = __builtin_bswap64(is_reverse ? cursor->position--
                                                           : cursor->position++);
        add_name(cursor, slice_of(&name, sizeof name));
    }
    if (cursor->is_dense) return;
    const uint32_t count = list_loose(cursor, wanted, entries);
    for (uint32_t i = 0; i < count; i++) {
        const struct slice key = keydir_entry_key(entries[is_reverse ? count - 1 - i : i]);
        const struct slice name = slice_of(key.data + ELEMENT_PREFIX_SIZE,
                                           key.size - ELEMENT_PREFIX_SIZE);
        if (name.size < 8 || name.size > COLLECTION_POSITION_SIZE_MAX)
            collection_raw_fail(cursor->collection);
        if (cursor->names_size + 2 + name.size > sizeof cursor->names) return;
        add_name(cursor, name);
        blocks_span_pass(&cursor->loose, name);
    }
    cursor->has_more_names = count == wanted;
}

static struct item find_loose(const struct collection *collection, struct slice name)
{
    return view_find(collection->eval->shard, collection_space(collection),
                     blocks_loose_key(collection, name), collection_is_applied(collection));
}

/* Requests the values of the buffered names along with one that is missing. */
static void prefetch(const struct blocks_cursor *cursor)
{
    struct eval *eval = cursor->collection->eval;
    struct slice value;
    bool may_continue = collection_walk_may_prefetch(eval);
    for (uint32_t at = cursor->names_at; may_continue && at < cursor->names_size;
         at += 2u + get_u16(cursor->names + at)) {
        struct item item = find_loose(cursor->collection, name_at(cursor, at));
        if (!item.exists || item.has_value || item.batch != 0) continue;
        if (keydir_entry_value_size(item.entry) > BLOCK_VALUE_SIZE_MAX) break;
        may_continue = eval_any_value(eval, &item, &value) || collection_walk_may_prefetch(eval);
    }
    eval_defer(eval, WAIT_DISK_READ);
}

static void read_value(const struct blocks_cursor *cursor, struct element *element)
{
    struct collection *collection = cursor->collection;
    struct eval *eval = collection->eval;
    for (;; task_await(eval)) {
        struct item item = find_loose(collection, element->name);
        if (!item.exists && blocks_get(collection, element->name, &element->value)) return;
        if (!item.exists) collection_raw_fail(collection);
        if (!item.has_value) eval->task->units -= WORK_UNITS_PER_COLD_VALUE;
        if (eval_any_value(eval, &item, &element->value)) return;
        prefetch(cursor);
    }
}

/* ---- blocks ---------------------------------------------------------------------------------- */

static void next_block(struct blocks_cursor *cursor)
{
    struct collection *collection = cursor->collection;
    struct blocks_span *span = &cursor->blocks;
    const struct block_key *key = &cursor->block.key;
    task_work(collection->eval, 1);
    cursor->has_more_blocks = blocks_first(collection, span, &cursor->block);
    if (!cursor->has_more_blocks) return;
    if (cursor->wants_values && cursor->left <= collection->metadata.count) {
        const uint64_t count = cursor->left / key->count;
        cursor->block.ahead_count = count < EVAL_BLOCKS_PREFETCH_COUNT ? (uint32_t)count
                                                                       : EVAL_BLOCKS_PREFETCH_COUNT;
        cursor->block.is_reverse = span->is_reverse;
    }
    if (!blocks_span_contains(span, key)) {
        const struct block *block = blocks_load(collection, &cursor->block);
        cursor->low = block_rank(block, blocks_slice(&span->low));
        cursor->end = block_rank(block, blocks_slice(&span->end));
    } else if (cursor->drops_blocks) {
        blocks_drop(collection, key);
    } else {
        cursor->low = 0;
        cursor->end = key->count;
    }
    blocks_span_pass(span, span->is_reverse ? block_first(key) : block_last(key));
}

static void pass_in_block(struct blocks_cursor *cursor, uint32_t count)
{
    if (cursor->blocks.is_reverse) {
        cursor->end -= count;
    } else {
        cursor->low += count;
    }
}

/* Advances to the next live entry in a block. */
static bool peek_block(struct blocks_cursor *cursor, uint32_t *at)
{
    const bool is_reverse = cursor->blocks.is_reverse;
    while (cursor->has_more_blocks) {
        while (cursor->low < cursor->end) {
            *at = is_reverse ? cursor->end - 1 : cursor->low;
            if (!block_mask_has(&cursor->block.mask, *at)) return true;
            const uint32_t rest_of_byte = is_reverse ? *at % 8 + 1 : 8 - *at % 8;
            pass_in_block(cursor, cursor->block.mask.bits[*at / 8] == 0xFF ? rest_of_byte : 1);
        }
        next_block(cursor);
    }
    return false;
}

/* ---- both ------------------------------------------------------------------------------------ */

void blocks_cursor_init(struct blocks_cursor *cursor, struct collection *collection,
                        const struct blocks_span *span, uint64_t limit, bool wants_values)
{
    cursor->collection = collection;
    cursor->wants_values = wants_values;
    cursor->drops_blocks = cursor->is_dense = false;
    cursor->left = limit;
    cursor->names_at = cursor->names_size = cursor->low = cursor->end = 0;
    cursor->has_more_names = cursor->has_more_blocks = true;
    cursor->loose = cursor->blocks = *span;
}

static bool is_loose_before(const struct blocks_cursor *cursor, struct slice name)
{
    if (cursor->names_at == cursor->names_size) return false;
    const int order = slice_compare(name_at(cursor, cursor->names_at), name);
    return cursor->loose.is_reverse ? order > 0 : order < 0;
}

bool blocks_next(struct blocks_cursor *cursor, struct element *element)
{
    struct eval *eval = cursor->collection->eval;
    const struct block_key *key = &cursor->block.key;
    uint32_t at = 0;
    if (cursor->left == 0) return false;
    task_work(eval, 1);
    if (cursor->names_at == cursor->names_size && cursor->has_more_names) {
        task_release_values(eval);
        refill_names(cursor);
    }
    cursor->left--;
    if (!cursor->is_dense && peek_block(cursor, &at) &&
        !is_loose_before(cursor, cursor->loose.is_reverse ? block_last(key) : block_first(key))) {
        *element = block_entry(blocks_load(cursor->collection, &cursor->block), at);
        if (!is_loose_before(cursor, element->name)) {
            pass_in_block(cursor, 1);
            return true;
        }
    }
    if (cursor->names_at == cursor->names_size) return false;
    *element = (struct element){.name = name_at(cursor, cursor->names_at)};
    cursor->names_at += 2 + (uint32_t)element->name.size;
    if (cursor->wants_values) read_value(cursor, element);
    return true;
}

uint32_t blocks_fast_forward(struct blocks_cursor *cursor)
{
    const bool is_reverse = cursor->blocks.is_reverse;
    const bool has_name = cursor->names_at < cursor->names_size;
    uint32_t low = cursor->low;
    uint32_t end = cursor->end;
    if (cursor->left < 2 || low >= end || (!has_name && cursor->has_more_names)) return 0;
    if (has_name) {
        const uint32_t rank = block_rank(blocks_load(cursor->collection, &cursor->block),
                                         name_at(cursor, cursor->names_at));
        if (is_reverse && rank > low) low = rank;
        if (!is_reverse && rank < end) end = rank;
    }

    uint32_t live_count = 0;
    uint32_t distance = 0; /* To the last of those live entries. */
    for (uint32_t i = 0; low + i < end && live_count < cursor->left; i++) {
        if (block_mask_has(&cursor->block.mask, is_reverse ? end - 1 - i : low + i)) continue;
        live_count++;
        distance = i;
    }
    if (live_count == 0) return 0;
    pass_in_block(cursor, distance);
    cursor->left -= live_count - 1;
    return live_count - 1;
}

bool blocks_next_copy(struct blocks_cursor *cursor, struct collection_buffer *room,
                      struct element *element)
{
    struct eval *eval = cursor->collection->eval;
    if (!blocks_next(cursor, element)) return false;
    room->used = 0;
    element->name = collection_buffer_copy(eval, room, element->name);
    element->value = collection_buffer_copy(
        eval, room, cursor->wants_values ? element->value : (struct slice){0});
    if (element->value.size > BLOCK_VALUE_SIZE_MAX) task_release_values(eval);
    return true;
}
