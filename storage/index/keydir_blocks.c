#include "storage/index/keydir_blocks.h"

static bool is_block_section(uint8_t section)
{
    return section == ELEMENT_BLOCK || section == ELEMENT_NAME_BLOCK ||
           section == ELEMENT_SCORE_BLOCK || section == ELEMENT_POSITION_BLOCK;
}

static bool has_block_size(struct slice key)
{
    return key.size > ELEMENT_PREFIX_SIZE && key.size <= KEYED_BLOCK_KEY_SIZE_MAX;
}

/* The masks are in the section after that of their blocks. */
struct slice keydir_blocks_block_key(struct slice key, struct keyed_block_key *copy)
{
    if (!has_block_size(key)) return key;
    const uint8_t section = (uint8_t)(key.data[ELEMENT_ID_SIZE] - 1);
    return is_block_section(section) ? keyed_block_key_copy(copy, key, section) : key;
}

/* Sets only the counts of @mask. */
static bool decode_list_mask(struct slice key, struct slice value, struct keyed_block_mask *mask)
{
    struct block_key block;
    if (!block_key_decode(key, &block) || !block_mask_decode(value, &mask->removed)) return false;
    const uint32_t removed_count = block_mask_count(&mask->removed);
    mask->count = block.count;
    mask->live_count = (uint16_t)(block.count - removed_count);
    return removed_count <= block.count;
}

NOINLINE uint64_t keydir_blocks_removed_size(const struct keydir *keydir, struct slice key)
{
    if (!has_block_size(key) || !is_block_section(key.data[ELEMENT_ID_SIZE])) return 0;
    const uint8_t section = key.data[ELEMENT_ID_SIZE];
    struct keyed_block_key copy;
    const struct keydir_entry *block = keydir_find(keydir, key);
    const struct keydir_entry *mask_entry = keydir_find(
        keydir, keyed_block_key_copy(&copy, key, (uint8_t)(section + 1)));
    if (block == NULL || mask_entry == NULL) return 0;

    struct keyed_block_mask mask;
    const struct slice value = keydir_info(mask_entry).inline_value;
    const bool is_valid = section == ELEMENT_BLOCK ? decode_list_mask(key, value, &mask)
                                                   : keyed_block_mask_decode(value, &mask);
    if (!is_valid) return 0;
    return (uint64_t)block->value_size * (uint32_t)(mask.count - mask.live_count) / mask.count;
}
