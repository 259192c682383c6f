#include "storage/encrypted_file.h"

#include "storage/base/hash.h"

#define MAGIC 0x315450595243564Bu /* "KVCRYPT1" */
#define VERSION 1u
#define COPY_SIZE (ENCRYPTED_HEADER_SIZE / 2)
#define CHECKSUM_OFFSET 48u
#define SMALL_READ_MAX 4608u /* A value of 4 KiB, with its key. */

static void encrypt_blocks(const struct encrypted_file *file, uint64_t offset, uint8_t *data,
                           uint64_t size)
{
    struct sector_cipher cipher;
    sector_cipher_init(&cipher, file->key->secret, CIPHER_ENCRYPT);
    sector_cipher_run(&cipher, file->nonce, offset, data, size);
    sector_cipher_close(&cipher);
}

/* ---- the header ------------------------------------------------------------------------------ */

void encrypted_file_encode(struct encrypted_file *file, const struct keyring *keyring,
                           uint64_t size, struct slice data, struct buf *stored)
{
    file->key = keyring->newest;
    file->created_size = size > data.size ? size : data.size;
    keyring_random(keyring, file->nonce, sizeof file->nonce);

    const uint64_t stored_size = encrypted_file_stored_size(data.size);
    uint8_t *header = buf_reserve_exact(stored, stored_size);
    memset(buf_extend(stored, stored_size), 0, stored_size);
    put_u64(header, MAGIC);
    put_u32(header + 8, VERSION);
    put_u64(header + 16, file->key->id);
    put_u64(header + 24, file->created_size);
    memcpy(header + 32, file->nonce, sizeof file->nonce);
    put_u64(header + CHECKSUM_OFFSET, hash64(header, CHECKSUM_OFFSET));
    memcpy(header + COPY_SIZE, header, COPY_SIZE);

    if (data.size == 0) return;
    memcpy(header + ENCRYPTED_HEADER_SIZE, data.data, data.size);
    encrypt_blocks(file, 0, header + ENCRYPTED_HEADER_SIZE, stored_size - ENCRYPTED_HEADER_SIZE);
}

static enum err load_copy(struct encrypted_file *file, const struct keyring *keyring,
                          uint64_t offset)
{
    uint8_t header[CHECKSUM_OFFSET + 8];
    const enum err err = file->disk->read(file->disk->context, file->handle, offset, header,
                                          sizeof header);
    if (err != OK) return err;
    if (get_u64(header) != MAGIC) return ERR_CORRUPT;
    if (get_u64(header + CHECKSUM_OFFSET) != hash64(header, CHECKSUM_OFFSET)) return ERR_CORRUPT;
    if (get_u32(header + 8) > VERSION) return ERR_NEWER;
    file->key = keyring_find(keyring, get_u64(header + 16));
    file->created_size = get_u64(header + 24);
    memcpy(file->nonce, header + 32, sizeof file->nonce);
    return file->key != NULL ? OK : ERR_FOREIGN;
}

enum err encrypted_file_load(struct encrypted_file *file, const struct keyring *keyring)
{
    if (file->key != NULL) return OK;
    const enum err first = load_copy(file, keyring, 0);
    if (first == OK) return OK;
    const enum err second = load_copy(file, keyring, COPY_SIZE);
    return second == ERR_CORRUPT ? first : second;
}

bool encrypted_file_detect(struct disk *disk, const char *name)
{
    struct encrypted_file file = {.disk = disk};
    if (disk->open(disk->context, name, false, &file.handle) != OK) return false;
    const enum err err = encrypted_file_load(&file, &(struct keyring){0});
    disk->close(disk->context, file.handle);
    return err == ERR_FOREIGN || err == ERR_NEWER;
}

