/* purge.c - see purge.h. Clients write to the sorted set meanwhile, so all reads include the effects in flight.
 *
 * Both subkeys of a member disappear together, whether they are loose or in keyed blocks. A slice writes each mask
 * once, however many of its members it removes. A slice that lacks a block only requests all that it needs. */
#include "node/engine/gc/purge.h"

#include "node/engine/eval_blocks.h"
#include "node/engine/gc/block_writer.h"
#include "node/engine/view.h"
#include "storage/base/limits.h"
#include "storage/format/long_name.h"

#define STEP_COUNT 256u
#define STORED_SIZE_MAX (4u * MIB) /* More than any block. */
#define SORT_KEY_OFFSET (ELEMENT_PREFIX_SIZE + 8)

struct purge {
    struct shard *shard;
    uint16_t space;
    const struct element_id *id;
    /* Pairs of sized keys. They are deleted last, because an effect invalidates all ranks. */
    struct buf keys;
    int64_t pairs_left;

    struct keydir *masks; /* The new values of the changed masks; NULL: the set has no blocks. */
    bool lacks_block;     /* A block is being read or repaired. The slice has no effects. */
    bool has_failed;      /* A read has failed, and the next slice must repeat it. */
    struct block scores;  /* A copy, because reading the blocks of the names may evict it. */
    struct buf value;
};

/* An entry of a block. */
struct entry_place {
    const struct keydir_entry *mask_entry; /* Only its key is valid. NULL: there is no entry. */
    uint32_t at;
    uint16_t share; /* keyed_block_share() */
};

static struct order_range range_of(const struct purge *purge, uint8_t section)
{
    return order_range(purge->shard, purge->space, purge->id, section, false);
}

/* ---- blocks ---------------------------------------------------------------------------------- */

/* Includes the changes of this slice. A malformed mask has no entries. */
static struct keyed_block_mask mask_at(const struct purge *purge, struct slice key)
{
    struct keyed_block_mask mask = {0};
    const struct keydir_entry *changed = keydir_find(purge->masks, key);
    if (changed != NULL) {
        const struct keydir_info info = keydir_info(changed);
        CHECK(info.is_inline);
        memcpy(&mask, info.inline_value.data, sizeof mask);
    } else if (!keyed_block_mask_decode(view_find(purge->shard, purge->space, key, false).value,
                                        &mask)) {
        mask.count = 0;
    }
    return mask;
}

/* Reads the block of the mask @mask_key into @own, or else into the cache. NULL: see purge.lacks_block, or the block
 * is lost or malformed. The purge passes such a block, because a repair of the collection waits for the purge. */
static const struct block *read_block(struct purge *purge, struct slice mask_key, struct block *own)
{
    struct shard *shard = purge->shard;
    struct keyed_block_key copy;
    const struct slice key = keyed_block_key_copy(&copy, mask_key,
                                                  (uint8_t)(mask_key.data[ELEMENT_ID_SIZE] - 1));
    const struct item item = view_find(shard, purge->space, key, false);
    if (!item.exists) return NULL;

    const struct block_cache_slot *slot = block_cache_find(&shard->block_cache, item.revision);
    if (slot == NULL) {
        purge->value.size = 0;
        const enum err err = item.entry == NULL
                                 ? ERR_AGAIN
                                 : block_writer_read(shard, &shard->gc.purge_fetch, item.entry,
                                                     STORED_SIZE_MAX, &purge->value);
        purge->lacks_block |= err != OK && err != ERR_TOO_BIG;
        purge->has_failed |= err != OK && err != ERR_AGAIN;
        if (err != OK) return NULL;
        slot = eval_blocks_cache(shard, key, item.revision, buf_slice(&purge->value));
    }
    if (slot == NULL) return NULL;
    if (own == NULL) return &slot->block;
    return keyed_block_decode(own, key, buf_slice(&slot->block.bytes)) ? own : NULL;
}

static void mask_entry(struct purge *purge, struct entry_place place)
{
    if (place.mask_entry == NULL) return;
    const struct slice key = keydir_entry_key(place.mask_entry);
    struct keyed_block_mask mask = mask_at(purge, key);
    keyed_block_mask_remove(&mask, place.at, place.share);
    purge->pairs_left -= keydir_find(purge->masks, key) == NULL;
    keydir_put(purge->masks, key, slice_of(&mask, sizeof mask), 0, 0, 0, (struct place){0}, NULL);
}

