/* ctl_files.h - struct disk over plain system calls, for the commands of kvctl that work on files. No threads: what
 * was submitted is done, in order, when somebody waits for it. A handle is the number of the open file. */
#ifndef KV_KVCTL_CTL_FILES_H
#define KV_KVCTL_CTL_FILES_H

#include "storage/disk.h"
#include "storage/keyring.h"

struct ctl_files {
    struct disk disk;
    int folder;            /* names are relative to it; AT_FDCWD: the working directory */
    int lock;              /* of a data directory; -1: none */
    struct disk_op *first; /* submitted and not done, oldest first */
    struct disk_op *last;
    bool skips_fsync;       /* The files are temporary. */
    struct keyring keyring; /* Empty, unless @disk is encrypted with keys of its own. */
};

/* Names are paths. Nothing to close, unless it gets keys. */
void ctl_files_here(struct ctl_files *files);
/* Opens or makes the data directory @path and locks it as a node does. @is_empty: but for LOCK, RESTORING, the keyring
 * and what every new file system holds. On an error nothing stays open and @message (512 bytes) says why.
 * Call encryption_open() or ctl_files_make_temporary() next.
 *   ERR_LOCKED ERR_PERMISSION ERR_NOT_FOUND and other errors of the disk */
enum err ctl_files_open(struct ctl_files *files, const char *path, bool *is_restoring,
                        bool *is_empty, char *message);
/* From now on, files are encrypted with a key that only @files has, and are not synced. */
void ctl_files_make_temporary(struct ctl_files *files);
/* Call this before an encryption key is in memory: a core dump would put it on disk, with decrypted data. */
void ctl_files_disable_core_dumps(void);
void ctl_files_close(struct ctl_files *files);
/* Executes all submitted operations. False if there were none. */
bool ctl_files_drain(struct ctl_files *files);
/* Writes all of @data, without fsync. */
enum err ctl_files_write(int file, uint64_t offset, struct slice data);

#endif
