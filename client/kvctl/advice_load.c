/* advice_load.c - the load of slots and shards. Each key of a command counts as one unit. */
#include <stdio.h>

#include "client/kvctl/advice.h"
#include "storage/base/mem.h"

#define BUSY_SHARE 0.02
#define BUSY_SLOTS_MAX 50u /* That many can have this share. */
#define BUSY_SAMPLES 4u
#define DOMINANT_SHARE 0.6
#define DOMINANT_WEIGHT 5000.0 /* About 30 units per second. */

struct slot_load {
    double weight;
    uint32_t sample_count;
};

struct load {
    double total;
    double shards[SHARDS_MAX]; /* Shares of the total. */
    uint32_t busy_count;
    struct advice_slot busy[BUSY_SLOTS_MAX];
};

static void put_label(const struct advice_samples *samples, const struct slot_rules *rules,
                      struct advice_slot *slot)
{
    const struct slice *first = NULL;
    uint64_t common = 0;
    bool is_group = false;
    for (uint32_t i = 0; i < samples->count; i++) {
        const struct advice_sample *sample = &samples->list[i];
        for (uint32_t at = 0; sample->database == slot->database && at < sample->key_count; at++) {
            const struct slice *key = &sample->keys[at];
            if (slot_rules_place(rules, *key) != slot->slot) continue;
            if (first == NULL) common = (first = key)->size;
            common = advice_common_size(slice_of(first->data, common), *key);
            is_group |= !slice_equal(*first, *key);
        }
    }
    if (first == NULL) return;
    const uint64_t size = common > 0 ? common : first->size;
    (void)snprintf(slot->label, sizeof slot->label, "%s %.*s%s",
                   !is_group    ? "the key"
                   : common > 0 ? "the group"
                                : "the group of",
                   size < 80 ? (int)size : 80, (const char *)first->data,
                   size > 80 || (is_group && common > 0) ? "..." : "");
    for (char *at = slot->label; *at != 0; at++)
        if (*at < ' ' || *at > '~') *at = '?';
}

static void measure(const struct advice_samples *samples, const struct advice_layout *layout,
                    struct load *load)
{
    struct slot_load(*slots)[SLOT_COUNT] = mem_zero(SPACE_DATABASES * sizeof *slots);
    *load = (struct load){0};
    for (uint32_t i = 0; i < samples->count; i++) {
        const struct advice_sample *sample = &samples->list[i];
        uint32_t previous = SLOT_COUNT;
        for (uint32_t at = 0; at < sample->key_count; at++) {
            const uint32_t slot = slot_rules_place(&layout->rules[sample->database],
                                                   sample->keys[at]);
            slots[sample->database][slot].weight += sample->weight;
            slots[sample->database][slot].sample_count += slot != previous;
            load->total += sample->weight;
            previous = slot;
        }
    }
    for (uint32_t database = 0; load->total > 0 && database < SPACE_DATABASES; database++) {
        for (uint32_t slot = 0; slot < SLOT_COUNT; slot++) {
            const double share = slots[database][slot].weight / load->total;
            const uint32_t owner = layout->owners[database][slot];
            load->shards[owner] += share;
            if (!layout->is_split[database] || share < BUSY_SHARE ||
                slots[database][slot].sample_count < BUSY_SAMPLES ||
                load->busy_count == BUSY_SLOTS_MAX)
                continue;
            load->busy[load->busy_count++] = (struct advice_slot){
                .database = database, .slot = slot, .from = owner, .to = owner, .share = share};
        }
    }
    mem_free(slots);
}

static uint32_t idlest_shard(const struct load *load, const uint8_t *owners)
{
    uint32_t idlest = owners[0];
    for (uint32_t slot = 1; slot < SLOT_COUNT; slot++)
        if (load->shards[owners[slot]] < load->shards[idlest]) idlest = owners[slot];
    return idlest;
}

/* Takes the move that most reduces the sum of the squared loads. The margin keeps sampling noise from causing one. */
static struct advice_slot *move_next(struct load *load, const struct advice_layout *layout)
{
    struct advice_slot *best = NULL;
    uint32_t best_target = 0;
    double best_gain = 0;
    for (uint32_t i = 0; i < load->busy_count; i++) {
        struct advice_slot *slot = &load->busy[i];
        const uint32_t target = idlest_shard(load, layout->owners[slot->database]);
        const double gap = load->shards[slot->from] - load->shards[target] - slot->share;
        if (slot->to != slot->from || gap < slot->share / 3 + load->shards[slot->from] / 16 ||
            gap * slot->share <= best_gain)
            continue;
        best = slot;
        best_target = target;
        best_gain = gap * slot->share;
    }
    if (best == NULL) return NULL;
    best->to = best_target;
    load->shards[best->from] -= best->share;
    load->shards[best->to] += best->share;
    return best;
}

uint32_t advice_load_plan(const struct advice_samples *samples, const struct advice_layout *layout,
                          struct advice_slot *moves)
{
    struct load load;
    uint32_t count = 0;
    measure(samples, layout, &load);
    for (struct advice_slot *slot; count < ADVICE_MOVES_MAX; moves[count++] = *slot) {
        slot = move_next(&load, layout);
        if (slot == NULL) break;
        put_label(samples, &layout->rules[slot->database], slot);
    }
    return count;
}

bool advice_load_dominant(const struct advice_samples *samples, const struct advice_layout *layout,
                          struct advice_slot *slot)
{
    struct load load;
    measure(samples, layout, &load);
    for (uint32_t i = 0; i < load.busy_count; i++) {
        if (load.busy[i].share < DOMINANT_SHARE || load.total < DOMINANT_WEIGHT) continue;
        *slot = load.busy[i];
        put_label(samples, &layout->rules[slot->database], slot);
        return true;
    }
    return false;
}
