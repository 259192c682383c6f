/* store_inner.h - what the parts of the store share. Only store*.c include it; others use store.h. */
#ifndef KV_STORAGE_STORE_INNER_H
#define KV_STORAGE_STORE_INNER_H

#include "storage/ballot.h"
#include "storage/damage.h"
#include "storage/file_catalog.h"
#include "storage/format/effect.h"
#include "storage/hint.h"
#include "storage/install.h"
#include "storage/log.h"
#include "storage/manifest.h"
#include "storage/offsets.h"
#include "storage/recent_deletes.h"
#include "storage/store.h"
#include "storage/store_cache_inner.h"
#include "storage/store_changes.h"
#include "storage/store_chunk.h"
#include "storage/store_compact.h"
#include "storage/store_history.h"
#include "storage/store_past.h"
#include "storage/store_pins.h"
#include "storage/store_poll.h"
#include "storage/store_resync.h"
#include "storage/store_scrub.h"
#include "storage/store_space.h"
#include "storage/store_stream.h"
#include "storage/value_repair.h"
#include "storage/witness.h"

#define STORE_RETRY_MS 1000u /* between attempts to seal on a full disk */
#define STORE_NAME_SIZE 192u

/* The hint of an unsealed segment grows while its entries are applied, so that sealing reads nothing. */
struct store_growth {
    uint32_t number;     /* of the segment */
    bool is_written;     /* The hint is on disk; its memory is given back. */
    uint64_t stamp_ms;   /* highest stamp up to the last entry applied from it */
    uint64_t state_hash; /* of the keys after that entry */
    uint64_t hint_size;  /* valid when it is written */
    uint64_t items;
    struct hint hint;
};

enum store_seal_state {
    STORE_SEAL_IDLE,
    STORE_SEAL_HINT,     /* A hint is being written. */
    STORE_SEAL_MANIFEST, /* The next manifest is being written. */
};

struct store_seal {
    enum store_seal_state state;
    bool is_done; /* The operation is complete; store_turn() looks at its result. */
    /* A full disk refused: not before. UINT64_MAX: as soon as the time is known. */
    uint64_t retry_ms;
    bool is_refused; /* A full disk refused. */
    struct disk_op op;
    char name[STORE_NAME_SIZE];
    uint32_t number; /* of the segment whose hint is written */
    uint32_t begin;  /* positions in the log of the segments that the manifest adds */
    uint32_t end;
    bool has_table;         /* It has the table of the compaction that is ready. */
    struct manifest next;   /* that is being written */
    struct buf bytes;       /* of it */
    uint64_t count;         /* manifests written */
    uint64_t bytes_written; /* hints and manifests */
};

/* Retired files are removed, sealed ones trimmed, one after the other in the background. */
struct store_tidy {
    bool is_busy;
    bool is_done;
    struct disk_op op;
    char name[STORE_NAME_SIZE];
    uint32_t number;   /* of the file; 0: none */
    bool is_hint_gone; /* of the file that is being removed */
    uint64_t retired;  /* count of retirements */
    uint32_t chores;   /* files to be trimmed or removed */
};

/* See store_probe.h. */
struct store_probe {
    struct disk_op op;
    bool is_pending, has_error;
    uint64_t first_ms; /* When it began, or the reads before it last made progress. */
    uint64_t depth;    /* The reads that were running when it began. */
    uint64_t read_us;
};

