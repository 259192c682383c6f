#include "node/types/collection_search.h"

#include "node/types/blocks.h"
#include "node/types/collection_raw.h"

/* Runs of loose entries start short, because a job queue's match is usually near the end that it searches from. */
#define RUN_COUNT_MIN 8u
#define RUN_COUNT_MAX 256u
#define ENTRIES_PER_UNIT 4u
#define COLD_VALUE_UNITS 1 /* Neighbours in a list are mostly neighbours on disk. */

struct scan {
    struct collection *list;
    struct collection_search search;
    uint64_t passed;   /* Elements compared so far. */
    uint64_t left;     /* Elements still to compare; 0 after the last wanted match. */
    uint64_t found;    /* Matches, including the skipped ones. */
    uint64_t run_size; /* Bytes of values that the current run has read. */
    struct buf *ranks;
};

/* Accounts for the next element. */
static inline void pass(struct scan *scan, bool is_match)
{
    const struct collection_search *search = &scan->search;
    const uint64_t at = scan->passed++;
    scan->left--;
    if (!is_match || ++scan->found <= search->skipped) return;
    buf_u64(scan->ranks, search->is_reverse ? scan->list->metadata.count - 1 - at : at);
    if (scan->found - search->skipped == search->wanted) scan->left = 0;
}

static inline void compare(struct scan *scan, struct slice value)
{
    scan->list->eval->task->units -= (int64_t)(value.size / KIB);
    pass(scan, slice_equal_short(value, scan->search.value));
}

/* ---- loose entries --------------------------------------------------------------------------- */

static bool may_have_size(const struct item *item, uint64_t size)
{
    if (!item->has_value && item->entry == NULL) return true; /* A large value in flight. */
    const uint64_t stored_size = item->has_value ? item->value.size
                                                 : keydir_entry_value_size(item->entry);
    return item->is_packed ? size >= stored_size : size == stored_size;
}

/* Compares up to @count loose entries, after the first @offset in search order. False: a value is missing, and its disk
 * read has been requested along with those of the following candidates. */
static FLATTEN bool try_run(struct scan *scan, uint64_t offset, uint32_t count)
{
    const struct keydir_entry *entries[RUN_COUNT_MAX];
    const struct collection *list = scan->list;
    struct eval *eval = list->eval;
    const bool is_reverse = scan->search.is_reverse;
    const struct order_range range = collection_subkeys_range(list, ELEMENT_POSITION);
    if (offset + count > order_count(&range)) collection_raw_fail(list);
    order_list(&range, is_reverse ? order_count(&range) - offset - count : offset, count, entries);

    bool is_whole = true;
    for (uint32_t i = 0; i < count && scan->left > 0 && scan->run_size < COLLECTION_RUN_SIZE; i++) {
        struct item item = collection_listed_item(list, entries[is_reverse ? count - 1 - i : i]);
        if (!item.exists) collection_raw_fail(list);
        if (!may_have_size(&item, scan->search.value.size)) {
            if (is_whole) pass(scan, false);
            continue;
        }

        struct slice value;
        if (!item.has_value) eval->task->units -= COLD_VALUE_UNITS;
        if (!eval_any_value(eval, &item, &value)) {
            is_whole = false;
            if (!collection_walk_may_prefetch(eval)) break;
        } else if (is_whole) {
            scan->run_size += value.size;
            compare(scan, value);
        } else if (value.size > COLLECTION_RUN_SIZE / RUN_COUNT_MAX) {
            break; /* It will be read again, so bound the wasted work. */
        }
    }
    eval->waits = !is_whole;
    return is_whole;
}

/* Compares the next @count elements, which are the loose entries after the first @offset in search order. */
static void scan_loose(struct scan *scan, uint64_t offset, uint64_t count)
{
    struct eval *eval = scan->list->eval;
    const uint64_t start = scan->passed;
    while (scan->left > 0 && scan->passed < start + count) {
        uint64_t run_count = RUN_COUNT_MIN + 3 * scan->passed;
        if (run_count > RUN_COUNT_MAX) run_count = RUN_COUNT_MAX;
        if (run_count > scan->left) run_count = scan->left;
        if (run_count > start + count - scan->passed) run_count = start + count - scan->passed;
        const uint64_t run_end = scan->passed + run_count;

        task_work(eval, 2 + run_count / ENTRIES_PER_UNIT);
        scan->run_size = 0;
        while (!try_run(scan, offset + scan->passed - start, (uint32_t)(run_end - scan->passed)))
            task_await(eval);
        task_release_values(eval);
    }
}

