#include "node/metrics/trends.h"

#include "node/engine/gc/packer.h"
#include "node/engine/shard.h"
#include "node/metrics/commandstats.h"
#include "node/metrics/used_memory.h"
#include "node/runtime/context.h"
#include "storage/base/mem.h"
#include "storage/store_space.h"

static void observe(uint64_t *since_ms, bool holds, uint64_t now_ms)
{
    if (!holds) *since_ms = 0;
    if (holds && *since_ms == 0) *since_ms = now_ms;
}

uint64_t trends_duration_ms(const struct core *core, uint64_t since_ms)
{
    return since_ms != 0 ? core->now_ms - since_ms : 0;
}

void trends_peer_sizes(const struct core *core, uint64_t *input_size, uint64_t *output_size)
{
    *input_size = *output_size = 0;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        *input_size += core->peers->list[i].received_size;
        *output_size += core->peers->list[i].sent_size;
    }
}

/* A counter falls after CONFIG RESETSTAT, or when a member leaves. */
static uint64_t increase(uint64_t value, uint64_t *before)
{
    const uint64_t difference = value > *before ? value - *before : 0;
    *before = value;
    return difference;
}

static void each_second(struct core *core, struct trends *trends)
{
    const uint64_t elapsed_ms = core->now_ms - trends->second_ms;
    uint64_t input_size = 0;
    uint64_t output_size = 0;
    trends->second_ms = core->now_ms;
    trends_peer_sizes(core, &input_size, &output_size);
    trends->peer_input_kib_s = increase(input_size, &trends->peer_input_size) * 100000 / KIB /
                               elapsed_ms;
    trends->peer_output_kib_s = increase(output_size, &trends->peer_output_size) * 100000 / KIB /
                                elapsed_ms;
    const uint64_t turns = increase(core->stats.turns_total, &trends->turn_count);
    const uint64_t turns_us = increase(core->rounds.sum_us, &trends->turns_us);
    trends->turns_s = turns * 1000 / elapsed_ms;
    trends->turn_us = turns > 0 ? turns_us / turns : 0;

    const struct store_compaction compaction = store_compaction(core->shard->store);
    trends->aborted_count += increase(compaction.given_up, &trends->given_up_count);
    if (increase(compaction.jobs, &trends->job_count) > 0) trends->aborted_count = 0;
    observe(&trends->compaction_ms,
            compaction.is_forced || packer_forced_progress(core->shard) != 0, core->now_ms);
}

static bool is_exceeded(const struct eviction *eviction)
{
    for (uint32_t i = 0; eviction->is_enabled && i <= EVICTION_CLUSTER; i++) {
        const struct eviction_limit *limit = &eviction->limits[i];
        if (limit->max != 0 && limit->used > limit->max) return true;
    }
    return false;
}

void trends_note_load(struct core *core)
{
    core->commandstats->trends.loaded_index = store_last_index(core->shard->store);
}

void trends_tick(struct core *core)
{
    struct trends *trends = &core->commandstats->trends;
    const struct shard *shard = core->shard;
    const uint64_t now_ms = core->now_ms;
    if (shard->store == NULL || shard->replica == NULL) return;
    if (trends->tick_ms == 0) {
        const struct spaces *spaces = store_spaces(shard->store);
        const uint64_t index_size = spaces_sum(spaces, keydir_memory);
        trends->startup_size = mem_used() > index_size ? mem_used() - index_size : 0;
        trends->second_ms = now_ms;
        trends_note_load(core);
    }
    if (trends->loaded_index != 0) {
        trends->loaded_key_count = spaces_sum_keys(store_spaces(shard->store), keydir_visible);
        if (store_applied_index(shard->store) >= trends->loaded_index) trends->loaded_index = 0;
    }

    if (trends->exceeded_ms != 0) core->stats.exceeded_ms += now_ms - trends->tick_ms;
    if (trends->defrag_ms != 0) core->stats.defrag_ms += now_ms - trends->tick_ms;
    trends->tick_ms = now_ms;
    observe(&trends->exceeded_ms, is_exceeded(&shard->eviction), now_ms);
    observe(&trends->defrag_ms, shard->memory.is_defragmenting, now_ms);
    observe(&trends->install_ms, replica_installing(shard->replica), now_ms);
    if (shard->id == 0 && shard->eviction.is_enabled) used_memory_raise_peaks(core);
    if (now_ms >= trends->second_ms + 1000) each_second(core, trends);
}
