#include "node/search/hash_source.h"

#include <sodium.h>

#include "storage/base/check.h"
#include "storage/format/effect.h"
#include "storage/format/long_name.h"

static enum err get_in(const struct hash_source *source, const struct element_id *id,
                       struct slice name, struct element *element)
{
    return source->get_subkey(
        source->owner, element_key_name(source->subkey, id, source->storage_id, name), element);
}

static enum err get_stored(const struct hash_source *source, struct slice name,
                           struct element *element)
{
    enum err err = ERR_MORE;
    while (err == ERR_MORE) {
        err = get_in(source, &source->metadata.id, name, element);
        if (err == ERR_NOT_FOUND)
            err = source->get_packed(source, buf_slice(source->subkey), element);
    }
    return err;
}

/* A delta that is being merged has the newer values. @name is what the subkey has. */
static enum err get_newest(const struct hash_source *source, struct slice name,
                           struct element *element)
{
    const struct metadata *metadata = &source->metadata;
    struct slice *value = &element->value;
    const enum err err = element_id_is_none(&metadata->delta)
                             ? ERR_NOT_FOUND
                             : get_in(source, &metadata->delta, name, element);
    if (err == ERR_NOT_FOUND) return get_stored(source, name, element);
    if (err != OK) return err;
    if (value->size == 0 || value->data[0] != EFFECT_PUT) return ERR_NOT_FOUND;
    *value = slice_of(value->data + 1, value->size - 1);
    return OK;
}

enum err hash_source_get(const struct hash_source *source, struct slice name,
                         struct element *element)
{
    const struct metadata *metadata = &source->metadata;
    uint8_t reference[LONG_NAME_REFERENCE_SIZE] = LONG_NAME_MAGIC;
    *element = (struct element){0};
    if ((metadata->flags & METADATA_SUBKEYS) == 0) {
        for (struct slice rest = metadata->embedded;
             metadata_element_read(KEY_HASH, &rest, element);) {
            if (slice_equal(element->name, name)) return OK;
        }
        return ERR_NOT_FOUND;
    }
    enum err err = long_name_is_reference(name) ? ERR_NOT_FOUND : get_newest(source, name, element);
    if (err != ERR_NOT_FOUND || (metadata->flags & METADATA_LONG_NAMES) == 0) return err;
    CHECK(crypto_generichash_blake2b(reference + LONG_NAME_MAGIC_SIZE,
                                     sizeof reference - LONG_NAME_MAGIC_SIZE, name.data, name.size,
                                     NULL, 0) == 0);
    err = get_newest(source, slice_of(reference, sizeof reference), element);
    const uint64_t expiry_ms = element->expiry_ms;
    if (err == OK && !long_name_decode(element->value, element)) return ERR_CORRUPT;
    element->expiry_ms = expiry_ms;
    return err;
}