/* ---- finding the NAME subkey of a member ------------------------------------------------------ */

/* Whether @subkey with the value @locator belongs to the long member at @score_key. */
static bool is_reference_to(const struct purge *purge, struct slice subkey, struct slice locator,
                            struct slice score_key)
{
    return long_name_is_subkey(subkey) &&
           slice_equal(long_name_score_key(&purge->shard->gc.key, subkey, locator), score_key);
}

/* Finds the loose NAME subkey of a long member by the hash at the end of @score_key. Empty if there is none. */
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
        if (is_reference_to(purge, subkey, item.value, score_key)) return subkey;
    }
    return (struct slice){0};
}

/* Finds the live entry @name, or with @score_key a long member whose hash is @name. *@found receives its subkey. */
static struct entry_place find_in_blocks(struct purge *purge, struct slice name,
                                         const struct slice *score_key,
                                         struct keyed_block_key *found)
{
    const uint8_t *id = purge->id->bytes;
    const struct order_range masks = range_of(purge, ELEMENT_NAME_MASK);
    uint64_t rank = order_rank(&masks, keyed_block_key_make(found, id, ELEMENT_NAME_MASK, name));
    for (struct entry_place place; rank < order_count(&masks); rank++) {
        order_list(&masks, rank, 1, &place.mask_entry);
        const struct keyed_block_mask mask = mask_at(purge, keydir_entry_key(place.mask_entry));
        const struct block *block = read_block(purge, keydir_entry_key(place.mask_entry), NULL);
        if (block == NULL || block->key.count != mask.count) break;

        for (place.at = block_rank(block, name); place.at < mask.count; place.at++) {
            const struct element entry = block_entry(block, place.at);
            if (!slice_has_prefix(entry.name, name)) return (struct entry_place){0};
            const struct slice subkey = keyed_block_key_make(found, id, ELEMENT_NAME, entry.name);
            place.share = keyed_block_share(block, place.at);
            if (!block_mask_has(&mask.removed, place.at) &&
                (score_key != NULL ? is_reference_to(purge, subkey, entry.value, *score_key)
                                   : entry.name.size == name.size))
                return place;
        }
    }
    return (struct entry_place){0};
}

/* ---- collecting the members of a slice -------------------------------------------------------- */

static bool is_full(const struct purge *purge)
{
    return purge->pairs_left <= 0 || purge->keys.size >= BATCH_SIZE_SOFT / 2;
}

static void add_pair(struct purge *purge, struct slice first, struct slice second)
{
    purge->pairs_left--;
    buf_sized(&purge->keys, first);
    buf_sized(&purge->keys, second);
}

/* Adds the member at @score_key, which is at @score_place unless it is loose. False: the slice ends before it. */
static bool add_member(struct purge *purge, struct slice score_key, struct entry_place score_place,
                       bool is_long)
{
    struct shard *shard = purge->shard;
    if (is_full(purge)) return false;
    const struct slice name = slice_of(score_key.data + SORT_KEY_OFFSET,
                                       score_key.size - SORT_KEY_OFFSET);
    struct slice name_key = is_long ? find_reference(purge, score_key)
                                    : element_key_name(&shard->gc.key, purge->id, shard->storage_id,
                                                       name);

    struct keyed_block_key found;
    struct entry_place name_place = {0};
    if (purge->masks != NULL &&
        (name_key.size == 0 || !view_find(shard, purge->space, name_key, false).exists)) {
        name_place = is_long ? find_in_blocks(purge, slice_of(name.data + LONG_NAME_LABEL_SIZE, 4),
                                              &score_key, &found)
                             : find_in_blocks(purge, keyed_block_name(name_key), NULL, &found);
        if (name_place.mask_entry != NULL) name_key = keyed_block_key_in(&found, ELEMENT_NAME);
    }

    add_pair(purge, score_place.mask_entry == NULL ? score_key : (struct slice){0}, name_key);
    mask_entry(purge, score_place);
    mask_entry(purge, name_place);
    return true;
}

