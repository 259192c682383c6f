/* collection_flat.c - stores the result of a command as a flat collection (storage/format/flat.h).
 *
 * The elements of a result are staged in the array of an embedded collection, in any order and beyond its limits. When
 * the task ends, they are sorted and get the representation that suits their size. A result that outgrows a flat
 * collection continues as subkeys.
 *
 * A flat collection is read in place. A change loads it into that array, and usually converts it to subkeys, so that
 * later changes log only their own elements. */
#include "node/engine/cluster_options.h"
#include "node/engine/cluster_version.h"
#include "node/types/collection_inner.h"
#include "node/types/names.h"
#include "storage/format/flat.h"

#define ELEMENTS_PER_UNIT 4u
/* A command that removes one in so many elements logs less by rewriting the rest than by deleting subkeys. */
#define BULK_REMOVAL_SHARE 4u

/* ---- reading --------------------------------------------------------------------------------- */

/* Keeps @body until the task ends. */
static void set_body(struct collection *collection, struct slice body)
{
    struct flat *flat = task_alloc(collection->eval, sizeof *flat);
    CHECK(flat_decode(body, flat));
    collection->flat = flat;
    collection->size = 0;
    collection->metadata.flags = METADATA_FLAT;
    collection->metadata.embedded = flat->elements;
}

NOINLINE void collection_flat_open(struct collection *collection, struct slice value)
{
    set_body(collection, task_copy(collection->eval, metadata_flat_body(value)));
}

NOINLINE struct element collection_flat_at(const struct collection *collection, uint64_t rank)
{
    struct element element;
    if (!flat_at(collection->flat, collection->type, rank, &element))
        task_fail_broken(collection->eval, COLLECTION_CORRUPT_TEXT);
    return element;
}

NOINLINE uint64_t collection_flat_find(const struct collection *collection, struct slice name)
{
    uint64_t rank = 0;
    if (!flat_find(collection->flat, collection->type, name, &rank))
        task_fail_broken(collection->eval, COLLECTION_CORRUPT_TEXT);
    return rank;
}

/* ---- staging a result ------------------------------------------------------------------------ */

struct sort_item {
    uint64_t number;
    const struct element *element;
};

static int compare_items(const void *a, const void *b, void *context)
{
    const struct sort_item *left = a;
    const struct sort_item *right = b;
    (void)context;
    if (left->number != right->number) return left->number < right->number ? -1 : 1;
    return slice_compare(left->element->name, right->element->name);
}

/* False if @element and those after it keep their order, as a set's members do from the first that is no integer. */
static bool sort_number(enum key_type type, const struct element *element, uint64_t *number)
{
    int64_t integer = 0;
    if (type != KEY_ZSET && !slice_int64(element->name, &integer)) return false;
    *number = type == KEY_ZSET ? element_score_order(element->score)
                               : (uint64_t)integer ^ (uint64_t)INT64_MIN;
    return true;
}

/* Gives the staged elements the ranks that collection_embedded_place() would have given them. */
static void end_staging(struct collection *result)
{
    struct eval *eval = result->eval;
    struct sort_item *items = task_alloc(eval, result->metadata.count * sizeof *items);
    uint64_t count = 0;
    bool is_sorted = true;
    result->staged = NULL;
    for (; count < result->metadata.count; count++) {
        struct sort_item *item = &items[count];
        item->element = &result->elements[count];
        if (!sort_number(result->type, item->element, &item->number)) break;
        is_sorted = is_sorted && (count == 0 || compare_items(item - 1, item, NULL) < 0);
    }
    if (is_sorted) return;

    task_sort(eval, items, count, sizeof *items, compare_items, NULL);
    struct element *sorted = task_alloc(eval, result->capacity * sizeof *sorted);
    for (uint64_t i = 0; i < result->metadata.count; i++)
        sorted[i] = i < count ? *items[i].element : result->elements[i];
    result->elements = sorted;
}

