/* small_file.h - reads a file that fits in memory. Pipes work too. */
#ifndef KV_KVCTL_BACKUP_SMALL_FILE_H
#define KV_KVCTL_BACKUP_SMALL_FILE_H

#include "storage/base/bytes.h"

/* Replaces the contents of @data. Returns 0 or an errno: EFBIG if the file exceeds @size_max. */
int small_file_read(const char *path, uint64_t size_max, struct buf *data);
/* Reads up to 1 MiB of user-written text, and converts it to UTF-8. Returns 0 or an errno. */
int small_file_read_text(const char *path, struct buf *text);
/* Like buf_close(), for contents that are secret. */
void small_file_wipe(struct buf *data);

#endif
