#include "node/engine/memory/growth.h"

#include "node/engine/databases.h"
#include "node/engine/jobs/write_set.h"
#include "node/engine/memory/growth_blocks.h"
#include "node/engine/view.h"

#define EXPIRY_SIZE 18
#define JOB_CREDIT_SIZE (256u * KIB)

/* A key's state before or after an effect. */
struct footprint {
    bool exists, is_packed, has_expiry;
    uint64_t value_size;
};

static int64_t size_of(struct slice key, const struct footprint *state, bool counts_value)
{
    if (!state->exists) return 0;
    /* Rounding lets a counter gain a digit. */
    return (int64_t)(GROWTH_KEY_SIZE + key.size +
                     (counts_value ? align_up(state->value_size, 8) : 0));
}

static int64_t index_size_of(struct slice key, const struct footprint *state)
{
    return size_of(key, state, !state->is_packed && state->value_size <= VALUE_INLINE_MAX) +
           (state->exists && state->has_expiry ? EXPIRY_SIZE : 0);
}

static struct footprint footprint_before(const struct shard *shard, const struct effect *effect)
{
    if (effect->previous_revision == 0) return (struct footprint){0};
    const struct item item = view_find(shard, effect->space, effect->key, false);
    return (struct footprint){.exists = item.exists,
                              .is_packed = item.is_packed,
                              .has_expiry = item.expiry_ms != 0,
                              .value_size = item.entry != NULL ? keydir_info(item.entry).value_size
                                                               : item.value.size};
}

/* The commands of a router's batch are unrelated, so none may exempt another. If the batch is rejected, the router
 * sends them one by one. */
static bool is_removal(const struct eval *eval)
{
    const struct command *command = eval->command;
    if (eval->write_set != NULL && traits_has(eval->write_set->job->command, TRAIT_BATCH))
        return false;
    return (command->flags & (CMD_FREES | CMD_MOVES)) != 0 && command->kind == COMMAND_ORDINARY;
}

bool growth_is_possible(const struct command *command)
{
    if (command->kind == COMMAND_ORDINARY) return (command->flags & (CMD_FREES | CMD_EXPIRY)) == 0;
    return command->kind != COMMAND_ACL_CHANGE;
}

bool growth_uses_job_credit(const struct eval *eval, int64_t size)
{
    const struct command *command = eval->command;
    uint32_t *credit = &eval->session->client.job_credit;
    if (eval->is_scripted && (command->flags & CMD_POPS) != 0) *credit = JOB_CREDIT_SIZE;
    if (eval->whole == NULL || eval->whole->command->kind == COMMAND_KV_ONCE ||
        traits_has(eval->whole->command, TRAIT_BATCH) || size <= 0)
        return false;
    *credit -= size < *credit ? (uint32_t)size : *credit;
    return *credit > 0;
}

static bool exceeds(uint64_t used, uint64_t max)
{
    return max != 0 && used > max;
}

/* eviction_is_full() under the database number that @eval sees, which a SWAPDB in flight may have changed. */
static bool is_full(struct eval *eval, uint8_t stored)
{
    const struct eviction *eviction = &eval->shard->eviction;
    const struct eviction_limit *limits = eviction->limits;
    if (!eviction_is_full(eviction, stored)) return false;

    uint32_t name = 0;
    while (databases_resolve(eval, name) != stored) name++;
    /* This one has the settings of that number until the swap is applied. */
    const uint8_t holder = databases_stored(eval->shard, name);
    if (holder == stored) return true;
    if (eviction->evictable == 0 &&
        exceeds(limits[EVICTION_CLUSTER].used, limits[EVICTION_CLUSTER].max))
        return true;
    return eviction->policies[holder] == BUDGET_NOEVICTION &&
           exceeds(limits[stored].used, limits[holder].max);
}

