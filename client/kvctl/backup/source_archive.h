/* source_archive.h - what an archive offers beyond struct source. */
#ifndef KV_KVCTL_BACKUP_SOURCE_ARCHIVE_H
#define KV_KVCTL_BACKUP_SOURCE_ARCHIVE_H

#include "client/kvctl/backup/archive.h"

/* Opens @archive, and selects the cluster that @options identify. Close @archive also after an error. */
enum err source_archive_choose(const struct ctl *ctl, const struct source_options *options,
                               struct archive *archive, char *message);

/* The entries up to source->last_index include all writes that were acknowledged before this time, by the archiver's
 * clock. It advances every few seconds while the cluster is idle. 0: unknown, or @source is not an archive. */
uint64_t source_archive_current_ms(const struct source *source);

#endif
