/* commit_delay.h - when a leader that is short of processors lets writes gather for a millisecond.
 *
 * An entry costs every node turns, packets and a sync, however little is in it. A leader proposes as soon as the last
 * entry is synced, so a moderate rate of writes from many clients makes as many entries as the disks take. With
 * processors to spare that gives the shortest waits. Without, as under the quota of a container, the node is stopped
 * for many milliseconds at a time. Then fewer entries are quicker (docs/internals/decisions/0016).
 *
 * So the open batch waits for the next millisecond when all of these hold:
 *
 *   - the node was kept from running for COMMIT_DELAY_BLOCKED_MS of one second, within the last COMMIT_DELAY_LASTS_MS
 *   - the last entry was proposed in this millisecond
 *   - at most half of the recent writers are in that entry and the open batch. Clients that wait for their replies
 *     send nothing more, so a few clients that write without a pause never wait here. */
#ifndef KV_SHARD_COMMIT_DELAY_H
#define KV_SHARD_COMMIT_DELAY_H

#include <stdbool.h>
#include <stdint.h>

#define COMMIT_DELAY_BLOCKED_MS 20u
#define COMMIT_DELAY_LASTS_MS 60000u
#define COMMIT_DELAY_PERIOD_ENTRIES                                                                \
    32u /* Who wrote to one of so many entries is a recent writer. */

/* All zero to begin with. */
struct commit_delay {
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
void commit_delay_blocked(struct commit_delay *commit_delay, uint64_t now_ms, uint64_t ms);

static inline bool commit_delay_is_short(const struct commit_delay *commit_delay, uint64_t now_ms)
{
    return now_ms < commit_delay->until_ms;
}

/* A client has written to the open batch. It keeps *@mark, which is 0 at first. */
static inline void commit_delay_wrote(struct commit_delay *commit_delay, uint64_t *mark)
{
    const uint64_t period_first = commit_delay->entry_count -
                                  commit_delay->entry_count % COMMIT_DELAY_PERIOD_ENTRIES;
    if (*mark > commit_delay->entry_count) return;
    commit_delay->open_count++;
    if (*mark <= period_first) commit_delay->period_count++;
    *mark = commit_delay->entry_count + 1;
}

/* The open batch could be proposed. True: not before commit_delay_deadline(). */
bool commit_delay_holds(struct commit_delay *commit_delay, uint64_t now_ms);
void commit_delay_proposed(struct commit_delay *commit_delay, uint64_t now_ms);

/* UINT64_MAX: nothing waits. */
static inline uint64_t commit_delay_deadline(const struct commit_delay *commit_delay,
                                             uint64_t now_ms)
{
    return commit_delay->is_holding && now_ms == commit_delay->proposed_ms ? now_ms + 1
                                                                           : UINT64_MAX;
}

#endif
