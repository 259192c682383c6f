/* ownership_budget.h - divides the budget of a split database among its shards by their use.
 *
 * The shards' leaders report their usage to each other (node/sharding/control/control_budget.h). Each may use what the
 * others leave of the budget. When that is exhausted, the shards with the most bytes per slot evict, down to a common
 * level. The level does not depend on how far the others have evicted yet, so outdated reports cost no extra keys.
 *
 * The functions require shard.ownership. Databases are numbered as clients name them. */
#ifndef KV_ENGINE_SLOTS_OWNERSHIP_BUDGET_H
#define KV_ENGINE_SLOTS_OWNERSHIP_BUDGET_H

#include "node/engine/memory/budget.h"
#include "node/metadata/map/shard_map.h"

/* One shard's part of a database. All zero if it shares no budget, or has not reported. */
struct ownership_usage {
    uint64_t size;
    uint32_t slot_count;
    uint32_t stuck_policy; /* The enum budget_policy under which it has no key to evict, or 0. */
};

/* Zero-initialized. */
struct ownership_budget {
    struct ownership_usage usages[SHARDS_MAX][SPACE_DATABASES]; /* Includes this shard's. */
    struct ownership_usage sent[SPACE_DATABASES];               /* This shard's last report. */
    /* The part of each usage that has expired and is being deleted (node/engine/memory/reclaim.h). */
    uint64_t expired_sizes[SHARDS_MAX][SPACE_DATABASES];
    uint32_t shared; /* A bit for each database of which this shard shares the budget. */
    bool is_urgent;  /* The last report is so outdated that the next one must not wait. */
    bool has_change; /* It is outdated at all. */
    bool has_news;   /* A report has arrived since eviction last read them. */
    uint64_t heard_ms[SHARDS_MAX]; /* When each shard last reported; 0: it has not. */
    uint64_t send_ms;              /* The earliest time of a report that is not urgent. */
    uint64_t poll_ms;              /* When silent shards are next polled; 0: none was polled. */
};

struct ownership_budget *ownership_budget_of(const struct shard *shard);
/* Records this shard's @usage of @database, whose budget is @size_max. */
void ownership_budget_note(struct shard *shard, uint32_t database, uint64_t size_max,
                           struct ownership_usage usage);
/* Returns what all shards use of @database. */
uint64_t ownership_budget_total(const struct shard *shard, uint32_t database);
/* Records the @size of this shard's expired data in @database. */
void ownership_budget_note_expired(struct shard *shard, uint32_t database, uint64_t size);
/* Returns the size of the expired data in @database that the other shards have recently reported. */
uint64_t ownership_budget_other_expired(const struct shard *shard, uint32_t database);
/* Returns what this shard may use of @budget, at least 1. Its noted usage must have slots. */
uint64_t ownership_budget_limit(const struct shard *shard, uint32_t database, struct budget budget);
/* Returns @size * @slot_count / @total_count, rounded down. */
uint64_t ownership_budget_part(uint64_t size, uint32_t slot_count, uint32_t total_count);

#endif
