#include "node/engine/clock_lag.h"

#include <stdlib.h>

#include "node/engine/shard.h"
#include "storage/offsets.h"

uint64_t clock_lag_applied_ms(const struct shard *shard)
{
    int64_t offset_ms = 0;
    int64_t before_ms = 0;
    const struct keydir_entry *entry = keydir_find(store_keys(shard->store),
                                                   slice_of(OFFSETS_KEY, OFFSETS_KEY_SIZE));
    if (entry == NULL || !offsets_decode(keydir_info(entry).inline_value, &offset_ms, &before_ms))
        return 0;
    return before_ms > offset_ms ? (uint64_t)before_ms - (uint64_t)offset_ms : 0;
}

COLD uint64_t clock_lag_update(struct shard *shard, uint64_t now_ms, int64_t step_ms)
{
    struct clock_lag *lag = &shard->expiry.lag;
    const struct wall_clock *clock = &shard->expiry.wall_clock;
    const bool is_bounded = clock->state == WALL_CLOCK_BOUNDED;
    const int64_t latest_ms = is_bounded ? clock->origin_max_ms : clock->own_origin_ms;
    const int64_t lag_ms = latest_ms - (int64_t)(shard->now.wall_ms - now_ms) - step_ms;

    /* The leader's own clock may raise the bound, but only a quorum lowers it. */
    if (clock->state == WALL_CLOCK_UNKNOWN && lag_ms < (int64_t)lag->logged_ms)
        return lag->logged_ms;
    if (lag_ms <= WALL_CLOCK_AGREEMENT_MS) {
        if (is_bounded && step_ms == 0 && lag->logged_ms == 0) lag->is_possible = false;
        return 0;
    }
    return llabs(lag_ms - (int64_t)lag->logged_ms) > WALL_CLOCK_AGREEMENT_MS ? (uint64_t)lag_ms
                                                                             : lag->logged_ms;
}