enum err encrypted_file_size(const struct encrypted_file *file, uint64_t *size)
{
    uint64_t stored = 0;
    const enum err err = file->disk->size(file->disk->context, file->handle, &stored);
    if (err != OK) return err;
    *size = stored > ENCRYPTED_HEADER_SIZE ? stored - ENCRYPTED_HEADER_SIZE : 0;
    *size -= *size % CIPHER_BLOCK_SIZE;
    if (file->created_size < *size && *size - file->created_size < CIPHER_BLOCK_SIZE)
        *size = file->created_size;
    return OK;
}

/* ---- the contents ---------------------------------------------------------------------------- */

static enum err read_blocks(const struct encrypted_file *file, struct sector_cipher *cipher,
                            encrypted_file_reader *read, uint64_t offset, uint8_t *data,
                            uint64_t size)
{
    const enum err err = read(file->disk->context, file->handle, ENCRYPTED_HEADER_SIZE + offset,
                              data, size);
    if (err == OK) sector_cipher_run(cipher, file->nonce, offset, data, size);
    return err;
}

static enum err read_small(const struct encrypted_file *file, struct sector_cipher *cipher,
                           encrypted_file_reader *read, uint64_t offset, uint8_t *data,
                           uint64_t size)
{
    uint8_t blocks[SMALL_READ_MAX + CIPHER_BLOCK_SIZE];
    const uint64_t skipped = offset % CIPHER_BLOCK_SIZE;
    if (size == 0) return OK;
    const enum err err = read_blocks(file, cipher, read, offset - skipped, blocks,
                                     align_up(skipped + size, CIPHER_BLOCK_SIZE));
    if (err == OK) memcpy(data, blocks + skipped, size);
    return err;
}

enum err encrypted_file_read(const struct encrypted_file *file, struct sector_cipher *cipher,
                             encrypted_file_reader *read, uint64_t offset, uint8_t *data,
                             uint64_t size)
{
    if (offset > INT64_MAX) return ERR_CORRUPT;
    if (size <= SMALL_READ_MAX) return read_small(file, cipher, read, offset, data, size);
    /* The whole blocks, from @start to @end of @data, are decrypted in place. */
    const uint64_t start = align_up(offset, CIPHER_BLOCK_SIZE) - offset;
    const uint64_t end = size - (offset + size) % CIPHER_BLOCK_SIZE;
    enum err err = read_blocks(file, cipher, read, offset + start, data + start, end - start);
    if (err == OK) err = read_small(file, cipher, read, offset, data, start);
    return err == OK ? read_small(file, cipher, read, offset + end, data + end, size - end) : err;
}

/* Beyond the end of the file, the block is zeros. */
static enum err read_old_block(const struct encrypted_file *file, uint64_t offset, uint8_t *block)
{
    struct sector_cipher cipher;
    sector_cipher_init(&cipher, file->key->secret, CIPHER_DECRYPT);
    const enum err err = read_blocks(file, &cipher, file->disk->read, offset, block,
                                     CIPHER_BLOCK_SIZE);
    sector_cipher_close(&cipher);
    if (err != ERR_CORRUPT) return err;
    memset(block, 0, CIPHER_BLOCK_SIZE);
    return OK;
}

enum err encrypted_file_prepare_write(const struct encrypted_file *file, uint64_t *offset,
                                      struct slice data, struct buf *stored)
{
    const uint64_t skipped = *offset % CIPHER_BLOCK_SIZE;
    const uint64_t start = *offset - skipped;
    const uint64_t size = align_up(skipped + data.size, CIPHER_BLOCK_SIZE);
    *offset = ENCRYPTED_HEADER_SIZE + start;
    if (data.size == 0) return OK;

    uint8_t *blocks = buf_reserve_exact(stored, size);
    const uint64_t last = size - CIPHER_BLOCK_SIZE;
    enum err err = skipped > 0 ? read_old_block(file, start, blocks) : OK;
    if (err == OK && skipped + data.size < size)
        err = read_old_block(file, start + last, blocks + last);
    if (err != OK) return err;

    memcpy(blocks + skipped, data.data, data.size);
    encrypt_blocks(file, start, blocks, size);
    stored->size = size;
    return OK;
}
