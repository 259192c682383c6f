/* encrypted_disk.h - encryption at rest: a struct disk that encrypts the files of another (encrypted_file.h).
 *
 * Users of the disk see plaintext, with the same durability and the same torn writes. The differences are:
 *   - A flipped bit changes all 16 bytes of its cipher block.
 *   - A file whose header is lost opens, but each read gives ERR_CORRUPT or ERR_IO, so it is repaired like any other.
 *   - open() gives ERR_FOREIGN for a file whose key is not in the keyring.
 *   - Writes and trims round the end of a file up to 16 bytes.
 *
 * Submitted operations are encrypted and decrypted on the thread of their lane. A write holds a copy of its data from
 * its start to its completion, and a read needs no memory. read_now(), submit() and wait() belong to one thread. The
 * other calls may also come from the threads of share(), and all but read_now() from a call (disk_call.h). */
#ifndef KV_STORAGE_ENCRYPTED_DISK_H
#define KV_STORAGE_ENCRYPTED_DISK_H

#include "storage/disk.h"
#include "storage/keyring.h"

/* Replaces @disk with its wrapper, so that no unencrypted access remains. No file may be open. Keeps @keyring. */
void encrypted_disk_wrap(struct disk *disk, const struct keyring *keyring);
/* Restores @disk, if it is wrapped. Submitted operations must be complete, or must never complete. */
void encrypted_disk_unwrap(struct disk *disk);
/* True for the few files that stay unencrypted. */
bool encrypted_disk_is_exempt(const char *name);
/* False also for an overlay (overlay_disk.h) of a wrapper. The functions below need the wrapper itself. */
bool encrypted_disk_is_wrapper(const struct disk *disk);
/* Returns the disk beneath the wrapper @disk, for other threads' access to those files. */
struct disk *encrypted_disk_inner(const struct disk *disk);
/* True if the data key of @file is not the newest. Only for the thread that submits. */
bool encrypted_disk_is_outdated(const struct disk *disk, disk_file file);
/* The same, but only once the rotation has ended. The file must then take no new data. */
bool encrypted_disk_is_retired(const struct disk *disk, disk_file file);

/* ---- encrypted_disk_rewrite.c: replaces each file that has a retired key with a copy ---------- */

struct encrypted_disk_rewrite {
    const char *folder; /* The store's. The top directory and received snapshots are covered too. */
    uint64_t rate;      /* Bytes per second. */
    uint64_t free_size_min; /* The disk space that a copy must leave. */
    bool is_compacting;     /* Compaction then gets most of the bulk lane's time. */
};
/* Call periodically. Users of @disk notice nothing: contents and open handles stay valid. */
void encrypted_disk_rewrite_tick(struct disk *disk, const struct encrypted_disk_rewrite *options,
                                 uint64_t now_ms);
/* Abandons the current file, and waits for the disk. @disk need not be encrypted. */
void encrypted_disk_rewrite_stop(struct disk *disk);
/* The same without blocking. Repeat it until the disk is idle both before and after the call. */
void encrypted_disk_rewrite_cancel(struct disk *disk);

#endif
