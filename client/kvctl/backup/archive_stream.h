/* archive_stream.h - ships the committed log of one shard to an archive, and runs its archive_worker.h.
 *
 * The archiver keeps no state outside the archive, and takes no lock: committed records are the same everywhere, so
 * overlapping objects are harmless. Errors are those of archive.h and fetch_node.h. */
#ifndef KV_KVCTL_BACKUP_ARCHIVE_STREAM_H
#define KV_KVCTL_BACKUP_ARCHIVE_STREAM_H

#include <stdatomic.h>

#include "client/kvctl/backup/archive.h"

#define ARCHIVE_STREAM_REPORT_MS 5000 /* Between reports to the cluster's monitoring. */
#define ARCHIVE_STREAM_STOP_MS                                                                     \
    20000 /* After a signal, the archiver gives up if it fails for this long. */

struct archive_stream;

struct archive_stream_options {
    struct source_options archive;
    struct age_keys recipients;
    const char *keep; /* --keep as given, or NULL. */
    uint64_t keep_ms, snapshot_interval_ms;
};

/* Makes @copy like @ctl, with a connection of its own for another thread. Close that also after an error. */
enum err archive_stream_connect(const struct ctl *ctl, struct ctl *copy, char *message);

/* Keeps @ctl, which is connected, @options and @is_stopping. @shard belongs to the cluster @cluster_id, or is NULL. */
struct archive_stream *archive_stream_create(struct ctl *ctl,
                                             const struct archive_stream_options *options,
                                             const struct cut_shard *shard, uint64_t cluster_id,
                                             const atomic_bool *is_stopping);
/* Returns OK once the writes that were acknowledged before *is_stopping can be restored. @index is the last entry. */
enum err archive_stream_run(struct archive_stream *stream, uint64_t *index, char *message);
void archive_stream_destroy(struct archive_stream *stream);

/* Another thread may call the rest. This one makes archive_stream_run() return ERR_CLOSED soon. */
void archive_stream_cancel(struct archive_stream *stream);
/* OK: the state at @index can be restored. ERR_MORE: not yet. ERR_NOT_FOUND: it precedes the snapshot. */
enum err archive_stream_covers(struct archive_stream *stream, uint64_t index);
bool archive_stream_is_failing(const struct archive_stream *stream);
/* Reports the newest archived cut, which includes this shard. */
void archive_stream_note_cut(struct archive_stream *stream, const struct cut *cut);

#endif
