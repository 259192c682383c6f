/* query_subkeys.c - KV.GET of a collection stored as subkeys. Returns the elements at one revision, overlaid with the
 * changes that the delta held at that revision (storage/format/element.h). A merged delta is empty.
 *
 * A sorted set with range tombstones has no delta. The second iterator then reads the bounds of the tombstones.
 *
 * The blocks and masks (storage/format/block.h, storage/format/keyed_block.h) are read in the same way, at the same
 * revision. */
#include "node/commands/ranges/query_inner.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "node/types/type.h"
#include "storage/format/keyed_block.h"

/* An iterator over the collection or over its delta. */
struct side {
    struct store_past *past; /* NULL: there is nothing to read */
    struct past_walk walk;
    enum past_step step;
    const struct keydir_entry *entry; /* the next entry, unless step is PAST_EDGE or PAST_END */
};

struct section {
    struct side base, delta;
};

uint64_t query_subkeys_revision(const struct query *query, const struct keydir_info *info)
{
    const uint64_t index = revision_index(query->revision);
    /* A newer key belongs to a large transaction. A past at this revision includes it completely, but an assembly
     * does not. */
    if (info->revision > query->revision)
        return info->type == KEY_CHUNKED_STRING ? query->past->keys.newest : query->revision;
    if (query->revision == revision_of(index, BATCH_EFFECTS_MAX)) return query->revision;
    /* Within an entry, elements may change before their metadata does. */
    return revision_index(info->revision) == index ? info->revision
                                                   : revision_of(index - 1, BATCH_EFFECTS_MAX);
}

void query_subkeys_note(struct query *query, const struct keydir_info *info,
                        const struct metadata *metadata)
{
    struct query_subkeys *subkeys = &query->subkeys;
    query->has_subkeys = true;
    subkeys->metadata = *metadata;
    subkeys->key_revision = info->revision;
    subkeys->now = query->past->keys.now;
    subkeys->revision = query_subkeys_revision(query, info);
}

static bool needs_values(const struct query_subkeys *subkeys)
{
    return type_table[subkeys->to.type].has_value ||
           (subkeys->metadata.flags & METADATA_LONG_NAMES) != 0;
}

static struct store_past *open_side(struct query *query, uint32_t at)
{
    struct query_subkeys *subkeys = &query->subkeys;
    const uint8_t loose = element_section_of(subkeys->to.type);
    const uint8_t blocks = keyed_block_is_type(subkeys->to.type) ? keyed_block_section(loose)
                                                                 : ELEMENT_BLOCK;
    const uint8_t sections[QUERY_SECTIONS] = {loose, blocks, (uint8_t)(blocks + 1)};
    const bool is_delta = at % 2 == 1;
    const bool is_bounds = at == 1 && subkeys->metadata.has_tombstones;
    const struct element_id *id = is_delta && !is_bounds ? &subkeys->metadata.delta
                                                         : &subkeys->metadata.id;
    const uint8_t section = is_bounds ? ELEMENT_BOUND : sections[at / 2];
    return store_past_open(query->core->shard->store, space_of_elements(query->database),
                           subkeys->revision, element_prefix(&subkeys->from[at], id, section),
                           element_prefix(&subkeys->end[at], id, (uint8_t)(section + 1)), false,
                           !is_bounds && (at > 0 || needs_values(subkeys)));
}

bool query_subkeys_open(struct query *query)
{
    const struct metadata *metadata = &query->subkeys.metadata;
    const bool has_delta = !element_id_is_none(&metadata->delta);
    const enum key_type type = query->subkeys.to.type;
    query->subkeys.is_deleted = query->subkeys.has_counted_blocks = false;
    block_close(&query->subkeys.block);
    for (uint32_t at = 0; at < QUERY_PASTS; at++) {
        if (at % 2 == 1 && !has_delta && (at > 1 || !metadata->has_tombstones)) continue;
        query->pasts[at] = open_side(query, at);
        if (query->pasts[at] != NULL) continue;
        query_close_pasts(query);
        return false;
    }
    /* The count in the metadata includes fields that have expired and are not deleted yet. */
    query->stage = QUERY_COUNT;
    if (type_table[type].has_expiry && (metadata->dues[0] != 0 || metadata->dues[1] != 0))
        return true;
    query->count = metadata->count;
    query_begin_sending(query);
    return true;
}

void query_subkeys_close(struct query_subkeys *subkeys)
{
    block_close(&subkeys->block);
    for (uint32_t i = 0; i < QUERY_PASTS; i++) {
        buf_close(&subkeys->from[i]);
        buf_close(&subkeys->end[i]);
    }
}

static void put_element(struct query *query, struct eval *eval, const struct element *element)
{
    query_put_header(query, eval);
    contents_put_element(&query->subkeys.to, element, false);
    query->done++;
}

