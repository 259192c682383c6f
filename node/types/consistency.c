#include "node/types/consistency.h"

#include "storage/base/check.h"
#include "storage/format/block.h"
#include "storage/format/keyed_block.h"

#define DESCENT_STEPS 4u /* One search in the index costs as much as this many masks. */
#define STEPS_PER_UNIT 2u

struct counter {
    const struct keydir *subkeys;
    const struct element_id *id;
    struct buf *key;
    struct consistency_counts *counts;
    uint64_t steps;
};

/* The number of subkeys before @section. */
static uint64_t rank_of(struct counter *counter, uint32_t section)
{
    counter->steps += DESCENT_STEPS;
    return keydir_rank(counter->subkeys,
                       element_prefix(counter->key, counter->id, (uint8_t)section));
}

static struct slice key_at(struct counter *counter, uint64_t rank)
{
    struct keydir_cursor cursor;
    counter->steps += DESCENT_STEPS;
    return keydir_entry_key(keydir_at(counter->subkeys, rank, &cursor));
}

static void add_live(struct counter *counter, int64_t least, int64_t most)
{
    counter->counts->live_min += least;
    counter->counts->live_max += most;
}

static void count_sections(struct counter *counter, uint32_t first, uint32_t last)
{
    uint64_t rank = rank_of(counter, first);
    for (uint32_t section = first; section <= last; section++) {
        const uint64_t end = rank_of(counter, section + 1);
        counter->counts->sections[section] = end - rank;
        rank = end;
    }
}

static uint64_t rank_in_notes(struct counter *counter, uint64_t number)
{
    counter->steps += DESCENT_STEPS;
    return keydir_rank(counter->subkeys, element_key(counter->key, counter->id, ELEMENT_NOTES,
                                                     number, (struct slice){0}));
}

static void count_notes(struct counter *counter)
{
    struct consistency_counts *counts = counter->counts;
    const uint64_t first = rank_in_notes(counter, 0);
    uint64_t rank = rank_in_notes(counter, STREAM_TAG_SETTINGS);
    counts->indexed_count = rank - first;
    for (uint64_t tag = STREAM_TAG_SETTINGS; tag <= STREAM_TAG_QUEUE; tag++) {
        const uint64_t end = rank_in_notes(counter, tag + 1);
        counts->tagged[tag - STREAM_TAG_SETTINGS] = end - rank;
        rank = end;
    }
    counts->sections[ELEMENT_NOTES] -= rank - first;
}

/* A position among the masks of the SCORE section. */
struct mask_walk {
    struct keydir_cursor cursor;
    const struct keydir_entry *mask; /* NULL: there are no more. */
    int64_t before;                  /* The live entries of the earlier blocks. */
};

static void set_mask(const struct counter *counter, struct mask_walk *walk,
                     const struct keydir_entry *entry)
{
    const struct slice prefix = element_prefix(counter->key, counter->id, ELEMENT_SCORE_MASK);
    walk->mask = entry != NULL && slice_has_prefix(keydir_entry_key(entry), prefix) ? entry : NULL;
}

/* Advances to the block that may hold @bound, and returns the number of its live entries. */
static int64_t seek_mask(struct counter *counter, struct mask_walk *walk, struct slice bound)
{
    for (; walk->mask != NULL; set_mask(counter, walk, keydir_next(&walk->cursor))) {
        const struct keydir_info mask = keydir_info(walk->mask);
        const uint32_t live_count = keyed_block_live_count(mask.inline_value);
        if (slice_compare(keyed_block_name(mask.key), keyed_block_name(bound)) >= 0)
            return live_count;
        walk->before += live_count;
        counter->steps++;
    }
    return 0;
}

/* A sorted set has at most about a hundred bounds (collection_tombstones.c). The index does not show where a bound
 * lies within a block. */
static void subtract_tombstones(struct counter *counter, bool has_blocks)
{
    struct mask_walk masks = {0};
    if (has_blocks) {
        const struct slice prefix = element_prefix(counter->key, counter->id, ELEMENT_SCORE_MASK);
        set_mask(counter, &masks, keydir_seek(counter->subkeys, prefix, &masks.cursor));
    }

    const uint64_t end = rank_of(counter, ELEMENT_BOUND + 1);
    for (uint64_t at = rank_of(counter, ELEMENT_BOUND); at + 2 <= end; at += 2) {
        int64_t ranks[2];
        int64_t margins[2];
        for (uint32_t i = 0; i < 2; i++) {
            const struct slice bound = key_at(counter, at + i);
            margins[i] = seek_mask(counter, &masks, bound);
            ranks[i] = masks.before +
                       (int64_t)keydir_rank(counter->subkeys,
                                            element_key_in(counter->key, bound, ELEMENT_SCORE));
        }
        add_live(counter, ranks[0] - ranks[1] - margins[1], ranks[0] + margins[0] - ranks[1]);
    }
}

/* Two keys give the entries of a whole run of blocks with consecutive serials (storage/format/block.h). */
static void add_blocks(struct counter *counter)
{
    const uint64_t end = rank_of(counter, ELEMENT_BLOCK + 1);
    uint64_t at = rank_of(counter, ELEMENT_BLOCK);
    for (uint64_t run = end - at; at < end && counter->steps < CONSISTENCY_STEPS_MAX;) {
        struct block_key low;
        struct block_key high;
        if (run > end - at) run = end - at;
        if (!block_key_decode(key_at(counter, at), &low) ||
            !block_key_decode(key_at(counter, at + run - 1), &high))
            return; /* No command can read these entries. */
        if (high.serial - low.serial != run - 1) {
            run /= 2;
            continue;
        }
        const uint64_t count = high.base - low.base + high.count;
        if (count > run * BLOCK_COUNT_MAX) return;
        add_live(counter, (int64_t)count, (int64_t)count);
        at += run;
        run *= 2;
    }
    add_live(counter, (int64_t)(end - at), (int64_t)((end - at) * BLOCK_COUNT_MAX));
}

