/* store_resync.h - the resync log: sealed segments from which a member gets the entries that it missed.
 *
 * The retained log (store_seal_window()) has an index in memory, which a start rebuilds by reading that log. The
 * resync log reaches further back at neither cost: it consists of the newest segments that compaction has not replaced,
 * and is only read sequentially (store_replay.h). It ends where a snapshot would be cheaper.
 *
 * Compaction skips the part that a member needs, unless disk space is low or the compaction was requested. Followers
 * do that too, because one of them may be the leader when the member returns. */
#ifndef KV_STORAGE_STORE_RESYNC_H
#define KV_STORAGE_STORE_RESYNC_H

#include "storage/base/limits.h"
#include "storage/log.h"

#define RESYNC_UNKNOWN UINT64_MAX
/* A snapshot is preferred if it is not larger by this much. Small databases thus keep no resync log. */
#define RESYNC_SAVING_MIN (4u * MIB)

struct store;

struct store_resync {
    uint64_t indexes[PEERS_MAX]; /* See store_resync_set_members(). */
    uint32_t member_count;
    uint64_t
        unknown_index; /* The end of the log when a member's progress became unknown; 0: none is. */
    uint64_t held_index; /* Compaction skips the files from this entry on; 0: none. */
    uint64_t saving_min; /* RESYNC_SAVING_MIN. Simulations lower it. */
};

/* Sets the @indexes up to which the other members have last reported to have the log, or RESYNC_UNKNOWN. */
void store_resync_set_members(struct store *store, const uint64_t *indexes, uint32_t count);
/* Returns the first entry of the resync log, which ends at store_base(); UINT64_MAX if it is empty. */
uint64_t store_resync_first_index(struct store *store);
/* Returns the sealed segment that has entry @index, or NULL. It is borrowed until the next store_turn(). */
const struct log_file *store_resync_segment(const struct store *store, uint64_t index);
/* Returns the bytes of garbage that are kept for members, beyond the retained log. */
uint64_t store_resync_held_size(const struct store *store);
/* Updates held_index, before compaction chooses its files. */
void store_resync_update(struct store *store);

#endif
