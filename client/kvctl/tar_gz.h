/* tar_gz.h - writes a gzip-compressed POSIX tar archive of small files. */
#ifndef KV_KVCTL_TAR_GZ_H
#define KV_KVCTL_TAR_GZ_H

#include "storage/base/bytes.h"

#define TAR_GZ_NAME_SIZE_MAX 99u

/* Appends a regular file with the modification time @time_s to the uncompressed @archive. */
void tar_gz_add(struct buf *archive, const char *name, struct slice contents, uint64_t time_s);
/* Ends @archive, and writes it to @path, which must not exist; NULL: standard output. Returns 0, or an errno value
 * after removing any partial file. */
int tar_gz_write(struct buf *archive, const char *path);

#endif
