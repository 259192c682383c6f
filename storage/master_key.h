/* master_key.h - parses the file that the option encryption-key-file names.
 *
 * Each line has a key of 64 hexadecimal digits, a comment, or nothing. The first key is the current one. The others
 * open a keyring (keyring.h) that has not been rotated yet, and permit its rotation. */
#ifndef KV_STORAGE_MASTER_KEY_H
#define KV_STORAGE_MASTER_KEY_H

#include "storage/base/bytes.h"
#include "storage/base/err.h"

#define MASTER_KEY_SIZE 32u
#define MASTER_KEY_ID_SIZE 17u /* As text. */
#define MASTER_KEYS_MAX 16u
#define MASTER_KEY_FILE_SIZE_MAX 8192u

struct master_key {
    uint64_t
        id; /* Public: the first 8 bytes, big-endian, of the SHA-256 of the lower-case digits. */
    uint8_t secret[MASTER_KEY_SIZE];
};

struct master_keys {
    uint32_t count;
    struct master_key list[MASTER_KEYS_MAX];
};

/* Parses the @bytes of the file @path. ERR_INVALID: @keys is empty, and @message says why, without quoting the file. */
enum err master_key_parse(struct slice bytes, const char *path, struct master_keys *keys,
                          char *message);
/* Describes a file that cannot be read for @reason, and returns ERR_INVALID. Hides a @path that is itself a key. */
enum err master_key_unreadable(const char *path, const char *reason, char *message);
/* NULL: @keys does not list that key. */
const struct master_key *master_key_find(const struct master_keys *keys, uint64_t id);
/* True for a placeholder, such as zeros, a repeated word or a counter. False does not prove that @key is random. */
bool master_key_is_weak(const struct master_key *key);
/* Writes @id as users see it, and returns @text. */
const char *master_key_id_text(uint64_t id, char text[MASTER_KEY_ID_SIZE]);
void master_key_wipe(struct master_keys *keys);

#endif
