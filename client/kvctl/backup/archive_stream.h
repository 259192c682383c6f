/* archive_stream.h - the archiver: ships the committed log and snapshots of all shards to an archive.
 *
 * It keeps no state outside the archive, and takes no lock: committed records are the same everywhere, so overlapping
 * objects are harmless. Errors are those of archive.h and fetch_node.h. */
#ifndef KV_KVCTL_BACKUP_ARCHIVE_STREAM_H
#define KV_KVCTL_BACKUP_ARCHIVE_STREAM_H

#include <stdatomic.h>

#include "client/kvctl/backup/archive.h"

struct archive_stream_options {
    struct source_options archive;
    struct age_keys recipients;
    const char *keep; /* --keep as given, or NULL. */
    uint64_t keep_ms, snapshot_interval_ms;
    bool is_confirmed; /* --yes */
    bool converts;     /* --format 3 */
};

/* Returns OK once the writes that were acknowledged before *@is_stopping became true can be restored, up to @cut.
 * Without shards, its count is 0, and its first index is set. @ctl is connected, and @archive is open. */
enum err archive_stream_run(struct ctl *ctl, const struct archive_stream_options *options,
                            struct archive *archive, const atomic_bool *is_stopping,
                            struct cut *cut, char *message);

#endif