static bool load_block(struct query_subkeys *subkeys, struct slice subkey, struct slice value)
{
    const enum key_type type = subkeys->to.type;
    subkeys->block_at = 0;
    return keyed_block_decode(&subkeys->block, subkey, value) &&
           (keyed_block_is_type(type) || subkeys->block.key.name_size == block_name_size(type));
}

enum err query_subkeys_put(struct query *query, struct eval *eval, const struct keydir_entry *entry,
                           int64_t *budget)
{
    const struct keydir_info info = keydir_info(entry);
    struct slice value = {0};
    struct element element;
    const bool is_block = info.key.data[ELEMENT_ID_SIZE] !=
                          element_section_of(query->subkeys.to.type);
    const enum err err = is_block || needs_values(&query->subkeys)
                             ? eval_entry_try(eval, entry, &value)
                             : OK;
    if (err != OK) return err;
    const bool in_delta = memcmp(info.key.data, query->subkeys.metadata.id.bytes,
                                 ELEMENT_ID_SIZE) != 0;
    if (in_delta && value.size > 0) value = slice_of(value.data + 1, value.size - 1);
    *budget -= (int64_t)((info.key.size + value.size) / KIB) +
               (info.is_inline ? 0 : QUERY_FAR_UNITS);
    if (is_block) return load_block(&query->subkeys, info.key, value) ? OK : ERR_CORRUPT;
    if (!element_decode(query->subkeys.to.type, info.key, value, &element)) return ERR_CORRUPT;
    element.expiry_ms = info.expiry_ms;
    put_element(query, eval, &element);
    return OK;
}

/* ---- merging the two iterators ----------------------------------------------------------------------------- */

static void side_begin(struct side *side, struct store_past *past)
{
    *side = (struct side){.past = past, .step = PAST_END};
    if (past == NULL) return;
    past_begin(&past->keys, store_keydir(past->store, past->space), &side->walk);
    side->step = past_next(&past->keys, &side->walk, &side->entry);
}

static void side_pass(struct side *side)
{
    past_pass(&side->past->keys, keydir_info(side->entry).key);
    side->step = past_next(&side->past->keys, &side->walk, &side->entry);
}

static struct slice key_suffix(const struct side *side)
{
    const struct slice key = keydir_info(side->entry).key;
    return slice_of(key.data + ELEMENT_PREFIX_SIZE, key.size - ELEMENT_PREFIX_SIZE);
}

static int compare(const struct side *base, const struct side *delta)
{
    if (delta->step == PAST_END) return -1;
    return base->step == PAST_END ? 1 : slice_compare(key_suffix(base), key_suffix(delta));
}

/* The side that has the next key of @section; NULL: both have ended. */
static struct side *section_peek(struct section *section)
{
    const int order = compare(&section->base, &section->delta);
    if (order > 0 || (order == 0 && keydir_info(section->delta.entry).revision != 0))
        return &section->delta;
    return section->base.step == PAST_END ? NULL : &section->base;
}

static void section_pass(struct section *section)
{
    const int order = compare(&section->base, &section->delta);
    if (order <= 0) side_pass(&section->base);
    if (order >= 0) side_pass(&section->delta);
}

/* True if a side has left its window, so that its past must be rebuilt. */
static bool section_pass_window(const struct section *section)
{
    const struct side *side = section->base.step == PAST_EDGE ? &section->base : &section->delta;
    if (side->step == PAST_EDGE) past_pass_window(&side->past->keys);
    return side->step == PAST_EDGE;
}

static bool is_live(const struct query *query, const struct section *section,
                    const struct side *side)
{
    const struct keydir_info info = keydir_info(side->entry);
    const uint8_t removal = EFFECT_DELETE;
    if (info.revision == 0 || moment_passed(query->subkeys.now, info.expiry_ms)) return false;
    return side != &section->delta || !info.is_inline ||
           !slice_equal(info.inline_value, slice_of(&removal, 1));
}

/* Counts or sends the next element in key order, which @side has. */
static enum err merge_next(struct query *query, struct eval *eval, struct section *loose,
                           struct side *side, int64_t *budget)
{
    if (query->subkeys.metadata.has_tombstones && compare(&loose->base, &loose->delta) >= 0) {
        query->subkeys.is_deleted ^= keydir_info(loose->delta.entry).revision != 0;
        side_pass(&loose->delta);
        return OK;
    }
    if (query->stage == QUERY_COUNT) {
        query->count += is_live(query, loose, side);
    } else if (!query->subkeys.is_deleted && is_live(query, loose, side)) {
        const enum err err = query_send(query, eval, side->past, &side->walk, side->entry, budget);
        if (err != OK) return err;
    }
    section_pass(loose);
    return OK;
}

/* ---- blocks ---------------------------------------------------------------------------------- */

