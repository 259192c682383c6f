/* gather.h - when a leader that is short of processors lets writes gather for a millisecond.
 *
 * An entry costs every node turns, packets and a sync, however little is in it. A leader proposes as soon as the last
 * entry is synced, so a moderate rate of writes from many clients makes as many entries as the disks take. With
 * processors to spare that gives the shortest waits. Without, as under the quota of a container, the node is stopped
 * for many milliseconds at a time. Then fewer entries are quicker (docs/decisions/0016).
 *
 * So the open batch waits for the next millisecond when all of these hold:
 *
 *   - the node was kept from running for GATHER_BLOCKED_MS of one second, within the last GATHER_LASTS_MS
 *   - the last entry was proposed in this millisecond
 *   - at most half of the recent writers are in that entry and the open batch. Clients that wait for their replies
 *     send nothing more, so a few clients that write without a pause never wait here. */
#ifndef KV_SHARD_GATHER_H
#define KV_SHARD_GATHER_H

#include <stdbool.h>
#include <stdint.h>

#define GATHER_BLOCKED_MS 20u
#define GATHER_LASTS_MS 60000u
#define GATHER_PERIOD_ENTRIES 32u /* Who wrote to one of so many entries is a recent writer. */

/* All zero to begin with. */
struct gather {
    uint64_t second_ms;  /* when the second began, */
    uint64_t blocked_ms; /* in which the node was kept from running for so long */
    uint64_t until_ms;   /* It is short of processors until then. */
    uint64_t proposed_ms;
    uint64_t entry_count;
    /* Writers: */
    uint32_t open_count;   /* of the open batch, */
    uint32_t last_count;   /* of the last entry, */
    uint32_t period_count; /* of this period so far, */
    uint32_t recent_count; /* and of the period before it. */
    bool is_holding;
    uint64_t held_count; /* entries that have waited */
};

/* The node was kept from running for @ms. */
void gather_blocked(struct gather *gather, uint64_t now_ms, uint64_t ms);

static inline bool gather_is_short(const struct gather *gather, uint64_t now_ms)
{
    return now_ms < gather->until_ms;
}

/* A client has written to the open batch. It keeps *@mark, which is 0 at first. */
static inline void gather_wrote(struct gather *gather, uint64_t *mark)
{
    const uint64_t period_first = gather->entry_count - gather->entry_count % GATHER_PERIOD_ENTRIES;
    if (*mark > gather->entry_count) return;
    gather->open_count++;
    if (*mark <= period_first) gather->period_count++;
    *mark = gather->entry_count + 1;
}

/* The open batch could be proposed. True: not before gather_deadline(). */
bool gather_holds(struct gather *gather, uint64_t now_ms);
void gather_proposed(struct gather *gather, uint64_t now_ms);

/* UINT64_MAX: nothing waits. */
static inline uint64_t gather_deadline(const struct gather *gather, uint64_t now_ms)
{
    return gather->is_holding && now_ms == gather->proposed_ms ? now_ms + 1 : UINT64_MAX;
}

#endif
