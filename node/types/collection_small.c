/* collection_small.c - a hash, set or sorted set that has subkeys, but is presented as if it were embedded: in
 * insertion order, and by a single scan call. It has METADATA_SMALL until it exceeds the limits up to which Redis, by
 * default, uses a listpack or an intset (docs/internals/decisions/0009-collections.md).
 *
 * A task changes a copy of the order record (storage/format/insertion_order.h), and writes it once, when it ends. */
#include "node/engine/cluster_version.h"
#include "node/types/collection_inner.h"
#include "node/types/collection_raw.h"
#include "storage/format/insertion_order.h"

#define LISTPACK_HASH_COUNT_MAX 512u /* hash-max-listpack-entries */
#define INTSET_COUNT_MAX 512u        /* set-max-intset-entries */
#define LISTPACK_COUNT_MAX 128u      /* set-max-listpack-entries, zset-max-listpack-entries */
#define LISTPACK_VALUE_SIZE_MAX 64u  /* hash-max-listpack-value, and the same for the other types */

STATIC_CHECK(LISTPACK_HASH_COUNT_MAX <= INSERTION_ORDER_COUNT_MAX, "it can be sorted");
STATIC_CHECK(INTSET_COUNT_MAX <= INSERTION_ORDER_COUNT_MAX, "it can be sorted");

struct collection_order {
    struct insertion_order record;
    bool is_stored;
    bool is_changed;
};

static const uint8_t order_key = ELEMENT_NOTES;

/* ---- Redis' limits --------------------------------------------------------------------------- */

static bool is_integer_member(const struct collection *collection, struct slice name)
{
    int64_t unused = 0;
    return collection->type == KEY_SET && slice_int64(name, &unused);
}

/* Whether Redis' compact encoding could have @element among as many others as @collection has. */
static bool fits_redis(const struct collection *collection, const struct element *element)
{
    const uint64_t count = collection->metadata.count;
    if (element->name.size > LISTPACK_VALUE_SIZE_MAX ||
        element->value.size > LISTPACK_VALUE_SIZE_MAX)
        return false;
    if (collection->type == KEY_HASH) return count <= LISTPACK_HASH_COUNT_MAX;
    return count <= LISTPACK_COUNT_MAX ||
           (count <= INTSET_COUNT_MAX && is_integer_member(collection, element->name));
}

/* A busy collection (collection_busy.c) could have stayed embedded, whose limits are partly higher. */
static bool fits_embedded(const struct collection *collection, const struct element *element)
{
    return collection->eval->shard->config->busy_change_count != 0 &&
           collection->metadata.count <= METADATA_EMBEDDED_COUNT_MAX &&
           metadata_element_size(collection->type, element) <= METADATA_EMBEDDED_SIZE_MAX;
}

bool collection_small_fits(const struct collection *collection)
{
    if (collection->type == KEY_LIST || collection->metadata.count > INSERTION_ORDER_COUNT_MAX ||
        !cluster_version_has(collection->eval->shard, WIRE_LEVEL_FINALIZE))
        return false;
    for (uint64_t i = 0; i < collection->metadata.count; i++) {
        const struct element *element = &collection->elements[i];
        if (element->expiry_ms != 0 || !fits_redis(collection, element)) return false;
    }
    return true;
}

/* The first element is read alone, since the others are likely to be as large. */
bool collection_small_fits_stored(struct collection *collection)
{
    struct element element;
    if (!fits_redis(collection, &(struct element){.name = slice_text("0")})) return false;
    for (uint64_t rank = 0; rank < 2; rank++) {
        struct collection_walk *walk = collection_walk(collection, rank, rank == 0 ? 1 : UINT64_MAX,
                                                       0);
        while (collection_next(walk, &element)) {
            if (!fits_redis(collection, &element)) return false;
        }
    }
    return true;
}

bool collection_is_compact_in_redis(struct collection *collection)
{
    const uint64_t *dues = collection->metadata.dues;
    const bool has_expiry = collection->type == KEY_HASH && (dues[0] | dues[1]) != 0;
    return (has_expiry || (collection_is_flat(collection) && collection->type != KEY_LIST)) &&
           collection_small_fits_stored(collection);
}

/* ---- the order record ------------------------------------------------------------------------ */

static struct collection_order *new_order(struct collection *collection, bool is_stored)
{
    struct collection_order *order = task_alloc(collection->eval, sizeof *order);
    order->record.size = 0;
    order->is_stored = is_stored;
    order->is_changed = false;
    return collection->order = order;
}

static struct collection_order *read_order(struct collection *collection)
{
    if (collection->order != NULL) return collection->order;
    struct slice value = {0};
    /* The command may still use what collection_get() has returned. */
    struct collection reader = *collection;
    reader.got = (struct collection_buffer){0};
    const bool is_stored = collection_raw_get(&reader, slice_of(&order_key, 1), &value);
    insertion_order_decode(&new_order(collection, is_stored)->record, value);
    return collection->order;
}

