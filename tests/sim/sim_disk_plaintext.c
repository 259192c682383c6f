/* sim_disk_plaintext.c - see sim_disk.h. Decrypts a file without the disk's handles and read errors. */
#include "storage/base/check.h"
#include "storage/encrypted_disk.h"
#include "storage/encrypted_file.h"
#include "tests/sim/sim_disk.h"

static enum err slice_size(void *context, disk_file file, uint64_t *size)
{
    (void)file;
    *size = ((const struct slice *)context)->size;
    return OK;
}

static enum err slice_read(void *context, disk_file file, uint64_t offset, void *data,
                           uint64_t size)
{
    const struct slice *stored = context;
    (void)file;
    if (offset + size > stored->size) return ERR_CORRUPT;
    memcpy(data, stored->data + offset, size);
    return OK;
}

uint64_t sim_disk_plaintext_offset(const struct sim_disk *disk, const char *name)
{
    return disk->disk.keyring == NULL || encrypted_disk_is_exempt(name) ? 0 : ENCRYPTED_HEADER_SIZE;
}

struct slice sim_disk_plaintext(const struct sim_disk *disk, const char *name, struct buf *room)
{
    struct slice stored = sim_disk_file(disk, name);
    if (sim_disk_plaintext_offset(disk, name) == 0) return stored;
    struct disk reader = {.context = &stored, .size = slice_size, .read = slice_read};
    struct encrypted_file file = {.disk = &reader};
    struct sector_cipher cipher;
    uint64_t size = 0;
    if (encrypted_file_load(&file, &disk->keyring) != OK ||
        encrypted_file_size(&file, &size) != OK || size == 0)
        return slice_text("");

    room->size = 0;
    sector_cipher_init(&cipher, file.key->secret, CIPHER_DECRYPT);
    CHECK(encrypted_file_read(&file, &cipher, slice_read, 0, buf_extend(room, size), size) == OK);
    sector_cipher_close(&cipher);
    return buf_slice(room);
}
