#include "client/kvctl/copy/dataset_bloom.h"

#include "storage/format/string_chunk.h"

bool dataset_bloom_read(const struct dataset_collection *filter, uint64_t offset, uint8_t *out,
                        uint64_t size)
{
    const uint64_t chunk_size = filter->metadata.chunk_size;
    const uint64_t end = offset + size;
    bool has_data = false;
    memset(out, 0, size);
    for (uint64_t number = offset / chunk_size; number * chunk_size < end; number++) {
        uint8_t key[STRING_CHUNK_KEY_SIZE];
        struct dataset_item item;
        struct rdb_extent chunk;
        if (!dataset_find(filter->dataset, space_of_elements(filter->database),
                          string_chunk_key(key, &filter->metadata.id, number), &item) ||
            !dataset_chunk(filter, &item, &chunk))
            continue;
        const uint64_t from = chunk.offset > offset ? chunk.offset : offset;
        const uint64_t to = chunk.offset + chunk.bytes.size < end ? chunk.offset + chunk.bytes.size
                                                                  : end;
        if (from >= to) continue;
        memcpy(out + (from - offset), chunk.bytes.data + (from - chunk.offset), to - from);
        has_data = true;
    }
    return has_data;
}

bool dataset_bloom_parameters(const struct dataset_collection *filter, struct bloom *bloom)
{
    uint8_t bytes[BLOOM_BITS_OFFSET];
    (void)dataset_bloom_read(filter, 0, bytes, BLOOM_HEAD_SIZE); /* Zeros are invalid. */
    const uint64_t size = bloom_encoded_size(bytes);
    return dataset_bloom_read(filter, 0, bytes, size) &&
           bloom_decode(bloom, slice_of(bytes, size), filter->metadata.added_count,
                        filter->metadata.string_size);
}
