/* store_history.h - the horizon: the entry whose state compaction preserves. Private to the store.
 *
 * Compaction drops only what an entry up to the horizon has replaced, so the files can show every state from there on.
 * The horizon is the end of the last segment before the retained log. Feeds, reads of old revisions and undo therefore
 * reach as far as that log. The lists of replaced.h tell compaction what later entries have replaced.
 *
 * The horizon never goes back. It moves into the retained log, which shortens the reach, only if the replaced values
 * exceed store_history_limit(), their lists exceed the buffer limit, disk space is low, a snapshot does not fit, or one
 * of the values is corrupt.
 *
 * A rewind marker (manifest.h) carries the horizon of the last compaction across restarts and in snapshots. */
#ifndef KV_STORAGE_STORE_HISTORY_H
#define KV_STORAGE_STORE_HISTORY_H

#include "storage/file_catalog.h"

struct store;

/* The horizon itself is in struct file_catalog. */
struct store_history {
    uint64_t flush_revisions[SPACE_DATABASES]; /* The newest flushes up to the horizon. */
    struct buf flushes;                        /* The later ones: u64 revision, u8 database. */
    uint64_t released_index; /* Where the horizon was last moved for one of the reasons above. */
};

/* Takes the horizon from the manifest. Call it before any effect is applied. */
void store_history_open(struct store *store);
void store_history_close(struct store *store);
void store_history_note_flush(struct store *store, uint32_t database, uint64_t revision);

/* Call when the start of the retained log has moved. */
void store_history_follow_log(struct store *store);
/* Moves the horizon to the end of the next segment, and returns false if there is none. */
bool store_history_release_segment(struct store *store);
void store_history_release_all(struct store *store);
/* These two move the horizon as far as their limits require. */
void store_history_fit_memory(struct store *store);
void store_history_fit_disk(struct store *store);

/* The bytes of replaced values that are kept outside the retained log, and their limit. */
uint64_t store_history_size(const struct store *store);
uint64_t store_history_limit(const struct store *store);
void store_history_check(const struct store *store);

#endif
