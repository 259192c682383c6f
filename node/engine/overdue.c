#include "node/engine/overdue.h"

#include "node/engine/shard.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/runtime/glob.h"

/* A search that takes more steps assumes a match. One step is that of a glob. */
#define STEPS_MAX (1u << 17)
#define STEPS_PER_KEY 64u

static bool may_match(struct shard *shard, const struct overdue_scope *scope, struct slice key,
                      uint64_t *steps)
{
    *steps += STEPS_PER_KEY;
    if (*steps > STEPS_MAX) return true;
    if (reserved_key(key) || ownership_is_foreign(shard, scope->database, key)) return false;

    if (scope->from.size > 0 && slice_compare(key, scope->from) < 0) return false;
    if (scope->end.size > 0 && slice_compare(key, scope->end) >= 0) return false;
    if (scope->prefix.size > 0 && !slice_has_prefix(key, scope->prefix)) return false;
    return scope->pattern.size == 0 || glob_match_counting(scope->pattern, key, steps);
}

/* Examines the expiries of one clock, whose logged time is the expiry @logged. */
static bool exists_after(struct shard *shard, const struct overdue_scope *scope, uint64_t logged,
                         struct moment time)
{
    const struct keydir *keys = store_keydir(shard->store, space_of_keys(scope->database));
    const uint64_t last = (logged & EXPIRY_WALL) != 0 ? EXPIRY_WALL | time.wall_ms : time.log_ms;
    uint64_t steps = 0;
    if (moment_passed(time, keydir_expiry_after(keys, logged))) {
        const uint64_t end = expiry_rank_after(keys, last);
        for (uint64_t rank = expiry_rank_after(keys, logged); rank < end; rank++) {
            const struct slice key = keydir_entry_key(keydir_expiring_at(keys, rank));
            if (may_match(shard, scope, key, &steps)) return true;
        }
    }
    if (scope->ignores_fields) return false;

    /* A timer has only the earliest expiry of its hash, so one before the logged time counts too. */
    struct gc_timer timer = {.due = logged & EXPIRY_WALL};
    while (gc_timer_next(shard, scope->database, &timer) && timer.due <= last) {
        if (may_match(shard, scope, timer.key, &steps)) return true;
    }
    return false;
}

bool overdue_exists(struct shard *shard, uint64_t log_ms, const struct overdue_scope *scope)
{
    if (log_ms == 0) return false;
    const struct moment logged = store_moment(shard->store);
    if (log_ms <= logged.log_ms) return false;

    const struct moment time = moment_of(log_ms, store_offset(shard->store, UINT64_MAX));
    return exists_after(shard, scope, logged.log_ms, time) ||
           exists_after(shard, scope, EXPIRY_WALL | logged.wall_ms, time);
}

bool overdue_exists_anywhere(struct shard *shard, uint64_t log_ms)
{
    const uint32_t spaces = store_spaces(shard->store)->made & SPACES_OF_KEYS;
    SPACES_EACH(space, spaces) {
        const struct overdue_scope scope = {.database = space_database(space)};
        if (overdue_exists(shard, log_ms, &scope)) return true;
    }
    return false;
}
