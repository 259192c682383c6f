/* recover_rewrite.h - rewrites the newest segment after a crash.
 *
 * The segment's last group may exist only in the page cache, and the remains of a torn write must never become part
 * of the log. The log therefore cannot continue in the file as it is. A small segment is rewritten completely: the
 * same groups go to a new file, which then takes the segment's name. Repeated crashes thus do not increase the
 * number of files. A crash during the rewrite leaves the old or the new file, and both have the same contents. */
#ifndef KV_STORAGE_RECOVER_REWRITE_H
#define KV_STORAGE_RECOVER_REWRITE_H

#include "storage/log.h"
#include "storage/recover_walk.h"

/* True if @file is small enough to rewrite. */
bool recover_rewritable(const struct recover_file *file);
/* Rewrites @segment, which was loaded from @file, so that it can be appended to. Errors:
 *
 *   ERR_NOSPACE  the disk is full    ERR_CORRUPT  a second read returned different data    ERR_IO ... */
enum err recover_rewrite(struct disk *disk, const char *folder, const struct recover_file *file,
                         struct log_segment *segment);

#endif
