#include "node/engine/memory/packable.h"

#include "node/engine/cluster_version.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "storage/base/check.h"
#include "storage/format/keyed_block.h"

/* Of a block: about what a cloud volume transfers in the time of one operation. */
#define BLOCK_SIZE_SOFT (32u * KIB)
#define SPARE_SEGMENTS 4u
/* A pass scans all keys, so it must have a chance to free this part of the index limit. */
#define COLD_GAIN_DIVISOR 32u
#define ALL_GAIN_DIVISOR 256u /* Less than overwrites may take of the reserve (growth.h). */
/* An average above this is due to tables that have not shrunk since the subkeys were packed. */
#define SUBKEY_SIZE_MAX 160u
#define GARBAGE_SAMPLES 64u
#define SUBKEY_SAMPLES 64u
#define SERIES_GAP_MS 200u /* A request after a longer pause does not continue the last passes. */
#define RETRY_MS 1000u
#define RETRY_FACTOR 16u /* Passes for locked keys take at most this part of the time. */

static uint64_t divide_up(uint64_t a, uint64_t b)
{
    return (a + b - 1) / b;
}

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

uint64_t packable_block_count(uint64_t count, uint64_t size, uint64_t entry_count)
{
    const uint64_t fewest = divide_up(count, entry_count);
    const uint64_t wanted = smaller(divide_up(size, BLOCK_SIZE_SOFT),
                                    divide_up(count, PACKABLE_COUNT_SOFT));
    return wanted > fewest ? wanted : fewest;
}

/* The old copies take space until they are compacted, which must not fill the disk of any member. */
bool packable_fits_disks(const struct shard *shard, uint64_t size)
{
    const uint64_t free_size = shard->memory.conversions.disk_free_size;
    return free_size == 0 || free_size >= size + SPARE_SEGMENTS * shard->config->segment_size;
}

static bool is_enabled(const struct shard *shard)
{
    return shard->config->block_entry_count > 0 && !store_nospace(shard->store) &&
           !replica_nospace(shard->replica) && packable_fits_disks(shard, 0) &&
           cluster_version_has(shard, WIRE_LEVEL_FINALIZE);
}

static uint32_t subkey_spaces(const struct shard *shard)
{
    return store_spaces(shard->store)->made & ~SPACES_OF_KEYS;
}

/* The number of subkeys of the collection @id in the sections from @first to before @end. */
static uint64_t count_sections(const struct keydir *subkeys, const uint8_t *id, uint8_t first,
                               uint8_t end)
{
    uint8_t prefix[ELEMENT_PREFIX_SIZE] = {[ELEMENT_ID_SIZE] = first};
    memcpy(prefix, id, ELEMENT_ID_SIZE);
    const uint64_t rank = keydir_rank(subkeys, slice_of(prefix, sizeof prefix));
    prefix[ELEMENT_ID_SIZE] = end;
    return keydir_rank(subkeys, slice_of(prefix, sizeof prefix)) - rank;
}

/* ---- a follower ------------------------------------------------------------------------------ */

static bool seems_packable(const struct keydir *subkeys, const struct keydir_entry *entry)
{
    const struct slice key = keydir_entry_key(entry);
    if (key.size <= ELEMENT_PREFIX_SIZE || key.data[0] >= ELEMENT_MERGE || entry->has_expiry)
        return false;
    const uint8_t section = key.data[ELEMENT_ID_SIZE];
    const bool is_named = section == ELEMENT_NAME || section == ELEMENT_SCORE;
    if ((section != ELEMENT_ENTRY && !keyed_block_may_hold(key)) ||
        keydir_entry_value_size(entry) >
            (is_named ? KEYED_BLOCK_FIELD_SIZE_MAX : BLOCK_VALUE_SIZE_MAX))
        return false;

    const uint64_t count = count_sections(subkeys, key.data, section, section + 1);
    if (count >= PACKABLE_COUNT_MIN) return !is_named || count <= PACKABLE_COUNT_MAX;
    return count_sections(subkeys, key.data, ELEMENT_MASK, ELEMENT_MASK + 1) > 0; /* The marker. */
}

