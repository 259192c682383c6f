/* store_grace.h - keeps flushed data recoverable from a backup (docs/internals/decisions/0026). Private to the store.
 *
 * After a flush, the files up to it are held: compaction skips them until the grace period ends, disk space runs low,
 * their garbage is out of proportion to what was flushed, one of them needs repair, a snapshot does not fit, or a
 * compaction is requested. Newer files are compacted as usual. The rewind markers of the
 * manifest (manifest.h) tell a restore which states the files still hold. */
#ifndef KV_STORAGE_STORE_GRACE_H
#define KV_STORAGE_STORE_GRACE_H

#include "storage/format/space.h"
#include "storage/manifest.h"

/* How often each database may start the period again while compaction is waiting. */
#define GRACE_FLUSHES_MAX 3u

struct file_catalog;
struct store;

/* In bytes. */
struct flush_sizes {
    uint64_t flushed; /* What the flushes removed. */
    uint64_t backlog; /* The garbage from before a flush that is attributed to its data. */
};

struct store_grace {
    uint64_t period_ms;       /* The option flush-grace. */
    uint64_t index;           /* Of the newest protected flush; 0: no files are held. */
    uint32_t databases;       /* A bit for each that was flushed since files have been held. */
    uint64_t begin_ms;        /* UINT64_MAX: in the next event loop iteration. */
    struct flush_sizes sizes; /* Of the protected flushes. */
    /* The flush that removed the most bytes. It stays protected if later ones hold too much. */
    struct {
        uint64_t index, begin_ms, size;
    } main;
    bool is_behind; /* Compaction has work to do, possibly in held files. */
    /* Protected flushes since compaction last caught up, and the most keys that one of them removed. */
    uint32_t counts[SPACE_DATABASES];
    uint64_t largest[SPACE_DATABASES];
    struct {
        uint64_t index;
        uint64_t keys;
    } weights[MANIFEST_MARKERS]; /* The largest protected flush after each marker. */
};

/* Call before a flush of @database in entry @index is applied. */
void store_grace_flush(struct store *store, uint32_t database, uint64_t index);
/* Adds a flush of @database that is about to be applied to @catalog. Returns the live bytes that it removes. */
uint64_t store_grace_measure(struct flush_sizes *sizes, const struct file_catalog *catalog,
                             uint32_t database);
/* Call after the load of the index, in which store_grace_flush() sees only a share of the keys. */
void store_grace_loaded(struct store_grace *grace, struct flush_sizes sizes);
/* Releases the files if they can no longer be held. */
void store_grace_update(struct store *store, uint64_t now_ms);
/* Returns how many live bytes may be deleted before the held files have too much garbage. */
uint64_t store_grace_spare_size(const struct store *store);
void store_grace_release(struct store_grace *grace);
/* Compaction would have nothing to do even if no file were held. */
void store_grace_caught_up(struct store_grace *grace);
/* Updates the markers of the @next manifest, in which the files from @compacted_index on (UINT64_MAX: none) may have
 * lost values that entries up to @horizon have replaced. */
void store_grace_mark(const struct store_grace *grace, struct manifest *next,
                      uint64_t compacted_index, uint64_t horizon);

static inline bool store_grace_holds(const struct store_grace *grace, const struct log_file *file)
{
    return grace->period_ms > 0 && file->first_index <= grace->index;
}

#endif
