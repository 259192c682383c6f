/* migration_changes.h - the dirty set of a migration: keys that changed after the copy began and are not yet sent.
 *
 * The set is built from the applied log, so the write path has no hook. It holds no values, and a key that changes
 * many times is sent once. */
#ifndef KV_SHARDING_MIGRATION_MIGRATION_CHANGES_H
#define KV_SHARDING_MIGRATION_MIGRATION_CHANGES_H

#include "node/sharding/migration/migration_chunk.h"
#include "storage/store_past.h"

struct migration_changes {
    uint64_t index;         /* The last entry examined. */
    uint64_t scanned_index; /* The applied index when the scan ended; UINT64_MAX before. */
    /* Later KV.ONCE records concern other slots; UINT64_MAX if not paused. */
    uint64_t paused_index;
    uint64_t cost;          /* Of sending the set; 0 only if it is empty. */
    struct keydir *keys[2]; /* Keys and subkeys. The revision of an entry holds its cost. */
    uint32_t current;       /* The keydir in which sending resumes. */
    struct buf next;        /* The key at which it resumes. */
    struct store_records records;
};

void migration_changes_init(struct migration_changes *changes, struct shard *shard);
/* Also accepts a zeroed struct. */
void migration_changes_close(struct migration_changes *changes, struct shard *shard);
/* Examines a slice of the applied entries. Returns the reason to abort, if any. */
enum migration_reason migration_changes_follow(struct migration_changes *changes,
                                               struct shard *shard,
                                               const struct migration_record *record);
/* Moves keys from the set to @chunk, in their current state, until that is full. */
void migration_changes_drain(struct migration_changes *changes, struct shard *shard,
                             uint32_t stored_database, struct migration_chunk *chunk);
uint64_t migration_changes_memory(const struct migration_changes *changes);
/* Verifies a set that has been initialized. */
void migration_changes_check(const struct migration_changes *changes, const struct shard *shard);

#endif
