#include "node/engine/memory/memory.h"

#include "node/engine/memory/cache_limit.h"
#include "node/engine/memory/ceiling.h"
#include "node/engine/memory/memory_inner.h"
#include "node/engine/shard.h"
#include "node/engine/view.h"
#include "node/lua/script.h"
#include "node/runtime/context.h"
#include "storage/base/mem.h"
#include "storage/tail.h"
#include "storage/store_changes.h"

#define WATCH_SIZE (32u * MIB) /* More than a command can add without a job. */
#define LOG_BUFFER_SIZE (256u * MIB)
#define DEFRAG_SIZE_MIN (16u * MIB)
#define DEFRAG_SHRUNK_SIZE (256u * KIB) /* For all shards of a node together. */
#define DEFRAG_STEADY_MS 500u
#define DEFRAG_STEPS 10u
#define DEFRAG_PAUSE_MS 1000u

/* Two files, or two of the largest values: what was just written is not read back to be applied. The tail
 * grows by itself for values above TAIL_LARGE_SIZE. */
uint64_t memory_tail_size(const struct config *config)
{
    const uint64_t files = 2 * config->segment_size;
    const uint64_t value = config->max_value_size + MIB;
    const uint64_t values = 2 * (value < TAIL_LARGE_SIZE ? value : TAIL_LARGE_SIZE);
    return config_shard_buffer_limit(config, files > values ? files : values);
}

void memory_set_least(struct shard *shard, uint64_t node_id, uint64_t size)
{
    struct memory *memory = &shard->memory;
    const uint32_t shard_count = shard->config->other_shard_count + 1;
    memory->log_buffer_size = config_shard_buffer_limit(shard->config, LOG_BUFFER_SIZE);
    memory->least_id = node_id;
    memory->least_size = size;
    /* What a full node has saved must fit again, although a load is admitted by high estimates. */
    memory->index_size_max = config_index_limit(size) + (shard->config->is_loading ? size / 16 : 0);
    memory->reserve_size = size / 64;
    memory->value_size_max = size <= config_usable_memory(shard->config) / 2 ? size / 32
                                                                             : UINT64_MAX;
    memory->slack_size = (size / 64 + 4 * MIB) / shard_count;
    memory->inflight_size = shard_count == 1 ? UINT64_MAX
                                             : MIB + shard->config->max_inflight_size / shard_count;
    const uint64_t margin = WATCH_SIZE + 2 * shard->config->max_inflight_size +
                            memory_other_size(shard) + memory->promised_sizes[PROMISE_TRANSACTION] +
                            memory->promised_sizes[PROMISE_INHERITED];
    memory->own_size_max = UINT64_MAX;
    const uint64_t limit = memory_index_limit(shard);
    memory->watch_size = limit > margin ? limit - margin : 0;
}

void memory_set_peer(struct shard *shard, uint32_t place, uint64_t size)
{
    if (shard->store == NULL) return;
    const bool is_smaller = size != 0 && size < config_usable_memory(shard->config) / 4 * 3;
    shard->memory.peer_reply_sizes[place] = is_smaller
                                                ? config_reply_limit(size, memory_index_size(shard))
                                                : 0;
}

uint64_t memory_own_size(const struct shard *shard)
{
    const struct spaces_memory *index = store_memory(shard->store);
    const uint64_t slack = shard->memory.slack_size;
    return index->allocated_size > index->used_size + slack ? index->allocated_size - slack
                                                            : index->used_size;
}

uint64_t memory_other_size(const struct shard *shard)
{
    const struct memory *memory = &shard->memory;
    const uint64_t local = shard->config->other_index_size;
    if (local == 0) return memory->other_size;
    /* This node may have more memory than the smallest voter. */
    const uint64_t limit = config_index_limit(config_usable_memory(shard->config));
    return local + memory->index_size_max > limit + memory->other_size
               ? local + memory->index_size_max - limit
               : memory->other_size;
}

uint64_t memory_index_size(const struct shard *shard)
{
    const uint64_t *promised = shard->memory.promised_sizes;
    return memory_own_size(shard) + promised[PROMISE_TRANSACTION] + promised[PROMISE_REBUILD] +
           memory_other_size(shard);
}

