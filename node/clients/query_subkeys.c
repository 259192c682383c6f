/* query_subkeys.c - KV.GET of a collection stored as subkeys. Returns the elements at one revision, overlaid with the
 * changes that the delta held at that revision (storage/element.h). A merged delta is empty.
 *
 * A sorted set with range tombstones has no delta. The second iterator then reads the bounds of the tombstones. */
#include "node/clients/query_inner.h"
#include "node/shard/shard.h"
#include "node/types/type.h"
#include "node/util/context.h"

/* An iterator over the collection or over its delta. */
struct side {
    struct store_past *past; /* NULL: there is no delta */
    struct past_walk walk;
    enum past_step step;
    const struct keydir_entry *entry; /* the next entry, unless step is PAST_EDGE or PAST_END */
};

void query_subkeys_note(struct query *query, const struct keydir_info *info,
                        const struct metadata *metadata)
{
    struct query_subkeys *subkeys = &query->subkeys;
    const uint64_t index = revision_index(query->revision);
    query->has_subkeys = true;
    subkeys->metadata = *metadata;
    subkeys->key_revision = info->revision;
    subkeys->now = query->past->keys.now;
    subkeys->revision = query->revision;
    if (query->revision == revision_of(index, BATCH_EFFECTS_MAX)) return;
    /* A newer key belongs to a large transaction, which a past at this revision includes completely. */
    if (info->revision > query->revision) return;
    /* Within an entry, elements may change before their metadata does. */
    subkeys->revision = revision_index(info->revision) == index
                            ? info->revision
                            : revision_of(index - 1, BATCH_EFFECTS_MAX);
}

static bool needs_values(const struct query_subkeys *subkeys)
{
    return type_table[subkeys->to.type].has_value ||
           (subkeys->metadata.flags & METADATA_LONG_NAMES) != 0;
}

static struct store_past *open_side(struct query *query, bool is_delta)
{
    struct query_subkeys *subkeys = &query->subkeys;
    const bool is_bounds = is_delta && subkeys->metadata.has_tombstones;
    const struct element_id *id = is_delta && !is_bounds ? &subkeys->metadata.delta
                                                         : &subkeys->metadata.id;
    const uint8_t section = is_bounds ? ELEMENT_BOUND : element_section_of(subkeys->to.type);
    return store_past_open(context_shard(query->core)->store, space_of_elements(query->database),
                           subkeys->revision, element_prefix(&subkeys->from[is_delta], id, section),
                           element_prefix(&subkeys->end[is_delta], id, (uint8_t)(section + 1)),
                           false, !is_bounds && (is_delta || needs_values(subkeys)));
}

bool query_subkeys_open(struct query *query)
{
    const struct metadata *metadata = &query->subkeys.metadata;
    const bool has_delta = !element_id_is_none(&metadata->delta) || metadata->has_tombstones;
    query->subkeys.is_deleted = false;
    query->past = open_side(query, false);
    if (has_delta) query->staged = open_side(query, true);
    if (query->past == NULL || (has_delta && query->staged == NULL)) {
        query_close_pasts(query);
        return false;
    }
    /* The count in the metadata includes fields that have expired and are not deleted yet. */
    query->stage = QUERY_COUNT;
    if (type_table[query->subkeys.to.type].has_expiry &&
        (metadata->dues[0] != 0 || metadata->dues[1] != 0))
        return true;
    query->count = metadata->count;
    query_begin_sending(query);
    return true;
}

void query_subkeys_close(struct query_subkeys *subkeys)
{
    for (uint32_t i = 0; i < 2; i++) {
        buf_close(&subkeys->from[i]);
        buf_close(&subkeys->end[i]);
    }
}

enum err query_subkeys_put(struct query *query, struct eval *eval, const struct keydir_entry *entry,
                           int64_t *budget)
{
    const struct keydir_info info = keydir_info(entry);
    struct slice value = {0};
    struct element element;
    const enum err err = needs_values(&query->subkeys) ? eval_entry_try(eval, entry, &value) : OK;
    if (err != OK) return err;
    const bool in_delta = memcmp(info.key.data, query->subkeys.metadata.id.bytes,
                                 ELEMENT_ID_SIZE) != 0;
    if (in_delta && value.size > 0) value = slice_of(value.data + 1, value.size - 1);
    if (!element_decode(query->subkeys.to.type, info.key, value, &element)) return ERR_CORRUPT;
    element.expiry_ms = info.expiry_ms;
    query_put_header(query, eval);
    contents_put_element(&query->subkeys.to, &element, false);
    *budget -= (int64_t)((info.key.size + value.size) / KIB) +
               (info.is_inline ? 0 : QUERY_FAR_UNITS);
    query->done++;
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

static bool is_element(const struct query *query, const struct side *side)
{
    const struct keydir_info info = keydir_info(side->entry);
    const uint8_t removal = EFFECT_DELETE;
    if (query->subkeys.is_deleted) return false;
    if (info.revision == 0 || moment_passed(query->subkeys.now, info.expiry_ms)) return false;
    return side->past != query->staged || !info.is_inline ||
           !slice_equal(info.inline_value, slice_of(&removal, 1));
}

/* Counts or sends the next element in key order. */
static enum err merge_next(struct query *query, struct eval *eval, struct side *base,
                           struct side *delta, int64_t *budget)
{
    const int order = compare(base, delta);
    if (query->subkeys.metadata.has_tombstones && order >= 0) {
        query->subkeys.is_deleted ^= keydir_info(delta->entry).revision != 0;
        side_pass(delta);
        return OK;
    }
    const bool in_delta = order > 0 || (order == 0 && keydir_info(delta->entry).revision != 0);
    struct side *side = in_delta ? delta : base;
    if (query->stage == QUERY_COUNT) {
        query->count += is_element(query, side);
    } else if (is_element(query, side)) {
        const enum err err = query_send(query, eval, side->past, &side->walk, side->entry, budget);
        if (err != OK) return err;
    }
    if (order <= 0) side_pass(base);
    if (order >= 0) side_pass(delta);
    return OK;
}

enum query_result query_subkeys_window(struct query *query, struct eval *eval, int64_t *budget,
                                       enum err *err)
{
    const bool is_sending = query->stage == QUERY_ELEMENTS;
    struct side base;
    struct side delta;
    side_begin(&base, query->past);
    side_begin(&delta, query->staged);
    while (*err == OK && --*budget >= 0) {
        if (is_sending && query->done == query->count) return QUERY_DONE;
        if (is_sending && query_is_client_full(eval->session)) break;
        if (base.step == PAST_END && delta.step == PAST_END) return QUERY_DONE;
        if (base.step == PAST_EDGE || delta.step == PAST_EDGE) {
            past_pass_window(base.step == PAST_EDGE ? &base.past->keys : &delta.past->keys);
            return QUERY_AGAIN;
        }
        *err = merge_next(query, eval, &base, &delta, budget);
    }
    return QUERY_MORE;
}
