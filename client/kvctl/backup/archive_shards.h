/* archive_shards.h - archives a sharded cluster: runs an archive_stream.h for each shard in a thread, takes a
 * consistent cut every second, and writes it to the archive once all streams have reached it. */
#ifndef KV_KVCTL_BACKUP_ARCHIVE_SHARDS_H
#define KV_KVCTL_BACKUP_ARCHIVE_SHARDS_H

#include "client/kvctl/backup/archive_stream.h"

/* Returns OK once the archive has a @cut that was taken after *@is_stopping became true. @archive is open. */
enum err archive_shards_run(struct ctl *ctl, const struct archive_stream_options *options,
                            struct archive *archive, const atomic_bool *is_stopping,
                            struct cut *cut, char *message);

#endif
