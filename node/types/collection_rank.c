/* collection_rank.c - modifying elements by rank, and list positions.
 *
 * List elements never move. A removal leaves a gap, and an insertion takes a position between its neighbours, using
 * a fraction if necessary. Removals proceed from the highest rank down, so the remaining ranks are the same whether
 * changes are made in place or buffered in a delta. */
#include "node/types/blocks.h"
#include "node/types/collection_members.h"

#define DIGIT_END (UINT64_C(1) << 32)
#define DIGIT_STEP 4096u
#define WARM_COUNT_MIN 256u
#define CLEAR_COUNT_MIN 16u /* Fewer elements are deleted directly, not by the garbage collector. */

static void build_position_key(const struct collection *list, struct slice position)
{
    struct buf *key = &list->eval->shard->element_key;
    (void)element_prefix(key, &list->metadata.id, ELEMENT_POSITION);
    buf_append(key, position.data, position.size);
}

/* ---- removing -------------------------------------------------------------------------------------------- */

/* A consumer's next pops would each wait for a cache miss in the index, and for another in the log. */
static NOINLINE void warm_end(const struct collection *list, bool is_front)
{
    uint8_t bytes[KEYDIR_WARM_MAX][ELEMENT_PREFIX_SIZE + 8];
    struct slice keys[KEYDIR_WARM_MAX];
    bool values[KEYDIR_WARM_MAX];
    const struct keydir_entry *guesses[KEYDIR_WARM_MAX];
    const struct metadata *metadata = &list->metadata;
    for (uint32_t i = 0; i < KEYDIR_WARM_MAX; i++) {
        memcpy(bytes[i], metadata->id.bytes, ELEMENT_ID_SIZE);
        bytes[i][ELEMENT_ID_SIZE] = ELEMENT_POSITION;
        put_u64(bytes[i] + ELEMENT_PREFIX_SIZE,
                __builtin_bswap64(is_front ? metadata->first + i : metadata->end - 1 - i));
        keys[i] = slice_of(bytes[i], sizeof bytes[i]);
        values[i] = true;
    }
    store_warm(list->eval->shard->store, collection_space(list), keys, values, KEYDIR_WARM_MAX,
               guesses);
}

/* Removes the first or last element of a dense list without blocks, whose position needs no walk. @previous: as
 * in collection_subkeys_delete(). Does not pause. */
static void pop_dense(struct collection *list, bool is_front, const uint64_t *previous)
{
    struct metadata *metadata = &list->metadata;

    const uint64_t position = is_front ? metadata->first++ : --metadata->end;
    (void)element_key(&list->eval->shard->element_key, &metadata->id, ELEMENT_POSITION, position,
                      (struct slice){0});
    collection_subkeys_delete(list, previous);
    metadata->count--;
    /* A queue that is kept short stays in the CPU cache. */
    if (position % KEYDIR_WARM_MAX == 0 && metadata->count >= WARM_COUNT_MIN)
        warm_end(list, is_front);
}

/* Removing elements at either end also moves that bound, so a list used as a queue stays or becomes dense. */
static void remove_positions(struct collection *list, struct collection_walk *walk)
{
    struct metadata *metadata = &list->metadata;
    struct element element;
    /* With fractions, a remaining position may have the same integer part as a removed one. */
    const uint64_t shared = (metadata->flags & METADATA_FRACTIONS) != 0;
    const bool is_front = walk->rank + 1 == walk->left;
    const bool is_back = walk->rank + 1 == metadata->count;
    uint64_t highest = 0;
    uint64_t lowest = 0;
    if (blocks_exist(list)) {
        uint64_t ends[2];
        blocks_remove(list, walk->rank + 1 - walk->left, walk->left, ends);
        lowest = ends[0];
        highest = ends[1];
        metadata->count -= walk->left;
        walk->left = 0;
    }
    while (collection_next(walk, &element)) {
        lowest = element_number(element.name.data);
        if (highest == 0) highest = lowest;
        build_position_key(list, element.name);
        collection_subkeys_delete(list, NULL);
        metadata->count--;
    }
    if (is_front) metadata->first = highest + 1 - shared;
    if (is_back) metadata->end = is_front ? metadata->first : lowest + shared;
}

