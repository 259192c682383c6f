/* store_partitions.h - builds the keydir from hint files at startup, in parallel partitions.
 *
 * Each partition owns a share of the keys and applies each file's changes to them in file order, while the next hint
 * is read. A partition records its per-file statistics on its own catalog, which lists all files but is used only for
 * the counts. At the end each partition sorts its keys, and the first partition merges the others. */
#ifndef KV_STORAGE_STORE_PARTITIONS_H
#define KV_STORAGE_STORE_PARTITIONS_H

#include "storage/hint.h"
#include "storage/store_inner.h"

#define STORE_PARTITIONS_MAX 4u

struct store_partition {
    struct store *store;
    uint32_t number;
    uint32_t count;   /* Number of partitions. */
    uint32_t modulus; /* The partition owns one key in so many, in each pass. */
    uint32_t pass;
    struct spaces *spaces;        /* The first partition uses the store's spaces. */
    struct file_catalog *catalog; /* The first partition uses the store's catalog. */
    struct spaces own_spaces;
    struct file_catalog own;
    uint64_t flush_revisions[SPACE_DATABASES]; /* Known in advance: older effects are skipped. */
    uint32_t file;                             /* The file whose hint is being applied. */
    struct hint_reader reader;
    enum err err;
    /* The first partition collects the deletes of all, because they must be added in order. */
    struct recent_deletes deletes;
    uint64_t delete_revision;   /* Of the last one. */
    struct flush_sizes flushes; /* Measured in the first pass. */
};

/* A hint that is read ahead while another is applied. */
struct store_readahead {
    uint32_t number; /* File number; 0: none. */
    disk_file handle;
    struct disk_op op;
    bool is_done;
    struct buf bytes;
};

struct store_partitions {
    struct store *store;
    struct store_partition list[STORE_PARTITIONS_MAX];
    uint32_t count;
    struct store_readahead ahead;
};

/* All files must be on the catalog. Each of the @pass_count passes over them loads another share of the keys. */
void store_partitions_begin(struct store_partitions *partitions, struct store *store,
                            uint32_t pass_count);
/* Begins a @pass. They run in order, from 0. */
void store_partitions_select(struct store_partitions *partitions, uint32_t pass);
/* Frees flushed keys, defragments if the rest takes more than @size_max bytes, and returns the memory that merging
 * the partitions would take now. */
uint64_t store_partitions_memory(struct store_partitions *partitions, uint64_t size_max);
/* Applies the hint of @file, and reads ahead the hint of @next (NULL: none). ERR_NOT_FOUND, ERR_CORRUPT,
 * ERR_FOREIGN, ERR_NEWER and ERR_IO mean that there is no usable hint. Part of it may have been applied; applying
 * that part again is safe. ERR_TOO_BIG: see struct store_startup. */
enum err store_partitions_file(struct store_partitions *partitions, const struct log_file *file,
                               const struct log_file *next);
/* Like store_partitions_file(), for a newly built hint, which is known to be intact. */
enum err store_partitions_hint(struct store_partitions *partitions, const struct log_file *file,
                               const struct hint *hint);
/* Merges the partitions into one keydir per space if @is_good; otherwise drops them. */
void store_partitions_end(struct store_partitions *partitions, bool is_good);

#endif
