/* fuzz_anchor.c - any bytes as the anchor of a collection, and as the key of an element: what is read of an anchor is
 * written the same, and a name lies within its key. */
#include "storage/base/check.h"
#include "storage/format/flat.h"
#include "storage/format/long_name.h"
#include "storage/format/metadata.h"
#include "storage/format/string_chunk.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Appends the part of @body before the elements to @again. */
static void try_flat(enum key_type type, struct slice body, struct buf *again)
{
    struct flat flat;
    CHECK(flat_decode(body, &flat));
    for (uint64_t rank = 0; rank < flat.count; rank++) {
        struct element element, found;
        uint64_t at = 0;
        if (!flat_at(&flat, type, rank, &element)) continue;
        if (!flat_find(&flat, type, element.name, &at) || at == flat.count) continue;
        CHECK(flat_at(&flat, type, at, &found));
        CHECK(slice_equal(found.name, element.name));
    }
    buf_append(again, body.data, body.size - flat.elements.size);
}

static void try_metadata(enum key_type type, struct slice bytes)
{
    struct metadata metadata;
    struct element element;
    struct buf again = {0};
    if (!metadata_decode(bytes, &metadata)) return;
    metadata_encode(&metadata, &again);
    if (metadata.flags == METADATA_FLAT) try_flat(type, metadata_flat_body(bytes), &again);
    while (metadata_element_read(type, &metadata.embedded, &element))
        metadata_element_encode(type, &element, &again);
    CHECK(again.size <= bytes.size);
    CHECK(memcmp(again.data, bytes.data, again.size) == 0);
    buf_close(&again);
}

static void try_name_record(struct slice bytes)
{
    struct element first;
    struct element second;
    struct buf again = {0};
    if (!long_name_decode(bytes, &first)) return;
    CHECK(long_name_decode(long_name_encode(&again, first.name, &first.value), &second));
    CHECK(again.size <= bytes.size);
    CHECK(slice_equal(first.name, second.name) && slice_equal(first.value, second.value));
    buf_close(&again);
}

/* The metadata of a string, the number of a chunk, and its value. */
static void try_chunk(struct slice bytes)
{
    struct reader in = reader_of(bytes);
    struct metadata metadata;
    uint8_t key[STRING_CHUNK_KEY_SIZE];
    uint64_t offset = 0;
    if (!string_chunk_metadata(reader_bytes(&in, METADATA_SUBKEYS_SIZE), &metadata)) return;
    const uint64_t number = reader_u64(&in);
    const uint64_t size = (uint64_t)(in.end - in.at);
    if (!string_chunk_offset(&metadata, string_chunk_key(key, &metadata.id, number), size, &offset))
        return;
    CHECK(offset / metadata.chunk_size == number);
    CHECK(offset + size <= metadata.string_size);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    try_chunk(slice_of(data, size));
    for (enum key_type type = KEY_LIST; key_type_is_collection(type); type++) {
        struct element element;
        try_metadata(type, slice_of(data, size));
        if (!element_decode(type, slice_of(data, size), slice_of(data, size / 2), &element))
            continue;
        CHECK(element.name.size < size);
        if (element.name.data == data + LONG_NAME_HEADER_SIZE) continue; /* It is in the value. */
        CHECK(element.name.data + element.name.size == data + size);
    }
    try_name_record(slice_of(data, size));
    return 0;
}
