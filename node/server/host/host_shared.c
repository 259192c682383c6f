#include "node/server/host/host_shared.h"

#include "node/config/config_memory.h"
#include "node/config/config_shards.h"
#include "node/server/host/host_parallel.h"
#include "node/server/host/host_process.h"

/* A shard buffers hint files while it loads. One more may load for each multiple of this memory limit. */
#define LOAD_MEMORY_SIZE (4096ull * MIB)

void host_shared_init(struct host_shared *shared, const struct config *config)
{
    const uint32_t cpu_count = host_parallel_cpu_count();
    const uint64_t load_count = 1 + config->memory_size / LOAD_MEMORY_SIZE;
    /* Polling could exhaust a CPU quota. */
    *shared = (struct host_shared){.poll_cpu_count = host_process_quota("") >= cpu_count ? cpu_count
                                                                                         : 0};
    host_loads_init(&shared->loads, load_count < cpu_count ? (uint32_t)load_count : cpu_count);
    for (uint32_t i = 0; i < SHARDS_MAX; i++) host_mailbox_init(&shared->mailboxes[i]);
    host_shared_publish_limits(shared, config);
}

void host_shared_close(struct host_shared *shared)
{
    for (uint32_t i = 0; i < SHARDS_MAX; i++) host_mailbox_destroy(&shared->mailboxes[i]);
    host_loads_close(&shared->loads);
}

void host_shared_report(struct host_shared *shared, struct host_usage *usage, struct host_usage now)
{
    /* A decrease wraps around. Unchanged totals are not written, since all cores read their cache line. */
    if (now.index_size != usage->index_size)
        shared->index_size += now.index_size - usage->index_size;
    if (now.file_count != usage->file_count)
        shared->file_count += now.file_count - usage->file_count;
    *usage = now;
}

void host_shared_publish_limits(struct host_shared *shared, const struct config *config)
{
    shared->segment_size = config_shard_segment_size(config);
    shared->memory_size = config->memory_size;
    shared->heap_size_max = config->heap_size_max;
}

void host_shared_adopt_limits(const struct host_shared *shared, struct config *config)
{
    const uint64_t memory_size = shared->memory_size;
    if (memory_size != config->memory_size) {
        const uint64_t segment_size = shared->segment_size;
        config_refit_memory(config, memory_size);
        if (segment_size < config->segment_size) config->segment_size = segment_size;
    }
    config->heap_size_max = shared->heap_size_max;
}