/* Requests a cold record, so that it is read together with the elements. */
static void prefetch_order(struct collection *collection)
{
    struct eval *eval = collection->eval;
    struct slice unused;
    bool has_kind = false;
    if (collection->order != NULL || eval->job != NULL || eval->write_set != NULL) return;
    (void)element_prefix(&eval->shard->element_key, &collection->metadata.id, ELEMENT_NOTES);
    struct item item = collection_subkeys_find(collection, &has_kind);
    if (item.exists && !eval_any_value(eval, &item, &unused) && !collection_walk_may_prefetch(eval))
        task_await(eval);
}

void collection_small_write(struct collection *collection)
{
    struct collection_order *order = collection->order;
    const struct slice key = slice_of(&order_key, 1);
    if (!order->is_changed) return;
    if (order->record.size > 0) {
        collection_raw_put(collection, key, insertion_order_value(&order->record),
                           !order->is_stored);
    } else if (order->is_stored) {
        collection_raw_delete(collection, key);
    }
    order->is_stored = order->record.size > 0;
    order->is_changed = false;
}

/* ---- changes --------------------------------------------------------------------------------- */

static void end_small(struct collection *collection)
{
    collection->metadata.flags &= (uint8_t)~METADATA_SMALL;
    if (collection->type == KEY_ZSET) return;
    if (collection->order == NULL)
        (void)new_order(collection, collection_raw_get(collection, slice_of(&order_key, 1), NULL));
    collection->order->record.size = 0;
    collection->order->is_changed = true;
}

static void append(struct collection *collection, struct slice name)
{
    struct collection_order *order = read_order(collection);
    if (order->record.size == 0 && is_integer_member(collection, name)) return;
    order->is_changed = true;
    if (!insertion_order_append(&order->record, name)) end_small(collection);
}

void collection_small_begin(struct collection *collection)
{
    CHECK(collection->is_fresh);
    CHECK(collection->metadata.count <= INSERTION_ORDER_COUNT_MAX);
    collection->metadata.flags |= METADATA_SMALL;
    if (collection->type == KEY_ZSET) return;

    (void)new_order(collection, false);
    int64_t last = INT64_MIN;
    for (uint64_t i = 0; i < collection->metadata.count && collection_has_small_flag(collection);
         i++) {
        const struct slice name = collection->elements[i].name;
        int64_t integer = 0;
        /* Only the ascending integers at the start of a set need no entry. */
        if (collection->type == KEY_SET && collection->order->record.size == 0 &&
            slice_int64(name, &integer) && integer >= last) {
            last = integer;
            continue;
        }
        collection->order->is_changed = true;
        if (!insertion_order_append(&collection->order->record, name)) end_small(collection);
    }
}

void collection_small_put(struct collection *collection, const struct element *element, bool is_new)
{
    bool fits = element->expiry_ms == 0 &&
                (fits_redis(collection, element) || fits_embedded(collection, element));
    /* Only a set that has nothing but integers may grow beyond a listpack. */
    if (fits && is_new && collection->type == KEY_SET &&
        collection->metadata.count > LISTPACK_COUNT_MAX)
        fits = read_order(collection)->record.size == 0;

    if (!fits) {
        end_small(collection);
    } else if (is_new && collection->type != KEY_ZSET) {
        append(collection, element->name);
    }
}

void collection_small_remove(struct collection *collection, struct slice name)
{
    if (collection->type == KEY_ZSET) return;
    struct collection_order *order = read_order(collection);
    order->is_changed |= insertion_order_remove(&order->record, name);
    if (collection->metadata.count > 0) return;
    order->record.size = 0;
    order->is_changed = true;
}

/* ---- reading in order ------------------------------------------------------------------------ */

void collection_small_sort(struct collection_walk *walk)
{
    struct element run[COLLECTION_RUN_MAX];
    uint16_t ranks[INSERTION_ORDER_COUNT_MAX];
    struct collection *collection = walk->collection;
    struct eval *eval = collection->eval;
    const uint32_t count = (uint32_t)collection->metadata.count;
    struct element *elements = task_alloc(eval, count * sizeof *elements);
    struct collection_walk stored = collection_walk_with(collection, 0, count,
                                                         walk->flags & WALK_NAMES, run);
    prefetch_order(collection);
    for (uint32_t i = 0; i < count; i++) {
        /* The next run then leaves the bytes of this one in place. */
        if (stored.run_at == stored.run_count && stored.room.used > 0)
            stored.room = (struct collection_buffer){.data = stored.room.data + stored.room.used,
                                                     .size = stored.room.size - stored.room.used};
        CHECK(collection_next(&stored, &elements[i]));
    }

    const struct collection_order *order = read_order(collection);
    task_work(eval, count / 2);
    insertion_order_sort(&order->record, collection->type, elements, count, true, ranks);
    walk->run = task_alloc(eval, walk->left * sizeof *walk->run);
    for (; walk->left > 0; walk->left--) {
        const uint64_t rank = (walk->flags & WALK_REVERSE) != 0 ? walk->rank - walk->run_count
                                                                : walk->rank + walk->run_count;
        walk->run[walk->run_count++] = elements[ranks[rank]];
    }
}
