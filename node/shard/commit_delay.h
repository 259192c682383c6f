/* commit_delay.h - group commit under CPU pressure: the leader delays a batch by up to a millisecond.
 *
 * Each log entry costs every node event loop iterations, packets and an fsync, however small it is. A leader
 * proposes as soon as the previous entry is synced, so a moderate write rate from many clients produces as many
 * entries as the disks can take. With spare CPU, that gives the lowest latency. Without it, for example under a
 * container's CPU quota, the node is throttled for many milliseconds at a time, and fewer entries are faster
 * (docs/internals/decisions/0016).
 *
 * The open batch therefore waits for the next millisecond if all of these hold:
 *
 *   - the node was denied the CPU for COMMIT_DELAY_BLOCKED_MS in one second, within the last COMMIT_DELAY_LASTS_MS
 *   - the previous entry was proposed in this millisecond
 *   - at most half of the recent writers are in that entry and the open batch. A client that awaits a reply sends
 *     nothing more, so a few clients that write back to back are never delayed. */
#ifndef KV_SHARD_COMMIT_DELAY_H
#define KV_SHARD_COMMIT_DELAY_H

#include <stdbool.h>
#include <stdint.h>

#define COMMIT_DELAY_BLOCKED_MS 20u
#define COMMIT_DELAY_LASTS_MS 60000u
/* A client that wrote to one of this many entries is a recent writer. */
#define COMMIT_DELAY_PERIOD_ENTRIES 32u

/* Zero-initialized. */
struct commit_delay {
    uint64_t second_ms;  /* Start of the current second. */
    uint64_t blocked_ms; /* Time without the CPU in the current second. */
    uint64_t until_ms;   /* The node counts as short of CPU until this time. */
    uint64_t proposed_ms;
    uint64_t entry_count;
    /* Numbers of writers. */
    uint32_t open_count;   /* In the open batch. */
    uint32_t last_count;   /* In the previous entry. */
    uint32_t period_count; /* In the current period. */
    uint32_t recent_count; /* In the previous period. */
    bool is_holding;
    uint64_t held_count; /* Entries that were delayed. */
};

/* Records that the node was denied the CPU for @ms. */
void commit_delay_blocked(struct commit_delay *commit_delay, uint64_t now_ms, uint64_t ms);

static inline bool commit_delay_is_cpu_starved(const struct commit_delay *commit_delay,
                                               uint64_t now_ms)
{
    return now_ms < commit_delay->until_ms;
}

/* Records a client's write to the open batch. The client stores *@mark, initially 0. */
static inline void commit_delay_wrote(struct commit_delay *commit_delay, uint64_t *mark)
{
    const uint64_t period_first = commit_delay->entry_count -
                                  commit_delay->entry_count % COMMIT_DELAY_PERIOD_ENTRIES;
    if (*mark > commit_delay->entry_count) return;
    commit_delay->open_count++;
    if (*mark <= period_first) commit_delay->period_count++;
    *mark = commit_delay->entry_count + 1;
}

/* Call when the open batch is ready to propose. True: wait until commit_delay_deadline(). */
bool commit_delay_holds(struct commit_delay *commit_delay, uint64_t now_ms);
void commit_delay_proposed(struct commit_delay *commit_delay, uint64_t now_ms);

/* UINT64_MAX if no batch is delayed. */
static inline uint64_t commit_delay_deadline(const struct commit_delay *commit_delay,
                                             uint64_t now_ms)
{
    return commit_delay->is_holding && now_ms == commit_delay->proposed_ms ? now_ms + 1
                                                                           : UINT64_MAX;
}

#endif
