/* collection_name.c - access to fields and members by name. */
#include <inttypes.h>

#include "node/types/collection_inner.h"
#include "node/types/type.h"

static void charge_work(const struct collection *collection, struct slice name)
{
    task_work(collection->eval, 2 + name.size / 512);
}

/* Leaves the key in shard.element_key. @element receives everything except the value. */
static struct item find(const struct collection *collection, struct slice name,
                        struct element *element, bool *has_kind)
{
    struct shard *shard = collection->eval->shard;
    *element = (struct element){.name = name};
    if (name.size > ELEMENT_NAME_SIZE_MAX) return (struct item){0};
    (void)element_key_name(&shard->element_key, &collection->metadata.id, shard->storage_id, name);
    const struct item item = collection_subkeys_find(collection, has_kind);
    element->expiry_ms = item.expiry_ms;
    if (type_table[collection->type].has_score && item.exists) {
        if (item.value.size != sizeof element->score + *has_kind)
            task_fail_broken(collection->eval, COLLECTION_CORRUPT_TEXT);
        memcpy(&element->score, item.value.data + *has_kind, sizeof element->score);
    }
    return item;
}

bool collection_has(struct collection *collection, struct slice name, struct element *element)
{
    struct element unused;
    bool has_kind = false;
    if (element == NULL) element = &unused;
    charge_work(collection, name);
    if (collection_has_subkeys(collection))
        return find(collection, name, element, &has_kind).exists;
    const uint64_t rank = collection_embedded_find(collection, name);
    const bool is_found = rank < collection->metadata.count;
    *element = is_found ? collection->elements[rank] : (struct element){.name = name};
    return is_found;
}

bool collection_get(struct collection *collection, struct slice name, struct element *element)
{
    struct eval *eval = collection->eval;
    struct slice value;
    bool has_kind = false;
    if (!type_table[collection->type].has_expiry || !collection_has_subkeys(collection))
        return collection_has(collection, name, element);
    charge_work(collection, name);
    for (;; task_await(eval)) {
        struct item item = find(collection, name, element, &has_kind);
        if (!item.exists) return false;
        if (eval_any_value(eval, &item, &value)) break;
    }
    collection->got.used = 0;
    element->value = collection_buffer_copy(eval, &collection->got,
                                            slice_of(value.data + has_kind, value.size - has_kind));
    task_release_values(eval);
    return true;
}

/* Builds the secondary key of @element, by score or by expiry. False if it has none. */
static bool secondary_key(const struct collection *collection, const struct element *element)
{
    const bool by_score = type_table[collection->type].has_score;
    if (!by_score && element->expiry_ms == 0) return false;
    (void)element_key(&collection->eval->shard->element_key, &collection->metadata.id,
                      by_score ? ELEMENT_SCORE : ELEMENT_DUE,
                      by_score ? element_score_order(element->score) : element->expiry_ms,
                      element->name);
    return true;
}

bool collection_name_put(struct collection *collection, const struct element *element)
{
    struct element old;
    bool has_kind = false;
    const struct item item = find(collection, element->name, &old, &has_kind);
    /* Normalizes -0, as the score index does. */
    const double score = element->score == 0 ? 0 : element->score;
    const bool is_order_unchanged = item.exists && old.score == score &&
                                    old.expiry_ms == element->expiry_ms;
    if (is_order_unchanged && collection->type != KEY_HASH) return false;

    collection_change(collection);
    collection_subkeys_put(collection,
                           type_table[collection->type].has_score ? slice_of(&score, sizeof score)
                                                                  : element->value,
                           element->expiry_ms, &item.previous);
    if (is_order_unchanged) return false;
    if (item.exists && secondary_key(collection, &old)) collection_subkeys_delete(collection, NULL);
    if (secondary_key(collection, element))
        collection_subkeys_put(collection, (struct slice){0}, 0, COLLECTION_NEW_KEY);
    uint64_t *due = &collection->metadata.dues[(element->expiry_ms & EXPIRY_WALL) != 0];
    if (element->expiry_ms != 0 && (*due == 0 || element->expiry_ms < *due))
        *due = element->expiry_ms;
    collection->metadata.count += !item.exists;
    return !item.exists;
}

static bool put_embedded(struct collection *collection, const struct element *element)
{
    uint64_t rank = collection_embedded_find(collection, element->name);
    const bool is_new = rank == collection->metadata.count;
    if (!is_new && collection->type != KEY_HASH &&
        collection->elements[rank].score == element->score)
        return false;
    collection_change(collection);
    if (!is_new) collection_embedded_remove(collection, rank, 1);
    if (collection->type != KEY_HASH) rank = collection_embedded_place(collection, element);
    collection_embedded_insert(collection, rank, element);
    return is_new;
}

bool collection_put(struct collection *collection, const struct element *element)
{
    /* The element may come from a collection of another type. */
    struct element own = {.name = element->name};
    if (type_table[collection->type].has_score) own.score = element->score;
    if (collection->type == KEY_HASH) {
        collection_check_value(collection, element->value);
        own.value = element->value;
        own.expiry_ms = element->expiry_ms;
    }
    if (own.name.size > ELEMENT_NAME_SIZE_MAX) {
        eval_errorf(collection->eval,
                    "TOOBIG a field or member must not exceed %u bytes, got %" PRIu64,
                    ELEMENT_NAME_SIZE_MAX, own.name.size);
        task_abort(collection->eval);
    }
    charge_work(collection, own.name);
    return collection_has_subkeys(collection) ? collection_name_put(collection, &own)
                                              : put_embedded(collection, &own);
}

bool collection_remove(struct collection *collection, struct slice name)
{
    struct element old;
    bool has_kind = false;
    charge_work(collection, name);
    if (!collection_has_subkeys(collection)) {
        const uint64_t rank = collection_embedded_find(collection, name);
        if (rank == collection->metadata.count) return false;
        collection_change(collection);
        collection_embedded_remove(collection, rank, 1);
        return true;
    }
    const struct item item = find(collection, name, &old, &has_kind);
    if (!item.exists) return false;
    collection_change(collection);
    collection_subkeys_delete(collection, &item.previous);
    if (secondary_key(collection, &old)) collection_subkeys_delete(collection, NULL);
    collection->metadata.count--;
    return true;
}
