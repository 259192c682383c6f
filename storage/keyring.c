#include "storage/keyring.h"

#include <inttypes.h>

#include <openssl/evp.h>
#include <openssl/rand.h>

#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define MAGIC "KVKEYS01"
#define VERSION 1u
#define NONCE_OFFSET 24u
#define KEYS_OFFSET 36u
#define TAG_SIZE 16u
#define FRAME_SIZE (KEYS_OFFSET + TAG_SIZE + 8u)
#define ROW_SIZE ((uint64_t)8 + CIPHER_KEY_SIZE)
#define COPY_ALIGNMENT 4096u
#define KEYS_MAX 100000u
#define COPY_SIZE_MAX align_up(FRAME_SIZE + KEYS_MAX * ROW_SIZE, COPY_ALIGNMENT)

/* ---- keys in memory -------------------------------------------------------------------------- */

void keyring_random(const struct keyring *keyring, void *data, uint32_t size)
{
    uint8_t *bytes = data;
    if (keyring->prng == NULL) {
        CHECK(RAND_priv_bytes(bytes, (int)size) == 1);
        return;
    }
    for (uint32_t i = 0; i < size; i++) bytes[i] = (uint8_t)prng_below(keyring->prng, 256);
}

uint32_t keyring_count(const struct keyring *keyring)
{
    return keyring->count;
}

struct data_key *keyring_pin(const struct keyring *keyring, enum keyring_pin which)
{
    struct data_key *key = keyring->newest;
    while (which == KEYRING_PIN_ALL && key->older != NULL) key = key->older;
    key->pin_count++;
    return key;
}

void keyring_unpin(struct data_key *pin)
{
    if (pin != NULL) pin->unpin_count++;
}

const char *keyring_exposure_text(enum keyring_exposure exposure)
{
    CHECK(exposure != KEYRING_NOT_EXPOSED);
    return exposure == KEYRING_BESIDE_DATA
               ? "is inside the data directory, so every copy of the data includes its key"
               : "has permissions that let other users read or change it";
}

const struct data_key *keyring_find(const struct keyring *keyring, uint64_t id)
{
    const struct data_key *key = keyring->newest;
    while (key != NULL && key->id != id) key = key->older;
    return key;
}

static void add_key(struct keyring *keyring, const uint8_t row[ROW_SIZE])
{
    struct data_key *key = mem_alloc(sizeof *key);
    struct data_key *older = keyring->newest;
    *key = (struct data_key){
        .older = older, .number = older != NULL ? older->number + 1 : 0, .id = get_u64(row)};
    memcpy(key->secret, row + 8, sizeof key->secret);
    keyring->count++;
    keyring->newest = key;
}

void keyring_add_ephemeral(struct keyring *keyring)
{
    uint8_t row[ROW_SIZE];
    keyring_random(keyring, row, sizeof row);
    add_key(keyring, row);
    explicit_bzero(row, sizeof row);
}

void keyring_close(struct keyring *keyring)
{
    while (keyring->newest != NULL) {
        struct data_key *key = keyring->newest;
        keyring->newest = key->older;
        explicit_bzero(key, sizeof *key);
        mem_free(key);
    }
    keyring->count = 0;
}

/* ---- the file -------------------------------------------------------------------------------- */

/* Encrypts or decrypts the keys of @copy in place. False: the tag does not match. */
static bool run_gcm(uint8_t *copy, const struct master_key *master, enum cipher_direction direction)
{
    const bool encrypts = direction == CIPHER_ENCRYPT;
    const int size = (int)get_u32(copy + 12);
    uint8_t *keys = copy + KEYS_OFFSET;
    uint8_t *tag = keys + size;
    int written = 0;
    EVP_CIPHER_CTX *context = EVP_CIPHER_CTX_new();
    CHECK(context != NULL);
    CHECK(EVP_CipherInit_ex2(context, EVP_aes_256_gcm(), master->secret, copy + NONCE_OFFSET,
                             encrypts, NULL) == 1);
    CHECK(EVP_CipherUpdate(context, NULL, &written, copy, KEYS_OFFSET) == 1);
    CHECK(EVP_CipherUpdate(context, keys, &written, keys, size) == 1);
    if (!encrypts) CHECK(EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_SET_TAG, TAG_SIZE, tag) == 1);
    const bool is_valid = EVP_CipherFinal_ex(context, tag, &written) == 1;
    if (encrypts) CHECK(EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_GET_TAG, TAG_SIZE, tag) == 1);
    EVP_CIPHER_CTX_free(context);
    return is_valid;
}

