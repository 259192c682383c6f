#include "tests/sim/sim_downtime.h"

void sim_downtime_note_clock(struct sim_downtime *downtime, uint32_t node, int64_t ahead_ms)
{
    if (ahead_ms != 0) downtime->wrong_nodes |= 1u << node;
    if (ahead_ms > downtime->ahead_ms) downtime->ahead_ms = ahead_ms;
    if (-ahead_ms > downtime->behind_ms) downtime->behind_ms = -ahead_ms;
}

void sim_downtime_note_restart(struct sim_downtime *downtime, uint64_t now_ms, uint32_t voter_count,
                               bool has_warned)
{
    const uint32_t wrong_count = (uint32_t)__builtin_popcount(downtime->wrong_nodes);
    if (2 * wrong_count >= voter_count)
        downtime->error_ms = downtime->ahead_ms + downtime->behind_ms;

    downtime->resumed_ms = now_ms;
    if (has_warned) downtime->warned_ms = now_ms;
}

int64_t sim_downtime_early_ms(const struct sim_downtime *downtime, uint64_t set_ms)
{
    return downtime->resumed_ms > set_ms ? SIM_DOWNTIME_PRECISION_MS + downtime->error_ms : 0;
}

int64_t sim_downtime_late_ms(const struct sim_downtime *downtime, uint64_t set_ms)
{
    const int64_t pause_ms = sim_downtime_pause_ms(downtime, set_ms);
    int64_t late_ms = downtime->error_ms;
    if (downtime->warned_ms > set_ms) late_ms += (int64_t)(downtime->warned_ms - set_ms);
    return late_ms < pause_ms ? late_ms : pause_ms;
}

int64_t sim_downtime_pause_ms(const struct sim_downtime *downtime, uint64_t set_ms)
{
    return downtime->resumed_ms > set_ms ? (int64_t)(downtime->resumed_ms - set_ms) : 0;
}

int64_t sim_downtime_blocked_ms(const struct sim_downtime *downtime, uint64_t set_ms)
{
    const uint64_t since_ms = downtime->warned_ms > set_ms ? downtime->warned_ms : set_ms;
    return downtime->blocked_ms > since_ms ? (int64_t)(downtime->blocked_ms - since_ms) : 0;
}
