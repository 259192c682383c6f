#include "node/config/config_shards.h"

#include "node/config/config_memory.h"

#define SHARD_MEMORY_SIZE (3ull * MIB) /* A core, its threads and its smallest buffers. */
#define IDLE_HEARTBEAT_MS_MAX 333u

uint64_t config_shard_segment_size(const struct config *config)
{
    const uint64_t usual = config_buffer_limit(config, SEGMENT_SIZE_DEFAULT) / MIB * MIB;
    return config->segment_size == usual ? usual / 4 : config->segment_size;
}

uint64_t config_idle_replica_memory(const struct config *config)
{
    return SHARD_MEMORY_SIZE + config->replica_stack_size;
}

uint64_t config_replica_memory(const struct config *config)
{
    return config_idle_replica_memory(config) + 2 * config_shard_segment_size(config);
}

uint64_t config_shards_memory(const struct config *config)
{
    return config->other_shard_count * config_replica_memory(config);
}

uint64_t config_unsharded_memory(const struct config *config)
{
    const uint64_t hints = 4 * (config->segment_size -
                                config_buffer_limit(config, config->segment_size));
    return hints < config->memory_size / 2 ? config->memory_size - hints : config->memory_size / 2;
}

uint64_t config_shard_idle_heartbeat_ms(const struct config *config)
{
    uint64_t ms = config->election_timeout_ms / 3;
    if (ms > IDLE_HEARTBEAT_MS_MAX) ms = IDLE_HEARTBEAT_MS_MAX;
    return ms > config->heartbeat_ms ? ms : config->heartbeat_ms;
}