/* In a cache, eviction makes room as the search indexes grow. */
uint64_t memory_index_bound(const struct shard *shard)
{
    const uint64_t *promised = shard->memory.promised_sizes;
    return memory_index_size(shard) + promised[PROMISE_INHERITED] +
           (eviction_frees_index(&shard->eviction) ? 0 : promised[PROMISE_INDEXING]);
}

uint64_t memory_keys_limit(const struct shard *shard)
{
    const uint64_t option = shard->config->max_index_memory;
    if (option == 0) return 0;
    const uint64_t local = shard->config->other_index_size;
    const uint64_t other = local > shard->memory.other_size_max ? local
                                                                : shard->memory.other_size_max;
    return option > other ? option - other : 1;
}

uint64_t memory_index_limit(const struct shard *shard)
{
    const uint64_t option = shard->config->max_index_memory;
    return option != 0 && option < shard->memory.index_size_max ? option
                                                                : shard->memory.index_size_max;
}

bool memory_is_full(const struct shard *shard)
{
    return memory_index_size(shard) >= shard->memory.index_size_max;
}

bool memory_admits(const struct shard *shard, enum memory_use use, uint64_t size)
{
    const struct memory *memory = &shard->memory;
    const uint64_t used = memory_index_bound(shard);
    const uint64_t limit = memory_index_limit(shard);
    const uint64_t max = memory->index_size_max;
    if (size > 0 && store_memory(shard->store)->used_size + size > memory->own_size_max)
        return false;
    switch (use) {
    /* Below where any shard of the node would evict (node/engine/eviction/eviction.h). */
    case MEMORY_BULK:
        return used + size < limit - limit / 16 - limit / 64 && !shard_keys_full(shard);
    case MEMORY_CACHE_BULK: return used + size < limit + limit / 128;
    case MEMORY_WRITE: return used < max && used + size <= max + memory->reserve_size / 8;
    case MEMORY_DRAIN: return size == 0 || used + size <= max + memory->reserve_size;
    /* Staging the removal of all that consumers added takes a little more than they did. */
    case MEMORY_STAGED_REMOVAL: return used + size <= max + memory->reserve_size / 4 * 9;
    }
    UNREACHABLE();
}

static struct promise *find_promise(const struct memory *memory, struct slice id)
{
    struct promise *promises = (void *)memory->promises.data;
    const uint64_t count = memory->promises.size / sizeof *promises;
    const uint64_t id_hash = count > 0 ? promise_hash(id) : 0;
    for (uint64_t i = 0; i < count; i++) {
        if (promises[i].id_hash == id_hash) return &promises[i];
    }
    return NULL;
}

void memory_promise(struct shard *shard, struct slice id, uint64_t size, enum promise_kind kind)
{
    struct memory *memory = &shard->memory;
    const struct promise promise = {promise_hash(id), size, kind};
    /* Only a leader has the transactions that release promises. */
    if (promise_is_of_transaction(&promise)) CHECK(shard->was_ready);
    if (size == 0) return;

    struct promise *earlier = kind == PROMISE_INDEXING ? find_promise(memory, id) : NULL;
    if (earlier != NULL) {
        earlier->size += size;
    } else {
        buf_append(&memory->promises, &promise, sizeof promise);
    }
    memory->promised_sizes[kind] += size;

    /* A shard with a search index measures every write anyway. */
    if (!promise_is_of_transaction(&promise)) return;
    memory->watch_size = memory->watch_size > size ? memory->watch_size - size : 0;
    shard->measures_growth |= store_memory(shard->store)->allocated_size >= memory->watch_size;
}

/* The last promise takes the place of one that is used up. */
static void reduce_promise(struct memory *memory, struct promise *promise, uint64_t size)
{
    CHECK(memory->promised_sizes[promise->kind] >= size);
    memory->promised_sizes[promise->kind] -= size;
    promise->size -= size;
    if (promise->size > 0) return;
    memory->promises.size -= sizeof *promise;
    memmove(promise, memory->promises.data + memory->promises.size, sizeof *promise);
}

