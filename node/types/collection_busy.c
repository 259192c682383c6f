/* collection_busy.c - stores a small hash, set or sorted set that changes often as subkeys, so that a change logs only
 * its own element (docs/internals/decisions/0009-collections.md).
 * It then has METADATA_SMALL (collection_small.c). */
#include "node/engine/cluster_version.h"
#include "node/engine/memory/budget.h"
#include "node/types/collection_inner.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define BUSY_SLOTS 8192u
#define BUSY_GAP_MS 1000u /* A key that rests this long is not busy. */
/* About what subkeys log for each command, and for each element that it changes. */
#define COMMAND_COST_SIZE 192u
#define EDIT_COST_SIZE 128u
#define MEMORY_SHARE 16u /* Subkeys may take one part in so many of the free index memory. */
#define ELEMENT_UNITS 32 /* An upper bound on the work of converting one element. */

/* A key whose recent changes would have been cheaper as subkeys. */
struct busy_key {
    uint32_t hash;
    uint32_t change_count; /* 0: the slot is free. */
    uint64_t changed_ms;
};

/* Counts the change. Returns the key's slot if the key is busy, and otherwise NULL. */
static struct busy_key *note_change(const struct collection *collection)
{
    struct shard *shard = collection->eval->shard;
    const uint64_t now_ms = collection->eval->now.log_ms;
    const uint64_t hash = hash64_seeded(collection->key.data, collection->key.size,
                                        collection->database);
    if (shard->busy_keys == NULL) shard->busy_keys = mem_zero(BUSY_SLOTS * sizeof(struct busy_key));
    struct busy_key *slot = &shard->busy_keys[(hash >> 32) % BUSY_SLOTS];
    if (slot->change_count == 0 || now_ms - slot->changed_ms >= BUSY_GAP_MS)
        *slot = (struct busy_key){.hash = (uint32_t)hash};
    /* Two busy keys would reset each other's count forever, so the second one waits for the slot. */
    if (slot->hash != (uint32_t)hash) return NULL;
    if (collection->size <= COMMAND_COST_SIZE + (uint64_t)collection->edit_count * EDIT_COST_SIZE) {
        slot->change_count = 0;
    } else if (collection->edit_count > 0) {
        slot->change_count += slot->change_count < UINT32_MAX;
        slot->changed_ms = now_ms;
    }
    return slot->change_count >= shard->config->busy_change_count ? slot : NULL;
}

/* The conversion must not turn a short command into a job, or a transaction into a large one. */
static bool fits_command(const struct collection *collection)
{
    const struct eval *eval = collection->eval;
    const struct eval_mark *start = eval->root != NULL ? eval->root : &eval->task->mark;
    const uint64_t count = collection->metadata.count;
    const uint64_t effects = eval->shard->batches.open->effect_count - start->batches.effect_count;
    return effects + 2 * count + 2 < task_effects_max(eval) &&
           eval->task->units > (int64_t)count * ELEMENT_UNITS;
}

/* Subkeys stay in the index until the key is deleted, and count toward a budget. */
static bool fits_memory(const struct eval *eval)
{
    const struct shard *shard = eval->shard;
    const uint64_t limit = memory_index_limit(shard);
    const uint64_t used = memory_index_size(shard);
    uint64_t subkeys_size = 0;
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        const uint16_t space = space_of_elements(database);
        if ((store_spaces(shard->store)->made & 1u << space) != 0)
            subkeys_size += keydir_used(store_keydir(shard->store, space));
    }
    return used < limit / 2 && subkeys_size < (limit - used) / MEMORY_SHARE &&
           budget_reported(shard, eval->selected).size_max == 0;
}

void collection_busy_convert(struct collection *collection)
{
    const struct eval *eval = collection->eval;
    const struct shard *shard = eval->shard;
    if (collection->type == KEY_LIST || collection->replaces || eval->job != NULL ||
        eval->write_set != NULL || shard->config->busy_change_count == 0)
        return;
    struct busy_key *slot = note_change(collection);
    /* A removal must work on a full disk, and may be emptying the collection. */
    if (slot == NULL || (eval->command->flags & CMD_FREES) != 0) return;
    slot->change_count = 0;
    /* An older release would serve the elements in stored order. */
    if (!cluster_version_has(shard, WIRE_LEVEL_RULES) || !fits_command(collection) ||
        !fits_memory(eval))
        return;
    collection_embedded_convert(collection);
    if (!collection_has_small_flag(collection)) collection_small_begin(collection);
    if (collection->order != NULL) collection_small_write(collection);
}
