#include "node/engine/first_clock.h"

#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "storage/offsets.h"

#define WAIT_MS_MAX 1500u /* The voter that could decide between two clocks may be down. */

/* A relative TTL makes this leader log the offset 0, whether or not that is right. */
static bool is_first(const struct shard *shard)
{
    if (shard->expiry.offset_ms != 0) return false;
    const struct keydir_entry *offset = keydir_find(store_keys(shard->store),
                                                    slice_of(OFFSETS_KEY, OFFSETS_KEY_SIZE));
    if (offset == NULL) return true;

    const uint64_t index = revision_index(keydir_info(offset).revision);
    return index >= store_first_index(shard->store) &&
           store_term_at(shard->store, index) == shard->term;
}

static bool may_be_ahead(const struct shard *shard)
{
    const struct wall_clock *clock = &shard->expiry.wall_clock;
    if (clock->state != WALL_CLOCK_BOUNDED) return clock->state == WALL_CLOCK_UNKNOWN;
    const int64_t origin_ms = (int64_t)(shard->now.wall_ms - shard->core->now_ms);
    return origin_ms > clock->origin_min_ms + WALL_CLOCK_AGREEMENT_MS;
}

bool first_clock_defers(struct eval *eval)
{
    const struct shard *shard = eval->shard;
    if (!shard->was_ready || eval->core->now_ms >= shard->expiry.wall_clock.reset_ms + WAIT_MS_MAX)
        return false;
    if (!may_be_ahead(shard) || !is_first(shard)) return false;

    eval_defer(eval, WAIT_CLOCK);
    return true;
}
