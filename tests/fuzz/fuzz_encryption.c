/* fuzz_encryption.c - any bytes as a key file, and as edits of a keyring and of the header of an encrypted file. */
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/encrypted_disk.h"
#include "tests/sim/sim_disk.h"

#define COPY_SIZE 4096u
#define KEYRING_CHECKED_SIZE 124u
#define HEADER_CHECKED_SIZE 48u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static char message[ERR_MESSAGE_SIZE];

/* Pairs of position and byte edit the two copies. An odd length leaves the checksums stale. */
static void edit(struct sim_disk *disk, const char *name, uint32_t checked_size, struct slice edits)
{
    uint8_t copies[2][COPY_SIZE];
    memcpy(copies, sim_disk_file(disk, name).data, sizeof copies);
    for (uint64_t at = 0; at + 1 < edits.size; at += 2) {
        uint8_t *copy = copies[edits.data[at] % 2];
        copy[edits.data[at] / 2u % checked_size] = edits.data[at + 1];
        if (edits.size % 2 == 0) put_u64(copy + checked_size, hash64(copy, checked_size));
    }
    sim_disk_spoil(disk, name, 0, slice_of(copies, sizeof copies));
}

/* Whatever is accepted has the original key. */
static void load_keyring(struct sim_disk *disk, const struct master_keys *masters,
                         const struct data_key *key)
{
    struct keyring loaded = {0};
    if (keyring_load(&loaded, &disk->disk, KEYRING_FILE, masters, message) != OK) return;
    CHECK(memcmp(keyring_find(&loaded, key->id)->secret, key->secret, sizeof key->secret) == 0);
    keyring_close(&loaded);
}

static void read_file(struct sim_disk *disk, struct slice input, bool must_match)
{
    struct buf bytes = {0};
    (void)buf_reserve(&bytes, 1);
    if (disk_read_whole(&disk->disk, "file", UINT64_MAX, &bytes) == OK && must_match)
        CHECK(slice_equal(buf_slice(&bytes), input));
    CHECK(bytes.size <= align_up(input.size, CIPHER_BLOCK_SIZE));
    buf_close(&bytes);
}

/* A keyring of the file's last key rotates to its first, unless that is weak or stands alone. */
static void check_rotation(const struct master_keys *masters)
{
    const struct master_keys first = {.count = 1, .list = {masters->list[0]}};
    const struct master_keys last = {.count = 1, .list = {masters->list[masters->count - 1]}};
    if (first.list[0].id == last.list[0].id) return;

    struct sim_disk disk;
    sim_disk_init(&disk, 1);
    disk.keyring.prng = &disk.key_prng;
    CHECK(keyring_rotate(&disk.keyring, &disk.disk, &last) == OK);
    CHECK(keyring_rotate(&disk.keyring, &disk.disk, &first) == ERR_INVALID);
    const enum err err = keyring_rotate(&disk.keyring, &disk.disk, masters);
    CHECK(err == (master_key_is_weak(&first.list[0]) ? ERR_INVALID : OK));
    sim_disk_close(&disk);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct slice input = slice_of(data, size);
    struct master_keys masters;
    struct sim_disk disk;
    const enum err err = master_key_parse(input, "path", &masters, message);
    CHECK((err == OK) == (masters.count > 0));
    if (err != OK) masters.count = 1;

    sim_disk_init(&disk, 1);
    disk.keyring.prng = &disk.key_prng;
    CHECK(keyring_rotate(&disk.keyring, &disk.disk, &masters) == OK);
    check_rotation(&masters);
    edit(&disk, KEYRING_FILE, KEYRING_CHECKED_SIZE, input);
    load_keyring(&disk, &masters, disk.keyring.newest);
    sim_disk_put(&disk, KEYRING_FILE, input);
    load_keyring(&disk, &masters, disk.keyring.newest);

    encrypted_disk_wrap(&disk.disk, &disk.keyring);
    CHECK(disk.disk.replace(disk.disk.context, "file", input) == OK);
    edit(&disk, "file", HEADER_CHECKED_SIZE, input);
    read_file(&disk, input, size % 2 == 1);
    sim_disk_put(&disk, "file", input);
    read_file(&disk, input, false);
    sim_disk_close(&disk);
    return 0;
}