uint64_t memory_release(struct shard *shard, struct slice id, uint64_t size)
{
    struct promise *promise = find_promise(&shard->memory, id);
    if (promise == NULL) return 0;
    if (size > promise->size) size = promise->size;
    reduce_promise(&shard->memory, promise, size);
    return size;
}

uint64_t memory_promised(const struct shard *shard, struct slice id)
{
    const struct promise *promise = find_promise(&shard->memory, id);
    return promise != NULL ? promise->size : 0;
}

void memory_reserve_for_search(struct shard *shard, uint64_t size)
{
    if (size == 0 || shard->memory.estimate_search == NULL) return;
    memory_promise(shard, slice_text(MEMORY_INDEXING_ID), size, PROMISE_INDEXING);
    store_changes(shard->store)->is_due = true;
}

uint64_t memory_search_reserved(const struct shard *shard)
{
    return shard->memory.promised_sizes[PROMISE_INDEXING];
}

uint64_t memory_search_window(const struct shard *shard)
{
    const uint64_t limit = memory_index_limit(shard);
    const uint64_t used = memory_index_size(shard);
    return ((limit > used ? limit - used : 0) + limit / 64) / 4 /
           (shard->config->other_shard_count + 1);
}

bool memory_throttles_documents(const struct shard *shard)
{
    const uint64_t size = memory_search_reserved(shard);
    return shard->memory.is_search_stalled ||
           (size > 0 && !shard->memory.is_search_paused && size > memory_search_window(shard));
}

uint64_t memory_search_limit(const struct shard *shard)
{
    const uint64_t size = config_usable_memory(shard->config);
    return config_index_limit(size) + size / 64 * 5;
}

uint64_t memory_search_room(const struct shard *shard)
{
    const uint64_t limit = memory_search_limit(shard);
    const uint64_t used = memory_own_size(shard) + ceiling_other_size(shard);
    return limit > used ? limit - used : 0;
}

void memory_forget_transactions(struct memory *memory)
{
    struct promise *promises = (void *)memory->promises.data;
    for (uint64_t i = memory->promises.size / sizeof *promises; i-- > 0;) {
        if (promise_is_of_transaction(&promises[i]))
            reduce_promise(memory, &promises[i], promises[i].size);
    }
    if (memory->promises.size == 0) buf_close(&memory->promises);
}

void memory_close(struct memory *memory)
{
    buf_close(&memory->promises);
    memset(memory->promised_sizes, 0, sizeof memory->promised_sizes);
}

bool memory_throttles_writes(const struct shard *shard)
{
    const struct batches *batches = &shard->batches;
    if (store_hint_backlog_size(shard->store) > shard->memory.log_buffer_size) return true;
    const uint64_t max = shard->memory.index_size_max;
    /* A key takes at most twice as much in the index as in the log. */
    const uint64_t size = 2 * (batches->in_flight_size + batches_open_size(batches));
    return size > shard->memory.reserve_size / 8 && batches->node_count > 0 &&
           memory_index_size(shard) + size > max;
}

bool memory_is_available(const struct shard *shard, uint64_t size)
{
    /* Commands fail some way before clients are evicted (node/server/client_eviction.h). */
    return mem_used() + size + shard->config->memory_size / 16 <= shard->config->heap_size_max;
}

static uint64_t fetch_total_limit(const struct shard *shard)
{
    /* A command that waits for a job's lock keeps its values, so the job must not wait for that command. */
    if (shard->jobs.running != NULL) return UINT64_MAX;
    const uint64_t share = config_shard_buffer_limit(shard->config, FETCH_TOTAL_SIZE);
    return memory_is_available(shard, 4 * share) ? FETCH_TOTAL_SIZE : share;
}

