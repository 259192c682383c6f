/* cmd_memory_usage.c - MEMORY USAGE: the size of a key, as its index entries plus its uncompressed values.
 *
 * Most values are on disk, but tools use this command to find large keys, so they count all the same. */
#include "node/engine/order.h"
#include "node/engine/view.h"
#include "storage/base/limits.h"
#include "storage/format/keyed_block.h"

/* A large collection is estimated from runs of adjacent elements, spread evenly over each of its sections. */
#define RUN_COUNT_MIN 8u
#define RUN_COUNT_MAX 32u
#define RUN_LENGTH_MIN 2u
#define RUN_LENGTH_MAX 32u
/* Only the value itself holds its uncompressed size. The estimate reads at most READ_COUNT_MAX values, and stops after
 * READ_SIZE_MAX bytes. The other compressed values are assumed to have the same compression ratio. */
#define READ_COUNT_MAX 8u
#define READ_SIZE_MAX MIB
#define OVERHEAD_SIZE_MAX 256u /* Of one index entry. */

struct estimate {
    struct eval *eval;
    uint32_t run_count, run_length;
    uint32_t read_count;            /* Compressed values that were read, */
    uint64_t stored_size, raw_size; /* and their total sizes. */
};

static uint64_t entry_size(const struct keydir *keydir, struct slice key, uint64_t value_size,
                           bool has_expiry)
{
    const uint64_t size = keydir_cost(keydir, key.size, value_size, has_expiry) +
                          (value_size > VALUE_INLINE_MAX ? value_size : 0);
    /* After many deletes, the few remaining keys are not to blame for the size of the tables. */
    const uint64_t max = key.size + value_size + OVERHEAD_SIZE_MAX;
    return size < max ? size : max;
}

/* Returns false as eval_value() does. */
static bool element_value_size(struct estimate *estimate, struct item *item, uint64_t *size)
{
    const bool is_in_keydir = !item->has_value && item->batch == 0;
    if (is_in_keydir) CHECK(item->entry != NULL);
    const uint64_t stored = is_in_keydir ? keydir_info(item->entry).value_size : item->value.size;
    *size = stored;
    if (!item->is_packed) return true;
    if (estimate->read_count == READ_COUNT_MAX || estimate->stored_size >= READ_SIZE_MAX) {
        *size = stored * estimate->raw_size / estimate->stored_size;
        return true;
    }
    item->type =
        KEY_STRING; /* An element has the type of its collection, but is read like a string. */
    if (!eval_value_size(estimate->eval, item, size)) return false;
    estimate->read_count++;
    estimate->stored_size += stored;
    estimate->raw_size += *size;
    return true;
}

/* Adds the size of one section to *@total. Returns false as eval_value() does. */
static bool add_section(struct estimate *estimate, const struct element_id *id, uint8_t section,
                        uint64_t *total)
{
    struct eval *eval = estimate->eval;
    const struct keydir_entry *entries[RUN_LENGTH_MAX];
    const uint16_t space = space_of_elements(eval->database);
    const bool is_applied = eval->is_local || eval->is_applied ||
                            !batches_may_have(&eval->shard->batches, space);
    const struct order_range range = order_range(eval->shard, space, id, section, is_applied);
    const uint64_t all = order_count(&range);
    const uint64_t runs = all <= RUN_LENGTH_MIN ? 1 : estimate->run_count;
    for (uint64_t run = 0; run < runs; run++) {
        const uint64_t first = all * run / runs;
        const uint64_t share = all * (run + 1) / runs - first;
        const uint32_t count = share < estimate->run_length ? (uint32_t)share
                                                            : estimate->run_length;
        uint64_t sampled = 0;
        if (count == 0) continue;
        work_charge_units(&eval->shard->work, 2 + count);
        order_list(&range, first, count, entries);
        for (uint32_t i = 0; i < count; i++) {
            const struct slice key = keydir_info(entries[i]).key;
            struct item item = is_applied ? view_item(entries[i])
                                          : view_find(eval->shard, space, key, false);
            uint64_t size = 0;
            if (item.exists && !element_value_size(estimate, &item, &size)) return false;
            sampled += entry_size(range.applied.keys, key, size, item.expiry_ms != 0);
        }
        *total += sampled * share / count;
    }
    return true;
}

