/* archive_list.h - prints what an archive can restore, for backup list and backup verify. */
#ifndef KV_KVCTL_BACKUP_ARCHIVE_LIST_H
#define KV_KVCTL_BACKUP_ARCHIVE_LIST_H

#include "client/kvctl/backup/archive_catalog.h"

/* Prints the restorable ranges, gaps and snapshots of @clusters, or nothing after an error. In JSON, the caller
 * ends the outermost object. Changes archive->cluster_id. */
enum err archive_list_print(const struct ctl *ctl, struct archive *archive,
                            const struct archive_objects *clusters, char *message);

#endif
