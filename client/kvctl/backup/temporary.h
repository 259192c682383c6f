/* temporary.h - private temporary directories that do not outlive the command. */
#ifndef KV_KVCTL_BACKUP_TEMPORARY_H
#define KV_KVCTL_BACKUP_TEMPORARY_H

#include <limits.h>

#include "storage/base/err.h"

struct temporary_store {
    char path[PATH_MAX]; /* Empty: not created. */
    int lock;
    struct temporary_store *next;
};

/* $TMPDIR, or /tmp. */
const char *temporary_root(void);

/* Creates a directory for a store under temporary_root(), and removes those of killed processes. The directory is also
 * removed by a terminating signal for which the caller has no handler. @store must not move. */
enum err temporary_store_create(struct temporary_store *store, char *message);
void temporary_store_remove(struct temporary_store *store);
/* Removes all directories of a process that is about to end. Async-signal-safe. */
void temporary_store_abandon_all(void);

#endif
