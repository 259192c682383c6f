/* collection_busy.c - stores a small hash, set or sorted set that changes often as subkeys, so that a change logs only
 * its own element (docs/internals/decisions/0009-collections.md).
 *
 * Such a collection has METADATA_SMALL, and commands present it as if it were embedded. A hash or set keeps its
 * insertion order in one more subkey, the order record, which has a tag for each name. The record is only advisory,
 * because release 0.3 changes the elements without it: an element that has no tag comes last. */
#include "node/engine/cluster_version.h"
#include "node/engine/memory/budget.h"
#include "node/types/collection_inner.h"
#include "node/types/collection_raw.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define TAG_SIZE 3u
#define ORDER_SIZE_MAX (METADATA_EMBEDDED_COUNT_MAX * TAG_SIZE)
#define BUSY_SLOTS 8192u
#define BUSY_GAP_MS 1000u /* A key that rests this long is not busy. */
/* About what subkeys log for each command, and for each element that it changes. */
#define COMMAND_COST_SIZE 192u
#define EDIT_COST_SIZE 128u
#define MEMORY_SHARE 16u /* Subkeys may take one part in so many of the free index memory. */
#define ELEMENT_UNITS 32 /* An upper bound on the work of converting one element. */

/* A key whose recent changes would have been cheaper as subkeys. */
struct busy_key {
    uint32_t hash;
    uint32_t change_count; /* 0: the slot is free. */
    uint64_t changed_ms;
};

/* ---- the order record ------------------------------------------------------------------------ */

struct order_record {
    uint8_t tags[ORDER_SIZE_MAX + TAG_SIZE];
    uint64_t size;
    bool exists;
};

static const uint8_t order_key = ELEMENT_NOTES;

static void put_tag(uint8_t *tag, struct slice name)
{
    const uint64_t hash = hash64(name.data, name.size);
    for (uint32_t i = 0; i < TAG_SIZE; i++) tag[i] = (uint8_t)(hash >> 8 * i);
}

static void append_tag(struct order_record *order, struct slice name)
{
    put_tag(order->tags + order->size, name);
    order->size += TAG_SIZE;
}

/* Returns the offset of the tag of @name, or the record's size. */
static uint64_t find_tag(const struct order_record *order, struct slice name)
{
    uint8_t tag[TAG_SIZE];
    uint64_t at = 0;
    put_tag(tag, name);
    while (at < order->size && memcmp(order->tags + at, tag, TAG_SIZE) != 0) at += TAG_SIZE;
    return at;
}

static void read_order(const struct collection *collection, struct order_record *order)
{
    struct slice value = {0};
    /* The command may still use what collection_get() has returned. */
    struct collection reader = *collection;
    reader.got = (struct collection_buffer){0};
    order->exists = collection_raw_get(&reader, slice_of(&order_key, 1), &value);
    order->size = order->exists && value.size <= ORDER_SIZE_MAX && value.size % TAG_SIZE == 0
                      ? value.size
                      : 0;
    if (order->size > 0) memcpy(order->tags, value.data, order->size);
}

static void write_order(struct collection *collection, const struct order_record *order)
{
    const struct slice key = slice_of(&order_key, 1);
    if (order->size > 0) {
        collection_raw_put(collection, key, slice_of(order->tags, order->size), !order->exists);
    } else if (order->exists) {
        collection_raw_delete(collection, key);
    }
}

void collection_busy_put(struct collection *collection, const struct element *element, bool is_new)
{
    struct order_record order;
    bool is_small = collection->metadata.count <= METADATA_EMBEDDED_COUNT_MAX &&
                    metadata_element_size(collection->type, element) <=
                        METADATA_EMBEDDED_SIZE_MAX &&
                    element->expiry_ms == 0;
    if (collection->type != KEY_ZSET && (is_new || !is_small)) {
        read_order(collection, &order);
        append_tag(&order, element->name);
        is_small &= order.size <= ORDER_SIZE_MAX;
        if (!is_small) order.size = 0;
        write_order(collection, &order);
    }
    if (!is_small) collection->metadata.flags &= (uint8_t)~METADATA_SMALL;
}

void collection_busy_remove(struct collection *collection, struct slice name)
{
    struct order_record order;
    if (collection->type == KEY_ZSET) return;
    read_order(collection, &order);
    const uint64_t at = find_tag(&order, name);
    if (collection->metadata.count == 0) {
        order.size = 0;
    } else if (at < order.size) {
        order.size -= TAG_SIZE;
        memmove(order.tags + at, order.tags + at + TAG_SIZE, order.size - at);
    }
    write_order(collection, &order);
}

/* ---- reading in order ------------------------------------------------------------------------ */

struct sort_item {
    int64_t place;
    uint64_t stored_rank;
};

static int compare_places(const void *a, const void *b, void *context)
{
    const int64_t left = ((const struct sort_item *)a)->place;
    const int64_t right = ((const struct sort_item *)b)->place;
    (void)context;
    return (left > right) - (left < right);
}

