#include "node/metrics/used_memory.h"

#include "node/engine/databases.h"
#include "node/engine/shard.h"
#include "node/metrics/commandstats.h"
#include "node/monitoring/shard_view.h"
#include "node/replication/bus/topology.h"
#include "node/runtime/context.h"

/* Stored bytes by scope: of each database in all shards, and of the fullest shard. */
struct usage {
    uint64_t sizes[BUDGET_CLUSTER + 1];
};

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* Adds the other shards to the @usage of this one's databases. */
static void complete(const struct core *core, struct usage *usage)
{
    uint64_t *fullest = &usage->sizes[BUDGET_CLUSTER];
    for (uint32_t name = 0; name < SPACE_DATABASES; name++) *fullest += usage->sizes[name];
    for (uint32_t id = 1; topology_map(core) != NULL && id < SHARDS_MAX; id++) {
        const struct shard_report *report = shard_view_leader(core, id);
        if (report == NULL) continue;
        *fullest = larger(*fullest, report->numbers[SHARD_DATA_SIZE]);
        for (uint32_t name = 0; name < SPACE_DATABASES; name++)
            usage->sizes[name] += report->databases[name].size;
    }
}

/* Returns @limit times @share, which may be above 1. */
static uint64_t part_of(uint64_t limit, double share)
{
    const double size = (double)limit * share;
    return size <= 0 ? 0 : size < (double)BUDGET_SIZE_MAX ? (uint64_t)size : BUDGET_SIZE_MAX;
}

/* Deletes lower this at once, unlike the memory that the index has allocated. */
static double index_share(const struct shard *shard)
{
    const uint64_t size = store_memory(shard->store)->used_size + memory_other_size(shard);
    const uint64_t limit = memory_index_limit(shard);
    if (shard_rejects_growth(shard) || (limit > 0 && size >= limit)) return 1;
    return limit > 0 ? (double)size / (double)limit : 0;
}

/* @scope has a limit. Like Redis, this never reports 0, by which programs divide. */
static uint64_t used_of(const struct budgets *budgets, const struct usage *usage, double index,
                        uint32_t scope)
{
    const uint64_t limit = budgets->scopes[scope].size_max;
    const uint64_t maxmemory = budgets->scopes[BUDGET_CLUSTER].size_max;
    uint64_t used = larger(usage->sizes[scope], part_of(limit, 2 * index - 1));
    if (scope != BUDGET_CLUSTER && maxmemory != 0)
        used = larger(used,
                      part_of(limit, (double)usage->sizes[BUDGET_CLUSTER] / (double)maxmemory));
    return larger(used, 1);
}

void used_memory_raise_peaks(struct core *core)
{
    const struct shard *shard = core->shard;
    uint64_t *peaks = core->commandstats->trends.peaks;
    struct budgets budgets;
    struct usage usage = {0};
    if (!budget_load(shard, &budgets)) return;
    for (uint32_t name = 0; name < SPACE_DATABASES; name++)
        usage.sizes[name] = shard->eviction.limits[databases_stored(shard, name)].used;
    complete(core, &usage);
    const double index = index_share(shard);
    for (uint32_t scope = 0; scope <= BUDGET_CLUSTER; scope++) {
        if (budgets.scopes[scope].size_max != 0)
            peaks[scope] = larger(peaks[scope], used_of(&budgets, &usage, index, scope));
    }
}

static void collect_limited(struct core *core, const struct budgets *budgets, uint32_t scope,
                            struct metrics_memory *memory)
{
    const struct shard *shard = core->shard;
    uint64_t *peak = &core->commandstats->trends.peaks[scope];
    struct usage usage = {0};
    for (uint32_t name = 0; name < SPACE_DATABASES; name++)
        usage.sizes[name] = budget_size(shard, databases_stored(shard, name));
    complete(core, &usage);
    memory->used = memory->dataset = used_of(budgets, &usage, index_share(shard), scope);
    memory->peak = *peak = larger(*peak, memory->used);
    memory->startup = 0;
}

void used_memory_collect(struct core *core, uint32_t name, struct metrics_memory *memory)
{
    struct budgets budgets;
    (void)budget_load(core->shard, &budgets); /* The defaults have no limit. */
    const uint32_t scope = budgets.scopes[name].size_max != 0 ? name : BUDGET_CLUSTER;
    if (budgets.scopes[scope].size_max != 0) {
        collect_limited(core, &budgets, scope, memory);
    } else {
        const uint64_t index = memory->owners[OWNER_INDEX];
        const uint64_t startup = core->commandstats->trends.startup_size;
        memory->used = memory->allocated;
        memory->peak = memory->allocated_peak;
        memory->dataset = index < memory->used ? index : memory->used;
        memory->startup = startup < memory->used - memory->dataset ? startup
                                                                   : memory->used - memory->dataset;
    }
    memory->overhead = memory->used - memory->dataset;
    memory->dataset_share = part_of(10000, (double)memory->dataset / (double)memory->used);
    memory->peak_share = part_of(10000, (double)memory->used / (double)memory->peak);
}
