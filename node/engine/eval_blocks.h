/* eval_blocks.h - finds and reads blocks (storage/format/keyed_block.h) for a command.
 *
 * Nothing here pauses. A read fails as eval_value() does, and its result is borrowed until the next read of a block. */
#ifndef KV_ENGINE_EVAL_BLOCKS_H
#define KV_ENGINE_EVAL_BLOCKS_H

#include "node/engine/batch/block_cache.h"
#include "node/engine/eval.h"
#include "node/engine/order.h"
#include "storage/format/keyed_block.h"

#define EVAL_BLOCKS_PREFETCH_COUNT 16u /* For a read in order. */

/* The keyed blocks of one section of a collection. Valid until the command adds an effect. */
struct eval_blocks {
    struct eval *eval;
    const struct element_id *id;
    uint16_t space;
    uint8_t section; /* Of the loose subkeys. */
    bool is_applied; /* No change of the collection is in flight, or the command ignores those. */
};

/* block_cache_add() with the limit of @shard. */
const struct block_cache_slot *eval_blocks_cache(struct shard *shard, struct slice subkey,
                                                 uint64_t revision, struct slice value);
/* Reads the block @item of either kind, which is stored at @subkey, through the cache. */
const struct block_cache_slot *eval_blocks_read(struct eval *eval, struct slice subkey,
                                                struct item *item);
/* Call after a read that has to wait. Requests up to @count of the @blocks too, from @rank on. */
void eval_blocks_prefetch(struct eval *eval, uint16_t space, const struct order_range *blocks,
                          uint64_t rank, uint64_t count);

/* Whether the collection has the marker. */
bool eval_blocks_exist(const struct eval_blocks *blocks);
/* Finds the @key of the only block that may hold @name, which may borrow from @key. False: all blocks end before it. */
bool eval_blocks_seek(const struct eval_blocks *blocks, struct slice name,
                      struct keyed_block_key *key);
/* Reads the block at @key and its @mask, or returns NULL. Ignores a delta. */
const struct block *eval_blocks_load(const struct eval_blocks *blocks, struct keyed_block_key *key,
                                     struct keyed_block_mask *mask);

#endif
