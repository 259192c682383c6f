#include "storage/master_key.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>

#include <openssl/crypto.h>
#include <openssl/sha.h>

#include "storage/base/check.h"
#include "storage/base/input.h"

/* The 31 differences between adjacent bytes of a random key take fewer values with a probability below 2^-78. */
#define DISTINCT_DIFFERENCES_MIN 12u

static bool parse_key(struct slice text, struct master_key *key)
{
    uint8_t digits[2 * MASTER_KEY_SIZE];
    uint8_t digest[SHA256_DIGEST_LENGTH];
    if (text.size != sizeof digits) return false;
    for (uint32_t i = 0; i < sizeof digits; i++) {
        const int value = OPENSSL_hexchar2int(text.data[i]);
        if (value < 0) return false;
        key->secret[i / 2] = (uint8_t)(key->secret[i / 2] << 4 | value);
    }

    for (uint32_t i = 0; i < sizeof digits; i++) digits[i] = (uint8_t)tolower(text.data[i]);
    CHECK(SHA256(digits, sizeof digits, digest) != NULL);
    explicit_bzero(digits, sizeof digits);
    key->id = __builtin_bswap64(get_u64(digest));
    return true;
}

static enum err parse_lines(struct slice text, struct master_keys *keys, char *reason)
{
    struct slice line;
    for (uint32_t number = 1; input_line(&text, &line); number++) {
        line = input_trim(line);
        line.size = input_value_size(line);
        if (line.size == 0) continue;
        if (keys->count == MASTER_KEYS_MAX)
            return err_say(ERR_INVALID, reason, "it has more than %u keys", MASTER_KEYS_MAX);
        if (input_value(line, &line) != NULL || !parse_key(line, &keys->list[keys->count++]))
            return err_say(ERR_INVALID, reason, "line %u is not a key", number);
    }
    return keys->count > 0 ? OK : err_say(ERR_INVALID, reason, "it has no key");
}

enum err master_key_parse(struct slice bytes, const char *path, struct master_keys *keys,
                          char *message)
{
    char reason[ERR_MESSAGE_SIZE];
    struct buf room = {0};
    struct slice text = {0};
    master_key_wipe(keys);
    /* A buffer that grows would leave copies of the keys behind. */
    (void)buf_reserve(&room, 2 * (uint64_t)MASTER_KEY_FILE_SIZE_MAX);
    const char *wrong = bytes.size > MASTER_KEY_FILE_SIZE_MAX ? "it is too large"
                                                              : input_decode(bytes, &room, &text);
    if (wrong == NULL && parse_lines(text, keys, reason) != OK) wrong = reason;
    explicit_bzero(room.data, room.capacity);
    buf_close(&room);
    if (wrong == NULL) return OK;

    master_key_wipe(keys);
    return err_say(ERR_INVALID, message,
                   "encryption-key-file: %.250s: %s; a key is a line of 64 hexadecimal digits, as "
                   "`openssl rand -hex 32` writes",
                   path, wrong);
}

enum err master_key_unreadable(const char *path, const char *reason, char *message)
{
    if (strspn(path, "0123456789abcdefABCDEF") >= MASTER_KEY_SIZE)
        return err_say(ERR_INVALID, message,
                       "encryption-key-file takes the name of a file, not the key itself");
    return err_say(ERR_INVALID, message, "encryption-key-file: cannot read %.300s: %s", path,
                   reason);
}

const struct master_key *master_key_find(const struct master_keys *keys, uint64_t id)
{
    for (uint32_t i = 0; i < keys->count; i++) {
        if (keys->list[i].id == id) return &keys->list[i];
    }
    return NULL;
}

bool master_key_is_weak(const struct master_key *key)
{
    bool is_seen[UINT8_MAX + 1] = {0};
    uint32_t distinct_count = 0;
    for (uint32_t i = 1; i < MASTER_KEY_SIZE; i++) {
        const uint8_t difference = (uint8_t)(key->secret[i] - key->secret[i - 1]);
        distinct_count += !is_seen[difference];
        is_seen[difference] = true;
    }

    explicit_bzero(is_seen, sizeof is_seen);
    return distinct_count < DISTINCT_DIFFERENCES_MIN;
}

const char *master_key_id_text(uint64_t id, char text[MASTER_KEY_ID_SIZE])
{
    (void)snprintf(text, MASTER_KEY_ID_SIZE, "%016" PRIx64, id);
    return text;
}

void master_key_wipe(struct master_keys *keys)
{
    explicit_bzero(keys, sizeof *keys);
}
