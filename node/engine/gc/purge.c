/* purge.c - see purge.h. Clients write to the sorted set meanwhile, so all reads include the effects in flight. */
#include "node/engine/gc/purge.h"

#include "node/engine/view.h"
#include "storage/base/limits.h"
#include "storage/format/long_name.h"

#define STEP_COUNT 256u
#define SORT_KEY_OFFSET (ELEMENT_PREFIX_SIZE + 8)

struct purge {
    struct shard *shard;
    uint16_t space;
    const struct element_id *id;
    struct buf
        keys; /* Pairs of sized keys. They are deleted last, because an effect invalidates all ranks. */
    uint64_t pairs_left;
};

static struct order_range range_of(const struct purge *purge, uint8_t section)
{
    return order_range(purge->shard, purge->space, purge->id, section, false);
}

/* Finds the NAME subkey of a long member by the hash at the end of @score_key. Empty if there is none. */
static struct slice find_reference(const struct purge *purge, struct slice score_key)
{
    struct buf *key = &purge->shard->gc.key;
    const struct order_range names = range_of(purge, ELEMENT_NAME);
    const uint32_t hash = get_u32(score_key.data + score_key.size - 4);
    (void)element_prefix(key, purge->id, ELEMENT_NAME);
    buf_u32(key, hash);
    for (uint64_t rank = order_rank(&names, buf_slice(key)); rank < order_count(&names); rank++) {
        const struct keydir_entry *entry = NULL;
        order_list(&names, rank, 1, &entry);
        const struct slice subkey = keydir_entry_key(entry);
        if (get_u32(subkey.data + ELEMENT_PREFIX_SIZE) != hash) break;
        const struct item item = view_find(purge->shard, purge->space, subkey, false);
        if (long_name_is_subkey(subkey) &&
            slice_equal(long_name_score_key(key, subkey, item.value), score_key))
            return subkey;
    }
    return (struct slice){0};
}

static struct slice name_key_of(const struct purge *purge, struct slice score_key)
{
    struct shard *shard = purge->shard;
    const struct slice name = slice_of(score_key.data + SORT_KEY_OFFSET,
                                       score_key.size - SORT_KEY_OFFSET);
    if (name.size == LONG_NAME_SORT_KEY_SIZE) {
        const struct item item = view_find(shard, purge->space, score_key, false);
        if (!item.has_value || item.value.size > 0) return find_reference(purge, score_key);
    }
    return element_key_name(&shard->gc.key, purge->id, shard->storage_id, name);
}

/* False if the slice is full. */
static bool add_pair(struct purge *purge, struct slice first, struct slice second)
{
    if (purge->pairs_left == 0 || purge->keys.size >= BATCH_SIZE_SOFT / 2) return false;
    purge->pairs_left--;
    buf_sized(&purge->keys, first);
    buf_sized(&purge->keys, second);
    return true;
}

static bool add_tombstone(struct purge *purge, struct slice low, struct slice high)
{
    const struct keydir_entry *entries[STEP_COUNT];
    struct buf *key = &purge->shard->gc.key;
    const struct order_range members = range_of(purge, ELEMENT_SCORE);
    const uint64_t first = order_rank(&members, element_key_in(key, low, ELEMENT_SCORE));
    const uint64_t end = order_rank(&members, element_key_in(key, high, ELEMENT_SCORE));
    for (uint64_t rank = first; rank < end; rank += STEP_COUNT) {
        const uint32_t count = end - rank < STEP_COUNT ? (uint32_t)(end - rank) : STEP_COUNT;
        order_list(&members, rank, count, entries);
        for (uint32_t i = 0; i < count; i++) {
            const struct slice member = keydir_entry_key(entries[i]);
            if (!add_pair(purge, member, name_key_of(purge, member))) return false;
        }
    }
    return add_pair(purge, low, high);
}

static bool add_tombstones(struct purge *purge)
{
    const struct keydir_entry *pair[2];
    const struct order_range bounds = range_of(purge, ELEMENT_BOUND);
    for (uint64_t rank = 0; rank + 2 <= order_count(&bounds); rank += 2) {
        order_list(&bounds, rank, 2, pair);
        if (!add_tombstone(purge, keydir_entry_key(pair[0]), keydir_entry_key(pair[1])))
            return false;
    }
    return true;
}

static void delete_subkey(const struct purge *purge, struct slice key, uint8_t flags)
{
    if (key.size == 0) return;
    view_change(
        purge->shard,
        (struct effect){.kind = EFFECT_DELETE, .flags = flags, .space = purge->space, .key = key});
}

bool purge_some(struct shard *shard, uint16_t space, const struct element_id *id,
                uint32_t effect_count)
{
    struct purge purge = {
        .shard = shard, .space = space, .id = id, .pairs_left = effect_count / 2 + 1};
    /* The subkeys of a deleted set are all collected anyway. */
    const struct item garbage = view_find(
        shard, space, element_key_gc_task(&shard->gc.key, ELEMENT_GARBAGE, id), false);
    const bool is_complete = garbage.exists || garbage.flight != 0 || add_tombstones(&purge);
    /* Each pair is joined, so that a point-in-time restore never ends within it. */
    for (struct reader keys = reader_of(buf_slice(&purge.keys)); keys.at != keys.end;) {
        delete_subkey(&purge, reader_sized(&keys), 0);
        delete_subkey(&purge, reader_sized(&keys), EFFECT_FLAG_JOINED);
    }
    if (is_complete)
        delete_subkey(&purge, element_key_gc_task(&shard->gc.key, ELEMENT_PURGE, id), 0);
    buf_close(&purge.keys);
    return is_complete;
}