/* The marker is the first subkey of the section, and is skipped. */
static void subtract_masks(struct counter *counter)
{
    struct keydir_cursor cursor;
    const uint64_t first = rank_of(counter, ELEMENT_MASK);
    const uint64_t count = rank_of(counter, ELEMENT_MASK + 1) - first - 1;
    const uint64_t read_count = count < CONSISTENCY_STEPS_MAX ? count : CONSISTENCY_STEPS_MAX;
    (void)keydir_at(counter->subkeys, first, &cursor);
    for (uint64_t i = 0; i < read_count; i++) {
        struct block_mask mask;
        if (!block_mask_decode(keydir_info(keydir_next(&cursor)).inline_value, &mask)) continue;
        const int64_t removed = block_mask_count(&mask);
        add_live(counter, -removed, -removed);
    }
    const int64_t rest = (int64_t)(count - read_count);
    add_live(counter, -rest * (BLOCK_COUNT_MAX - 1), -rest);
    counter->steps += read_count;
}

/* Counts the live entries of keyed blocks as subkeys of @section. */
static void add_keyed_blocks(struct counter *counter, uint8_t section)
{
    struct keydir_cursor cursor;
    const uint64_t first = rank_of(counter, keyed_block_mask_section(section));
    const uint64_t count = rank_of(counter, keyed_block_mask_section(section) + 1u) - first;
    if (first - rank_of(counter, keyed_block_section(section)) != count)
        return; /* Blocks are lost. */
    for (uint64_t i = 0; i < count; i++) {
        const struct keydir_entry *mask = i == 0 ? keydir_at(counter->subkeys, first, &cursor)
                                                 : keydir_next(&cursor);
        counter->counts->sections[section] += keyed_block_live_count(
            keydir_info(mask).inline_value);
    }
    counter->steps += count;
}

uint64_t consistency_count(const struct keydir *subkeys, enum key_type type,
                           const struct metadata *metadata, struct buf *key,
                           struct consistency_counts *counts)
{
    struct counter counter = {
        .subkeys = subkeys, .id = &metadata->id, .key = key, .counts = counts};
    const uint8_t section = element_section_of(type);
    const struct slice mark = element_key_gc_task(key, ELEMENT_GARBAGE, &metadata->id);
    *counts = (struct consistency_counts){.is_garbage = keydir_find(subkeys, mark) != NULL};
    count_sections(&counter, type == KEY_ZSET ? ELEMENT_NAME : section,
                   type == KEY_STREAM ? ELEMENT_OWNED : section);

    /* Commands see blocks only if the marker exists. */
    const bool has_blocks = keydir_find(subkeys,
                                        element_prefix(key, &metadata->id, ELEMENT_MASK)) != NULL;
    for (uint8_t at = keyed_block_first_section(type);
         has_blocks && keyed_block_is_type(type) && at <= section; at++)
        add_keyed_blocks(&counter, at);
    CHECK(section <= ELEMENT_OWNED);
    counts->live_min = counts->live_max = (int64_t)counts->sections[section];
    if (counts->sections[ELEMENT_NOTES] > 0) count_notes(&counter);
    if (metadata->has_tombstones) subtract_tombstones(&counter, has_blocks);
    if (has_blocks && !keyed_block_is_type(type)) {
        add_blocks(&counter);
        subtract_masks(&counter);
    }
    return counter.steps / STEPS_PER_UNIT;
}

/* Each pending entry and each consumer has two subkeys, and each needs the next level. Only a group with an
 * index can have pending entries without a consumer. */
static bool has_whole_groups(const struct metadata *metadata,
                             const struct consistency_counts *counts)
{
    const uint64_t *sections = counts->sections;
    const bool needs_notes = sections[ELEMENT_GROUP] > 0 || (metadata->flags & METADATA_HOLES) != 0;
    return sections[ELEMENT_PENDING] == sections[ELEMENT_OWNED] &&
           sections[ELEMENT_CONSUMER] == sections[ELEMENT_ALIAS] &&
           counts->indexed_count <= sections[ELEMENT_PENDING] &&
           (sections[ELEMENT_PENDING] == counts->indexed_count || sections[ELEMENT_CONSUMER] > 0) &&
           (sections[ELEMENT_CONSUMER] + counts->indexed_count == 0 ||
            sections[ELEMENT_GROUP] > 0) &&
           (!needs_notes || sections[ELEMENT_NOTES] > 0);
}

const char *consistency_error(enum key_type type, const struct metadata *metadata,
                              const struct consistency_counts *counts)
{
    const uint64_t *sections = counts->sections;
    if ((int64_t)metadata->count < counts->live_min || (int64_t)metadata->count > counts->live_max)
        return "its size differs from the number of its elements";
    if (type == KEY_ZSET && sections[ELEMENT_NAME] != sections[ELEMENT_SCORE])
        return "its members differ from its score index";
    if (type == KEY_STREAM && !has_whole_groups(metadata, counts))
        return "its consumer groups or its record of deleted entries are incomplete";
    if (counts->tagged[STREAM_TAG_RECORD - STREAM_TAG_SETTINGS] !=
        counts->tagged[STREAM_TAG_QUEUE - STREAM_TAG_SETTINGS])
        return "its deduplication records are incomplete";
    return counts->is_garbage ? "its elements are being deleted as garbage" : NULL;
}
