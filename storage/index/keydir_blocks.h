/* keydir_blocks.h - the bytes that removed entries still take in blocks (block.h, keyed_block.h).
 *
 * The amount depends on two subkeys, the block and its mask, which may come and go in any order. A keydir does not
 * know its space, so it treats every key of that form alike. */
#ifndef KV_INDEX_KEYDIR_BLOCKS_H
#define KV_INDEX_KEYDIR_BLOCKS_H

#include "storage/format/keyed_block.h"
#include "storage/index/keydir.h"

/* A quick test, which also accepts some other keys. */
static inline bool keydir_blocks_may_pair(struct slice key)
{
    return key.size > ELEMENT_PREFIX_SIZE && key.data[ELEMENT_ID_SIZE] >= ELEMENT_BLOCK &&
           key.data[ELEMENT_ID_SIZE] <= ELEMENT_POSITION_MASK;
}

/* Returns the key of the block if @key is that of a mask, and otherwise @key. The result may borrow from @copy. */
struct slice keydir_blocks_block_key(struct slice key, struct keyed_block_key *copy);
/* Returns the removed entries' share of the block whose subkey is @key. 0 for any other key. */
uint64_t keydir_blocks_removed_size(const struct keydir *keydir, struct slice key);

#endif