/* Turns one copy without padding into the whole file, and returns the hash of that. */
static uint64_t pad_and_repeat(struct buf *bytes)
{
    const uint64_t used = bytes->size;
    const uint64_t padded = align_up(used, COPY_ALIGNMENT);
    memset(buf_extend(bytes, 2 * padded - used), 0, 2 * padded - used);
    memcpy(bytes->data + padded, bytes->data, used);
    return hash64(bytes->data, bytes->size);
}

static uint32_t kept_count(const struct keyring *keyring)
{
    uint32_t count = 0;
    for (const struct data_key *key = keyring->newest; key != NULL; key = key->older)
        count += !key->is_dropped;
    return count;
}

/* @new_row may be NULL. */
static void encode(const struct keyring *keyring, const uint8_t *new_row,
                   const struct master_key *master, struct buf *out)
{
    const uint64_t size = (kept_count(keyring) + (new_row != NULL)) * ROW_SIZE;
    buf_text(out, MAGIC);
    buf_u32(out, VERSION);
    buf_u32(out, (uint32_t)size);
    buf_u64(out, master->id);
    keyring_random(keyring, buf_extend(out, KEYS_OFFSET - NONCE_OFFSET),
                   KEYS_OFFSET - NONCE_OFFSET);

    uint8_t *rows = buf_extend(out, size + TAG_SIZE);
    uint8_t *row = rows + size;
    if (new_row != NULL) {
        row -= ROW_SIZE;
        memcpy(row, new_row, ROW_SIZE);
    }
    for (const struct data_key *key = keyring->newest; key != NULL; key = key->older) {
        if (key->is_dropped) continue;
        row -= ROW_SIZE;
        put_u64(row, key->id);
        memcpy(row + 8, key->secret, sizeof key->secret);
    }
    CHECK(row == rows);
    CHECK(run_gcm(out->data, master, CIPHER_ENCRYPT));
    buf_u64(out, hash64(out->data, out->size));
}

static enum err write_file(struct keyring *keyring, struct disk *disk,
                           const struct master_key *master, bool adds_key)
{
    uint8_t row[ROW_SIZE];
    struct buf bytes = {0};
    if (kept_count(keyring) + adds_key > KEYS_MAX) return ERR_TOO_BIG;
    keyring_random(keyring, row, sizeof row);
    encode(keyring, adds_key ? row : NULL, master, &bytes);
    const uint64_t hash = pad_and_repeat(&bytes);
    const enum err err = disk->replace(disk->context, KEYRING_FILE, buf_slice(&bytes));
    if (err == OK) {
        if (adds_key) add_key(keyring, row);
        keyring->count = kept_count(keyring);
        keyring->file_hash = hash;
    }
    explicit_bzero(row, sizeof row);
    buf_close(&bytes);
    return err;
}

enum keyring_problem keyring_check_rotation(const struct keyring *keyring,
                                            const struct master_keys *masters)
{
    CHECK(masters->count > 0);
    const struct master_key *first = &masters->list[0];
    if (keyring_count(keyring) == 0 || first->id == keyring->master_id) return KEYRING_NO_PROBLEM;

    if (master_key_find(masters, keyring->master_id) == NULL) return KEYRING_KEY_MISSING;
    return master_key_is_weak(first) ? KEYRING_KEY_WEAK : KEYRING_NO_PROBLEM;
}

enum err keyring_begin_rotation(struct keyring *keyring, struct disk *disk,
                                const struct master_keys *masters)
{
    if (keyring_check_rotation(keyring, masters) != KEYRING_NO_PROBLEM) return ERR_INVALID;
    CHECK(keyring->outgoing == NULL);
    keyring->outgoing = keyring->newest;
    const enum err err = write_file(keyring, disk, &masters->list[0], true);
    if (err != OK) keyring->outgoing = NULL;
    return err;
}

void keyring_end_rotation(struct keyring *keyring, const struct master_keys *masters)
{
    /* In this order: once the new ID is visible, no write may use the previous key. */
    keyring->outgoing = NULL;
    keyring->master_id = masters->list[0].id;
}

enum err keyring_rotate(struct keyring *keyring, struct disk *disk,
                        const struct master_keys *masters)
{
    const enum err err = keyring_begin_rotation(keyring, disk, masters);
    if (err == OK) keyring_end_rotation(keyring, masters);
    return err;
}

enum err keyring_rewrite(struct keyring *keyring, struct disk *disk,
                         const struct master_keys *masters)
{
    CHECK(keyring_count(keyring) > 0);
    const struct master_key *current = master_key_find(masters, keyring->master_id);
    return current != NULL ? write_file(keyring, disk, current, true) : ERR_INVALID;
}