static bool has_label_size(struct slice score_key)
{
    return score_key.size == SORT_KEY_OFFSET + LONG_NAME_SORT_KEY_SIZE;
}

/* This and the next two functions add the members between the bounds @low and @high. False if the slice is full. */
static bool add_loose(struct purge *purge, struct slice low, struct slice high)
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
            bool is_long = false;
            if (has_label_size(member)) {
                const struct item item = view_find(purge->shard, purge->space, member, false);
                if (!item.has_value || item.value.size > 0) is_long = true;
            }
            if (!add_member(purge, member, (struct entry_place){0}, is_long)) return false;
        }
    }
    return true;
}

static bool add_block(struct purge *purge, const struct keydir_entry *mask_entry, struct slice low,
                      struct slice high)
{
    const struct keyed_block_mask mask = mask_at(purge, keydir_entry_key(mask_entry));
    const struct block *block = read_block(purge, keydir_entry_key(mask_entry), &purge->scores);
    if (block == NULL || block->key.count != mask.count) {
        if (purge->lacks_block) purge->pairs_left -= mask.live_count;
        return !is_full(purge);
    }

    const uint32_t end = block_rank(block, keyed_block_name(high));
    for (uint32_t at = block_rank(block, keyed_block_name(low)); at < end; at++) {
        struct keyed_block_key key;
        const struct element entry = block_entry(block, at);
        const struct slice member = keyed_block_key_make(&key, purge->id->bytes, ELEMENT_SCORE,
                                                         entry.name);
        if (block_mask_has(&mask.removed, at) || member.size < SORT_KEY_OFFSET) continue;
        const struct entry_place place = {mask_entry, at, keyed_block_share(block, at)};
        if (!add_member(purge, member, place, has_label_size(member) && entry.value.size > 0))
            return false;
    }
    return true;
}

static bool add_packed(struct purge *purge, struct slice low, struct slice high)
{
    struct keyed_block_key key;
    const struct order_range masks = range_of(purge, ELEMENT_SCORE_MASK);
    const uint64_t first = order_rank(&masks, keyed_block_key_copy(&key, low, ELEMENT_SCORE_MASK));
    const uint64_t last = order_rank(&masks, keyed_block_key_copy(&key, high, ELEMENT_SCORE_MASK));
    for (uint64_t rank = first; rank <= last && rank < order_count(&masks); rank++) {
        const struct keydir_entry *mask_entry = NULL;
        order_list(&masks, rank, 1, &mask_entry);
        if (!add_block(purge, mask_entry, low, high)) return false;
    }
    return true;
}

/* False if some remain. */
static bool add_tombstones(struct purge *purge)
{
    const struct keydir_entry *pair[2];
    const struct order_range bounds = range_of(purge, ELEMENT_BOUND);
    for (uint64_t rank = 0; rank + 2 <= order_count(&bounds); rank += 2) {
        order_list(&bounds, rank, 2, pair);
        const struct slice low = keydir_entry_key(pair[0]);
        const struct slice high = keydir_entry_key(pair[1]);
        if (!add_loose(purge, low, high) ||
            (purge->masks != NULL && !add_packed(purge, low, high)) || is_full(purge))
            return false;
        add_pair(purge, low, high);
    }
    return true;
}

/* ---- effects --------------------------------------------------------------------------------- */

static void change(const struct purge *purge, uint8_t kind, struct slice key, struct slice value,
                   uint8_t flags)
{
    view_change(
        purge->shard,
        (struct effect){
            .kind = kind, .flags = flags, .space = purge->space, .key = key, .value = value});
}

/* Each pair is joined, so that a point-in-time restore never ends within it. With masks, the whole slice is. */
static void delete_pairs(const struct purge *purge)
{
    uint8_t flags = 0;
    struct reader keys = reader_of(buf_slice(&purge->keys));
    for (uint64_t i = 0; keys.at != keys.end; i++) {
        const struct slice key = reader_sized(&keys);
        if (i % 2 == 0 && purge->masks == NULL) flags = 0;
        if (key.size == 0) continue;

        /* The delete of a missing name tells an export that the name leaves its block. */
        const uint64_t previous = view_find(purge->shard, purge->space, key, false).previous;
        view_add(purge->shard, &(struct effect){.kind = EFFECT_DELETE,
                                                .flags = flags,
                                                .space = purge->space,
                                                .previous_revision = previous,
                                                .key = key});
        flags = EFFECT_FLAG_JOINED;
    }
}

