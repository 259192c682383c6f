/* postings.h - the documents that have one term, by their slots in ascending order, each with the term's frequency.
 *
 * A posting takes five bytes. A long list is split into blocks, so that a change moves few of them. Any change
 * invalidates pointers into the list, and readers continue by slot. */
#ifndef KV_SEARCH_POSTINGS_H
#define KV_SEARCH_POSTINGS_H

#include "storage/base/bytes.h"

#define POSTINGS_ALLOCATION_SIZE 16u /* The overhead that is counted for each allocation. */
#define POSTINGS_FREQUENCY_MAX 255u  /* Also stands for any higher frequency. */

struct posting {
    uint32_t slot;
    uint8_t frequency;
} __attribute__((packed));

/* Zero-initialized. An empty list has no memory. */
struct postings {
    union {
        struct posting only; /* If the capacity is at most 1. */
        struct posting *items;
        struct postings_block *blocks; /* If it is split. */
        uint64_t spare;                /* Its owner may use this while it is empty. */
    };
    uint32_t count;
    uint32_t capacity : 31; /* If it is split: the number of blocks. */
    uint32_t is_split : 1;
};

/* A block is not empty. It covers the slots up to the next block. */
struct postings_block {
    uint32_t first_slot;  /* None of its postings has a lower one; 0 in the first block. */
    struct postings list; /* Not split. */
};

/* Adjacent postings. */
struct postings_run {
    const struct posting *at, *end;
};

/* Returns some of the postings from @slot on, beginning with the first; none only if there are none. */
struct postings_run postings_seek(const struct postings *postings, uint32_t slot);

/* These begin to load what an append will read. The second reads what the first has loaded. They are inlined, because
 * gcc would remove the calls of a function that only prefetches. */
static inline __attribute__((always_inline)) void postings_prefetch(const struct postings *postings)
{
    if (postings->is_split) {
        __builtin_prefetch(&postings->blocks[postings->capacity - 1].list);
    } else if (postings->capacity > 1) {
        __builtin_prefetch(postings->items + postings->count - 1);
    }
}
static inline __attribute__((always_inline)) void
postings_prefetch_block(const struct postings *postings)
{
    if (postings->is_split) postings_prefetch(&postings->blocks[postings->capacity - 1].list);
}

/* These adjust @size by the memory that they allocate or free. */

/* Adds the posting of @slot and returns true, or changes its frequency. */
bool postings_put(struct postings *postings, uint32_t slot, uint32_t frequency, uint64_t *size);
/* False if @slot has no posting. */
bool postings_remove(struct postings *postings, uint32_t slot, uint64_t *size);
/* Makes room in a list that is not empty and will grow to @count postings, for up to one block. */
void postings_reserve(struct postings *postings, uint32_t count, uint64_t *size);
void postings_close(struct postings *postings, uint64_t *size);

/* Verifies the order and the counts, and returns the memory of the list. */
uint64_t postings_check(const struct postings *postings);

#endif