struct store {
    struct store_config config;
    struct spaces spaces;
    uint64_t buffer_size;               /* see store_limit_buffers() */
    struct spaces_memory memory;        /* of the keydirs, as of the last change */
    uint8_t databases[SPACE_DATABASES]; /* store_databases() */
    bool has_commit_record;
    struct ballot_file ballot;
    struct log log;
    struct manifest manifest; /* As on disk; base_index 0: there is none. */
    uint64_t applied_index;
    struct witness witness;           /* what the state was, for as many entries as it remembers */
    struct damage damage;             /* of sealed files */
    struct value_repair value_repair; /* what others are asked for */
    struct store_scrub scrub;
    uint64_t rolled_base;   /* the log was rolled for the sake of a damaged file at this base */
    bool has_rolled_entry;  /* That segment had an applied entry, so the base will advance. */
    uint64_t unblock_ms;    /* when files that could not be repaired are tried again; 0: none */
    uint64_t stamp_ms;      /* Highest of all entries applied. */
    struct offsets offsets; /* What they say of the wall clock. */
    struct store_growth *growths; /* Of unsealed segments, ordered by number. */
    uint32_t growth_count;
    uint32_t growth_capacity;
    struct store_seal seal;
    struct file_catalog catalog; /* all files but the spare */
    struct store_compact compact;
    struct store_history history;
    struct store_tidy tidy;
    struct store_pins pins;
    uint64_t user_written; /* bytes of keys and values in the effects that were applied */
    bool is_burying;       /* what a flush removed is still being freed */
    struct recent_deletes recent_deletes;
    uint64_t flush_revisions[SPACE_DATABASES]; /* the newest: older effects do not matter */
    uint64_t swap_revisions[SPACE_DATABASES];  /* store_swap_revision() */
    struct install install;
    uint64_t retained_index; /* See store_retain(). */
    /* What the window may take beyond the retention: what was free on the disk. */
    uint64_t padding_allowance;
    bool is_released;       /* Nothing is held any more, and files that were kept are to go. */
    bool is_replaced;       /* A received base is the state on disk: only closing makes sense. */
    bool is_placeholder;    /* See store_reopen.h. */
    struct buf scratch;     /* The put that was read last, for a value. */
    struct buf unpacked;    /* The value that store_value() unpacked. */
    struct list reads;      /* struct store_read under way, by link. */
    struct list pasts;      /* struct past of pasts (store_past.h), by link, */
    uint32_t past_count;    /* so many, */
    uint64_t past_size_max; /* and what the undo map of each may take; 0: its share. */
    uint64_t past_passes;   /* times that the log was gone through for one, */
    uint64_t past_lookups;  /* and the files for values */
    struct list chunks;     /* struct store_chunk: parts of files read for them. */
    /* Changes up to it may have been of values that are gone from the disk. */
    uint64_t removed_index;
    uint64_t tail_hits;
    uint64_t tail_misses;
    struct store_changes changes;
    struct store_probe probe;
    struct list polls; /* See store_poll.h. */
    struct store_resync resync;
    struct store_stream unapplied; /* Reads the entries for store_apply_some(). */
    struct store_preload preload;
    struct value_cache cache;
};

/* Updates store.memory. */
static inline void store_measure(struct store *store)
{
    const uint64_t size = store->changes.derived_size;
    spaces_measure(&store->spaces, &store->memory);
    if (size == 0) return;
    store->memory.used_size += size;
    store->memory.allocated_size += size;
    if (store->memory.load != UINT64_MAX) store->memory.load += size;
}

/* ---- store_load.c -------------------------------------------------------------------------------- */
/* How the next store_load() reads the keys (struct store_startup). Initially one pass. */
struct store_plan {
    uint32_t pass_count; /* 0: the index does not fit. */
    bool is_unlimited;   /* The limit only keeps the replay small, and is raised if necessary. */
};
/* Fills what store_open() has set up. @message: empty buf, receives what store_open() promises. ERR_TOO_BIG without a
 * message: try a new store with the changed @plan. */
enum err store_load(struct store *store, struct store_plan *plan, struct buf *message);

/* ---- store_apply.c ------------------------------------------------------------------------------- */

/* One effect of @file into the keydir. Returns the put that it has replaced or deleted. */
struct keydir_dead store_apply_entry(struct store *store, struct file_info *file,
                                     const struct hint_entry *entry);
