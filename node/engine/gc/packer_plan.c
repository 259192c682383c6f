/* packer_plan.c - decides which blocks and loose subkeys are worth merging. Reads only the index. */
#include "node/engine/gc/packer_inner.h"

/* Blocks are rewritten once the writes since then have logged this part of their size. */
#define REWRITE_SHARE 32u
#define REMOVED_SHARE 8u            /* Or once more than this part of their entries is removed. */
#define WRITE_OVERHEAD_SIZE 160u    /* About what a write logs besides its value. */
#define LOOSE_SIZE_MAX (512u * KIB) /* Of one plan. */
#define SKIPS_PER_UNIT 16u
#define PART_UNITS 4

/* The ranks of some subkeys in the keydir. */
struct span {
    uint64_t first, end;
};

static struct span span_of(const struct packer_work *work, uint8_t section)
{
    const struct order_range range = order_range(work->shard, work->target.space, &work->target.id,
                                                 section, true);
    return (struct span){range.applied.base, range.applied.base + range.applied.count};
}

static const struct keydir_entry *entry_at(const struct packer_work *work, uint64_t rank)
{
    struct keydir_cursor cursor;
    return keydir_at(work->keys, rank, &cursor);
}

/* The rank of the first subkey of @section after @name, or with @is_included from @name on. */
static uint64_t rank_of(const struct packer_work *work, uint8_t section, struct slice name,
                        bool is_included)
{
    struct keyed_block_key key;
    const struct slice subkey = keyed_block_key_make(&key, work->target.id.bytes, section, name);
    return keydir_rank(work->keys, is_included ? subkey : keyed_block_key_after(&key, section));
}

/* ---- loose subkeys --------------------------------------------------------------------------- */

static bool is_packable(enum key_type type, const struct keydir_entry *entry)
{
    const struct slice key = keydir_entry_key(entry);
    if (entry->has_expiry || keydir_entry_value_size(entry) > BLOCK_VALUE_SIZE_MAX) return false;
    if (!keyed_block_is_type(type)) return keyed_block_name(key).size == block_name_size(type);
    return keyed_block_may_hold(key) &&
           (key_type_has_chunks(type) ||
            keydir_entry_value_size(entry) <= KEYED_BLOCK_FIELD_SIZE_MAX);
}

/* Adds subkeys from the start of @span, or for the front of a list from its end. Returns what writing them logged. */
static uint64_t add_loose(struct packer_work *work, struct span span, struct packer_plan *plan)
{
    struct keydir_cursor cursor;
    uint64_t size = 0;
    uint64_t seen = 0;
    for (; span.first + seen < span.end && seen < PACKABLE_COUNT_MAX &&
           plan->loose_count < PACKER_LOOSE_MAX && size < LOOSE_SIZE_MAX;
         seen++) {
        const struct keydir_entry *entry =
            seen == 0 ? keydir_at(work->keys, plan->is_front ? span.end - 1 : span.first, &cursor)
            : plan->is_front ? keydir_previous(&cursor)
                             : keydir_next(&cursor);
        if (!is_packable(work->target.type, entry)) continue;
        plan->loose[plan->loose_count++] = entry;
        size += keydir_entry_value_size(entry);
    }
    work->budget -= (int64_t)(seen / SKIPS_PER_UNIT);

    for (uint32_t low = 0, end = plan->loose_count; plan->is_front && low + 1 < end; low++) {
        const struct keydir_entry *entry = plan->loose[low];
        plan->loose[low] = plan->loose[--end];
        plan->loose[end] = entry;
    }
    return size + (uint64_t)plan->loose_count * WRITE_OVERHEAD_SIZE;
}

/* Whether @count loose subkeys beyond the outermost block get blocks of their own, instead of joining it. */
static bool fills_block(const struct packer_work *work, uint64_t count)
{
    return 2 * count > work->shard->config->block_entry_count;
}

/* Whether to rewrite @block, after writes that have logged @logged_size. A budget only estimates what removed entries
 * take, so at a limit that rejects writes any change is worthwhile. */
static bool is_outdated(const struct packer_work *work, const struct packer_block *block,
                        uint64_t logged_size)
{
    const struct shard *shard = work->shard;
    const uint32_t removed_count = (uint32_t)block->mask.count - block->mask.live_count;
    if (removed_count == 0 && logged_size == 0) return false;
    return removed_count * REMOVED_SHARE > block->mask.count ||
           block->mask.removed_share > KEYED_BLOCK_SHARES / REMOVED_SHARE ||
           logged_size * REWRITE_SHARE >= keydir_entry_value_size(block->entry) ||
           (logged_size > 0 && (shard_rejects_growth(shard) || packer_is_packing_all(shard))) ||
           eviction_is_full(&shard->eviction, (uint8_t)space_database(work->target.space));
}

/* Completes @plan with the subkeys in @loose. */
static enum packer_outcome weigh(struct packer_work *work, struct span loose,
                                 struct packer_plan *plan)
{
    const uint64_t logged_size = add_loose(work, loose, plan);
    const bool is_worthwhile = plan->block_count == 0
                                   ? plan->loose_count >= PACKABLE_COUNT_MIN ||
                                         fills_block(work, plan->loose_count)
                                   : plan->block_count > 1 ||
                                         is_outdated(work, &plan->blocks[0], logged_size);
    return is_worthwhile ? PACKER_READY : PACKER_SKIP;
}

