/* touches.h - tracks key accesses in the databases that have an eviction policy.
 *
 * Accesses are never logged. A node records the accesses that it serves in one sketch per database (sketch.h), and
 * reports them to all peers. Reads on followers therefore count, and every node is prepared to lead. A lost
 * report affects only which keys are evicted. The body of a TOUCHES frame is a sequence of:
 *
 *   0  u40 low bits of the key's XXH3-64, seeded with the storage id      5  u8 stored database
 *
 * The time of a key's last write comes from idle.h. */
#ifndef KV_ENGINE_TOUCHES_H
#define KV_ENGINE_TOUCHES_H

#include "node/engine/memory/budget.h"
#include "storage/base/err.h"

#define TOUCHES_REPORT_SIZE 6u
#define TOUCHES_REPORTS_MAX 8192u /* Reports per frame. A node sends one frame per tick. */

/* Zero-initialized. */
struct touches {
    /* Counts down to the next access that is recorded; 0: no database has an eviction policy. */
    uint32_t countdown;
    struct touches_state *state; /* NULL: no database has an eviction policy. */
};

struct touches_key {
    uint64_t idle_ms; /* Time since the last access. With an LFU policy, since the last write. */
    uint32_t counter; /* The LFU counter. */
    bool is_reused;   /* The key was accessed after its creation. */
};

/* Starts or stops tracking. @policies has the policy in effect for each stored database. */
void touches_configure(struct shard *shard, const enum budget_policy *policies);
void touches_close(struct touches *touches);

/* Call for each access to an existing key. True: the caller must call touches_record(). */
static inline bool touches_is_sampled(struct touches *touches)
{
    return touches->countdown != 0 && --touches->countdown == 0;
}
void touches_record(const struct eval *eval, struct slice key);
/* Sends the reports and maintains the sketches. */
void touches_tick(struct shard *shard);
/* Handles a TOUCHES frame. ERR_CORRUPT: it is malformed. */
enum err touches_receive(struct shard *shard, struct slice body);

/* @revision is 0 for a key with a write in flight. Returns zeros if the stored @database is not tracked. */
struct touches_key touches_find(const struct shard *shard, uint32_t database, struct slice key,
                                uint64_t revision);
uint64_t touches_memory(const struct touches *touches);

#endif