struct fetch_limits memory_fetch_limits(const struct shard *shard)
{
    struct fetch_limits limits = {.kept_max = shard_reply_limit(shard),
                                  .total_max = fetch_total_limit(shard)};
    /* A value may date from a time when the node had more memory. */
    const uint64_t value = shard->config->max_value_size + MIB;
    if (shard->memory.reply_extra_size > 0)
        limits.value_max = 2 * (limits.kept_max > value ? limits.kept_max : value);
    return limits;
}

/* True once when a small index has come to rest well below its peak, as it does after packing. While its size still
 * changes, it may need the memory again. */
static bool has_shrunk(struct shard *shard, uint64_t size, uint64_t now_ms)
{
    struct memory *memory = &shard->memory;
    const uint64_t margin = DEFRAG_SHRUNK_SIZE / (shard->config->other_shard_count + 1);
    if (size != memory->steady_size) memory->steady_ms = now_ms;
    memory->steady_size = size;
    if (size > memory->peak_size) memory->peak_size = size;
    if (size > DEFRAG_SIZE_MIN || now_ms - memory->steady_ms < DEFRAG_STEADY_MS ||
        memory->peak_size < size + size / 4 + margin)
        return false;
    memory->peak_size = size;
    return true;
}

enum err memory_tick(struct shard *shard, uint64_t now_ms, char *message)
{
    struct memory *memory = &shard->memory;
    const struct spaces_memory *index = store_memory(shard->store);
    const uint64_t applied = store_applied_index(shard->store);
    /* A promise that outlived its transaction would reject writes for the rest of the term. */
    if (shard->jobs.write_set_count == 0 && shard->jobs.roll_forward == NULL &&
        shard->intents.databases == 0 && view_newest_batch(shard) <= shard->batches.retired_number)
        memory_forget_transactions(memory);
    memory->reply_extra_size = config_reply_extra(shard->config, memory_index_size(shard));
    store_limit_segments(shard->store, shard->config->segment_size);
    store_limit_buffers(shard->store, memory_tail_size(shard->config),
                        config_shard_buffer_limit(shard->config, UINT64_MAX));
    if (shard->machine != NULL &&
        script_size(shard->machine) >
            2 * config_shard_buffer_limit(shard->config, SCRIPT_IDLE_SIZE_MAX)) {
        script_destroy(shard->machine); /* Scripts are compiled again on demand. */
        shard->machine = NULL;
    }
    cache_limit_tick(shard);
    /* It has held an assembled string. */
    if (shard->unpacked.capacity > 2 * FETCH_UNPACK_NOW_MAX) buf_close(&shard->unpacked);
    if (store_hint_backlog_size(shard->store) > memory->log_buffer_size) memory->watch_size = 0;
    reclaim_tick(shard);
    conversion_tick(shard);
    shard_log_index(shard);
    const bool is_tight = index->allocated_size + memory_other_size(shard) >
                              memory->index_size_max / 2 &&
                          index->allocated_size > index->used_size + memory->slack_size;
    /* For example, the keys of a few blocks remain in all the regions that a backlog once filled. */
    const bool is_sparse = index->allocated_size > 2 * index->used_size + DEFRAG_SIZE_MIN;
    /* Startup has replayed the peak. */
    if (memory->peak_size == 0) memory->peak_size = index->allocated_size;
    const bool is_due = now_ms >= memory->defrag_ms && (is_tight || is_sparse) &&
                        applied != memory->defrag_index;
    if (!memory->is_defragmenting && (has_shrunk(shard, index->used_size, now_ms) || is_due)) {
        memory->defrag_index = applied;
        memory->is_defragmenting = true;
        memory->defrag = (struct store_defrag){0};
    }
    return ceiling_tick(shard, message);
}

void memory_defrag(struct shard *shard, uint64_t now_ms)
{
    struct memory *memory = &shard->memory;
    const uint64_t count = spaces_sum(store_spaces(shard->store), keydir_move_count);
    memory->is_defragmenting = store_defrag(shard->store, &memory->defrag, DEFRAG_STEPS);
    shard->core->stats.defrag_moves += spaces_sum(store_spaces(shard->store), keydir_move_count) -
                                       count;
    memory->defrag_ms = now_ms + DEFRAG_PAUSE_MS;
    shard->core->more = true;
}
