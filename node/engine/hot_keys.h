/* hot_keys.h - finds the most frequently accessed keys of a replica, while somebody watches them.
 *
 * Accesses are sampled by the countdown of touches.h, so a command pays nothing for this module unless it is sampled.
 * The samples are counted with the Space-Saving algorithm. Counts are halved every few seconds. */
#ifndef KV_ENGINE_HOT_KEYS_H
#define KV_ENGINE_HOT_KEYS_H

#include "storage/base/bytes.h"

#define HOT_KEYS_COUNTERS 64u
#define HOT_KEYS_NAME_SIZE 128u

struct core;
struct eval;

struct hot_key {
    struct slice name; /* At most HOT_KEYS_NAME_SIZE bytes of the key; borrowed. */
    bool is_truncated;
    uint8_t database; /* The stored database. */
    uint64_t accesses_s;
};

/* Starts sampling, or continues it. Call in every tick until hot_keys_close(). */
void hot_keys_tick(struct core *core);
void hot_keys_close(struct core *core);
/* Takes an access that touches.h has sampled, one in @interval. With 0, eviction tracks no accesses, and this module
 * sets the countdown. */
void hot_keys_record(const struct eval *eval, struct slice key, uint32_t interval);
/* Reads the counter @at. Returns false unless its key was sampled often enough to stand out. */
bool hot_keys_get(const struct core *core, uint32_t at, struct hot_key *key);

#endif
