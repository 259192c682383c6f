#include "node/shard/commit_delay.h"

#define SECOND_MS 1000u

void commit_delay_blocked(struct commit_delay *commit_delay, uint64_t now_ms, uint64_t ms)
{
    if (now_ms - commit_delay->second_ms >= SECOND_MS) {
        commit_delay->second_ms = now_ms;
        commit_delay->blocked_ms = 0;
    }
    commit_delay->blocked_ms += ms;
    if (commit_delay->blocked_ms >= COMMIT_DELAY_BLOCKED_MS)
        commit_delay->until_ms = now_ms + COMMIT_DELAY_LASTS_MS;
}

bool commit_delay_holds(struct commit_delay *commit_delay, uint64_t now_ms)
{
    if (!commit_delay_is_cpu_starved(commit_delay, now_ms) || now_ms != commit_delay->proposed_ms)
        return false;
    if (commit_delay->open_count == 0) return false; /* The batch has only internal writes. */
    if (2 * (commit_delay->open_count + commit_delay->last_count) > commit_delay->recent_count)
        return false;
    commit_delay->is_holding = true;
    return true;
}

void commit_delay_proposed(struct commit_delay *commit_delay, uint64_t now_ms)
{
    if (commit_delay->is_holding) commit_delay->held_count++;
    commit_delay->is_holding = false;
    commit_delay->proposed_ms = now_ms;
    commit_delay->last_count = commit_delay->open_count;
    commit_delay->open_count = 0;
    if (++commit_delay->entry_count % COMMIT_DELAY_PERIOD_ENTRIES != 0) return;
    commit_delay->recent_count = commit_delay->period_count;
    commit_delay->period_count = 0;
}
