/* copy.h - makes the selected keys of a target equal to a source that does not change: an RDB file or a dataset.
 *
 * The steps are copy_check_room(), copy_keys() and copy_verify(). Each walks the source. A copy is resumed by walking
 * it again and skipping the keys that are equal. */
#ifndef KV_KVCTL_COPY_COPY_H
#define KV_KVCTL_COPY_COPY_H

#include "client/kvctl/copy/guard.h"
#include "client/kvctl/copy/room.h"

/* For a copy that is not exclusive, other writers do not explain a difference. */
#define COPY_BUG_ADVICE "these values do not arrive intact; please report this as a bug"

/* To initialize, set the first four fields. The target is open, and claimed with guard_claim(). */
struct copy {
    struct target *target;
    /* Calls copy_visit() for each selected key. @activity is for the progress line. */
    void (*walk)(struct copy *copy, const char *activity);
    /* Reads a key of the walk. @entry is borrowed until the next call. False: it has expired, or on failure. */
    bool (*load)(struct copy *copy, const struct verifier_key *key, struct rdb_entry *entry);
    /* Whether the source has a key of the target's @database. Only needed with prunes. */
    bool (*has)(struct copy *copy, uint64_t database, struct slice key);

    bool prunes;       /* The selected keys that the source lacks are deleted. */
    bool is_exclusive; /* Only kvctl writes to the selected keys. */
    bool
        skips_equal; /* The target may already have many keys, so each is read before it is written. */
    bool needs_key; /* It is an error if the walk is empty. */
    bool needs_all; /* It is an error if a key must be skipped. */

    struct room room;
    struct verifier verifier;
    void (*visit)(struct copy *copy, const struct verifier_key *key);
    bool reads_target; /* The keys that visit receives have their digests. */
    bool is_writing;   /* The pass reports the keys that it skips. */
    bool
        has_shrinking; /* Memory is short, and some keys are larger on the target than in the source. */
    uint64_t key_count, difference_count, probe_count;
    uint64_t position;    /* Of the key that is being written, in the walk. */
    uint32_t surviving;   /* A bit for each database that still has a key of the source. */
    int64_t stale_ms;     /* For target_await_replica(), which the whole verification shares. */
    uint64_t deadline_ms; /* The batch relies on keys that expire then; 0: on none. */
};

void copy_visit(struct copy *copy, const struct verifier_key *key);
/* Queues the commands that replace a key of the target's @database, or reports that it is skipped. */
void copy_put(struct copy *copy, uint64_t database, const struct rdb_entry *entry);

/* Like room_check(). Writes nothing. */
bool copy_check_room(struct copy *copy);
/* Like guard_rehearse(), after copy_check_room(). */
bool copy_rehearse(struct copy *copy, const char *doubt);
/* The doubt about a source without keys, or NULL. */
const char *copy_doubt(const struct copy *copy);
/* The last batch is left for the caller to commit. */
void copy_keys(struct copy *copy);
/* Rewrites the keys of the walk that differ. Unlike copy_keys(), it replaces each one atomically. */
void copy_update(struct copy *copy);
/* Fails the import, with @advice, unless the target has the source's keys. Repairs nothing. */
void copy_verify(struct copy *copy, const char *advice);
void copy_close(struct copy *copy);

#endif
