#include "node/engine/gc/use_counts.h"

#include <stddef.h>

static uint16_t tag_of(uint64_t hash)
{
    return (uint16_t)(hash / USE_COUNTS_SETS);
}

/* Brings @slot up to the current period. */
static struct use_count *refresh(const struct use_counts *counts, struct use_count *slot)
{
    if (slot->period == counts->period) return slot;
    slot->was_hot = (uint8_t)(slot->period + 1) == counts->period && slot->count >= USE_COUNTS_HOT;
    slot->count = 0;
    slot->period = counts->period;
    return slot;
}

static bool is_hot(const struct use_count *slot)
{
    return slot->was_hot || slot->count >= USE_COUNTS_HOT;
}

static struct use_count *find(struct use_counts *counts, uint64_t hash)
{
    struct use_count *set = counts->sets[hash % USE_COUNTS_SETS];
    for (uint32_t i = 0; i < USE_COUNTS_WAYS; i++) {
        if (set[i].tag == tag_of(hash)) return refresh(counts, &set[i]);
    }
    return NULL;
}

uint32_t use_counts_add(struct use_counts *counts, uint64_t hash)
{
    struct use_count *found = find(counts, hash);
    if (found != NULL) return found->count += found->count < UINT32_MAX;

    for (uint32_t i = 0; i < USE_COUNTS_WAYS; i++) {
        struct use_count *slot = refresh(counts, &counts->sets[hash % USE_COUNTS_SETS][i]);
        if (!is_hot(slot) && (found == NULL || slot->count < found->count)) found = slot;
    }
    if (found == NULL) return 0;
    found->tag = tag_of(hash);
    return found->count = 1;
}

bool use_counts_is_hot(struct use_counts *counts, uint64_t hash)
{
    const struct use_count *slot = find(counts, hash);
    return slot != NULL && is_hot(slot);
}