static uint64_t sampled_size(const struct shard *shard)
{
    uint64_t size = 0;
    SPACES_EACH(space, subkey_spaces(shard)) {
        const struct keydir *subkeys = store_spaces(shard->store)->keydirs[space];
        const uint64_t count = keydir_count(subkeys);
        const uint64_t used_size = smaller(keydir_used(subkeys), count * SUBKEY_SIZE_MAX);
        struct keydir_cursor cursor;
        for (uint64_t i = 0; i < SUBKEY_SAMPLES && count > 0; i++) {
            if (seems_packable(subkeys, keydir_at(subkeys, count * i / SUBKEY_SAMPLES, &cursor)))
                size += used_size / SUBKEY_SAMPLES;
        }
    }
    return size;
}

/* ---- the leader ------------------------------------------------------------------------------ */

/* A baseline must not include garbage, which new subkeys may replace, or a shadow, which may become packable. */
static uint64_t count_visible(const struct keydir *subkeys)
{
    static const uint8_t bounds[] = {ELEMENT_GARBAGE, ELEMENT_GARBAGE + 1};
    const uint64_t first = keydir_rank(subkeys, slice_of(&bounds[0], 1));
    const uint64_t task_count = keydir_rank(subkeys, slice_of(&bounds[1], 1)) - first;
    const uint64_t sample_count = smaller(task_count, GARBAGE_SAMPLES);
    uint64_t hidden_count = 0;
    for (uint64_t i = 0; i < sample_count; i++) {
        struct keydir_cursor cursor;
        const struct slice task = keydir_entry_key(
            keydir_at(subkeys, first + task_count * i / sample_count, &cursor));
        if (task.size == 1 + ELEMENT_ID_SIZE)
            hidden_count += 1 + count_sections(subkeys, task.data + 1, 0, UINT8_MAX);
    }
    if (sample_count > 0) hidden_count = hidden_count * task_count / sample_count;
    return keydir_count(subkeys) - smaller(hidden_count, keydir_count(subkeys));
}

/* Brings subkey_count up to date, and lowers the baselines to it. */
static struct packable *refresh(struct shard *shard)
{
    struct packable *packable = &shard->block_writer.packable;
    if (packable->counted_index == store_applied_index(shard->store)) return packable;
    packable->counted_index = store_applied_index(shard->store);
    packable->subkey_count = 0;
    SPACES_EACH(space, subkey_spaces(shard))
        packable->subkey_count += count_visible(store_spaces(shard->store)->keydirs[space]);
    for (uint32_t i = 0; i < PACKABLE_SCOPES; i++)
        packable->baselines[i] = smaller(packable->baselines[i], packable->subkey_count);
    return packable;
}

static bool is_stuck(const struct shard *shard)
{
    return shard->core->now_ms >= shard->block_writer.packable.progress_ms + RECLAIM_STUCK_MS;
}

static uint64_t counted_size(struct shard *shard, enum packable_scope scope)
{
    const struct packable *packable = refresh(shard);
    const uint64_t count = packable->subkey_count - packable->baselines[scope];
    uint64_t total_count = 0;
    uint64_t total_size = 0;
    SPACES_EACH(space, subkey_spaces(shard)) {
        total_count += keydir_count(store_spaces(shard->store)->keydirs[space]);
        total_size += keydir_used(store_spaces(shard->store)->keydirs[space]);
    }
    if (count < PACKABLE_COUNT_MIN || total_count == 0) return 0;
    if (packable->pass.state != PACKABLE_NO_PASS && is_stuck(shard)) return 0;
    return count * smaller(total_size / total_count, SUBKEY_SIZE_MAX);
}

