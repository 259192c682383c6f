/* keyring.h - a node's data keys, and the file that holds them, encrypted with the master key (master_key.h).
 *
 * The file is only replaced as a whole. It has two identical copies, each padded with zeros to whole 4 KiB blocks:
 *
 *    0  u64 magic "KVKEYS01"     8  u32 format version    12  u32 size of the keys
 *   16  u64 ID of the master key                          24  12 bytes: nonce
 *   36  the keys, the oldest first, each a u64 ID and 64 bytes; AES-256-GCM, with bytes 0 .. 36 as associated data
 *   ..  16 bytes: tag            ..  u64 XXH3-64 of all before
 *
 * The checksum needs no key, so corruption is never mistaken for a wrong key. A data key is durable before any file
 * uses it. All keys but the newest are *retired*, and are dropped from the file once no other file uses them
 * (key_usage.h). One thread changes a keyring, and any thread may read its atomic fields and keys, and pin them.
 *
 * A change of the master key makes every saved copy of the previous one useless. It therefore requires a key file that
 * lists both keys, which a file that was overwritten by mistake does not. */
#ifndef KV_STORAGE_KEYRING_H
#define KV_STORAGE_KEYRING_H

#include <stdatomic.h>

#include "storage/base/prng.h"
#include "storage/disk.h"
#include "storage/master_key.h"
#include "storage/sector_cipher.h"

#define KEYRING_FILE "keyring"

/* Stays in memory until keyring_close(), because a deleted file may still be open. */
struct data_key {
    struct data_key *older;
    uint32_t number; /* How many keys are older. */
    uint64_t id;     /* Random. */
    uint8_t secret[CIPHER_KEY_SIZE];
    _Atomic uint64_t pin_count, unpin_count; /* See keyring_pin(). */

    /* For the thread that changes the keyring. */
    uint64_t scanned_unpin_count; /* When the last scan began. */
    bool is_used;                 /* The last scan has found a file with this key. */
    bool is_dropped;              /* The next write of KEYRING_FILE omits it. */
};

/* Why a keyring does not follow the key file. */
enum keyring_problem {
    KEYRING_NO_PROBLEM,
    KEYRING_BAD_FILE,     /* The key file is unreadable or invalid, or its device hangs. */
    KEYRING_KEY_MISSING,  /* The key file does not list the keyring's master key. */
    KEYRING_KEY_WEAK,     /* The new key is not random. */
    KEYRING_WRITE_FAILED, /* KEYRING_FILE cannot be written. */
};

/* Why the key file is not safe where it is. */
enum keyring_exposure {
    KEYRING_NOT_EXPOSED,
    KEYRING_LOOSE_MODE,
    KEYRING_BESIDE_DATA,
};

/* All zeros is an empty keyring. */
struct keyring {
    uint64_t file_hash;                /* Of the file, when it is intact. */
    struct data_key *_Atomic newest;   /* Encrypts new files. */
    struct data_key *_Atomic outgoing; /* During a rotation, the key that it will retire. */
    _Atomic uint64_t master_id; /* Of the key that opens the file, once a rotation has ended. */
    _Atomic enum keyring_problem problem;   /* Set by the host, for the doctor and metrics. */
    _Atomic uint32_t count;                 /* Of the keys in the file. */
    _Atomic uint64_t retired_size;          /* Of the files with a retired key, at the last scan. */
    _Atomic enum keyring_exposure exposure; /* Set by the host. */
    struct prng *prng;                      /* The simulator's. NULL: OpenSSL's random generator. */
};

/* Wipes and frees the keys. */
void keyring_close(struct keyring *keyring);
/* Adds a key that is never saved, for temporary files. */
void keyring_add_ephemeral(struct keyring *keyring);

/* Adds the keys in the file @name. Changes nothing on @disk. After an error, @message says why. Only the first file
 * that is loaded determines the master key.
 *   ERR_INVALID  none of @masters opens it        ERR_NOT_FOUND, ERR_CORRUPT, ERR_NEWER, errors of the disk */
enum err keyring_load(struct keyring *keyring, struct disk *disk, const char *name,
                      const struct master_keys *masters, char *message);
/* Verifies the copy at @offset of @file, which needs no key. ERR_CORRUPT, ERR_NEWER, errors of the disk. */
enum err keyring_inspect(struct disk *disk, disk_file file, uint64_t offset, uint64_t *master_id);
/* Whether the first of @masters may become the master key. An empty @keyring accepts any key. */
enum keyring_problem keyring_check_rotation(const struct keyring *keyring,
                                            const struct master_keys *masters);
/* Adds a data key, and writes KEYRING_FILE for the first of @masters. After an error, @keyring is unchanged.
 *   ERR_INVALID  keyring_check_rotation() objects        ERR_TOO_BIG, errors of the disk */
enum err keyring_rotate(struct keyring *keyring, struct disk *disk,
                        const struct master_keys *masters);
/* The same, but keeps the master key. ERR_INVALID: @masters does not list it. */
enum err keyring_rewrite(struct keyring *keyring, struct disk *disk,
                         const struct master_keys *masters);
/* The same, but adds no data key. */
enum err keyring_save(struct keyring *keyring, struct disk *disk,
                      const struct master_keys *masters);
/* The two halves of keyring_rotate(). Between them, a log may keep the previous data key while it creates a segment
 * with the new one, and nothing else may change @keyring. Call the second only if the first has succeeded. */
enum err keyring_begin_rotation(struct keyring *keyring, struct disk *disk,
                                const struct master_keys *masters);
void keyring_end_rotation(struct keyring *keyring, const struct master_keys *masters);
/* False if KEYRING_FILE is missing, unreadable, or not two copies of what was last loaded or written. */
bool keyring_is_intact(const struct keyring *keyring, struct disk *disk);

/* Keeps keys from being dropped during an operation that a scan of the directory may miss. A file that is being created
 * needs the newest key or a later one, and a file that is being renamed may need any. */
enum keyring_pin { KEYRING_PIN_NEWEST, KEYRING_PIN_ALL };
struct data_key *keyring_pin(const struct keyring *keyring, enum keyring_pin which);
void keyring_unpin(struct data_key *pin); /* Accepts NULL. */

/* Completes the sentence "The key file ...". */
const char *keyring_exposure_text(enum keyring_exposure exposure);
/* NULL: there is no such key. */
const struct data_key *keyring_find(const struct keyring *keyring, uint64_t id);
uint32_t keyring_count(const struct keyring *keyring);
void keyring_random(const struct keyring *keyring, void *data, uint32_t size);

#endif
