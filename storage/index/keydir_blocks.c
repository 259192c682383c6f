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

/* The mask of a list or stream has no share, so its entries are taken to be of equal size. */
static uint64_t list_removed_size(struct slice key, uint64_t size, struct slice mask_value)
{
    struct block_key block;
    struct block_mask mask;
    if (!block_key_decode(key, &block) || !block_mask_decode(mask_value, &mask)) return 0;
    const uint32_t removed_count = block_mask_count(&mask);
    return removed_count <= block.count ? size * removed_count / block.count : 0;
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
    if (section == ELEMENT_BLOCK)
        return list_removed_size(key, keydir_entry_value_size(block), value);
    if (!keyed_block_mask_decode(value, &mask)) return 0;
    return (uint64_t)keydir_entry_value_size(block) * mask.removed_share / KEYED_BLOCK_SHARES;
}