/* ---- blocks ---------------------------------------------------------------------------------- */

/* Compares the entries of @span, which has no blocks, and returns their number. */
static uint64_t scan_loose_span(struct scan *scan, const struct blocks_span *span)
{
    struct order_range range;
    uint64_t rank = 0;
    const uint64_t count = blocks_locate_loose(scan->list, span, &range, &rank);
    scan_loose(scan, span->is_reverse ? order_count(&range) - rank - count : rank, count);
    return count;
}

/* Compares the live entries of a block in [low, end). */
static void scan_block(struct scan *scan, struct blocks_ref *ref, uint32_t low, uint32_t end)
{
    const uint32_t count = end - low;
    task_work(scan->list->eval, 4 + count / WORK_ELEMENTS_PER_UNIT);
    const struct block *block = blocks_load(scan->list, ref);
    for (uint32_t i = 0; i < count && scan->left > 0; i++) {
        const uint32_t at = scan->search.is_reverse ? end - 1 - i : low + i;
        if (!block_mask_has(&ref->mask, at)) compare(scan, block_entry(block, at).value);
    }
}

/* For a block among whose entries LSET or LINSERT has put loose ones. */
static void scan_mixed_block(struct scan *scan, const struct block_key *key)
{
    struct blocks_cursor cursor;
    struct blocks_span span = {.is_reverse = scan->search.is_reverse};
    blocks_bound_set(&span.low, block_first(key), false);
    blocks_bound_set(&span.end, block_last(key), true);
    blocks_cursor_init(&cursor, scan->list, &span, scan->left, true);
    for (struct element element; scan->left > 0 && blocks_next(&cursor, &element);) {
        compare(scan, element.value);
        if (element.value.size > BLOCK_VALUE_SIZE_MAX) task_release_values(scan->list->eval);

        /* The entries up to the next loose one need no merging. */
        const uint32_t low = cursor.low;
        const uint32_t end = cursor.end;
        if (blocks_fast_forward(&cursor) == 0) continue;
        scan_block(scan, &cursor.block, span.is_reverse ? cursor.end : low,
                   span.is_reverse ? end : cursor.low);
    }
}

static void scan_with_blocks(struct scan *scan)
{
    struct blocks_span rest;
    struct blocks_ref ref;
    blocks_span_all(&rest, scan->search.is_reverse);
    while (scan->left > 0 && blocks_first(scan->list, &rest, &ref)) {
        const struct slice near = rest.is_reverse ? block_last(&ref.key) : block_first(&ref.key);
        const struct slice far = rest.is_reverse ? block_first(&ref.key) : block_last(&ref.key);
        struct order_range range;
        uint64_t rank = 0;
        struct blocks_span part = blocks_span_until(&rest, far, true);
        uint64_t loose_count = blocks_locate_loose(scan->list, &part, &range, &rank);
        if (loose_count > 0) {
            part = blocks_span_until(&rest, near, false);
            loose_count -= scan_loose_span(scan, &part);
        }
        if (scan->left == 0) return;

        if (loose_count > 0) {
            scan_mixed_block(scan, &ref.key);
        } else {
            scan_block(scan, &ref, 0, ref.key.count);
        }
        blocks_span_pass(&rest, far);
    }
    if (scan->left > 0) scan_loose_span(scan, &rest);
}

struct collection_matches collection_search(struct collection *list,
                                            struct collection_search search)
{
    const uint64_t count = list->metadata.count;
    struct scan scan = {
        .list = list, .search = search, .left = count, .ranks = task_buf(list->eval)};
    CHECK(list->type == KEY_LIST);
    CHECK(!list->is_changed);
    if (search.compared > 0 && search.compared < count) scan.left = search.compared;

    if (blocks_exist(list)) {
        scan_with_blocks(&scan);
    } else if (collection_has_subkeys(list)) {
        scan_loose(&scan, 0, count);
    } else {
        struct collection_walk *walk = collection_walk(list, search.is_reverse ? count - 1 : 0,
                                                       count, search.is_reverse ? WALK_REVERSE : 0);
        for (struct element element; scan.left > 0 && collection_next(walk, &element);)
            compare(&scan, element.value);
    }
    if (scan.left > 0) collection_raw_fail(list);
    return (struct collection_matches){.ranks = (void *)scan.ranks->data,
                                       .count = scan.ranks->size / sizeof(uint64_t)};
}
