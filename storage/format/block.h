/* block.h - blocks: runs of list or stream entries that share one subkey (element.h).
 *
 * A block never changes. Removing an entry sets a bit in the block's mask, and removing the last one deletes both. An
 * entry is either live in one block, or loose: a subkey of its own. Blocks do not overlap, but loose entries may lie
 * anywhere. A name is a list position of 8 bytes or a stream id.
 *
 *   section  rest of the key                                         value
 *   BLOCK    last name, first name, u16 count, u32 serial, u64 base  all names; a u16 size for each; all values
 *   MASK     as the block's                                          32 bytes: a bit for each removed entry
 *   MASK     none: the marker, which exists if any block does        none; its type is KEY_NEWER_SUBKEY
 *
 * The numbers are little-endian and wrap around. A block is added only before the first or after the last one. From
 * each block to the next, the serial then grows by 1 and the base by the count. The keys of two blocks thus give the
 * number of entries between them, unless the serials show that a block there has been deleted. */
#ifndef KV_FORMAT_BLOCK_H
#define KV_FORMAT_BLOCK_H

#include "storage/format/element.h"

#define BLOCK_COUNT_MAX 256u
#define BLOCK_VALUE_SIZE_MAX 8192u /* A larger entry stays loose. */

struct block_key {
    uint8_t last[STREAM_ID_SIZE], first[STREAM_ID_SIZE];
    uint16_t name_size, count;
    uint32_t serial;
    uint64_t base;
};

struct block_mask {
    uint8_t bits[BLOCK_COUNT_MAX / 8];
};

/* A decoded block. Zero-initialized. A keyed block (keyed_block.h) has only a count in its key, and its offsets are
 * those of the names. */
struct block {
    struct block_key key;
    struct buf bytes;
    uint32_t offsets[BLOCK_COUNT_MAX + 1]; /* Of the values in `bytes`. */
};

/* ---- keys ------------------------------------------------------------------------------------ */

static inline uint16_t block_name_size(enum key_type type)
{
    return type == KEY_STREAM ? STREAM_ID_SIZE : 8;
}
static inline struct slice block_first(const struct block_key *key)
{
    return slice_of(key->first, key->name_size);
}
static inline struct slice block_last(const struct block_key *key)
{
    return slice_of(key->last, key->name_size);
}
/* Whether @name lies between the first and the last name. */
bool block_covers(const struct block_key *key, struct slice name);
/* Builds the subkey of a block or its mask in @out. */
struct slice block_key_encode(struct buf *out, const struct element_id *id, uint8_t section,
                              const struct block_key *key);
/* False if @subkey is not that of a block or mask. */
bool block_key_decode(struct slice subkey, struct block_key *key);
/* Builds a subkey that sorts right before the first block whose last name is @name or higher. */
struct slice block_key_probe(struct buf *out, const struct element_id *id, enum key_type type,
                             struct slice name);

/* ---- masks ----------------------------------------------------------------------------------- */

static inline bool block_mask_has(const struct block_mask *mask, uint32_t at)
{
    return (mask->bits[at / 8] >> at % 8 & 1) != 0;
}
static inline void block_mask_set(struct block_mask *mask, uint32_t at)
{
    mask->bits[at / 8] |= (uint8_t)(1u << at % 8);
}
uint32_t block_mask_count(const struct block_mask *mask);
bool block_mask_decode(struct slice value, struct block_mask *mask);

/* ---- contents -------------------------------------------------------------------------------- */

/* Appends the value of a block to @out. @entries are key->count entries in ascending order. */
void block_encode(const struct block_key *key, const struct element *entries, struct buf *out);
/* Copies @value. False if it is malformed or does not match @key; @block then has no entries. */
bool block_decode(struct block *block, const struct block_key *key, struct slice value);
void block_close(struct block *block);
/* The result borrows from @block. */
static inline struct element block_entry(const struct block *block, uint32_t at)
{
    const uint64_t size = block->key.name_size;
    if (size == 0) {
        const uint8_t *name = block->bytes.data + block->offsets[at];
        const uint32_t name_size = block->bytes.data[2 + at];
        return (struct element){
            .name = slice_of(name, name_size),
            .value = slice_of(name + name_size,
                              block->offsets[at + 1] - block->offsets[at] - name_size)};
    }
    return (struct element){.name = slice_of(block->bytes.data + at * size, size),
                            .value = slice_of(block->bytes.data + block->offsets[at],
                                              block->offsets[at + 1] - block->offsets[at])};
}
/* The number of entries before @name, including removed ones. */
uint32_t block_rank(const struct block *block, struct slice name);
/* Whether @name is in @block and not in @mask. *@at receives its rank. */
bool block_find(const struct block *block, const struct block_mask *mask, struct slice name,
                uint32_t *at);

#endif
