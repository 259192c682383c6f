#include "node/shard/gather.h"

#define SECOND_MS 1000u

void gather_blocked(struct gather *gather, uint64_t now_ms, uint64_t ms)
{
    if (now_ms - gather->second_ms >= SECOND_MS) {
        gather->second_ms = now_ms;
        gather->blocked_ms = 0;
    }
    gather->blocked_ms += ms;
    if (gather->blocked_ms >= GATHER_BLOCKED_MS) gather->until_ms = now_ms + GATHER_LASTS_MS;
}

bool gather_holds(struct gather *gather, uint64_t now_ms)
{
    if (!gather_is_short(gather, now_ms) || now_ms != gather->proposed_ms) return false;
    if (gather->open_count == 0) return false; /* It is the node's own work. */
    if (2 * (gather->open_count + gather->last_count) > gather->recent_count) return false;
    gather->is_holding = true;
    return true;
}

void gather_proposed(struct gather *gather, uint64_t now_ms)
{
    if (gather->is_holding) gather->held_count++;
    gather->is_holding = false;
    gather->proposed_ms = now_ms;
    gather->last_count = gather->open_count;
    gather->open_count = 0;
    if (++gather->entry_count % GATHER_PERIOD_ENTRIES != 0) return;
    gather->recent_count = gather->period_count;
    gather->period_count = 0;
}