/* Includes the members under range tombstones. */
static uint64_t count_stored_members(struct eval *eval, const struct element_id *id)
{
    const uint16_t space = space_of_elements(eval->database);
    const bool is_applied = eval->is_local || eval->is_applied;
    const struct order_range loose = order_range(eval->shard, space, id, ELEMENT_SCORE, is_applied);
    const struct order_range masks = order_range(eval->shard, space, id, ELEMENT_SCORE_MASK,
                                                 is_applied);
    uint64_t count = order_count(&loose);
    work_charge_units(&eval->shard->work, order_count(&masks));
    for (uint64_t rank = 0; rank < order_count(&masks); rank++) {
        const struct keydir_entry *mask = NULL;
        order_list(&masks, rank, 1, &mask);
        count += keyed_block_live_count(
            view_find(eval->shard, space, keydir_entry_key(mask), is_applied).value);
    }
    return count;
}

static bool add_elements(struct estimate *estimate, enum key_type type,
                         const struct metadata *metadata, uint64_t *total)
{
    const uint8_t last = type == KEY_STREAM ? ELEMENT_OWNED : element_section_of(type);
    for (uint8_t section = type == KEY_ZSET ? ELEMENT_NAME : element_section_of(type);
         section <= last; section++) {
        if (!add_section(estimate, &metadata->id, section, total)) return false;
        if (keyed_block_is_type(type) &&
            (!add_section(estimate, &metadata->id, keyed_block_section(section), total) ||
             !add_section(estimate, &metadata->id, keyed_block_mask_section(section), total)))
            return false;
    }
    if (type == KEY_HASH) return add_section(estimate, &metadata->id, ELEMENT_DUE, total);
    if (metadata->has_tombstones) { /* Deleted members do not count. */
        const uint64_t stored_count = count_stored_members(estimate->eval, &metadata->id);
        if (stored_count > metadata->count)
            *total = (uint64_t)((double)*total / (double)stored_count * (double)metadata->count);
    }
    if (type != KEY_LIST && type != KEY_STREAM) return true;
    return add_section(estimate, &metadata->id, ELEMENT_BLOCK, total) &&
           add_section(estimate, &metadata->id, ELEMENT_MASK, total);
}

static bool read_samples(struct eval *eval, struct estimate *estimate)
{
    int64_t samples = 1;
    for (uint32_t at = 3; at < eval->count; at += 2) {
        if (!slice_equal_fold(eval->args[at], "samples") || at + 1 >= eval->count)
            return eval_syntax_error(eval);
        if (!eval_int(eval, at + 1, &samples)) return false;
        if (samples < 0) return eval_syntax_error(eval);
    }
    const uint32_t most = RUN_COUNT_MAX * RUN_LENGTH_MAX;
    const uint32_t wanted = samples == 0 || samples > most ? most : (uint32_t)samples;
    estimate->run_count = wanted > RUN_COUNT_MIN * RUN_LENGTH_MIN ? RUN_COUNT_MAX : RUN_COUNT_MIN;
    estimate->run_length = (wanted - 1) / estimate->run_count + 1;
    if (estimate->run_length < RUN_LENGTH_MIN) estimate->run_length = RUN_LENGTH_MIN;
    return true;
}

void cmd_memory_usage(struct eval *eval)
{
    struct estimate estimate = {.eval = eval};
    const struct slice key = eval->args[2];
    uint64_t size = 0;
    uint64_t total = 0;
    if (!read_samples(eval, &estimate)) return;
    struct item item = eval_peek(eval, key);
    if (!item.exists) {
        resp_put_null(eval->out, eval->protocol);
        return;
    }
    if (item.type == KEY_JSON) item.type = KEY_STRING; /* It is stored like one. */
    if (item.type != KEY_STRING) {
        struct metadata metadata;
        struct slice value;
        if (!eval_any_value(eval, &item, &value)) return;
        size = value.size;
        if (metadata_decode(value, &metadata) && (metadata.flags & METADATA_SUBKEYS) != 0 &&
            !add_elements(&estimate, item.type, &metadata, &total))
            return;
    } else if (!eval_value_size(eval, &item, &size)) {
        return;
    }
    total += entry_size(eval_keys(eval), key, size, item.expiry_ms != 0);
    resp_put_int(eval->out, (int64_t)total);
}
