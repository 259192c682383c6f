/* order.h - the elements of a collection by rank, with the effects in flight: a pop need not wait for the one before.
 *
 * The rank of a key is its rank among the applied ones, plus that among those which flight adds, less that among those
 * which it removes. The two small trees are brought up to date only when a rank is asked for; until then an effect
 * costs a line in a journal. Sections of collections are spread over several such overlays by hash. */
#ifndef KV_SHARD_ORDER_H
#define KV_SHARD_ORDER_H

#include "storage/effect.h"
#include "storage/element.h"
#include "storage/index/keydir.h"

#define ORDER_OVERLAYS 64u

struct shard;

struct order_overlay {
    struct keydir *added, *removed; /* NULL: never needed */
    struct buf journal;             /* Keys that come or go by an effect in flight, */
    uint64_t start;                 /* from here on. */
    uint64_t merged;                /* The trees know of those before this. */
};

/* All zero to begin with. */
struct order {
    struct order_overlay overlays[ORDER_OVERLAYS];
    uint64_t used; /* A bit for each whose journal is not empty. */
};

void order_close(struct order *order);
/* @effect, which makes or deletes an element, was just added to the open batch. */
void order_note(struct shard *shard, const struct effect *effect);
/* Batches were retired or dropped; effects of the open one were undone. */
void order_retire(struct shard *shard);
void order_rollback(struct shard *shard);

/* One section of one collection. Void after any effect, and at the end of the turn. */
struct order_range {
    struct order_part {
        const struct keydir *keys;
        uint64_t base; /* Rank of the first one. */
        uint64_t count;
    } applied, added, removed;
};

/* @is_applied: nothing of it is in flight, or that is not to be seen. */
struct order_range order_range(struct shard *shard, uint16_t space, const struct element_id *id,
                               uint8_t section, bool is_applied);
static inline uint64_t order_count(const struct order_range *range)
{
    return range->applied.count + range->added.count - range->removed.count;
}
/* How many come before @key, which begins as all keys of the range do. */
uint64_t order_rank(const struct order_range *range, struct slice key);
/* The @count from @rank on, which are there. Only their keys mean something, unless the range is applied. */
void order_list(const struct order_range *range, uint64_t rank, uint32_t count,
                const struct keydir_entry **entries);

#endif
