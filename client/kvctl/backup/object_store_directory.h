/* object_store_directory.h - the file:// backend of object_store.h. An object is a file that only its owner can read. */
#ifndef KV_KVCTL_BACKUP_OBJECT_STORE_DIRECTORY_H
#define KV_KVCTL_BACKUP_OBJECT_STORE_DIRECTORY_H

#include <limits.h>

#include "client/kvctl/backup/object_store.h"

struct object_directory {
    char root[PATH_MAX - 2 * OBJECT_NAME_SIZE];
    int64_t cleanup_ms; /* When to look for stale temporary files next; monotonic. */
};

enum err object_directory_init(struct object_directory *directory, const char *path, char *message);
enum err object_directory_put(struct object_directory *directory, const char *name,
                              struct slice data, char *message);
enum err object_directory_get(const struct object_directory *directory, const char *name,
                              struct buf *data, char *message);
/* The result is not sorted. */
enum err object_directory_list(const struct object_directory *directory, const char *prefix,
                               const char *after, struct buf *infos, char *message);
enum err object_directory_delete(const struct object_directory *directory, const char *name,
                                 char *message);

#endif
