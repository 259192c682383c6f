/* key_usage.h - finds the retired data keys (keyring.h) that no file uses.
 *
 * A file without its key is lost. So the decision rests on a scan of the headers of all files beneath the data
 * directory, including those of stopped replicas and those that were set aside, and not on the progress of the
 * re-encryption. Files may change during the scan: pins cover what it can miss.
 *
 * The thread that changes the keyring calls these functions, in their order. */
#ifndef KV_STORAGE_KEY_USAGE_H
#define KV_STORAGE_KEY_USAGE_H

#include "storage/keyring.h"

struct key_usage {
    struct keyring *keyring;
    uint64_t retired_size;
    bool is_incomplete; /* A file or directory was unreadable. The caller may set it too. */
};

struct key_usage key_usage_begin(struct keyring *keyring);
/* Counts a @file of @size bytes. @disk reads its ciphertext. Returns whether it may need a retired key. */
bool key_usage_add(struct key_usage *usage, struct disk *disk, disk_file file, uint64_t size);
/* Updates keyring.retired_size, and returns whether a key can be dropped. */
bool key_usage_end(struct key_usage *usage);
/* Marks those keys for the next keyring_save(). First fsync all directories, or a power cut could bring back a deleted
 * file without its key. */
void key_usage_drop(const struct key_usage *usage);

#endif
