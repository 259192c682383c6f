#include "node/engine/memory/conversion.h"

#include "node/engine/jobs/task_run.h"
#include "node/engine/memory/budget_size.h"
#include "node/engine/slots/ownership_budget.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/engine/view.h"
#include "node/resp/slot_rules.h"

#define HEADROOM_SHARE 8u /* Eviction for the index begins at half of that. */
#define ALLOWANCE_SHARE 128u
#define RECENT_EVICTION_MS 10000u
#define DISK_SPARE_SEGMENTS 4u
/* Files hold as much garbage as data, and the members' reports are up to a second old. */
#define DISK_FACTOR 8u

/* One limit, in its own kind of bytes. */
struct limit {
    uint64_t max, used;
    uint64_t subkeys; /* This shard's. */
    uint64_t pending, cost;
    uint32_t slot_count; /* This shard's part of the free space, out of SLOT_COUNT. */
};

static bool fits(enum conversion_rule rule, struct limit limit)
{
    const bool needs_headroom = rule == CONVERSION_HEADROOM;
    if (limit.max == 0 || (needs_headroom && limit.cost == 0)) return true;
    const uint64_t max = limit.max - (needs_headroom ? limit.max / HEADROOM_SHARE : 0);
    if (limit.used >= max) return false;

    const uint64_t room = ownership_budget_part(max - limit.used, limit.slot_count, SLOT_COUNT);
    if (needs_headroom) return limit.pending + limit.cost <= room;
    return limit.subkeys + limit.pending + limit.cost <=
           room / ALLOWANCE_SHARE * (rule == CONVERSION_KEEP ? 2 : 1);
}

static void add(struct conversion_cost *sum, struct conversion_cost cost)
{
    sum->size += cost.size;
    sum->memory += cost.memory;
}

static struct conversion_cost subkeys_of(const struct shard *shard, uint32_t database)
{
    const struct keydir *subkeys = store_spaces(shard->store)->keydirs[space_of_elements(database)];
    if (subkeys == NULL || keydir_count(subkeys) == 0) return (struct conversion_cost){0};
    return (struct conversion_cost){keydir_data_size(subkeys), keydir_used(subkeys)};
}

/* A subkey's header and hint take about as much as its index entry. */
static uint64_t disk_size(struct conversion_cost cost)
{
    return cost.size + cost.memory;
}

/* A full cache never has headroom, and would rewrite a whole string at each change. */
static bool fits_budget(const struct shard *shard, uint32_t at, enum conversion_rule rule,
                        struct limit limit)
{
    if (rule != CONVERSION_SLIGHT) return fits(rule, limit);
    const uint64_t evicted_ms = shard->eviction.limits[at].evicted_ms;
    return (evicted_ms != 0 && shard->now.log_ms < evicted_ms + RECENT_EVICTION_MS) ||
           fits(CONVERSION_HEADROOM, limit);
}

bool conversion_fits(const struct shard *shard, uint32_t database, enum conversion_rule rule,
                     struct conversion_cost cost)
{
    const struct conversions *conversions = &shard->memory.conversions;
    struct conversion_cost pending = conversions->pending[0];
    struct conversion_cost subkeys = {0};
    uint64_t stored_size = 0;
    add(&pending, conversions->pending[1]);
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) {
        add(&subkeys, subkeys_of(shard, i));
        stored_size += budget_stored_size(shard, i);
    }

    const uint32_t node_part = SLOT_COUNT / (shard->config->other_shard_count + 1);
    const struct limit budget = {.max = shard->eviction.limits[database].max,
                                 .used = budget_stored_size(shard, database),
                                 .subkeys = subkeys_of(shard, database).size,
                                 .pending = pending.size,
                                 .cost = cost.size,
                                 .slot_count = ownership_slot_count(shard, database)};
    const struct limit maxmemory = {.max = shard->eviction.limits[EVICTION_CLUSTER].max,
                                    .used = stored_size,
                                    .subkeys = subkeys.size,
                                    .pending = pending.size,
                                    .cost = cost.size,
                                    .slot_count = SLOT_COUNT};
    const struct limit index = {.max = memory_index_limit(shard),
                                .used = memory_index_size(shard),
                                .subkeys = subkeys.memory,
                                .pending = pending.memory,
                                .cost = cost.memory,
                                .slot_count = node_part};
    const enum conversion_rule node_rule = rule == CONVERSION_SLIGHT || rule == CONVERSION_INFLATING
                                               ? CONVERSION_HEADROOM
                                               : rule;
    /* Garbage may yet grow to the size of the data. */
    const struct limit disk = {
        .max = conversions->disk_free_size,
        .used = stored_size + DISK_SPARE_SEGMENTS * shard->config->segment_size,
        .subkeys = disk_size(subkeys),
        .pending = disk_size(pending),
        .cost = disk_size(cost),
        .slot_count = node_rule == CONVERSION_HEADROOM ? node_part / DISK_FACTOR : node_part};
    return fits_budget(shard, database, rule, budget) &&
           fits_budget(shard, EVICTION_CLUSTER, rule, maxmemory) && fits(node_rule, index) &&
           fits(node_rule, disk);
}

void conversion_reserve(struct shard *shard, struct conversion_cost cost)
{
    add(&shard->memory.conversions.pending[1], cost);
    if (shard->jobs.running != NULL) add(&job_eval(shard->jobs.running)->task->converted, cost);
}

bool conversion_admit(struct shard *shard, uint32_t database, enum conversion_rule rule,
                      struct conversion_cost cost)
{
    if (!conversion_fits(shard, database, rule, cost)) return false;
    conversion_reserve(shard, cost);
    return true;
}

void conversion_tick(struct shard *shard)
{
    struct conversions *conversions = &shard->memory.conversions;
    const uint64_t retired = shard->batches.retired_number;
    CHECK(shard->jobs.running == NULL);
    if (shard->was_ready && (conversions->batch > retired || shard->jobs.roll_forward != NULL))
        return;
    conversions->batch = view_newest_batch(shard);
    conversions->pending[0] = conversions->batch > retired ? conversions->pending[1]
                                                           : (struct conversion_cost){0};

    /* A job may log its part much later. */
    conversions->pending[1] = (struct conversion_cost){0};
    for (uint32_t i = 0; i < shard->jobs.count; i++)
        add(&conversions->pending[1], job_eval(shard->jobs.list[i])->task->converted);
}