enum err keyring_save(struct keyring *keyring, struct disk *disk, const struct master_keys *masters)
{
    CHECK(kept_count(keyring) > 0);
    const struct master_key *current = master_key_find(masters, keyring->master_id);
    return current != NULL ? write_file(keyring, disk, current, false) : ERR_INVALID;
}

bool keyring_is_intact(const struct keyring *keyring, struct disk *disk)
{
    struct buf bytes = {0};
    const bool is_intact = disk_read_whole(disk, KEYRING_FILE, 2 * COPY_SIZE_MAX, &bytes) == OK &&
                           hash64(bytes.data, bytes.size) == keyring->file_hash;
    buf_close(&bytes);
    return is_intact;
}

static enum err read_copy(struct disk *disk, disk_file file, uint64_t offset, struct buf *copy)
{
    uint8_t head[KEYS_OFFSET];
    enum err err = disk->read(disk->context, file, offset, head, sizeof head);
    if (err != OK) return err;
    const uint64_t keys_size = get_u32(head + 12);
    const uint64_t size = FRAME_SIZE + keys_size;
    if (memcmp(head, MAGIC, 8) != 0 || size > COPY_SIZE_MAX) return ERR_CORRUPT;

    copy->size = 0;
    buf_append(copy, head, sizeof head);
    err = disk->read(disk->context, file, offset + sizeof head,
                     buf_extend(copy, size - sizeof head), size - sizeof head);
    if (err != OK) return err;
    if (get_u64(copy->data + size - 8) != hash64(copy->data, size - 8)) return ERR_CORRUPT;
    if (get_u32(head + 8) > VERSION) return ERR_NEWER;
    return keys_size > 0 && keys_size % ROW_SIZE == 0 ? OK : ERR_CORRUPT;
}

enum err keyring_inspect(struct disk *disk, disk_file file, uint64_t offset, uint64_t *master_id)
{
    struct buf copy = {0};
    const enum err err = read_copy(disk, file, offset, &copy);
    if (err == OK) *master_id = get_u64(copy.data + 16);
    buf_close(&copy);
    return err;
}

static enum err read_either_copy(struct disk *disk, const char *name, struct buf *copy)
{
    disk_file file = -1;
    uint64_t size = 0;
    enum err err = disk->open(disk->context, name, false, &file);
    if (err != OK) return err;
    err = read_copy(disk, file, 0, copy);
    if ((err == ERR_CORRUPT || err == ERR_IO) && disk->size(disk->context, file, &size) == OK)
        err = read_copy(disk, file, size / 2, copy);
    disk->close(disk->context, file);
    return err;
}

static enum err unwrap(struct keyring *keyring, struct buf *copy, const struct master_key *master)
{
    const bool is_import = keyring_count(keyring) > 0;
    const uint64_t hash = pad_and_repeat(copy);
    const bool is_valid = run_gcm(copy->data, master, CIPHER_DECRYPT);
    for (uint64_t at = 0; is_valid && at < get_u32(copy->data + 12); at += ROW_SIZE)
        add_key(keyring, copy->data + KEYS_OFFSET + at);
    explicit_bzero(copy->data, copy->size);
    if (!is_valid) return ERR_CORRUPT;
    if (is_import) return OK;

    keyring->master_id = master->id;
    keyring->file_hash = hash;
    return OK;
}

static enum err reject_keys(const struct master_keys *masters, uint64_t id, char *message)
{
    if (masters->count == 0)
        return err_say(
            ERR_INVALID, message,
            "the data directory is encrypted, and no key was given; nothing was changed: "
            "set encryption-key-file to the file with the key whose ID is %016" PRIx64,
            id);
    return err_say(ERR_INVALID, message,
                   "encryption-key-file: wrong key (ID %016" PRIx64 "): the data directory is "
                   "encrypted with the key whose ID is %016" PRIx64
                   "; nothing was changed: use that "
                   "key, or add it as a second line to rotate from it",
                   masters->list[0].id, id);
}

enum err keyring_load(struct keyring *keyring, struct disk *disk, const char *name,
                      const struct master_keys *masters, char *message)
{
    struct buf copy = {0};
    enum err err = read_either_copy(disk, name, &copy);
    const uint64_t id = err == OK ? get_u64(copy.data + 16) : 0;
    const struct master_key *master = master_key_find(masters, id);
    if (err == OK && master != NULL) err = unwrap(keyring, &copy, master);
    buf_close(&copy);
    if (err != OK)
        return err_say(err, message, "file %.200s: %s; %s", name, err_name(err), err_advice(err));
    return master != NULL ? OK : reject_keys(masters, id, message);
}
