/* file_saver.h - replaces a small file in the background. Of the versions that arrive during a write, only the last is
 * written. */
#ifndef KV_STORAGE_FILE_SAVER_H
#define KV_STORAGE_FILE_SAVER_H

#include "storage/disk.h"

/* Zero-initialize it, and do not move it while it is busy. */
struct file_saver {
    struct disk *disk;
    struct disk_op op;
    struct buf writing, next;
    bool has_next;
    bool is_busy;
    /* Optional: requests wait for the file, so it is written in the log's lane, ahead of all background work. */
    bool is_urgent;
    enum err error;
    uint64_t
        *wakeup_ms; /* Optional: a deadline of the owner, which becomes 0 when the saver is done. */
};

/* Copies @bytes. Keeps @disk and @name, which are the same in all calls. */
void file_saver_save(struct file_saver *saver, struct disk *disk, const char *name,
                     struct slice bytes);
/* Returns a failure once: that of the last version, or a disk error of any. */
enum err file_saver_take_error(struct file_saver *saver);
/* Blocks until the saver is idle. It then holds no memory. */
void file_saver_wait(struct file_saver *saver);

#endif
