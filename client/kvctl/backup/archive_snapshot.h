/* archive_snapshot.h - decides when an archive needs a snapshot, and uploads it.
 *
 * Sealed files never change, so a snapshot uploads only the files that its generation lacks. */
#ifndef KV_KVCTL_BACKUP_ARCHIVE_SNAPSHOT_H
#define KV_KVCTL_BACKUP_ARCHIVE_SNAPSHOT_H

#include <stdatomic.h>

#include "client/kvctl/backup/archive_catalog.h"

/* A snapshot is due once the log after the last one exceeds both this size and the snapshot's. */
#define ARCHIVE_SNAPSHOT_LOG_SIZE (1024u * MIB)

/* Returns the newest snapshot with @key_id, or NULL. */
const struct archive_object *archive_snapshot_newest(const struct archive_catalog *catalog,
                                                     uint64_t key_id);
/* True if the log after @snapshot covers @interval_ms, or is large. */
bool archive_snapshot_is_due(const struct archive_catalog *catalog,
                             const struct archive_object *snapshot, uint64_t interval_ms);
/* Uploads a snapshot of @shard, or with NULL of an unsharded cluster.
 * @index holds an index that the leader has reported, and receives the snapshot's.
 * @keep_ms: the option --keep, or 0. ERR_CLOSED: cancelled. ERR_FOREIGN: the cluster's log ends before @index. */
enum err archive_snapshot_upload(struct archive *archive, struct ctl *ctl,
                                 const struct cut_shard *shard, uint64_t keep_ms,
                                 const atomic_bool *is_cancelled, uint64_t *index, char *message);

#endif