/* ---- keyed blocks ---------------------------------------------------------------------------- */

/* The rank of the first loose subkey after the block with the rank @block. */
static uint64_t loose_after(const struct packer_work *work, uint8_t section, uint64_t block)
{
    return rank_of(work, section, keyed_block_name(keydir_entry_key(entry_at(work, block))), false);
}

/* Adds the first of @blocks, and the next ones while removals have left them so few entries that all fit in one. */
static bool add_keyed_blocks(const struct packer_work *work, struct span blocks,
                             struct packer_plan *plan)
{
    uint64_t live_count = 0;
    for (uint64_t at = blocks.first; at < blocks.end && plan->block_count < PACKER_BLOCKS_MAX;
         at++) {
        struct keyed_block_key key;
        struct packer_block *block = &plan->blocks[plan->block_count];
        block->entry = entry_at(work, at);
        const struct keydir_entry *mask = keydir_find(
            work->keys, keyed_block_key_copy(&key, keydir_entry_key(block->entry),
                                             keyed_block_mask_section(plan->section)));
        if (mask == NULL || !keyed_block_mask_decode(keydir_info(mask).inline_value, &block->mask))
            return false;

        live_count += block->mask.live_count;
        if (at > blocks.first && (live_count > PACKABLE_COUNT_SOFT ||
                                  live_count > work->shard->config->block_entry_count))
            break;
        plan->block_count++;
    }
    return true;
}

static enum packer_outcome plan_keyed(struct packer_work *work, uint64_t part,
                                      struct packer_plan *plan)
{
    struct span blocks = span_of(work, keyed_block_section(plan->section));
    blocks.first += part;
    if (blocks.first > blocks.end) return PACKER_END;
    if (!add_keyed_blocks(work, blocks, plan)) return PACKER_FAILED;

    struct span loose = span_of(work, plan->section);
    if (part > 0) loose.first = loose_after(work, plan->section, blocks.first - 1);
    if (plan->block_count > 0) {
        const uint64_t next = blocks.first + plan->block_count;
        const uint64_t end = loose_after(work, plan->section, next - 1);
        if (next < blocks.end || fills_block(work, loose.end - end)) loose.end = end;
    }
    return weigh(work, loose, plan);
}

/* ---- lists and streams: their running counts permit new blocks only at the ends --------------- */

static bool add_edge(const struct packer_work *work, const struct keydir_entry *entry,
                     const struct block_key *edge, struct packer_plan *plan)
{
    struct keyed_block_key key;
    struct packer_block *block = &plan->blocks[plan->block_count++];
    const struct keydir_entry *mask = keydir_find(
        work->keys, keyed_block_key_copy(&key, keydir_entry_key(entry), ELEMENT_MASK));
    *block = (struct packer_block){.entry = entry, .mask.count = edge->count};
    if (mask != NULL && !block_mask_decode(keydir_info(mask).inline_value, &block->mask.removed))
        return false;
    block->mask.live_count = (uint16_t)(edge->count - block_mask_count(&block->mask.removed));
    return true;
}

static enum packer_outcome plan_end(struct packer_work *work, struct packer_plan *plan)
{
    const struct span blocks = span_of(work, ELEMENT_BLOCK);
    struct span loose = span_of(work, plan->section);
    if (blocks.first == blocks.end) return plan->is_front ? PACKER_END : weigh(work, loose, plan);

    struct block_key edge;
    const struct keydir_entry *entry = entry_at(work,
                                                plan->is_front ? blocks.first : blocks.end - 1);
    if (!block_key_decode(keydir_entry_key(entry), &edge)) return PACKER_FAILED;
    const struct span within = {rank_of(work, plan->section, block_first(&edge), true),
                                rank_of(work, plan->section, block_last(&edge), false)};
    const bool keeps_edge = fills_block(work, plan->is_front ? within.first - loose.first
                                                             : loose.end - within.end);
    if (!keeps_edge && !add_edge(work, entry, &edge, plan)) return PACKER_FAILED;

    /* The new blocks extend outward from one side of the edge. */
    const bool is_after = keeps_edge != plan->is_front;
    *(plan->is_front ? &loose.end : &loose.first) = is_after ? within.end : within.first;
    plan->serial = edge.serial + is_after;
    plan->base = edge.base + (is_after ? edge.count : 0);
    return weigh(work, loose, plan);
}

enum packer_outcome packer_plan(struct packer_work *work, uint8_t section, uint64_t part,
                                struct packer_plan *plan)
{
    const bool is_keyed = keyed_block_is_type(work->target.type);
    plan->section = section;
    plan->base = plan->serial = plan->block_count = plan->loose_count = 0;
    plan->is_front = !is_keyed && part == 1;
    work->budget -= PART_UNITS;
    if (is_keyed) return plan_keyed(work, part, plan);
    return part < 2 ? plan_end(work, plan) : PACKER_END;
}