static struct slice marker_of(const struct purge *purge)
{
    return element_prefix(&purge->shard->gc.key, purge->id, ELEMENT_MASK);
}

/* A block disappears with its last entry, and the marker with the last block. */
static void write_masks(const struct purge *purge)
{
    const struct slice none = {0};
    struct keydir_cursor cursor;
    for (const struct keydir_entry *entry = keydir_seek(purge->masks, none, &cursor); entry != NULL;
         entry = keydir_next(&cursor)) {
        struct keyed_block_key key;
        const struct keydir_info mask = keydir_info(entry);
        if (keyed_block_live_count(mask.inline_value) > 0) {
            change(purge, EFFECT_PUT, mask.key, mask.inline_value, EFFECT_FLAG_JOINED);
            continue;
        }
        const uint8_t section = (uint8_t)(mask.key.data[ELEMENT_ID_SIZE] - 1);
        change(purge, EFFECT_DELETE, mask.key, none, EFFECT_FLAG_JOINED);
        change(purge, EFFECT_DELETE, keyed_block_key_copy(&key, mask.key, section), none,
               EFFECT_FLAG_JOINED);
    }

    const struct order_range names = range_of(purge, ELEMENT_NAME_MASK);
    const struct order_range scores = range_of(purge, ELEMENT_SCORE_MASK);
    if (keydir_count(purge->masks) > 0 && order_count(&names) + order_count(&scores) == 0)
        change(purge, EFFECT_DELETE, marker_of(purge), none, EFFECT_FLAG_JOINED);
}

/* ---- a slice --------------------------------------------------------------------------------- */

void purge_end_reads(struct shard *shard)
{
    fetch_end(shard->gc.purge_fetch);
    shard->gc.purge_fetch = NULL;
}

/* True if no tombstone is left. */
static bool purge_members(struct purge *purge)
{
    struct shard *shard = purge->shard;
    if (jobs_shadow(&shard->jobs, purge->id)) {
        shard->gc.blocked_purge = *purge->id;
        return false;
    }
    if (view_find(shard, purge->space, marker_of(purge), false).exists) {
        if (fetch_waits(shard->gc.purge_fetch)) return false;
        purge->masks = keydir_create(shard->storage_id);
    }

    const bool is_complete = add_tombstones(purge);
    if (!purge->lacks_block) delete_pairs(purge);
    if (!purge->lacks_block && purge->masks != NULL) {
        write_masks(purge);
        purge_end_reads(shard);
    } else if (purge->has_failed) {
        purge_end_reads(shard);
    }
    keydir_destroy(purge->masks);
    block_close(&purge->scores);
    buf_close(&purge->value);
    buf_close(&purge->keys);
    return is_complete && !purge->lacks_block;
}

bool purge_some(struct shard *shard, uint16_t space, const struct element_id *id,
                uint32_t effect_count)
{
    struct purge purge = {
        .shard = shard, .space = space, .id = id, .pairs_left = effect_count / 2 + 1};
    const uint32_t before = shard->batches.open->effect_count;

    /* The subkeys of a deleted set are all collected anyway. */
    const struct item garbage = view_find(
        shard, space, element_key_gc_task(&shard->gc.key, ELEMENT_GARBAGE, id), false);
    const bool is_complete = garbage.exists || garbage.flight != 0 || purge_members(&purge);
    if (is_complete)
        change(&purge, EFFECT_DELETE, element_key_gc_task(&shard->gc.key, ELEMENT_PURGE, id),
               (struct slice){0}, 0);

    const bool has_progressed = shard->batches.open->effect_count > before;
    if (has_progressed && element_id_equal(&shard->gc.blocked_purge, id))
        shard->gc.blocked_purge = (struct element_id){0};
    return has_progressed && !is_complete;
}
