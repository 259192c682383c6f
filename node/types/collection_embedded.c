/* collection_embedded.c - the elements of a small collection, as an array in their order. */
#include "node/types/collection_inner.h"
#include "node/types/type.h"

static void reserve(struct collection *collection, uint64_t capacity, uint64_t count)
{
    struct element *elements = task_alloc(collection->eval, capacity * sizeof *elements);
    if (count > 0) memcpy(elements, collection->elements, count * sizeof *elements);
    collection->elements = elements;
    collection->capacity = (uint32_t)capacity;
}

void collection_embedded_read(struct collection *collection)
{
    struct eval *eval = collection->eval;
    const uint64_t count = collection->metadata.count;
    struct slice rest = task_copy(eval, collection->metadata.embedded);
    collection->size = rest.size;
    collection->metadata.flags &= (uint8_t)~METADATA_FLAT;
    reserve(collection, count + 1, 0);
    for (uint64_t i = 0; i < count; i++) {
        if (!metadata_element_read(collection->type, &rest, &collection->elements[i]))
            task_fail_broken(eval, COLLECTION_CORRUPT_TEXT);
    }
    eval->task->units -= (int64_t)(count / WORK_ELEMENTS_PER_UNIT);
}

uint64_t collection_embedded_find(const struct collection *collection, struct slice name)
{
    if (collection_is_flat(collection)) return collection_flat_find(collection, name);
    uint64_t rank = 0;
    for (; rank < collection->metadata.count; rank++) {
        const struct slice own = collection->elements[rank].name;
        if (own.size == name.size && slice_equal(own, name)) break;
    }
    if (rank > METADATA_EMBEDDED_COUNT_MAX)
        collection->eval->task->units -= (int64_t)(rank / WORK_ELEMENTS_PER_UNIT);
    return rank;
}

/* Redis keeps a small set of integers sorted, and applications have come to rely on it. */
static uint64_t rank_in_set(const struct collection *set, struct slice name)
{
    int64_t number = 0;
    int64_t other = 0;
    uint64_t rank = 0;
    if (!slice_int64(name, &number)) return set->metadata.count;
    for (uint64_t i = 0; i < set->metadata.count; i++) {
        if (!slice_int64(collection_embedded_at(set, i).name, &other)) return set->metadata.count;
        rank += other < number;
    }
    return rank;
}

uint64_t collection_embedded_place(const struct collection *collection,
                                   const struct element *element)
{
    uint64_t rank = 0;
    if (collection->type == KEY_SET) return rank_in_set(collection, element->name);
    if (!type_table[collection->type].has_score) return collection->metadata.count;
    for (uint64_t end = collection->metadata.count; rank < end;) {
        const uint64_t middle = rank + (end - rank) / 2;
        const struct element other = collection_embedded_at(collection, middle);
        if (other.score == element->score ? slice_compare(other.name, element->name) < 0
                                          : other.score < element->score) {
            rank = middle + 1;
        } else {
            end = middle;
        }
    }
    return rank;
}

void collection_embedded_convert(struct collection *collection)
{
    const uint64_t count = collection->metadata.count;
    const bool had_new_names = collection->has_new_names;
    const bool stays_small = collection_small_fits(collection);
    collection->has_new_names = true;
    collection_subkeys_begin(collection);
    for (uint64_t i = 0; i < count; i++) {
        /* Only a formerly flat or staged collection pauses: a busy one is converted while its metadata is written. */
        if (i > METADATA_EMBEDDED_COUNT_MAX) task_work(collection->eval, 1);
        if (collection->type == KEY_LIST) {
            collection_rank_push(collection, false, collection->elements[i].value);
        } else {
            (void)collection_name_put(collection, &collection->elements[i]);
        }
    }
    collection->has_new_names = had_new_names;
    if (stays_small) collection_small_begin(collection);
}

struct element *collection_embedded_extend(struct collection *collection)
{
    const uint64_t count = collection->metadata.count++;
    if (count == collection->capacity) reserve(collection, 2 * count + 2, count);
    return &collection->elements[count];
}

/* True if @collection was opened flat, and has no room for subkeys. Each insert then moves many elements. */
static NOINLINE bool stays_flat(const struct collection *collection)
{
    if (collection->flat == NULL || !collection_flat_must_stay(collection)) return false;
    collection->eval->task->units -= (int64_t)(collection->metadata.count /
                                               METADATA_EMBEDDED_COUNT_MAX);
    return true;
}

void collection_embedded_insert(struct collection *collection, uint64_t rank,
                                const struct element *element)
{
    const uint64_t count = collection->metadata.count;
    if (collection_is_flat(collection)) collection_embedded_read(collection);
    (void)collection_embedded_extend(collection);
    struct element *at = &collection->elements[rank];
    memmove(at + 1, at, (count - rank) * sizeof *at);
    *at = *element;
    collection->size += metadata_element_size(collection->type, element);
    if ((collection_is_oversized(collection) && !stays_flat(collection)) ||
        element->expiry_ms != 0) {
        collection_embedded_convert(collection);
        return;
    }
    at->name = task_copy(collection->eval, element->name);
    at->value = task_copy(collection->eval, element->value);
}

void collection_embedded_remove(struct collection *collection, uint64_t rank, uint64_t count)
{
    if (collection_is_flat(collection)) collection_embedded_read(collection);
    struct element *at = &collection->elements[rank];
    for (uint64_t i = 0; i < count; i++)
        collection->size -= metadata_element_size(collection->type, &at[i]);
    collection->metadata.count -= count;
    collection->edit_count += (uint32_t)count;
    collection->eval->task->units -= (int64_t)((collection->metadata.count - rank) * sizeof *at /
                                               (8 * KIB));
    memmove(at, at + count, (collection->metadata.count - rank) * sizeof *at);
}
