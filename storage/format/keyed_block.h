/* keyed_block.h - the blocks (block.h) of hashes, sets, sorted sets and chunked strings. Requires cluster version 9.
 *
 * A keyed block holds subkeys of the section NAME, SCORE or POSITION (element.h) that have no expiry. An entry's name
 * is the rest of its subkey after the section, and its value is that of the subkey. As in a list, a block never
 * changes, an entry is either loose or live in one block, and the marker exists if any block does. These types are
 * written at random places, so the keys have no running counts, and any block can be replaced on its own.
 *
 *   section   rest of the key   value
 *   x_BLOCK   last name         u16 count; a u8 size for each name; a u16 size for each value; each name with its value
 *   x_MASK    last name         32 bytes: a bit for each removed entry; u16 count; u16 count of live entries;
 *                               u16 share of the block's bytes that the removed entries take
 *
 * Every block has a mask, so the index alone gives the number of entries. A name can only be in the first block whose
 * last name is not below it. */
#ifndef KV_FORMAT_KEYED_BLOCK_H
#define KV_FORMAT_KEYED_BLOCK_H

#include <stddef.h>

#include "storage/format/block.h"
#include "storage/format/effect.h"

#define KEYED_BLOCK_NAME_SIZE_MAX 192u /* A subkey with a longer name stays loose. */
#define KEYED_BLOCK_KEY_SIZE_MAX (ELEMENT_PREFIX_SIZE + KEYED_BLOCK_NAME_SIZE_MAX)
/* A larger stored field or member stays loose, so that a read of its neighbour does not have to load it. */
#define KEYED_BLOCK_FIELD_SIZE_MAX 2048u
#define KEYED_BLOCK_SHARES 65535u
/* The flags of a delete whose subkey or block only moves into a block. */
#define KEYED_BLOCK_MOVE_FLAGS EFFECT_FLAGS_OF(KEY_NEWER_SUBKEY)

/* The value of a mask. */
struct keyed_block_mask {
    struct block_mask removed;
    uint16_t count, live_count;
    uint16_t removed_share; /* Of KEYED_BLOCK_SHARES. */
};

/* A copy of a subkey. A long one is truncated, which does not change its order among the entries of blocks. */
struct keyed_block_key {
    uint32_t size;
    uint8_t bytes[KEYED_BLOCK_KEY_SIZE_MAX + 2];
};

/* ---- sections -------------------------------------------------------------------------------- */

/* @type is a collection. */
static inline bool keyed_block_is_type(enum key_type type)
{
    return type != KEY_LIST && type != KEY_STREAM;
}
/* The sections with blocks are this one to element_section_of(@type). */
static inline uint8_t keyed_block_first_section(enum key_type type)
{
    return type == KEY_ZSET ? ELEMENT_NAME : element_section_of(type);
}
/* The sections of the blocks and the masks for the @loose section. */
static inline uint8_t keyed_block_section(uint8_t loose)
{
    return (uint8_t)(ELEMENT_NAME_BLOCK + 2 * (loose - ELEMENT_NAME));
}
static inline uint8_t keyed_block_mask_section(uint8_t loose)
{
    return (uint8_t)(keyed_block_section(loose) + 1);
}
/* Whether @section holds keyed blocks or their masks. */
static inline bool keyed_block_is_section(uint8_t section)
{
    return section >= ELEMENT_NAME_BLOCK && section <= ELEMENT_POSITION_MASK;
}

/* ---- keys ------------------------------------------------------------------------------------ */

static inline struct slice keyed_block_name(struct slice subkey)
{
    return slice_of(subkey.data + ELEMENT_PREFIX_SIZE, subkey.size - ELEMENT_PREFIX_SIZE);
}
/* Whether a block could hold @key, which is any key of an element space. */
bool keyed_block_may_hold(struct slice key);
/* Whether @effect, in an element space, deletes something that a new block holds. */
static inline bool keyed_block_is_move(const struct effect *effect)
{
    return effect->kind == EFFECT_DELETE && effect_type(effect) == KEY_NEWER_SUBKEY;
}
/* The results of these three borrow from @key. */
struct slice keyed_block_key_make(struct keyed_block_key *key, const uint8_t *id, uint8_t section,
                                  struct slice name);
static inline struct slice keyed_block_key_copy(struct keyed_block_key *key, struct slice subkey,
                                                uint8_t section)
{
    return keyed_block_key_make(key, subkey.data, section, keyed_block_name(subkey));
}
static inline struct slice keyed_block_key_in(struct keyed_block_key *key, uint8_t section)
{
    key->bytes[ELEMENT_ID_SIZE] = section;
    return slice_of(key->bytes, key->size);
}
/* Like keyed_block_key_in(), for the immediate successor of @key. */
static inline struct slice keyed_block_key_after(struct keyed_block_key *key, uint8_t section)
{
    key->bytes[key->size] = 0;
    return slice_of(keyed_block_key_in(key, section).data, key->size + 1);
}

/* ---- values ---------------------------------------------------------------------------------- */

bool keyed_block_mask_decode(struct slice value, struct keyed_block_mask *mask);
/* The share of its block's bytes that the entry @at takes. */
uint16_t keyed_block_share(const struct block *block, uint32_t at);
/* Removes the live entry @at, which has that @share. */
void keyed_block_mask_remove(struct keyed_block_mask *mask, uint32_t at, uint16_t share);
/* The live entries according to the mask @value, which is not validated. */
static inline uint32_t keyed_block_live_count(struct slice value)
{
    return value.size == sizeof(struct keyed_block_mask)
               ? get_u16(value.data + offsetof(struct keyed_block_mask, live_count))
               : 0;
}
/* Appends the value of a block to @out. The @entries are in ascending order. */
void keyed_block_encode(const struct element *entries, uint32_t count, struct buf *out);
/* Like block_decode(), for a block of either kind that is stored at @subkey. */
bool keyed_block_decode(struct block *block, struct slice subkey, struct slice value);

#endif
