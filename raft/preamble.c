#include "raft/preamble.h"

#include "storage/base/check.h"

static const uint8_t magic[PREAMBLE_SIZE - 1] = {0xF5, 'K', 'S'};

void preamble_encode(uint8_t shard, uint8_t bytes[PREAMBLE_SIZE])
{
    CHECK(shard != 0);
    memcpy(bytes, magic, sizeof magic);
    bytes[sizeof magic] = shard;
}

enum err preamble_read(struct preamble *preamble, struct slice *bytes)
{
    CHECK(preamble->size < PREAMBLE_SIZE);
    const uint64_t missing = sizeof magic - preamble->size;
    const uint64_t size = bytes->size < missing ? bytes->size : missing;
    if (bytes->size == 0) return ERR_MORE;
    if (memcmp(bytes->data, magic + preamble->size, size) != 0)
        return preamble->size == 0 ? ERR_NOT_FOUND : ERR_CORRUPT;
    const bool is_complete = bytes->size > size;
    const uint64_t consumed = size + is_complete;
    if (is_complete) preamble->shard = bytes->data[size];
    preamble->size = (uint8_t)(preamble->size + consumed);
    *bytes = slice_of(bytes->data + consumed, bytes->size - consumed);
    if (!is_complete) return ERR_MORE;
    return preamble->shard != 0 ? OK : ERR_CORRUPT;
}