struct collection *collection_create_result(struct eval *eval, struct slice key, enum key_type type)
{
    struct collection *result = collection_create(eval, key, type, 0);
    CHECK(type == KEY_LIST || type == KEY_SET || type == KEY_ZSET);
    result->staged = task_alloc(eval, sizeof *result->staged);
    *result->staged = (struct names){.eval = eval};
    return result;
}

NOINLINE bool collection_flat_stage(struct collection *result, const struct element *element)
{
    struct eval *eval = result->eval;
    const uint64_t count = result->metadata.count;
    const uint64_t size = result->size + metadata_element_size(result->type, element);
    if (count == FLAT_COUNT_MAX || size > FLAT_SIZE_MAX) {
        end_staging(result);
        collection_embedded_convert(result);
        return false;
    }
    const bool is_list = result->type == KEY_LIST;
    if (!is_list && !result->has_new_names && !names_add(result->staged, element->name))
        return true;

    if (count % ELEMENTS_PER_UNIT == 0) task_work(eval, 1);
    struct element *copy = collection_embedded_extend(result);
    *copy = (struct element){.score = element->score};
    if (is_list) {
        copy->value = task_copy(eval, element->value);
    } else {
        copy->name = task_copy(eval, element->name);
    }
    result->size = size;
    return true;
}

/* ---- choosing the representation ------------------------------------------------------------- */

bool collection_flat_must_stay(const struct collection *collection)
{
    struct shard *shard = collection->eval->shard;
    const uint64_t count = collection->metadata.count;
    /* A member of a sorted set has two subkeys, and an entry of a list has a position. */
    const uint64_t copies = collection->type == KEY_ZSET ? 2 : 1;
    const uint64_t size = copies *
                          (collection->size + count * (ELEMENT_PREFIX_SIZE + sizeof(uint64_t)));
    const struct conversion_cost cost = {size - collection->size,
                                         size + copies * count * GROWTH_KEY_SIZE};
    if (count > FLAT_COUNT_MAX || collection->size > FLAT_SIZE_MAX) return false;
    return replica_nospace(shard->replica) ||
           !conversion_admit(shard, collection->database, CONVERSION_HEADROOM, cost);
}

/* Subkeys compress long elements, which a flat collection does not. */
static bool may_exceed_subkeys(const struct collection *collection)
{
    const uint64_t above = collection->eval->shard->config->compress_above_size;
    for (uint64_t i = 0; above != 0 && i < collection->metadata.count; i++) {
        if (metadata_element_size(collection->type, &collection->elements[i]) > above) return true;
    }
    return false;
}

static bool should_flatten(const struct collection *collection)
{
    const struct eval *eval = collection->eval;
    const uint64_t count = collection->metadata.count;
    if (!collection->is_created && collection->edit_count < count / BULK_REMOVAL_SHARE &&
        !collection_flat_must_stay(collection))
        return false;
    if (!cluster_version_prefers_8(eval->shard)) return false;
    if (cluster_options_is_layout_compact(eval->shard) && may_exceed_subkeys(collection))
        return false;
    /* The first change should be able to convert it without a job. */
    return 2 * count < task_effects_max(eval) &&
           cluster_version_use(eval->shard, WIRE_LEVEL_CHUNKS);
}

NOINLINE void collection_flat_finish(struct collection *collection)
{
    struct eval *eval = collection->eval;
    const uint32_t count = (uint32_t)collection->metadata.count;
    if (collection->staged != NULL) end_staging(collection);
    if (!collection_is_oversized(collection)) return;

    task_work(eval, count / ELEMENTS_PER_UNIT);
    if (!should_flatten(collection)) {
        collection_embedded_convert(collection);
        return;
    }
    struct buf *body = task_buf(eval);
    flat_encode(collection->type, collection->elements, count, (uint32_t)eval->shard->storage_id,
                body);
    set_body(collection, buf_slice(body));
}
