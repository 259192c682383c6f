/* archive_catalog.h - what an archive has of one cluster, and what it can restore, judged by object names alone. */
#ifndef KV_KVCTL_BACKUP_ARCHIVE_CATALOG_H
#define KV_KVCTL_BACKUP_ARCHIVE_CATALOG_H

#include "client/kvctl/backup/archive.h"

/* As a starting index: that of the newest snapshot. */
#define ARCHIVE_CATALOG_RECENT UINT64_MAX

/* Zero-initialized: empty. */
struct archive_catalog {
    struct archive_head head;
    bool has_head;
    uint64_t floor_index;
    uint64_t from_index;              /* The log was listed from here. */
    struct archive_objects snapshots; /* At or after the floor. */
    struct archive_objects logs;
    struct archive_objects gaps;
    struct archive_objects floors;
    struct archive_objects spans;   /* The runs of consecutive entries in logs. */
    struct archive_objects missing; /* The runs of entries that are in neither logs nor gaps. */
    uint64_t log_index;             /* The newest entry that the log should have. */
    uint64_t last_index;            /* The same, or a newer snapshot's index. */
};

/* Lists the archive, and its log from @from_index. Repeats a listing that may have raced with a merge. */
enum err archive_catalog_load(struct archive *archive, uint64_t from_index,
                              struct archive_catalog *catalog, char *message);
void archive_catalog_close(struct archive_catalog *catalog);

/* The states that @snapshot and the log can restore: first_index .. index, and wall_min_ms .. wall_ms. */
struct archive_object archive_catalog_range(const struct archive_catalog *catalog,
                                            const struct archive_object *snapshot);
/* Replaces @ranges with the disjoint ranges of all snapshots. */
void archive_catalog_ranges(const struct archive_catalog *catalog, struct archive_objects *ranges);
/* True if @gap interrupts the restorable history. Another archiver may have shipped its entries. */
bool archive_catalog_is_open_gap(const struct archive_catalog *catalog,
                                 const struct archive_object *gap);
/* ERR_CORRUPT: the head, a snapshot or a log object is missing. */
enum err archive_catalog_check(const struct archive_catalog *catalog, char *message);
/* Appends "TIME to TIME (revisions R to R)". */
void archive_catalog_describe(const struct archive_object *range, struct buf *text);

#endif