uint64_t packable_size(struct shard *shard, enum packable_scope scope)
{
    /* A follower does not know which collections are hot. */
    if (subkey_spaces(shard) == 0 || (!shard->was_ready && scope == PACKABLE_COLD) ||
        !is_enabled(shard))
        return 0;
    const uint64_t size = shard->was_ready ? counted_size(shard, scope) : sampled_size(shard);
    /* Writes that resumed before the end of such a pass would keep their keys from being packed. */
    const struct packable_pass *pass = &shard->block_writer.packable.pass;
    if (scope == PACKABLE_ALL && pass->state != PACKABLE_NO_PASS && pass->scope == scope)
        return size;

    const uint64_t share = memory_index_limit(shard) / (shard->config->other_shard_count + 1);
    return size >= share / (scope == PACKABLE_ALL ? ALL_GAIN_DIVISOR : COLD_GAIN_DIVISOR) ? size
                                                                                          : 0;
}

void packable_request(struct shard *shard, enum packable_scope scope)
{
    struct packable *packable = &shard->block_writer.packable;
    const bool has_pass = packable->pass.state != PACKABLE_NO_PASS;
    if (!shard->was_ready || (has_pass && packable->pass.scope >= scope)) return;

    if (has_pass || packable->progress_ms == 0 ||
        shard->core->now_ms >= packable->ended_ms + SERIES_GAP_MS)
        packable->progress_ms = shard->core->now_ms;
    packable->pass = (struct packable_pass){.state = PACKABLE_REQUESTED,
                                            .scope = scope,
                                            .batch = shard->batches.open->number -
                                                     (batches_open_empty(&shard->batches) ? 1 : 0)};
    shard->block_writer.next_ms = 0;
    shard->block_writer.has_work = true;
}

void packable_tick(struct shard *shard, bool is_near)
{
    struct packable *packable = &shard->block_writer.packable;
    if (!shard->was_ready || subkey_spaces(shard) == 0) return;
    (void)refresh(shard); /* For the baselines. */
    if (packable->retry_ms == 0 || shard->core->now_ms < packable->retry_ms) return;

    /* The lock may have been that of the write that needed the room, and its client may try again. */
    packable->retry_ms = 0;
    packable->baselines[PACKABLE_ALL] = 0;
    if (is_near) packable_request(shard, PACKABLE_ALL);
}

/* ---- a pass ---------------------------------------------------------------------------------- */

bool packable_begin_pass(struct shard *shard)
{
    struct packable_pass *pass = &shard->block_writer.packable.pass;
    if (pass->state != PACKABLE_REQUESTED || pass->batch > shard->batches.retired_number)
        return false;
    pass->state = PACKABLE_RUNNING;
    pass->begun_ms = shard->core->now_ms;
    pass->subkey_count = refresh(shard)->subkey_count;
    return true;
}

void packable_note_freed(struct shard *shard, uint64_t count)
{
    struct packable *packable = &shard->block_writer.packable;
    if (packable->pass.state != PACKABLE_RUNNING || count == 0) return;
    packable->pass.freed_count += count;
    packable->progress_ms = shard->core->now_ms;
}

void packable_end_pass(struct shard *shard)
{
    struct packable *packable = refresh(shard);
    const struct packable_pass pass = packable->pass;
    const uint64_t now_ms = shard->core->now_ms;
    CHECK(pass.state == PACKABLE_RUNNING);
    packable->pass.state = PACKABLE_NO_PASS;
    packable->ended_ms = now_ms;
    shard->core->more = true; /* Writes may be waiting for this. */

    /* Writes that did not wait have kept keys from being packed. The next pass gets those once writes wait. */
    if (pass.scope == PACKABLE_ALL && pass.has_admitted && !is_stuck(shard) &&
        (pass.has_skipped_write || pass.has_skipped_lock))
        return;

    /* What was written during the pass still counts as packable. */
    const uint64_t left_count = pass.subkey_count - smaller(pass.freed_count, pass.subkey_count);
    CHECK(pass.scope < PACKABLE_SCOPES);
    for (uint32_t i = 0; i <= pass.scope; i++)
        packable->baselines[i] = smaller(left_count, packable->subkey_count);
    packable->progress_ms = 0;
    if (pass.scope == PACKABLE_ALL && pass.has_skipped_lock)
        packable->retry_ms = now_ms + RETRY_MS + RETRY_FACTOR * (now_ms - pass.begun_ms);
}
