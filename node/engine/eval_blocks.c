#include "node/engine/eval_blocks.h"

#include "node/engine/jobs/task_run.h"
#include "node/engine/view.h"
#include "node/runtime/context.h"
#include "node/runtime/counters.h"

#define CACHE_SIZE (32u * MIB)
#define CACHE_SHARE 64u /* Of the node's memory. */
#define PREFETCH_SIZE_MAX (2u * MIB)

static COLD void *fail(struct eval *eval)
{
    eval->waits = false;
    eval_error_broken(
        eval, "ERR a block of the value stored at this key is corrupt: restore or delete the key");
    return NULL;
}

const struct block_cache_slot *eval_blocks_cache(struct shard *shard, struct slice subkey,
                                                 uint64_t revision, struct slice value)
{
    const uint64_t share = config_usable_memory(shard->config) / CACHE_SHARE /
                           (shard->config->other_shard_count + 1);
    return block_cache_add(&shard->block_cache, subkey, revision, value,
                           share < CACHE_SIZE ? share : CACHE_SIZE);
}

const struct block_cache_slot *eval_blocks_read(struct eval *eval, struct slice subkey,
                                                struct item *item)
{
    struct shard *shard = eval->shard;
    if (!item->exists) return fail(eval);
    const struct block_cache_slot *slot = block_cache_find(&shard->block_cache, item->revision);
    if (slot != NULL) return slot;

    /* The rest of a block is not part of the reply, so it does not count toward output-limit. */
    const uint64_t value_left = shard->work.value_left;
    struct slice value;
    if (!eval_any_value(eval, item, &value)) return NULL;
    shard->work.value_left = value_left;
    if (eval->task != NULL)
        eval->task->units -= (int64_t)(WORK_UNITS_PER_COLD_VALUE + value.size / 512);
    eval->core->stats.blocks_read++;

    slot = eval_blocks_cache(shard, subkey, item->revision, value);
    return slot != NULL ? slot : fail(eval);
}

void eval_blocks_prefetch(struct eval *eval, uint16_t space, const struct order_range *blocks,
                          uint64_t rank, uint64_t count)
{
    struct shard *shard = eval->shard;
    const uint64_t value_left = shard->work.value_left;
    for (uint64_t size = 0; count > 0 && rank < order_count(blocks) && size < PREFETCH_SIZE_MAX;
         count--) {
        const struct keydir_entry *entry = NULL;
        struct slice value = {0};
        if (!eval->waits || !eval_wants_more(eval)) break;
        order_list(blocks, rank++, 1, &entry);
        entry = view_entry(shard, space, keydir_entry_key(entry));
        if (entry == NULL || block_cache_find(&shard->block_cache, entry->revision) != NULL)
            continue;
        size += eval_entry_try(eval, entry, &value) == OK ? value.size
                                                          : keydir_entry_value_size(entry);
    }
    shard->work.value_left = value_left;
}

static struct item find(const struct eval_blocks *blocks, struct slice key)
{
    return view_find(blocks->eval->shard, blocks->space, key, blocks->is_applied);
}

bool eval_blocks_exist(const struct eval_blocks *blocks)
{
    uint8_t marker[ELEMENT_PREFIX_SIZE] = {[ELEMENT_ID_SIZE] = ELEMENT_MASK};
    memcpy(marker, blocks->id->bytes, ELEMENT_ID_SIZE);
    return find(blocks, slice_of(marker, sizeof marker)).exists;
}

bool eval_blocks_seek(const struct eval_blocks *blocks, struct slice name,
                      struct keyed_block_key *key)
{
    struct shard *shard = blocks->eval->shard;
    const uint8_t section = keyed_block_mask_section(blocks->section);
    const struct slice probe = keyed_block_key_make(key, blocks->id->bytes, section, name);
    const struct keydir_entry *entry = NULL;
    if (blocks->is_applied && shard->snapshot == NULL) {
        struct keydir_cursor cursor;
        entry = keydir_seek(store_keydir(shard->store, blocks->space), probe, &cursor);
    } else {
        const struct order_range masks = order_range(shard, blocks->space, blocks->id, section,
                                                     blocks->is_applied);
        const uint64_t rank = order_rank(&masks, probe);
        if (rank < order_count(&masks)) order_list(&masks, rank, 1, &entry);
    }

    if (entry == NULL ||
        !slice_has_prefix(keydir_entry_key(entry), slice_of(probe.data, ELEMENT_PREFIX_SIZE)))
        return false;
    (void)keyed_block_key_copy(key, keydir_entry_key(entry), section);
    return true;
}

const struct block *eval_blocks_load(const struct eval_blocks *blocks, struct keyed_block_key *key,
                                     struct keyed_block_mask *mask)
{
    struct item item = find(blocks,
                            keyed_block_key_in(key, keyed_block_mask_section(blocks->section)));
    if (!item.has_value || !keyed_block_mask_decode(item.value, mask)) return fail(blocks->eval);

    const struct slice subkey = keyed_block_key_in(key, keyed_block_section(blocks->section));
    item = find(blocks, subkey);
    const struct block_cache_slot *slot = eval_blocks_read(blocks->eval, subkey, &item);
    if (slot == NULL) return NULL;
    return slot->block.key.count == mask->count ? &slot->block : fail(blocks->eval);
}
