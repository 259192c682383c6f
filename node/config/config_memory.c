#include "node/config/config_memory.h"

#include <stddef.h>

#include "node/config/config_shards.h"
#include "storage/base/mem.h"

#define BUFFERS_SIZE (56ull * MIB) /* Kept from the index, in addition to a quarter of the limit. */
#define SCRIPT_SIZE_MIN (128ull * MIB)
#define VALUE_SIZE_USUAL (8ull * MIB)   /* The default max-value of release 0.2. */
#define REPLY_SIZE_USUAL (128ull * MIB) /* The default output-limit. */
#define OUTPUT_SHARE 32u
#define CONNECTION_SIZE (48ull * KIB) /* Of the limit, for each connection. */

/* Lowers @size to @share, in whole MiB. */
static void lower(uint64_t *size, uint64_t share)
{
    if (share < *size) *size = share > MIB ? share / MIB * MIB : MIB;
}

uint64_t config_default_max_value(const struct config *config)
{
    const uint64_t usual = config_buffer_limit(config, VALUE_SIZE_USUAL);
    uint64_t size = VALUE_SIZE_MAX;
    lower(&size, config->memory_size / 64 > usual ? config->memory_size / 64 : usual);
    return size;
}

void config_fit_memory(struct config *config, uint64_t limit)
{
    config->memory_size = limit;
    lower(&config->max_value_size, config_default_max_value(config));
    lower(&config->max_inflight_size, limit / 64);
    lower(&config->output_limit_size, limit / OUTPUT_SHARE);
    lower(&config->max_output_size, limit / 16);
    lower(&config->segment_size, limit / 32);
    lower(&config->script_memory_size, limit / 8 > SCRIPT_SIZE_MIN ? limit / 8 : SCRIPT_SIZE_MIN);
    if (limit / CONNECTION_SIZE < config->max_connections)
        config->max_connections = limit / CONNECTION_SIZE;
}

static uint64_t *field_at(struct config *config, size_t offset)
{
    return (void *)((uint8_t *)config + offset);
}

void config_refit_memory(struct config *config, uint64_t limit)
{
    static const size_t offsets[] = {
        offsetof(struct config, max_value_size),     offsetof(struct config, max_inflight_size),
        offsetof(struct config, output_limit_size),  offsetof(struct config, max_output_size),
        offsetof(struct config, script_memory_size), offsetof(struct config, max_connections)};
    struct config *before = mem_alloc(2 * sizeof *before), *after = before + 1;
    config_defaults(before, "");
    config_defaults(after, "");
    config_fit_memory(before, config->memory_size);
    config_fit_memory(after, limit);
    for (uint32_t i = 0; i < sizeof offsets / sizeof offsets[0]; i++) {
        uint64_t *field = field_at(config, offsets[i]);
        if (*field == *field_at(before, offsets[i])) *field = *field_at(after, offsets[i]);
    }
    if (!config->is_given[config_find(slice_text("segment-size"))])
        lower(&config->segment_size, after->segment_size);
    config->memory_size = limit;
    mem_free(before);
}

uint64_t config_usable_memory(const struct config *config)
{
    const uint64_t size = config_unsharded_memory(config), least = config->memory_size / 2;
    return config_shards_memory(config) < size - least ? size - config_shards_memory(config)
                                                       : least;
}

uint64_t config_index_limit(uint64_t limit)
{
    return limit / 4 * 3 > BUFFERS_SIZE + limit / 8 ? limit / 4 * 3 - BUFFERS_SIZE : limit / 8;
}

uint64_t config_memory_needed(uint64_t index_size)
{
    return align_up((index_size + index_size / 16 + BUFFERS_SIZE) / 3 * 4, 16 * MIB);
}

uint64_t config_reply_limit(uint64_t limit, uint64_t index_size)
{
    /* A reply exists up to three times: as values read from disk, in its buffer, and in a frame. */
    const uint64_t heap = config_heap_limit(limit), used = index_size + limit / 8;
    const uint64_t least = limit / OUTPUT_SHARE + MIB;
    return heap > used + 3 * least ? (heap - used) / 3 : least;
}

uint64_t config_reply_extra(const struct config *config, uint64_t index_size)
{
    uint64_t lowered = REPLY_SIZE_USUAL;
    lower(&lowered, config->memory_size / OUTPUT_SHARE);
    if (config->output_limit_size != lowered) return 0;
    const uint64_t size = config_reply_limit(config->memory_size, index_size);
    return (size < REPLY_SIZE_USUAL ? size : REPLY_SIZE_USUAL) - lowered;
}

uint64_t config_shard_buffer_limit(const struct config *config, uint64_t size)
{
    uint64_t share = config_buffer_limit(config, UINT64_MAX) / (config->other_shard_count + 1);
    if (share < MIB) share = MIB;
    return share < size ? share : size;
}
