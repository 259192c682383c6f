#include "storage/format/long_name.h"

#include "storage/base/limits.h"

#define REMOVED UINT32_MAX
#define RECORD_SIZE_MIN (VALUE_INLINE_MAX + 1)

struct slice long_name_encode(struct buf *record, struct slice name, const struct slice *value)
{
    record->size = 0;
    buf_u32(record, (uint32_t)name.size);
    buf_u32(record, value != NULL ? (uint32_t)value->size : REMOVED);
    buf_append(record, name.data, name.size);
    if (value != NULL) buf_append(record, value->data, value->size);
    while (record->size < RECORD_SIZE_MIN) buf_u8(record, 0);
    return buf_slice(record);
}

bool long_name_decode(struct slice record, struct element *element)
{
    if (record.size < RECORD_SIZE_MIN) return false;
    const uint64_t name_size = get_u32(record.data);
    const uint64_t value_size = get_u32(record.data + 4) == REMOVED ? 0 : get_u32(record.data + 4);
    if (LONG_NAME_HEADER_SIZE + name_size + value_size > record.size) return false;
    element->name = slice_of(record.data + LONG_NAME_HEADER_SIZE, name_size);
    element->value = slice_of(element->name.data + name_size, value_size);
    return true;
}

bool long_name_is_removal(struct slice key, struct slice value)
{
    return long_name_is_subkey(key) && value.size >= RECORD_SIZE_MIN &&
           get_u32(value.data + 4) == REMOVED;
}

struct slice long_name_score_key(struct buf *key, struct slice subkey, struct slice locator)
{
    const struct element_id id = element_id_at(subkey.data);
    const uint32_t hash = get_u32(subkey.data + ELEMENT_PREFIX_SIZE);
    double score = 0;
    if (locator.size != LONG_NAME_LOCATOR_SIZE) return (struct slice){0};
    memcpy(&score, locator.data, sizeof score);
    (void)element_key(key, &id, ELEMENT_SCORE, element_score_order(score),
                      slice_of(locator.data + sizeof score, LONG_NAME_LABEL_SIZE));
    buf_u32(key, hash);
    return buf_slice(key);
}
