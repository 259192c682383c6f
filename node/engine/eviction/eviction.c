#include "node/engine/eviction/eviction.h"

#include "node/engine/blocking.h"
#include "node/engine/databases.h"
#include "node/engine/eviction/victims.h"
#include "node/engine/memory/budget_size.h"
#include "node/engine/pins.h"
#include "node/engine/slots/ownership_budget.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/engine/view.h"
#include "node/resp/slot_rules.h"
#include "node/runtime/context.h"
#include "storage/store_changes.h"

#define SLICE_ROUNDS 64u /* Calls of victims_choose() per slice. */
/* Eviction continues to 1/128 below a limit, so that not every write is followed by a log entry of evictions. */
#define MARGIN_DIVISOR 128u
#define MARGIN_SIZE_MAX (256u * KIB)
/* Writes wait when they exceed a limit by 1/16, including the writes in flight. */
#define SLACK_DIVISOR 16u
#define SLACK_SIZE_MIN (64u * KIB)
/* A new leader may inherit an excess that writes have caused, but not one of 1/8. */
#define DROP_DIVISOR 8u
#define ARGUMENT_MEMORY 48u /* Estimated index memory that a write adds per argument. */
#define ALL_DATABASES ((1u << SPACE_DATABASES) - 1)

static uint64_t minus(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

static uint32_t databases_of(uint32_t limit)
{
    return limit < SPACE_DATABASES ? 1u << limit : ALL_DATABASES;
}

static bool is_exceeded(const struct eviction_limit *limit)
{
    return limit->max != 0 && limit->used > limit->max;
}

static bool can_evict(const struct shard *shard, uint32_t limit)
{
    return (shard->eviction.evictable & databases_of(limit)) != 0;
}

static bool is_stuck(const struct shard *shard, uint32_t limit)
{
    return is_exceeded(&shard->eviction.limits[limit]) && !can_evict(shard, limit);
}

/* Credit rests on estimates, so it must not take the index further beyond memory-limit than this. */
static bool is_index_critical(const struct shard *shard)
{
    return memory_index_size(shard) > shard->memory.index_size_max + shard->memory.reserve_size / 2;
}

/* ---- usage ----------------------------------------------------------------------------------- */

static void deduct(struct eviction *eviction, uint32_t database, struct eviction_cost cost)
{
    struct eviction_limit *limits = eviction->limits;
    const uint64_t size = cost.size < limits[database].used ? cost.size : limits[database].used;
    limits[database].used -= size;
    limits[EVICTION_CLUSTER].used -= size;
    limits[EVICTION_INDEX].used = minus(limits[EVICTION_INDEX].used, cost.memory);
}

static bool may_have_victim(const struct shard *shard, uint32_t database)
{
    return shard->eviction.cursors[database].miss_count < victims_population(shard, database);
}

static void classify_databases(struct shard *shard)
{
    struct eviction *eviction = &shard->eviction;
    eviction->evictable = 0;
    eviction->full = 0;
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) {
        if (may_have_victim(shard, i) && shard_may_delete(shard)) eviction->evictable |= 1u << i;
        if (is_stuck(shard, i)) eviction->full |= 1u << i;
    }
    if (is_stuck(shard, EVICTION_CLUSTER)) eviction->full = ALL_DATABASES;
    shard->measures_growth |= eviction->full != 0;
}

/* What the other shards take of memory_index_limit(). They count a little less than they take, so that the largest
 * shard evicts first. Otherwise a small shard that is written to would evict all of its keys. */
static uint64_t other_shards_size(const struct shard *shard)
{
    const uint64_t keys_limit = memory_keys_limit(shard);
    uint64_t left = minus(shard->memory.index_size_max, memory_other_size(shard));
    if (keys_limit != 0 && keys_limit < left) left = keys_limit;
    const uint64_t size = memory_index_limit(shard) - left;
    return size - size / SLACK_DIVISOR / 2;
}

/* Reduces the usage of @database to what clients certainly can see. The error of the measurement excuses at most one
 * more budget, so that usage stays bounded. */
static void deduct_hidden(struct shard *shard, uint32_t database)
{
    struct eviction *eviction = &shard->eviction;
    const struct eviction_limit *limit = &eviction->limits[database];
    const struct budget_measurement visible = budget_measure(shard, database);
    const uint64_t max = limit->max != 0 ? limit->max : eviction->limits[EVICTION_CLUSTER].max;
    const uint64_t error_size = visible.error_size < max ? visible.error_size : max;
    deduct(eviction, database,
           (struct eviction_cost){.size = limit->used - (visible.size - error_size),
                                  .memory = visible.hidden_memory});
}

static bool is_shared(const struct shard *shard, uint32_t database)
{
    return shard->eviction.limits[database].max != 0 &&
           ownership_slot_count(shard, database) < SLOT_COUNT;
}

