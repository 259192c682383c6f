/* fuzz_anchor.c - any bytes as the anchor of a collection, and as the key of an element: what is read of an anchor is
 * written the same, and a name lies within its key. */
#include "storage/base/check.h"
#include "storage/format/long_name.h"
#include "storage/format/metadata.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void try_metadata(enum key_type type, struct slice bytes)
{
    struct metadata metadata;
    struct element element;
    struct buf again = {0};
    if (!metadata_decode(bytes, &metadata)) return;
    metadata_encode(&metadata, &again);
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

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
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
