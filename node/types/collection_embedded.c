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
    reserve(collection, count + 1, 0);
    for (uint64_t i = 0; i < count; i++) {
        if (!metadata_element_read(collection->type, &rest, &collection->elements[i]))
            task_fail_broken(eval, COLLECTION_CORRUPT_TEXT);
    }
    eval->task->units -= (int64_t)(count / WORK_ELEMENTS_PER_UNIT);
}

uint64_t collection_embedded_find(const struct collection *collection, struct slice name)
{
    uint64_t rank = 0;
    for (; rank < collection->metadata.count; rank++) {
        const struct slice own = collection->elements[rank].name;
        if (own.size == name.size && slice_equal(own, name)) break;
    }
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
        if (!slice_int64(set->elements[i].name, &other)) return set->metadata.count;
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
    for (; rank < collection->metadata.count; rank++) {
        const struct element *other = &collection->elements[rank];
        if (other->score > element->score) break;
        if (other->score == element->score && slice_compare(other->name, element->name) >= 0) break;
    }
    return rank;
}

void collection_embedded_convert(struct collection *collection)
{
    const uint64_t count = collection->metadata.count;
    collection_subkeys_begin(collection);
    for (uint64_t i = 0; i < count; i++) {
        if (collection->type == KEY_LIST) {
            collection_rank_push(collection, false, collection->elements[i].value);
        } else {
            (void)collection_name_put(collection, &collection->elements[i]);
        }
    }
}

void collection_embedded_insert(struct collection *collection, uint64_t rank,
                                const struct element *element)
{
    const uint64_t count = collection->metadata.count;
    if (count == collection->capacity) reserve(collection, 2 * count + 2, count);
    struct element *at = &collection->elements[rank];
    memmove(at + 1, at, (count - rank) * sizeof *at);
    *at = *element;
    collection->metadata.count++;
    collection->size += metadata_element_size(collection->type, element);
    if (count == METADATA_EMBEDDED_COUNT_MAX || collection->size > METADATA_EMBEDDED_SIZE_MAX ||
        element->expiry_ms != 0) {
        collection_embedded_convert(collection);
        return;
    }
    at->name = task_copy(collection->eval, element->name);
    at->value = task_copy(collection->eval, element->value);
}

void collection_embedded_remove(struct collection *collection, uint64_t rank, uint64_t count)
{
    struct element *at = &collection->elements[rank];
    for (uint64_t i = 0; i < count; i++)
        collection->size -= metadata_element_size(collection->type, &at[i]);
    collection->metadata.count -= count;
    collection->edit_count += (uint32_t)count;
    memmove(at, at + count, (collection->metadata.count - rank) * sizeof *at);
}