/* Replaces the budget of each split database with this shard's part of it. */
static void share_budgets(struct shard *shard)
{
    struct eviction *eviction = &shard->eviction;
    for (uint32_t name = 0; name < SPACE_DATABASES; name++) {
        const uint32_t database = databases_stored(shard, name);
        struct eviction_limit *limit = &eviction->limits[database];
        const struct budget budget = {eviction->policies[database], limit->max};
        struct ownership_usage usage = {0};
        if (is_shared(shard, database)) {
            usage.size = limit->used;
            usage.slot_count = ownership_slot_count(shard, database);
            usage.stuck_policy = may_have_victim(shard, database) ? 0 : budget.policy;
        }
        ownership_budget_note(shard, name, budget.size_max, usage);
        if (usage.slot_count > 0) limit->max = ownership_budget_limit(shard, name, budget);
    }
}

static void measure(struct shard *shard)
{
    struct eviction *eviction = &shard->eviction;
    struct eviction_limit *limits = eviction->limits;
    const uint64_t index_max = memory_index_limit(shard);
    const bool is_sharded = shard->ownership != NULL;
    limits[EVICTION_INDEX].max = index_max - index_max / SLACK_DIVISOR;
    limits[EVICTION_INDEX].used = store_memory(shard->store)->used_size + other_shards_size(shard);
    limits[EVICTION_CLUSTER].used = 0;
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) {
        limits[i].used = budget_stored_size(shard, i);
        limits[EVICTION_CLUSTER].used += limits[i].used;
    }
    const bool is_any_wanted = is_exceeded(&limits[EVICTION_CLUSTER]) ||
                               is_exceeded(&limits[EVICTION_INDEX]) || shard_keys_full(shard);
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) {
        if (is_any_wanted || is_exceeded(&limits[i]) || (is_sharded && is_shared(shard, i)))
            deduct_hidden(shard, i);
    }
    if (is_sharded) share_budgets(shard);
    for (uint32_t i = 0; i < SPACE_DATABASES && !is_any_wanted; i++) {
        if (!is_exceeded(&limits[i])) eviction->cursors[i].miss_count = 0;
    }
    classify_databases(shard);
}

/* Forgets the writes that have been applied. */
static void retire_pending(struct shard *shard)
{
    struct eviction *eviction = &shard->eviction;
    if (eviction->pending_batch > shard->batches.retired_number) return;
    eviction->pending_batch = view_newest_batch(shard);
    const bool is_in_flight = eviction->pending_batch > shard->batches.retired_number;
    for (uint32_t i = 0; i < EVICTION_LIMITS; i++) {
        uint64_t *pending = eviction->limits[i].pending;
        pending[0] = is_in_flight ? pending[1] : 0;
        pending[1] = 0;
    }
}

NOINLINE void eviction_refresh(struct shard *shard)
{
    struct eviction *eviction = &shard->eviction;
    struct budgets budgets;
    if (!budget_load(shard, &budgets) && eviction->batch <= shard->batches.retired_number) {
        if (eviction->is_enabled)
            *eviction = (struct eviction){.evicted_count = eviction->evicted_count};
        touches_close(&shard->touches);
        return;
    }
    for (uint32_t name = 0; name < SPACE_DATABASES; name++) {
        const uint32_t database = databases_stored(shard, name);
        const enum budget_policy policy = budget_policy_of(&budgets, name);
        if (policy != eviction->policies[database] || !shard->was_ready)
            eviction->cursors[database].miss_count = 0;
        eviction->policies[database] = policy;
        eviction->limits[database].max = budgets.scopes[name].size_max;
    }
    eviction->limits[EVICTION_CLUSTER].max = budgets.scopes[BUDGET_CLUSTER].size_max;
    eviction->is_enabled = true;
    eviction->is_due = true;
    touches_configure(shard, eviction->policies);
    retire_pending(shard);
    measure(shard);
}

void eviction_tick(struct shard *shard)
{
    idle_tick(shard);
    eviction_refresh(shard);
    /* Writes cannot use up the credit then, which would stop eviction too. */
    if (is_index_critical(shard)) shard->eviction.limits[EVICTION_INDEX].credit = 0;
    touches_tick(shard);
    pins_tick(shard);
}

void eviction_note_change(struct shard *shard)
{
    shard->eviction.batch = view_newest_batch(shard);
    eviction_refresh(shard);
}