/* Releases the reader slots, which a slow client might otherwise hold for long. */
static void end_blocks(struct query *query, struct section *sections)
{
    for (uint32_t at = 2 * QUERY_BLOCKS; at < QUERY_PASTS; at++) {
        store_past_close(query->pasts[at]);
        query->pasts[at] = NULL;
        side_begin(at % 2 == 0 ? &sections[at / 2].base : &sections[at / 2].delta, NULL);
    }
}

static struct slice mask_value(const struct side *side, bool has_kind)
{
    const struct slice value = keydir_info(side->entry).inline_value;
    return value.size > 0 ? slice_of(value.data + has_kind, value.size - has_kind) : value;
}

static bool read_mask(const struct side *side, bool has_kind, struct block_mask *mask)
{
    struct slice value = mask_value(side, has_kind);
    if (value.size == sizeof(struct keyed_block_mask)) value.size = sizeof *mask;
    return block_mask_decode(value, mask);
}

/* Passes one mask of a hash. The fields in blocks do not expire. */
static void count_block(struct query *query, struct section *masks)
{
    const struct side *mask = section_peek(masks);
    query->subkeys.has_counted_blocks = mask == NULL;
    if (mask == NULL) return;
    if (is_live(query, masks, mask))
        query->count += keyed_block_live_count(mask_value(mask, mask == &masks->delta));
    section_pass(masks);
}

/* Passes one mask or block. A live block becomes the current one. */
static enum err next_block(struct query *query, struct eval *eval, struct section *sections,
                           int64_t *budget)
{
    struct section *blocks = &sections[QUERY_BLOCKS];
    struct section *masks = &sections[QUERY_MASKS];
    const struct side *block = section_peek(blocks);
    const struct side *mask = section_peek(masks);
    if (block == NULL) {
        end_blocks(query, sections);
        return OK;
    }
    const int order = mask == NULL ? 1 : compare(mask, block);
    if (order >= 0 && is_live(query, blocks, block)) {
        struct past_walk no_prefetch = {0}; /* Blocks would displace the prefetched loose values. */
        query->subkeys.mask = (struct block_mask){0};
        if (order == 0 && is_live(query, masks, mask) &&
            !read_mask(mask, mask == &masks->delta, &query->subkeys.mask))
            return ERR_CORRUPT;
        const enum err err = query_send(query, eval, block->past, &no_prefetch, block->entry,
                                        budget);
        if (err != OK) return err;
    }
    section_pass(order < 0 ? masks : blocks);
    return OK;
}

/* Passes the next entry of the current block, and sends it if it is live. False if @loose comes first,
 * which may be the bound of a range tombstone. */
static bool next_in_block(struct query *query, struct eval *eval, const struct side *loose,
                          enum err *err)
{
    struct query_subkeys *subkeys = &query->subkeys;
    struct element element = block_entry(&subkeys->block, subkeys->block_at);
    if (loose != NULL && slice_compare(key_suffix(loose), element.name) <= 0) return false;
    if (block_mask_has(&subkeys->mask, subkeys->block_at++) || subkeys->is_deleted) return true;

    struct keyed_block_key key;
    const enum key_type type = subkeys->to.type;
    const struct slice subkey = keyed_block_key_make(&key, subkeys->metadata.id.bytes,
                                                     element_section_of(type), element.name);
    if (element_decode(type, subkey, element.value, &element)) {
        put_element(query, eval, &element);
    } else {
        *err = ERR_CORRUPT;
    }
    return true;
}

enum query_result query_subkeys_window(struct query *query, struct eval *eval, int64_t *budget,
                                       enum err *err)
{
    const bool is_sending = query->stage == QUERY_ELEMENTS;
    struct section sections[QUERY_SECTIONS];
    for (uint64_t i = 0; i < QUERY_SECTIONS; i++) {
        side_begin(&sections[i].base, query->pasts[2 * i]);
        side_begin(&sections[i].delta, query->pasts[2 * i + 1]);
    }
    while (*err == OK && --*budget >= 0) {
        if (is_sending && query->done == query->count) return QUERY_DONE;
        if (is_sending && query_is_client_full(eval->session)) break;
        for (uint32_t i = 0; i < QUERY_SECTIONS; i++) {
            if (section_pass_window(&sections[i])) return QUERY_AGAIN;
        }
        const bool has_block = query->subkeys.block_at < query->subkeys.block.key.count;
        struct side *loose = section_peek(&sections[QUERY_LOOSE]);
        if (!is_sending && !query->subkeys.has_counted_blocks) {
            count_block(query, &sections[QUERY_MASKS]);
        } else if (is_sending && !has_block && sections[QUERY_BLOCKS].base.past != NULL) {
            *err = next_block(query, eval, sections, budget);
        } else if (!has_block || !next_in_block(query, eval, loose, err)) {
            if (loose == NULL) return QUERY_DONE;
            *err = merge_next(query, eval, &sections[QUERY_LOOSE], loose, budget);
        }
    }
    return QUERY_MORE;
}