void collection_busy_sort(struct collection_walk *walk)
{
    struct element run[COLLECTION_RUN_MAX];
    struct order_record order;
    struct collection *collection = walk->collection;
    struct eval *eval = collection->eval;
    const uint64_t count = collection->metadata.count;
    struct element *elements = task_alloc(eval, count * sizeof *elements);
    struct sort_item *items = task_alloc(eval, count * sizeof *items);
    struct collection_walk stored = collection_walk_with(collection, 0, count,
                                                         walk->flags & WALK_NAMES, run);
    bool is_integer_set = collection->type == KEY_SET;
    for (uint64_t i = 0; i < count; i++) {
        CHECK(collection_next(&stored, &elements[i]));
        elements[i].name = task_copy(eval, elements[i].name);
        elements[i].value = task_copy(eval, elements[i].value);
        items[i].stored_rank = i;
        is_integer_set = is_integer_set && slice_int64(elements[i].name, &items[i].place);
    }
    if (!is_integer_set) {
        read_order(collection, &order);
        for (uint64_t i = 0; i < count; i++)
            items[i].place = (int64_t)find_tag(&order, elements[i].name);
    }
    task_sort(eval, items, count, sizeof *items, compare_places, NULL);
    walk->run = task_alloc(eval, walk->left * sizeof *walk->run);
    for (; walk->left > 0; walk->left--) {
        const uint64_t rank = (walk->flags & WALK_REVERSE) != 0 ? walk->rank - walk->run_count
                                                                : walk->rank + walk->run_count;
        walk->run[walk->run_count++] = elements[items[rank].stored_rank];
    }
}

/* ---- converting ------------------------------------------------------------------------------ */

/* Counts the change. Returns the key's slot if the key is busy, and otherwise NULL. */
static struct busy_key *note_change(const struct collection *collection)
{
    struct shard *shard = collection->eval->shard;
    const uint64_t now_ms = collection->eval->now.log_ms;
    const uint64_t hash = hash64_seeded(collection->key.data, collection->key.size,
                                        collection->database);
    if (shard->busy_keys == NULL) shard->busy_keys = mem_zero(BUSY_SLOTS * sizeof(struct busy_key));
    struct busy_key *slot = &shard->busy_keys[(hash >> 32) % BUSY_SLOTS];
    if (slot->change_count == 0 || now_ms - slot->changed_ms >= BUSY_GAP_MS)
        *slot = (struct busy_key){.hash = (uint32_t)hash};
    /* Two busy keys would reset each other's count forever, so the second one waits for the slot. */
    if (slot->hash != (uint32_t)hash) return NULL;
    if (collection->size <= COMMAND_COST_SIZE + (uint64_t)collection->edit_count * EDIT_COST_SIZE) {
        slot->change_count = 0;
    } else if (collection->edit_count > 0) {
        slot->change_count += slot->change_count < UINT32_MAX;
        slot->changed_ms = now_ms;
    }
    return slot->change_count >= shard->config->busy_change_count ? slot : NULL;
}

/* The conversion must not turn a short command into a job, or a transaction into a large one. */
static bool fits_command(const struct collection *collection)
{
    const struct eval *eval = collection->eval;
    const struct eval_mark *start = eval->root != NULL ? eval->root : &eval->task->mark;
    const uint64_t count = collection->metadata.count;
    const uint64_t effects = eval->shard->batches.open->effect_count - start->batches.effect_count;
    return effects + 2 * count + 2 < task_effects_max(eval) &&
           eval->task->units > (int64_t)count * ELEMENT_UNITS;
}

/* Subkeys stay in the index until the key is deleted, and count toward a budget. */
static bool fits_memory(const struct eval *eval)
{
    const struct shard *shard = eval->shard;
    const uint64_t limit = memory_index_limit(shard);
    const uint64_t used = memory_index_size(shard);
    uint64_t subkeys_size = 0;
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        const uint16_t space = space_of_elements(database);
        if ((store_spaces(shard->store)->made & 1u << space) != 0)
            subkeys_size += keydir_used(store_keydir(shard->store, space));
    }
    return used < limit / 2 && subkeys_size < (limit - used) / MEMORY_SHARE &&
           budget_reported(shard, eval->selected).size_max == 0;
}

void collection_busy_convert(struct collection *collection)
{
    const struct eval *eval = collection->eval;
    const struct shard *shard = eval->shard;
    if (collection->type == KEY_LIST || collection->replaces || eval->job != NULL ||
        eval->write_set != NULL || shard->config->busy_change_count == 0)
        return;
    struct busy_key *slot = note_change(collection);
    /* A removal must work on a full disk, and may be emptying the collection. */
    if (slot == NULL || (eval->command->flags & CMD_FREES) != 0) return;
    slot->change_count = 0;
    /* An older release would serve the elements in stored order. */
    if (!cluster_version_has(shard, WIRE_LEVEL_RULES) || !fits_command(collection) ||
        !fits_memory(eval))
        return;
    struct order_record order = {0};
    for (uint64_t i = 0; collection->type != KEY_ZSET && i < collection->metadata.count; i++)
        append_tag(&order, collection->elements[i].name);
    collection_embedded_convert(collection);
    write_order(collection, &order);
    collection->metadata.flags |= METADATA_SMALL;
}