uint64_t eviction_unevictable_size(const struct shard *shard)
{
    const struct spaces *spaces = store_spaces(shard->store);
    uint64_t size = memory_index_size(shard) - memory_other_size(shard);
    SPACES_EACH(space, spaces->made) {
        const uint32_t database = space_database(space);
        if ((shard->eviction.evictable >> database & 1) == 0) continue;
        const uint64_t count = keydir_count(store_keydir(shard->store, space_of_keys(database)));
        const uint64_t percent = count > 0 ? 100 * victims_population(shard, database) / count : 0;
        const uint64_t search_size = space_has_elements(space)
                                         ? 0
                                         : store_changes(shard->store)->database_sizes[database];
        size = minus(size, (keydir_used(spaces->keydirs[space]) + search_size) / 100 * percent);
    }
    return size;
}

/* ---- admission ------------------------------------------------------------------------------- */

/* Returns whether writes are too far ahead of eviction, or of the measurement that may reject them. */
static bool is_overrun(const struct shard *shard, uint32_t at)
{
    const struct eviction_limit *limit = &shard->eviction.limits[at];
    if (at == EVICTION_INDEX) return can_evict(shard, at) && shard_keys_full(shard);
    if (limit->max == 0 || is_stuck(shard, at)) return false;
    const uint64_t slack = limit->max / SLACK_DIVISOR;
    uint64_t max = limit->max;
    /* All shards of a split database see the same free space, so each may have only its part of that in flight. */
    if (shard->ownership != NULL && at < SPACE_DATABASES && limit->used < max)
        max = limit->used +
              ownership_budget_part(max - limit->used, ownership_slot_count(shard, at), SLOT_COUNT);
    return limit->used + limit->pending[0] + limit->pending[1] >
           max + (slack > SLACK_SIZE_MIN ? slack : SLACK_SIZE_MIN);
}

NOINLINE bool eviction_delays(struct shard *shard, const struct session *session,
                              const struct command *command, uint32_t count, uint64_t size)
{
    struct eviction *eviction = &shard->eviction;
    /* A running job may have locked the only candidates. */
    if (!growth_is_possible(command) || session->head.task.job != NULL) return false;
    /* Blocked pops are served in order, as soon as their element arrives. */
    if (session->head.blocked != NULL && session->head.blocked->has_waited) return false;
    /* Writes that changed nothing have no batch that would retire them. */
    if (view_newest_batch(shard) <= shard->batches.retired_number) retire_pending(shard);
    const uint32_t limits[] = {databases_stored(shard, session->database), EVICTION_CLUSTER,
                               EVICTION_INDEX};
    for (uint32_t i = 0; i < sizeof limits / sizeof limits[0]; i++) {
        if (!is_overrun(shard, limits[i])) continue;
        if (eviction->limits[limits[i]].credit > 0 && !is_index_critical(shard)) continue;
        eviction->is_due |= !eviction->has_waiters;
        eviction->has_waiters = true;
        return true;
    }
    for (uint32_t i = 0; i < sizeof limits / sizeof limits[0]; i++) {
        struct eviction_limit *limit = &eviction->limits[limits[i]];
        const uint64_t cost = limits[i] == EVICTION_INDEX ? (uint64_t)count * ARGUMENT_MEMORY
                                                          : size;
        limit->pending[1] += cost;
        if (limit->credit > 0) limit->credit -= (int64_t)cost;
    }
    return false;
}

/* ---- a slice --------------------------------------------------------------------------------- */

/* Returns the bytes to free for the limit @at. */
static uint64_t excess_of(const struct shard *shard, uint32_t at)
{
    const struct eviction_limit *limit = &shard->eviction.limits[at];
    const uint64_t share = (is_exceeded(limit) ? limit->max : limit->used) / MARGIN_DIVISOR;
    const uint64_t margin = share < MARGIN_SIZE_MAX ? share : MARGIN_SIZE_MAX;
    if (is_exceeded(limit)) return limit->used - limit->max + margin;
    /* Fragmentation or garbage fills the index. Evicting until that changes could empty the database, so keys are
     * evicted only in exchange for writes. */
    const bool is_wanted = at == EVICTION_INDEX && shard_keys_full(shard) && limit->credit <= 0 &&
                           (shard->eviction.has_waiters || !can_evict(shard, at));
    return is_wanted ? margin : 0;
}

/* The average that a key of the stored @database takes in search indexes. */
static uint64_t search_size_per_key(const struct shard *shard, uint32_t database)
{
    const uint64_t size = store_changes(shard->store)->database_sizes[database];
    if (size == 0) return 0;
    return 1 + size / keydir_count(store_keydir(shard->store, space_of_keys(database)));
}

