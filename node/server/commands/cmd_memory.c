/* cmd_memory.c - the subcommands of MEMORY that describe a node: STATS, MALLOC-STATS, DOCTOR and PURGE. */
#include <inttypes.h>

#include "node/engine/eval.h"
#include "node/engine/eviction/eviction.h"
#include "node/engine/shard.h"
#include "node/metrics/metrics_series.h"
#include "node/monitoring/shard_view.h"
#include "node/types/score.h"

#define DOCTOR_SIZE_MIN (64 * MIB) /* DOCTOR ignores less memory than this. */

static const struct metrics_memory *collect(const struct eval *eval, struct metrics *metrics)
{
    *metrics = (struct metrics){.core = eval->core, .session = eval->session};
    metrics_collect_part(metrics, METRIC_OF_MEMORY);
    return &metrics->memory;
}

void cmd_memory_stats(struct eval *eval)
{
    struct metrics metrics;
    const struct metrics_memory *memory = collect(eval, &metrics);
    const uint64_t keys = shard_view_node_key_count(eval->core);
    const struct {
        const char *name;
        uint64_t value;
        bool is_hundredths;
    } fields[] = {
        {"peak.allocated", memory->peak, false},
        {"total.allocated", memory->used, false},
        {"startup.allocated", memory->startup, false},
        {"replication.backlog", memory->owners[OWNER_LOG_TAIL], false},
        {"clients.slaves", 0, false}, /* Other nodes are not clients: see cluster.links. */
        {"clients.normal", memory->owners[OWNER_CLIENTS], false},
        {"cluster.links", memory->owners[OWNER_PEERS], false},
        {"aof.buffer", memory->owners[OWNER_IN_FLIGHT], false},
        {"lua.caches", memory->owners[OWNER_SCRIPTS], false},
        {"overhead.total", memory->overhead, false},
        {"keys.count", keys, false},
        {"keys.bytes-per-key", keys > 0 ? memory->dataset / keys : 0, false},
        {"dataset.bytes", memory->dataset, false},
        {"dataset.percentage", memory->dataset_share, true},
        {"peak.percentage", memory->peak_share, true},
        {"fragmentation", memory->fragmentation, true},
        {"fragmentation.bytes", memory->unallocated, false},
    };
    const uint32_t all = sizeof fields / sizeof fields[0];
    uint32_t known = 0;
    for (uint32_t i = 0; i < all; i++) known += fields[i].value != METRIC_UNKNOWN;
    resp_put_map(eval->out, known, eval->protocol);
    for (uint32_t i = 0; i < all; i++) {
        if (fields[i].value == METRIC_UNKNOWN) continue;
        resp_put_text(eval->out, fields[i].name);
        if (fields[i].is_hundredths) {
            score_reply(eval->out, (double)fields[i].value / 100, eval->protocol);
        } else {
            resp_put_int(eval->out, (int64_t)fields[i].value);
        }
    }
}

/* The C library's own statistics walk the heap, which would stall the node. */
void cmd_memory_malloc_stats(struct eval *eval)
{
    struct metrics metrics;
    struct buf text = {0};
    const struct metrics_memory *memory = collect(eval, &metrics);
    buf_printf(&text, "Allocated bytes: %" PRIu64 "\n", memory->allocated);
    for (uint32_t owner = 0; owner < OWNER_COUNT; owner++)
        buf_printf(&text, "  %s: %" PRIu64 "\n", metrics_owner_name(owner), memory->owners[owner]);
    buf_printf(&text, "Peak allocated bytes: %" PRIu64 "\n", memory->allocated_peak);
    eval_page(eval, &text);
}

static void diagnose(const struct eval *eval, const struct metrics *metrics, struct buf *text)
{
    const struct metrics_memory *memory = &metrics->memory;
    const uint64_t index_max = eval->shard->config->max_index_memory;
    const uint64_t resident = metrics->process.resident_size;
    if (eviction_unevictable_size(eval->shard) > eval->shard->memory.index_size_max / 10 * 8) {
        buf_text(text, "The key index uses over 80% of what memory-limit allows. At 100%, writes "
                       "that add data are rejected. Delete keys or add memory.\n");
    } else if (shard_keys_full(eval->shard)) {
        buf_text(text, "The key index is full, so writes that may add keys are rejected. Delete "
                       "keys or raise max-index-memory.\n");
    } else if (index_max != 0 && memory->owners[OWNER_INDEX] > index_max / 10 * 9) {
        buf_text(text, "The key index uses over 90% of max-index-memory. Delete keys or raise "
                       "the limit.\n");
    }
    if (memory->owners[OWNER_CLIENTS] > DOCTOR_SIZE_MIN &&
        memory->owners[OWNER_CLIENTS] > memory->allocated / 2) {
        buf_text(text, "Client buffers use over half of the allocated memory. Look for a large "
                       "tot-mem in CLIENT LIST.\n");
    }
    if (resident == METRIC_UNKNOWN) return;
    if (resident > metrics->process.host_memory_size / 10 * 8) {
        buf_text(text, "The node uses over 80% of the host's memory, which leaves little for "
                       "cached values. Add memory or delete keys.\n");
    }
    if (memory->unallocated > DOCTOR_SIZE_MIN && memory->fragmentation > 150) {
        buf_text(text, "Resident memory exceeds allocated memory by over 50%. This is normal "
                       "after a peak. If it persists, restart the node.\n");
    }
}

void cmd_memory_doctor(struct eval *eval)
{
    struct metrics metrics;
    struct buf text = {0};
    (void)collect(eval, &metrics); /* diagnose() also needs the process metrics. */
    diagnose(eval, &metrics, &text);
    if (text.size == 0) buf_text(&text, "No memory problems were found on this node.\n");
    eval_page(eval, &text);
}

/* The host returns freed memory once a burst is over. Doing so on request would let any client stall the node. */
void cmd_memory_purge(struct eval *eval)
{
    eval_ok(eval);
}
