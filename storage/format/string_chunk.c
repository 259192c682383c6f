#include "storage/format/string_chunk.h"

bool string_chunk_metadata(struct slice value, struct metadata *metadata)
{
    return string_chunk_metadata_of(KEY_CHUNKED_STRING, value, metadata);
}

bool string_chunk_metadata_of(enum key_type type, struct slice value, struct metadata *metadata)
{
    const uint64_t size = type == KEY_BLOOM ? KEY_BLOOM_METADATA_SIZE : METADATA_SUBKEYS_SIZE;
    const uint8_t optional = METADATA_FRESH | METADATA_UNTOLD;
    if (value.size != size || !metadata_decode(value, metadata)) return false;
    return (metadata->flags & ~optional) == METADATA_SUBKEYS &&
           element_id_is_none(&metadata->delta) && metadata->string_size > 0 &&
           metadata->string_size <= STRING_SIZE_MAX + STRING_OVERHANG_SIZE &&
           metadata->chunk_size > 0 && metadata->chunk_size <= STRING_CHUNK_SIZE_MAX;
}

struct slice string_chunk_key(uint8_t key[STRING_CHUNK_KEY_SIZE], const struct element_id *id,
                              uint64_t number)
{
    memcpy(key, id->bytes, ELEMENT_ID_SIZE);
    key[ELEMENT_ID_SIZE] = ELEMENT_POSITION;
    put_u64(key + ELEMENT_PREFIX_SIZE, __builtin_bswap64(number));
    return slice_of(key, STRING_CHUNK_KEY_SIZE);
}

bool string_chunk_offset(const struct metadata *metadata, struct slice key, uint64_t value_size,
                         uint64_t *offset)
{
    if (key.size != STRING_CHUNK_KEY_SIZE || key.data[ELEMENT_ID_SIZE] != ELEMENT_POSITION ||
        memcmp(key.data, metadata->id.bytes, ELEMENT_ID_SIZE) != 0)
        return false;
    const uint64_t number = element_number(key.data + ELEMENT_PREFIX_SIZE);
    if (number >= metadata->string_size || value_size > metadata->chunk_size) return false;
    *offset = number * metadata->chunk_size;
    return *offset < metadata->string_size && value_size <= metadata->string_size - *offset;
}
