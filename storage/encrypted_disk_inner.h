/* encrypted_disk_inner.h - what the wrapper and its re-encryption share. Hashes of names identify files. */
#ifndef KV_STORAGE_ENCRYPTED_DISK_INNER_H
#define KV_STORAGE_ENCRYPTED_DISK_INNER_H

#include <pthread.h>

#include "storage/base/hash.h"
#include "storage/base/list.h"
#include "storage/encrypted_disk.h"
#include "storage/encrypted_file.h"

struct wrapper {
    struct disk inner;
    const struct keyring *keyring;
    pthread_mutex_t
        mutex; /* Guards @files, and changes of @requests: a call (disk_call.h) may submit too. */
    struct buf files;   /* struct open_file, by the wrapper's handle. */
    struct buf ciphers; /* struct sector_cipher, by the number of the key; for read_now(). */
    struct list requests;
    struct rewrite *rewrite; /* NULL while there is no retired key. */
};

static inline uint64_t encrypted_disk_hash(const char *name)
{
    return hash64(name, strlen(name));
}

/* True while a submitted operation changes that file. */
bool encrypted_disk_is_changing(const struct wrapper *wrapper, uint64_t name_hash);
/* Points the handles of @original at the copy that has taken its @name. */
void encrypted_disk_reopen(struct wrapper *wrapper, const char *name,
                           const struct encrypted_file *original,
                           const struct encrypted_file *copy);

/* Call before a file is opened or changed. Its re-encryption is then either complete or canceled. */
void encrypted_disk_rewrite_yield(struct wrapper *wrapper, uint64_t name_hash);
/* Frees the state without using the disk. */
void encrypted_disk_rewrite_destroy(struct wrapper *wrapper);

#endif