/* The same for an index and counts that lie elsewhere. A flush is only counted. */
struct keydir_dead store_apply_to(struct spaces *spaces, struct file_catalog *catalog,
                                  struct file_info *file, const struct hint_entry *entry);
/* Of an effect that was applied so: what it says of the wall clock and of the names of databases. */
void store_note_reserved(struct store *store, const struct hint_entry *entry);
/* The growth of segment @number; made when it is not there. */
struct store_growth *store_growth(struct store *store, const struct log_segment *segment);
void store_growth_drop(struct store *store, uint32_t number);

/* ---- store_value.c ------------------------------------------------------------------------------- */

/* A value is being read from file @number: it has to stay open. */
bool store_is_read(const struct store *store, uint32_t number);
/* Waits for all values that are being read. */
void store_reads_settle(struct store *store);
/* store_probe.c: waits for the pending probe. */
void store_probe_settle(struct store *store);

/* ---- store_past.c -------------------------------------------------------------------------------- */

/* The effect of @entry is about to be applied. */
void store_pasts_note(struct store *store, const struct hint_entry *entry);
void store_pasts_check(const struct store *store);
/* Views mean nothing from now on. */
void store_pasts_close(struct store *store);

/* ---- store_files.c ------------------------------------------------------------------------------- */

/* A file of the manifest, or one that left it and is not gone yet; NULL: none has this id. */
const struct log_file *store_file_of_id(const struct store *store, uint64_t file_id);
/* ERR_NOT_FOUND: no such file. */
enum err store_file_handle(struct store *store, uint32_t number, disk_file *handle, uint64_t *used);
/* Between these two a file on the catalog stays open, even when it is retired. For submitted reads. */
void store_file_acquire(struct store *store, uint32_t number);
void store_file_release(struct store *store, uint32_t number);
/* The segment from which entry @index is being applied, which is put on the catalog when it is not there. */
struct file_info *store_file_growing(struct store *store, uint32_t number, uint64_t index);
/* The file is of no use any more: it is removed once nobody reads it. */
void store_file_retire(struct store *store, struct file_info *file);

/* ---- store_space.c ------------------------------------------------------------------------------- */

/* Optional files are kept only while this many segments, and this fraction of the data files, would fit on the disk. */
#define STORE_FREE_SEGMENTS 4u
#define STORE_FREE_SHARE 4u
bool store_is_space_low(const struct store *store);

/* ---- store_tidy.c -------------------------------------------------------------------------------- */

void store_tidy_turn(struct store *store);
uint64_t store_tidy_deadline(struct store *store);
void store_tidy_settle(struct store *store);
/* Closes what the catalog has open, and the catalog. */
void store_files_close(struct store *store);
/* It is in the manifest now. */
void store_file_sealed(struct store *store, const struct log_segment *segment);

/* ---- store_seal.c -------------------------------------------------------------------------------- */

void store_seal_turn(struct store *store, uint64_t now_ms);
uint64_t store_seal_deadline(const struct store *store);
/* Waits for the operation under way; its result is taken into account. */
void store_seal_settle(struct store *store);
/* Returns the number of the oldest sealed segment whose entries stay readable, or UINT32_MAX. The window covers the
 * newest segments with `retention` bytes of records in total, or as many as fit on the disk with their padding. */
uint32_t store_seal_window(struct store *store);
/* Returns the bytes of the records in a sealed segment, without padding. */
uint64_t store_seal_records_size(struct store *store, const struct log_file *file);
/* Queries the free disk space that is available for padding. */
void store_seal_measure(struct store *store);

/* False if store_config.subset leaves out the key of @entry. */
static inline bool store_indexes(const struct store *store, const struct hint_entry *entry)
{
    const struct store_subset *subset = store->config.subset;
    return subset == NULL || entry->kind == EFFECT_FLUSH ||
           subset->includes(subset->context, entry->space, entry->key);
}

#endif