void collection_remove_range(struct collection *collection, uint64_t rank, uint64_t count)
{
    struct element run[COLLECTION_RUN_MAX];
    struct element element;
    if (count == 0) return;
    CHECK(rank + count <= collection->metadata.count);
    collection_change(collection);
    if (!collection_has_subkeys(collection)) {
        collection_embedded_remove(collection, rank, count);
        return;
    }
    if (count == collection->metadata.count && count >= CLEAR_COUNT_MIN && !collection->is_fresh) {
        collection_clear(collection);
        return;
    }
    if (count == 1 && (rank == 0 || rank + 1 == collection->metadata.count) &&
        collection_is_dense(collection) && !blocks_exist(collection)) {
        task_work(collection->eval, 2);
        pop_dense(collection, rank == 0, NULL);
        return;
    }
    if (collection->type == KEY_ZSET && collection_tombstones_add(collection, rank, count)) return;
    struct collection_walk walk = collection_walk_with(collection, rank + count - 1, count,
                                                       WALK_REVERSE | WALK_NAMES, run);
    if (collection->type == KEY_LIST) {
        remove_positions(collection, &walk);
    } else {
        while (collection_next(&walk, &element)) (void)collection_remove(collection, element.name);
    }
}

/* Reads and removes an end of a dense list without blocks with a single lookup. */
static FLATTEN struct element take_dense(struct collection *list, bool is_front)
{
    struct eval *eval = list->eval;
    const struct metadata *metadata = &list->metadata;
    struct slice value;
    struct item item;
    task_work(eval, 2 + WORK_UNITS_PER_COLD_VALUE);
    for (;; task_await(eval)) {
        const struct slice key = element_key(
            &eval->shard->element_key, &metadata->id, ELEMENT_POSITION,
            is_front ? metadata->first : metadata->end - 1, (struct slice){0});
        item = view_find(eval->shard, collection_space(list), key, false);
        if (!item.exists) task_fail_broken(eval, COLLECTION_CORRUPT_TEXT);
        if (eval_any_value(eval, &item, &value)) break;
    }

    list->got.used = 0;
    value = collection_buffer_copy(eval, &list->got, value);
    task_release_values(eval);
    collection_change(list);
    pop_dense(list, is_front, &item.previous);
    return (struct element){.value = value};
}

struct element collection_pop(struct collection *collection, bool is_front)
{
    CHECK(collection->metadata.count > 0);
    if (collection_has_subkeys(collection) && collection_is_dense(collection) &&
        !blocks_exist(collection))
        return take_dense(collection, is_front);

    const uint64_t rank = is_front ? 0 : collection->metadata.count - 1;
    const struct element element = collection_at(collection, rank);
    if (collection->type == KEY_ZSET && collection_has_subkeys(collection)) {
        (void)collection_remove(collection,
                                element.name); /* That saves a second search for the rank. */
    } else {
        collection_remove_range(collection, rank, 1);
    }
    return element;
}

void collection_remove_ranks(struct collection *collection, const uint64_t *ranks, uint64_t count)
{
    for (uint64_t end = count, at = count; at-- > 0;) {
        if (at > 0 && ranks[at - 1] + 1 == ranks[at]) continue;
        collection_remove_range(collection, ranks[at], end - at);
        end = at;
    }
}

static void append(struct collection *collection, const struct element *element)
{
    if (collection->type != KEY_LIST) {
        (void)collection_put(collection, element);
    } else if (collection_has_subkeys(collection)) {
        collection_rank_push(collection, false, element->value);
    } else {
        collection_embedded_insert(collection, collection->metadata.count,
                                   &(struct element){.value = element->value});
    }
}

void collection_rank_copy(struct collection *to, struct collection *from, uint64_t rank,
                          uint64_t count)
{
    struct element element;
    if (to->is_created && count == from->metadata.count && blocks_exist(from) &&
        blocks_is_bulk(from, count)) {
        collection_subkeys_begin(to);
        to->metadata.flags |= from->metadata.flags & METADATA_FRACTIONS;
        to->metadata.count = count;
        to->metadata.first = from->metadata.first;
        to->metadata.end = from->metadata.end;
        blocks_copy(to, from);
        return;
    }
    struct collection_walk *walk = collection_walk(from, rank, count, 0);
    while (collection_next(walk, &element)) append(to, &element);
}

/* The collection is rebuilt from these elements, and the old one is left to the garbage collector. */
static void rebuild(struct collection *collection, uint64_t rank, uint64_t count)
{
    struct collection old = *collection;
    collection_clear(collection);
    collection_rank_copy(collection, &old, rank, count);
}

