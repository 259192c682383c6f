/* fuzz_archive.c - any bytes as an archive's object: a name, a zero byte, and the contents. */
#include <stddef.h>

#include "client/kvctl/backup/archive_format.h"
#include "storage/base/hash.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void decode(const struct archive_object *object, struct slice bytes)
{
    struct archive_head head;
    struct archive_item item;
    struct buf payload = {0};
    struct buf encoded = {0};
    struct buf again = {0};
    uint64_t hashes[2] = {0};
    if (archive_format_decode(object, bytes, &payload, &hashes[0]) == OK) {
        struct archive_object same = *object;
        same.version = archive_format_version(bytes);
        archive_format_encode(&same, buf_slice(&payload), hashes[0], &encoded);
        CHECK(archive_format_decode(object, buf_slice(&encoded), &again, &hashes[1]) == OK);
        CHECK(slice_equal(buf_slice(&payload), buf_slice(&again)));
        CHECK(hashes[0] == hashes[1]);
        if (archive_format_decode_head(buf_slice(&payload), &head))
            CHECK(head.log.first_index <= head.log.index);
        struct reader reader = reader_of(buf_slice(&payload));
        while (object->kind == ARCHIVE_JOURNAL && reader.at != reader.end) {
            CHECK(archive_format_next_item(&reader, &item));
            if (item.object.kind == ARCHIVE_HEAD)
                CHECK(archive_format_decode_head(item.bytes, &head));
        }
    } else {
        CHECK(payload.size == 0);
    }
    buf_close(&payload);
    buf_close(&encoded);
    buf_close(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct archive_object object;
    struct buf copy = {0};
    char name[OBJECT_NAME_SIZE];
    const uint8_t *end = size > 0 ? memchr(data, 0, size) : NULL;
    if (end == NULL || !archive_format_parse_name((const char *)data, &object)) return 0;
    CHECK(strcmp(archive_format_name(&object, name), (const char *)data) == 0);
    const struct slice bytes = slice_of(end + 1, size - strlen(name) - 1);
    decode(&object, bytes);
    /* With a correct checksum, the decompressor and the payload's parsers are reached. */
    if (bytes.size >= ARCHIVE_HEADER_SIZE) {
        buf_append(&copy, bytes.data, bytes.size);
        put_u64(copy.data + 8,
                hash64_seeded(copy.data + 16, copy.size - 16, hash64(name, strlen(name))));
        decode(&object, buf_slice(&copy));
    }
    for (object.version = 1; object.version <= ARCHIVE_VERSION; object.version += 2) {
        archive_format_encode(&object, bytes, 0, &copy);
        decode(&object, buf_slice(&copy));
    }
    buf_close(&copy);
    return 0;
}
