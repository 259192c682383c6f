/* fuzz_block.c - the input is a size byte, a block's subkey and its value. Whatever decodes must encode to the same
 * bytes, and each entry must be found at its rank. */
#include "storage/base/check.h"
#include "storage/format/keyed_block.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_block(const struct block *block, struct slice value)
{
    struct element entries[BLOCK_COUNT_MAX];
    struct block_mask mask = {0};
    struct buf again = {0};
    for (uint32_t i = 0, at = 0; i < block->key.count; i++) {
        entries[i] = block_entry(block, i);
        if (block->key.name_size != 0) CHECK(block_covers(&block->key, entries[i].name));
        CHECK(block_find(block, &mask, entries[i].name, &at));
        CHECK(at == i);
        block_mask_set(&mask, at);
        CHECK(!block_find(block, &mask, entries[i].name, &at));
    }
    CHECK(block_mask_count(&mask) == block->key.count);
    if (block->key.name_size != 0) {
        block_encode(&block->key, entries, &again);
    } else {
        keyed_block_encode(entries, block->key.count, &again);
    }
    CHECK(slice_equal(buf_slice(&again), value));
    buf_close(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct block_key key;
    struct block block = {0};
    struct buf again = {0};
    if (size == 0 || data[0] >= size) return 0;
    const struct slice subkey = slice_of(data + 1, data[0]);
    const struct slice value = slice_of(subkey.data + subkey.size, size - 1 - subkey.size);
    struct keyed_block_mask mask;
    if (keyed_block_mask_decode(value, &mask))
        CHECK(keyed_block_live_count(value) == mask.live_count);
    if (subkey.size >= ELEMENT_PREFIX_SIZE && keyed_block_decode(&block, subkey, value))
        check_block(&block, value);
    block_close(&block);

    if (!block_key_decode(subkey, &key)) return 0;
    const struct element_id id = element_id_at(subkey.data);
    CHECK(slice_equal(block_key_encode(&again, &id, subkey.data[ELEMENT_ID_SIZE], &key), subkey));
    if (block_decode(&block, &key, value)) check_block(&block, value);
    block_close(&block);
    buf_close(&again);
    return 0;
}