void collection_keep_range(struct collection *collection, uint64_t rank, uint64_t count)
{
    const uint64_t total = collection->metadata.count;
    if (count == 0) rank = 0;
    if (total - count > task_effects_max(collection->eval) / 2 && !collection->is_changed &&
        count < (blocks_exist(collection) ? blocks_key_count(collection) : total) / 2) {
        rebuild(collection, rank, count);
        return;
    }
    collection_remove_range(collection, rank + count, total - rank - count);
    collection_remove_range(collection, 0, rank);
}

/* ---- lists ----------------------------------------------------------------------------------------------- */

void collection_rank_push(struct collection *list, bool is_front, struct slice value)
{
    struct metadata *metadata = &list->metadata;
    (void)element_key(&list->eval->shard->element_key, &metadata->id, ELEMENT_POSITION,
                      is_front ? --metadata->first : metadata->end++, (struct slice){0});
    collection_subkeys_put(list, value, 0, COLLECTION_NEW_KEY);
    metadata->count++;
}

static struct slice position_at(struct collection *list, uint64_t rank)
{
    struct element element;
    CHECK(collection_next(collection_walk(list, rank, 1, WALK_NAMES), &element));
    return element.name;
}

static uint64_t digit_at(struct slice position, uint64_t offset)
{
    return offset + 4 <= position.size ? __builtin_bswap32(get_u32(position.data + offset)) : 0;
}

/* Consecutive insertions in one direction take small steps, so that one digit lasts for many insertions. */
static uint64_t digit_between(uint64_t low, uint64_t high)
{
    const uint64_t half = (high - low) / 2;
    const uint64_t step = half < DIGIT_STEP ? half : DIGIT_STEP;
    if ((low == 0) == (high == DIGIT_END)) return low + half;
    return low == 0 ? high - step : low + step;
}

/* Computes a position between @low and @high. The u32 digits are the fractional part, and the last one is never 0.
 * Returns the size of @between, or 0 if it would be too long. */
static uint64_t position_between(struct slice low, struct slice high,
                                 uint8_t between[COLLECTION_POSITION_SIZE_MAX])
{
    const uint64_t gap = element_number(high.data) - element_number(low.data);
    put_u64(between, __builtin_bswap64(element_number(low.data) + gap / 2));
    if (gap >= 2) return 8;
    bool is_bounded = gap == 0; /* So far, @between is a prefix of @high. */
    for (uint64_t size = 8; size < COLLECTION_POSITION_SIZE_MAX; size += 4) {
        const uint64_t from = digit_at(low, size);
        const uint64_t to = is_bounded ? digit_at(high, size) : DIGIT_END;
        put_u32(between + size,
                __builtin_bswap32((uint32_t)(to - from >= 2 ? digit_between(from, to) : from)));
        if (to - from >= 2) return size + 4;
        is_bounded = to == from;
    }
    return 0;
}

/* Returns false if no position is free at @rank. */
static bool try_insert(struct collection *list, uint64_t rank, struct slice value)
{
    uint8_t between[COLLECTION_POSITION_SIZE_MAX];
    if (!collection_has_subkeys(list)) {
        collection_embedded_insert(list, rank, &(struct element){.value = value});
    } else if (rank == 0 || rank == list->metadata.count) {
        collection_rank_push(list, rank == 0, value);
    } else {
        const struct slice low = position_at(list, rank - 1);
        const uint64_t size = position_between(low, position_at(list, rank), between);
        if (size == 0) return false;
        if (size > 8) list->metadata.flags |= METADATA_FRACTIONS;
        build_position_key(list, slice_of(between, size));
        collection_subkeys_put(list, value, 0, COLLECTION_NEW_KEY);
        list->metadata.count++;
    }
    return true;
}

void collection_insert(struct collection *collection, uint64_t rank, struct slice value)
{
    CHECK(rank <= collection->metadata.count);
    collection_check_value(collection, value);
    if (collection->staged != NULL) {
        CHECK(rank == collection->metadata.count);
        if (collection_flat_stage(collection, &(struct element){.value = value})) return;
    }
    task_work(collection->eval, 1);
    collection_change(collection);
    while (!try_insert(collection, rank, value)) rebuild(collection, 0, collection->metadata.count);
}

void collection_set(struct collection *collection, uint64_t rank, struct slice value)
{
    collection_check_value(collection, value);
    collection_change(collection);
    if (collection_has_subkeys(collection)) {
        const struct slice position = position_at(collection, rank);
        if (blocks_exist(collection)) blocks_release(collection, position);
        build_position_key(collection, position);
        collection_subkeys_put(collection, value, 0, NULL);
    } else {
        collection_embedded_remove(collection, rank, 1);
        collection_embedded_insert(collection, rank, &(struct element){.value = value});
    }
}
