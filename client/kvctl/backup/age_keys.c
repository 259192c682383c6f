/* Parses age recipients and identities, which are X25519 keys in Bech32 (BIP 173). */
#include "client/kvctl/backup/age.h"

#include <ctype.h>
#include <sodium.h>
#include <strings.h>
#include <unistd.h>

#include "client/kvctl/backup/small_file.h"
#include "client/kvctl/ctl_option.h"
#include "storage/base/check.h"
#include "storage/base/input.h"

#define RECIPIENT_PREFIX "age1"
#define IDENTITY_PREFIX "age-secret-key-1"
#define PQ_IDENTITY_PREFIX "age-secret-key-pq-1"
#define PLUGIN_IDENTITY_PREFIX "age-plugin-"
#define KEY_DIGITS 52u
#define CHECKSUM_DIGITS 6u

static bool has_prefix(struct slice text, const char *prefix)
{
    return text.size >= strlen(prefix) &&
           slice_equal_fold(slice_of(text.data, strlen(prefix)), prefix);
}

static uint32_t checksum_step(uint32_t checksum, uint32_t digit)
{
    static const uint32_t generator[] = {0x3b6a57b2, 0x26508e6d, 0x1ea119fa, 0x3d4233dd,
                                         0x2a1462b3};
    uint32_t next = (checksum & 0x1ffffff) << 5 ^ digit;
    for (uint32_t bit = 0; bit < 5; bit++) next ^= generator[bit] * (checksum >> (25 + bit) & 1);
    return next;
}

/* @prefix ends with the separator "1", which the checksum does not cover. */
static bool decode_bech32(struct slice text, const char *prefix, uint8_t key[AGE_KEY_SIZE])
{
    static const char alphabet[] = "qpzry9x8gf2tvdw0s3jn54khce6mua7l";
    const size_t start = strlen(prefix);
    if (!has_prefix(text, prefix) || text.size != start + KEY_DIGITS + CHECKSUM_DIGITS)
        return false;
    uint32_t checksum = 1;
    for (size_t i = 0; i + 1 < start; i++)
        checksum = checksum_step(checksum, (uint32_t)prefix[i] >> 5);
    checksum = checksum_step(checksum, 0);
    for (size_t i = 0; i + 1 < start; i++)
        checksum = checksum_step(checksum, (uint32_t)prefix[i] & 31);
    uint32_t bits = 0;
    uint32_t bit_count = 0;
    for (size_t i = start; i < text.size; i++) {
        const char *digit = memchr(alphabet, tolower(text.data[i]), sizeof alphabet - 1);
        if (digit == NULL) return false;
        checksum = checksum_step(checksum, (uint32_t)(digit - alphabet));
        if (i >= start + KEY_DIGITS) continue;
        bits = bits << 5 | (uint32_t)(digit - alphabet);
        bit_count += 5;
        if (bit_count < 8) continue;
        bit_count -= 8;
        *key++ = (uint8_t)(bits >> bit_count);
        bits &= (1u << bit_count) - 1;
    }
    return checksum == 1 && bits == 0;
}

/* A point of low order gives a shared secret of zeros with every scalar, which libsodium rejects. */
static bool is_low_order(const uint8_t key[AGE_KEY_SIZE])
{
    const uint8_t scalar[AGE_KEY_SIZE] = {0};
    uint8_t shared[AGE_KEY_SIZE];
    CHECK(sodium_init() >= 0);
    return crypto_scalarmult(shared, scalar, key) != 0;
}

static bool is_ssh_key(struct slice text)
{
    return has_prefix(text, "ssh-") || has_prefix(text, "ecdsa-sha2-") ||
           has_prefix(text, "sk-ssh-") || has_prefix(text, "sk-ecdsa-");
}

static const char *explain_bad_key(struct slice text, bool is_private)
{
    /* A plugin's recipient is age1NAME1..., and longer than a native one with a mistyped 1. */
    const size_t start = strlen(RECIPIENT_PREFIX);
    const bool is_plugin = has_prefix(text, RECIPIENT_PREFIX) &&
                           text.size > start + KEY_DIGITS + CHECKSUM_DIGITS &&
                           memchr(text.data + start, '1', KEY_DIGITS) != NULL;
    if (has_prefix(text, "age1pq1") || has_prefix(text, PQ_IDENTITY_PREFIX))
        return "post-quantum age keys are not supported; create a key with age-keygen, without -pq";
    if (is_plugin || has_prefix(text, PLUGIN_IDENTITY_PREFIX))
        return "age plugins are not supported; create a key with age-keygen";
    if (has_prefix(text, is_private ? IDENTITY_PREFIX : RECIPIENT_PREFIX)) {
        return "the key is mistyped, incomplete or not an X25519 key; copy it again from "
               "age-keygen";
    }
    if (has_prefix(text, IDENTITY_PREFIX))
        return "this is a private key; use the public key, which `age-keygen -y FILE` prints";
    if (has_prefix(text, RECIPIENT_PREFIX))
        return "this is a public key; use the private key file that age-keygen wrote";
    if (age_is_encrypted(text)) return "the key file is encrypted; decrypt it first with `age -d`";
    if (is_ssh_key(text) || has_prefix(text, "-----begin"))
        return "SSH and PEM keys are not supported; create a key with age-keygen";
    return "this is not an age key; create one with age-keygen";
}

