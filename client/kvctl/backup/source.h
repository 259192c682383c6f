/* source.h - a shard's snapshot and the log records after it, from a backup file, an archive or a running cluster.
 *
 * After an error, @message (ERR_MESSAGE_SIZE) says what happened and what to do. */
#ifndef KV_KVCTL_BACKUP_SOURCE_H
#define KV_KVCTL_BACKUP_SOURCE_H

#include "client/kvctl/backup/temporary_file.h"
#include "client/kvctl/ctl.h"
#include "node/metadata/map/cut.h"
#include "storage/manifest.h"

/* Where a restore stops. Zero-initialized: at the newest state. */
struct source_point {
    uint64_t revision; /* --rev, inclusive */
    uint64_t wall_ms;  /* --at, inclusive */
};

struct source_options {
    const char *location; /* A file, "-" or an archive's URL; NULL: the cluster. */
    const char *endpoint; /* --endpoint, or NULL */
    const char *identity; /* --identity, or NULL */
    const char *cluster;  /* --source-cluster: one of several in an archive; or NULL */
    struct source_point point;
    uint64_t shard_revisions[SHARDS_MAX]; /* --rev SHARD:R, by shard id; 0: not given. */
    /* Within an archive: the history to read, or 0 to choose one; and its cluster, if it is a shard other than 0. */
    uint64_t history_id, parent_id;
    const char *spool_directory;     /* For the copy of a piped or encrypted file; NULL: $TMPDIR. */
    struct slice consumed;           /* What the caller has already read from a pipe. */
    struct temporary_file *own_file; /* From ctl_backup_save_temporary(); replaces location. */
    bool is_live;                    /* The log continues in the running cluster (source_live.h). */
};

/* The first member of each implementation's state. */
struct source {
    uint64_t cluster_id;
    struct manifest
        manifest; /* A snapshot at or before the point. No files: the log starts at index 1. */
    /* The newest entry that the source is known to have. A cluster's covers all writes that were acknowledged before
     * the source was opened or refreshed. */
    uint64_t last_index;
    uint64_t state_hash;  /* The cluster's, after the last record from read_log(); 0: unknown. */
    uint64_t snapshot_ms; /* The wall clock time of the manifest; 0: unknown. */
    /* In a backup file: the last entry of the range before this snapshot (manifest_ranges()); or 0. */
    uint64_t earlier_index;
    uint64_t saved_ms; /* When a backup file was saved; 0 for other sources and earlier points. */

    /* Reads from a file of the manifest. Sequential reads are fastest. */
    enum err (*read_file)(struct source *source, uint64_t file_id, uint64_t offset, void *data,
                          uint64_t size, char *message);
    /* Replaces the contents of @records with some whole, verified, consecutive records from @index on. Leaves it empty,
     * without waiting, if there is none yet. ERR_NOT_FOUND: they are gone, or in a gap. ERR_AGAIN: the source is
     * unreachable for now. */
    enum err (*read_log)(struct source *source, uint64_t index, struct buf *records, char *message);
    /* Updates last_index. */
    enum err (*refresh)(struct source *source, char *message);
    void (*close)(struct source *source);
};

struct backup_input;

/* These reject a point that the source cannot restore, and name those that it can. @shard is NULL unless the source is
 * sharded. The first keeps @input. */
enum err source_file_open(struct backup_input *input, const struct cut_shard *shard,
                          struct source_point point, struct source **source, char *message);
enum err source_archive_open(struct ctl *ctl, const struct source_options *options,
                             struct source **source, char *message);
/* Offers only the newest state. @ctl is connected. */
enum err source_cluster_open(struct ctl *ctl, const struct cut_shard *shard, struct source **source,
                             char *message);

/* ctl_backup.c: gives an unlinked @file in $TMPDIR with a backup of the running cluster. */
enum err ctl_backup_save_temporary(struct ctl *ctl, struct temporary_file **file, char *message);

/* Parses --at, --rev, --endpoint, --identity and --source-cluster, and reports a usage error. */
enum ctl_exit source_parse_options(const struct ctl *ctl, const struct ctl_args *args,
                                   const char *location, struct source_options *options);

#endif
