/* fuzz_preamble.c - the first bytes of a peer connection name the same shard, however TCP divides them. */
#include "raft/preamble.h"
#include "storage/base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t expected[PREAMBLE_SIZE];
    const uint8_t shard = size >= PREAMBLE_SIZE ? data[PREAMBLE_SIZE - 1] : 0;
    if (shard != 0) preamble_encode(shard, expected);
    const bool is_valid = shard != 0 && memcmp(data, expected, sizeof expected) == 0;
    for (size_t step = 1; step <= PREAMBLE_SIZE + 1; step++) {
        struct preamble preamble = {0};
        struct slice bytes = {0};
        enum err err = ERR_MORE;
        for (size_t at = 0; at < size && err == ERR_MORE; at += step) {
            CHECK(bytes.size == 0);
            bytes = slice_of(data + at, size - at < step ? size - at : step);
            err = preamble_read(&preamble, &bytes);
        }
        CHECK((err == OK) == is_valid);
        if (err == ERR_NOT_FOUND) CHECK(bytes.data == data);
        if (err == OK) CHECK(bytes.data == data + PREAMBLE_SIZE);
        if (err == OK) CHECK(preamble.shard == shard);
    }
    return 0;
}
