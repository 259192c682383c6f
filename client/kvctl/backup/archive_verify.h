/* archive_verify.h - kvctl backup verify for an archive: reads every object, and finds those that are missing. */
#ifndef KV_KVCTL_BACKUP_ARCHIVE_VERIFY_H
#define KV_KVCTL_BACKUP_ARCHIVE_VERIFY_H

#include "client/kvctl/ctl.h"

/* An archiver may write, merge and prune meanwhile. Prints the result or the problems. */
enum ctl_exit archive_verify(struct ctl *ctl, const struct ctl_args *args);

#endif