/* Returns NULL, or the reason for rejecting the key. */
static const char *add_key(struct slice text, bool is_private, struct age_keys *keys)
{
    STATIC_CHECK(AGE_KEYS_MAX == 32, "the message states the limit");
    if (keys->count == AGE_KEYS_MAX) return "at most 32 keys are supported";
    uint8_t *key = keys->keys[keys->count];
    if (!decode_bech32(text, is_private ? IDENTITY_PREFIX : RECIPIENT_PREFIX, key))
        return explain_bad_key(text, is_private);
    if (!is_private && is_low_order(key)) return "this key is insecure; create one with age-keygen";
    keys->count++;
    return NULL;
}

/* Appends to @keys. */
static enum err parse_keys(struct slice text, const char *origin, bool is_private,
                           struct age_keys *keys, char *message)
{
    const uint32_t first = keys->count;
    for (struct slice line; input_line(&text, &line);) {
        line = input_trim(line);
        line.size = input_value_size(line);
        while (line.size > 0) {
            const struct slice item = input_trim(input_item(&line));
            const char *reason = item.size > 0 ? add_key(item, is_private, keys) : NULL;
            if (reason == NULL) continue;
            return err_say(ERR_INVALID, message, "%s, key %u: %s", origin, keys->count - first + 1,
                           reason);
        }
    }
    if (keys->count > first) return OK;
    return err_say(ERR_INVALID, message, "%s contains no key; create one with age-keygen", origin);
}

static enum err load_keys(const char *path, bool is_private, struct age_keys *keys, char *message)
{
    struct buf text = {0};
    const int code = small_file_read_text(path, &text);
    if (code != 0) {
        return err_say(ERR_INVALID, message, "cannot read %s: %s; %s", path, strerror(code),
                       is_private ? "--identity needs the key file that age-keygen wrote"
                                  : "--recipient needs a public key (age1...) or a file of them");
    }
    const enum err err = parse_keys(buf_slice(&text), path, is_private, keys, message);
    small_file_wipe(&text);
    return err;
}

static bool contains_private_key(const char *text)
{
    return strcasestr(text, IDENTITY_PREFIX) != NULL ||
           strcasestr(text, PQ_IDENTITY_PREFIX) != NULL || strstr(text, "AGE-PLUGIN-") != NULL ||
           strstr(text, "-----BEGIN") != NULL;
}

static enum err add_recipients(const char *text, struct age_keys *recipients, char *message)
{
    const uint32_t count = recipients->count;
    const struct slice list = input_trim(slice_text(text));
    const bool is_list = list.size == 0 || has_prefix(list, RECIPIENT_PREFIX) || is_ssh_key(list) ||
                         contains_private_key(text);
    if (is_list) {
        const enum err err = parse_keys(list, "--recipient", false, recipients, message);
        if (err == OK || access(text, F_OK) != 0) return err;
        recipients->count = count;
    }
    return load_keys(text, false, recipients, message);
}

static enum err add_identities(const char *path, struct age_keys *identities, char *message)
{
    if (contains_private_key(path) && access(path, F_OK) != 0) {
        return err_say(ERR_INVALID, message,
                       "--identity needs the path of a key file, not the key itself");
    }
    return load_keys(path, true, identities, message);
}

static enum err load_values(const char *text, bool is_private, struct age_keys *keys, char *message)
{
    struct buf copy = {0};
    enum err err = OK;
    buf_append(&copy, text, strlen(text) + 1);
    keys->count = 0;
    for (char *rest = (char *)copy.data; rest != NULL && err == OK;) {
        const char *value = strsep(&rest, CTL_KEY_SEPARATOR);
        err = is_private ? add_identities(value, keys, message)
                         : add_recipients(value, keys, message);
    }
    small_file_wipe(&copy);
    return err;
}

enum err age_load_recipients(const char *text, struct age_keys *recipients, char *message)
{
    return load_values(text, false, recipients, message);
}

enum err age_load_identities(const char *path, struct age_keys *identities, char *message)
{
    return load_values(path, true, identities, message);
}

enum err age_parse_identities(struct slice text, const char *origin, struct age_keys *identities,
                              char *message)
{
    identities->count = 0;
    return parse_keys(text, origin, true, identities, message);
}
