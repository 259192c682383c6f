/* file_sweep.h - lists a directory and removes some of its files, one at a time and in the background. Errors are
 * ignored, because the files are only leftovers. */
#ifndef KV_STORAGE_FILE_SWEEP_H
#define KV_STORAGE_FILE_SWEEP_H

#include "storage/disk.h"

#define FILE_SWEEP_PATH_SIZE 192u

/* Zero-initialize it, and do not move it while it is active. */
struct file_sweep {
    bool is_active;
    bool is_busy; /* An operation is in progress, in DISK_LANE_BULK. */
    struct disk *disk;
    struct disk_op op;
    struct buf names;
    uint64_t name_offset;
    uint64_t folder_size;
    char path[FILE_SWEEP_PATH_SIZE]; /* Of the file that file_sweep_next() has returned. */
};

void file_sweep_begin(struct file_sweep *sweep, struct disk *disk, const char *folder);
/* Returns the name of the next file, without the directory. NULL: the sweep is busy, or no longer active. */
const char *file_sweep_next(struct file_sweep *sweep);
/* Begins to remove that file. */
void file_sweep_remove(struct file_sweep *sweep);
/* Ends the sweep early. It blocks while the sweep is busy. */
void file_sweep_close(struct file_sweep *sweep);

#endif