NOINLINE void growth_add(struct eval *eval, const struct effect *effect)
{
    struct shard *shard = eval->shard;
    struct growth *growth = eval->write_set != NULL ? &eval->write_set->growth : &shard->growth;
    if (effect_is_internal(effect)) return; /* Those keys have limits of their own. */
    growth->removes |= is_removal(eval);
    growth->is_pop = eval->whole == NULL &&
                     (eval->command->flags & (CMD_POPS | CMD_MOVES)) == CMD_POPS;
    if (effect->kind == EFFECT_FLUSH) return;
    const struct footprint before = footprint_before(shard, effect);
    struct footprint after = before;
    after.exists = effect->kind != EFFECT_DELETE;
    after.has_expiry = effect->expiry_ms != 0;
    if (effect->kind == EFFECT_PUT) {
        after.is_packed = (effect->flags & EFFECT_FLAG_LZ4) != 0;
        after.value_size = effect->value.size;
    }
    /* Values of one size compress to different sizes, and only the stored size of the old value is known. */
    if (before.is_packed && after.value_size < before.value_size + before.value_size / 8 &&
        after.value_size > before.value_size)
        after.value_size = before.value_size;
    const int64_t size = size_of(effect->key, &after, true) - size_of(effect->key, &before, true);
    const uint8_t database = (uint8_t)space_database(effect->space);
    const bool drains = growth_uses_job_credit(eval, size) || is_removal(eval);
    growth->removes |= drains;
    if (is_full(eval, database)) {
        growth->full_size += size;
        /* MOVE does not drain its target. */
        growth->drains_full |= drains && database == databases_stored(shard, eval->selected);
    }
    growth->data_size += size;
    growth->index_size += index_size_of(effect->key, &after) - index_size_of(effect->key, &before);
    if (shard->memory.estimate_search != NULL) shard->memory.estimate_search(shard, effect, growth);
}

NOINLINE void growth_discount(struct eval *eval, uint8_t database, struct slice subkey,
                              uint64_t value_size)
{
    struct shard *shard = eval->shard;
    if (!shard->measures_growth && eval->write_set == NULL) return;
    struct growth *growth = eval->write_set != NULL ? &eval->write_set->growth : &shard->growth;
    const struct footprint removed = {.exists = true, .value_size = value_size};
    const int64_t size = size_of(subkey, &removed, true);
    if (is_full(eval, database)) growth->full_size -= size;

    /* The other half is for consumers: a pop from a block adds a mask. */
    if (memory_admits(shard, MEMORY_DRAIN, shard->memory.reserve_size / 2))
        growth->data_size -= size;
}

static bool fits_memory(const struct shard *shard, const struct growth *growth)
{
    enum memory_use use = MEMORY_WRITE;
    if (growth->removes || growth->data_size <= 0 || eviction_frees_index(&shard->eviction))
        use = growth->removes && (growth->is_staged || growth->is_pop) ? MEMORY_STAGED_REMOVAL
                                                                       : MEMORY_DRAIN;
    return memory_admits(shard, use, growth->index_size > 0 ? (uint64_t)growth->index_size : 0);
}

/* The reservations are high estimates, so a write that fails only because of them gets to wait too. */
bool growth_awaits_indexer(const struct shard *shard, const struct growth *growth)
{
    if (!memory_throttles_documents(shard)) return false;
    return growth->search_size > 0 ||
           (!growth->removes && !memory_is_full(shard) && !fits_memory(shard, growth));
}

bool growth_must_wait(const struct eval *eval)
{
    return !eval->session->head.task.is_throttled &&
           growth_awaits_indexer(eval->shard, &eval->shard->growth);
}

void growth_defer(struct eval *eval)
{
    eval->session->head.task.is_throttled = true;
    eval_defer(eval, WAIT_BACKPRESSURE);
}

const char *growth_rejection(struct shard *shard, const struct growth *growth)
{
    if (growth->full_size > 0 && !growth->drains_full) return EVICTION_OOM_TEXT;
    if (fits_memory(shard, growth)) return NULL;
    shard->oom_count++;
    if (growth->search_size > shard->memory.reserve_size && !memory_is_full(shard))
        return GROWTH_OOM_TEXT " The search indexes may need more for this write than is free: "
                               "write less at once, or add memory.";
    if (!growth->removes) return GROWTH_OOM_TEXT;
    return growth->is_staged ? GROWTH_OOM_TEXT " Removing this much needs temporary space: remove "
                                               "less at once, or delete the whole key."
                             : GROWTH_OOM_TEXT " The reserve for consumers is used up: delete "
                                               "finished jobs or other keys, or add memory.";
}

const char *growth_settle(struct shard *shard)
{
    const char *rejection = growth_rejection(shard, &shard->growth);
    if (rejection == NULL) memory_reserve_for_search(shard, shard->growth.search_size);
    shard->growth = (struct growth){0};
    return rejection;
}

void growth_reject(struct eval *eval, const char *rejection)
{
    const bool is_exec = eval->command->kind == COMMAND_TRANSACTION;
    eval_errorf(eval, "%s%s", is_exec ? "EXECABORT Transaction discarded because of: " : "",
                rejection);
}
