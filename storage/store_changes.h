/* store_changes.h - lets derived data, the search indexes of node/search/, follow the applied keys.
 *
 * The store only lists which keys have changed. The reader takes their current values when it has time. */
#ifndef KV_STORAGE_STORE_CHANGES_H
#define KV_STORAGE_STORE_CHANGES_H

#include "storage/store.h"

#define STORE_CHECKPOINT_SUFFIX ".search"

/* How far the reader has rebuilt its data since the store was opened. */
struct store_rebuild {
    bool
        has_caught_up; /* The store has applied what was committed when a leader was first heard. */
    bool is_done;
    uint64_t applied_index; /* As last seen while it was catching up. */
    uint64_t progress_ms;   /* When the log or an index last advanced. */
};

struct store_changes {
    /* Set by the reader: a bit for each key space to list. */
    uint32_t spaces;
    /* Set by the store, and cleared by the reader. */
    bool is_due;              /* One of the following has news. */
    bool is_opened;           /* Nothing that was derived from an earlier store is valid. */
    bool has_new_definitions; /* A key of RESERVED_INDEX or RESERVED_DATABASES has changed. */
    /* u8 stored database, u64 revision, and the sized key, which is empty for a flush. */
    struct buf keys;
    uint64_t derived_size; /* See store_set_derived_size(). */
    /* Kept for the reader. */
    uint64_t
        database_sizes[SPACE_DATABASES]; /* The part of derived_size of each stored database. */
    bool has_checkpoints;                /* The store was opened with files of derived data. */
    uint64_t opened_index;               /* The last index of the log when the store was opened. */
    struct store_rebuild rebuild;
};

struct store_changes *store_changes(struct store *store);
/* Call after store_open(); it blocks. Sets has_checkpoints, and reads the definitions for store_poll_value(). */
void store_changes_prepare(struct store *store);
/* The derived data takes @size bytes, which count as part of store_memory(), and so toward every limit of the index. */
void store_set_derived_size(struct store *store, uint64_t size);
/* The revision of the newest flush of the stored @database; 0: none is known. */
uint64_t store_flush_revision(const struct store *store, uint32_t database);

#endif