/* Evicts for the limit @at, in at most @rounds_max rounds. Returns the number of rounds used. */
static uint32_t evict_for(struct shard *shard, uint32_t at, uint32_t rounds_max)
{
    struct eviction *eviction = &shard->eviction;
    struct eviction_limit *limit = &eviction->limits[at];
    uint64_t excess = excess_of(shard, at);
    /* Expiry and packing go first. Writes wait for them as they would for eviction. */
    if (excess > 0) excess = minus(excess, reclaim_for_limit(shard, at));
    uint64_t freed = 0;
    uint32_t rounds = 0;
    /* The first round also samples the databases that had no candidate, in case they have one now. */
    uint32_t databases = databases_of(at);
    for (; freed < excess && databases != 0 && rounds < rounds_max &&
           batches_open_size(&shard->batches) < 2 * BATCH_SIZE_SOFT;
         rounds++) {
        struct victim victims[VICTIMS_MAX];
        const uint32_t count = victims_choose(shard, databases, victims);
        for (uint32_t i = 0; i < count && freed < excess; i++) {
            const uint64_t search_size = search_size_per_key(shard, victims[i].database);
            struct eviction_cost cost = victims_evict(shard, &victims[i]);
            cost.memory += search_size;
            if (search_size > 0) eviction->awaits_indexer = true;
            deduct(eviction, victims[i].database, cost);
            freed += at == EVICTION_INDEX ? cost.memory : cost.size;
            eviction->batch = shard->batches.open->number;
        }
        if (count == 0) classify_databases(shard);
        databases = databases_of(at) & eviction->evictable;
    }
    if (freed > 0) limit->evicted_ms = shard->now.log_ms;
    /* A large excess, as after a budget was lowered, slows writes down but does not stop them. */
    if (freed < excess || (at == EVICTION_INDEX && shard_keys_full(shard))) {
        if (freed > 0)
            limit->credit = (limit->credit < 0 ? limit->credit : 0) + (int64_t)(freed / 2);
    } else {
        limit->credit = 0;
    }
    return rounds;
}

/* Like evict_for(). No plan check precedes a restart with less memory, so this records its cost for doctor. */
static uint32_t evict_for_index(struct shard *shard, uint32_t rounds_max)
{
    struct eviction *eviction = &shard->eviction;
    struct eviction_drop *drop = &eviction->drop;
    const struct eviction_limit *limit = &eviction->limits[EVICTION_INDEX];
    const bool may_be_lower = eviction->fitted_max == 0 || limit->max < eviction->fitted_max;
    if (!drop->is_running && may_be_lower && can_evict(shard, EVICTION_INDEX) &&
        limit->used > limit->max + limit->max / DROP_DIVISOR) {
        const bool is_own = memory_index_limit(shard) < shard->memory.index_size_max;
        *drop = (struct eviction_drop){.began_ms = shard->core->now_ms,
                                       .index_size = limit->used,
                                       .node_id = is_own ? shard->peers->self.node_id
                                                         : shard->memory.least_id,
                                       .is_running = true};
    }

    const uint64_t evicted_count = eviction->evicted_count;
    const uint32_t rounds = evict_for(shard, EVICTION_INDEX, rounds_max);
    if (drop->is_running) drop->key_count += eviction->evicted_count - evicted_count;
    if (!is_exceeded(limit)) {
        eviction->fitted_max = limit->max;
        drop->is_running = false;
    }
    return rounds;
}

bool eviction_is_due(const struct shard *shard)
{
    const struct eviction *eviction = &shard->eviction;
    const uint64_t retired = shard->batches.retired_number;
    /* A SWAPDB in flight changes which policy applies to a key. */
    return eviction->is_due && eviction->batch <= retired && !eviction->awaits_indexer &&
           shard->swap_number <= retired && shard_ready(shard);
}

NOINLINE void eviction_turn(struct shard *shard)
{
    struct eviction *eviction = &shard->eviction;
    if (!eviction_is_due(shard)) return;
    eviction->is_due = false;
    if (!shard_may_delete(shard) || shard->batches.open->effect_count > COMMAND_EFFECTS_MAX) return;
    const uint32_t evictable = eviction->evictable;
    const uint32_t first = eviction->next_database++;
    uint32_t rounds = 0;
    /* Budgets come first, because what they free also counts for the shared limits. They leave rounds for those. */
    for (uint32_t i = 0; i < SPACE_DATABASES; i++)
        rounds += evict_for(shard, (first + i) % SPACE_DATABASES, SLICE_ROUNDS * 3 / 4 - rounds);
    rounds += evict_for(shard, EVICTION_CLUSTER, SLICE_ROUNDS * 7 / 8 - rounds);
    rounds += evict_for_index(shard, SLICE_ROUNDS - rounds);
    store_changes(shard->store)->is_due |= eviction->awaits_indexer;
    /* Without progress, the writes keep waiting until the next tick or applied entry. */
    if (rounds > 0 && eviction->batch <= shard->batches.retired_number &&
        eviction->evictable == evictable)
        return;
    if (eviction->has_waiters && rounds > 0) shard->core->more = true;
    eviction->has_waiters = false;
}
