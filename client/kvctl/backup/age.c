/* The payload of an age file: chunks of 64 KiB under ChaCha20-Poly1305. The last chunk has a different nonce, so a full
 * chunk is held back until the next byte or the end arrives. */
#include "client/kvctl/backup/age.h"

#include <endian.h>
#include <inttypes.h>
#include <sodium.h>

#include "client/kvctl/backup/age_header.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define CHUNK_SIZE 65536u
#define TAG_SIZE crypto_aead_chacha20poly1305_ietf_ABYTES
#define SEALED_SIZE (CHUNK_SIZE + TAG_SIZE)
#define NONCE_SIZE crypto_aead_chacha20poly1305_ietf_NPUBBYTES

struct payload {
    uint8_t key[AGE_KEY_SIZE];
    uint64_t chunk_count; /* Completed chunks. */
    uint64_t pending_size;
    uint8_t pending[SEALED_SIZE]; /* The current chunk. A reader first collects the header here. */
};

struct age_writer {
    struct payload payload;
};

struct age_reader {
    struct age_keys identities;
    bool has_header;
    struct payload payload;
};

/* Moves bytes from @data until @size_max are pending. True if @data has more. */
static bool fill(struct payload *payload, struct slice *data, uint64_t size_max)
{
    if (data->size == 0) return false;
    const uint64_t space = size_max - payload->pending_size;
    const uint64_t size = data->size < space ? data->size : space;
    memcpy(payload->pending + payload->pending_size, data->data, size);
    payload->pending_size += size;
    *data = slice_of(data->data + size, data->size - size);
    return data->size > 0;
}

/* An 11-byte big-endian counter, and a flag. */
static void make_nonce(const struct payload *payload, bool is_last, uint8_t nonce[NONCE_SIZE])
{
    memset(nonce, 0, NONCE_SIZE);
    put_u64(nonce + 3, htobe64(payload->chunk_count));
    nonce[NONCE_SIZE - 1] = is_last;
}

struct age_writer *age_writer_create(const struct age_keys *recipients, struct buf *out)
{
    CHECK(sodium_init() >= 0);
    struct age_writer *writer = mem_zero(sizeof *writer);
    age_header_write(recipients, out, writer->payload.key);
    return writer;
}

static void encrypt_chunk(struct payload *payload, bool is_last, struct buf *out)
{
    uint8_t nonce[NONCE_SIZE];
    make_nonce(payload, is_last, nonce);
    uint8_t *sealed = buf_extend(out, payload->pending_size + TAG_SIZE);
    crypto_aead_chacha20poly1305_ietf_encrypt(sealed, NULL, payload->pending, payload->pending_size,
                                              NULL, 0, NULL, nonce, payload->key);
    payload->chunk_count++;
    payload->pending_size = 0;
}

void age_write(struct age_writer *writer, struct slice data, bool is_last, struct buf *out)
{
    while (fill(&writer->payload, &data, CHUNK_SIZE)) encrypt_chunk(&writer->payload, false, out);
    if (is_last) encrypt_chunk(&writer->payload, true, out);
}

void age_writer_destroy(struct age_writer *writer)
{
    if (writer != NULL) sodium_memzero(writer, sizeof *writer);
    mem_free(writer);
}

struct age_reader *age_reader_create(const struct age_keys *identities)
{
    CHECK(sodium_init() >= 0);
    struct age_reader *reader = mem_zero(sizeof *reader);
    if (identities != NULL) reader->identities = *identities;
    return reader;
}

static bool decrypt_chunk(struct payload *payload, bool is_last, struct buf *out)
{
    uint8_t nonce[NONCE_SIZE];
    /* Only an empty file has an empty chunk. */
    if (payload->pending_size < TAG_SIZE + (payload->chunk_count > 0)) return false;
    make_nonce(payload, is_last, nonce);
    uint8_t *plain = buf_reserve(out, payload->pending_size);
    if (crypto_aead_chacha20poly1305_ietf_decrypt(plain, NULL, NULL, payload->pending,
                                                  payload->pending_size, NULL, 0, nonce,
                                                  payload->key) != 0)
        return false;
    out->size += payload->pending_size - TAG_SIZE;
    payload->chunk_count++;
    payload->pending_size = 0;
    return true;
}

static enum err read_header(struct age_reader *reader, struct slice *data, bool is_last,
                            char *message)
{
    struct payload *payload = &reader->payload;
    const bool is_full = fill(payload, data, SEALED_SIZE);
    const struct slice start = slice_of(payload->pending, payload->pending_size);
    uint64_t size = 0;
    const enum err err = age_header_read(&reader->identities, start, &size, payload->key, message);
    if (err == ERR_MORE && (is_full || is_last)) {
        return err_say(ERR_CORRUPT, message,
                       "the age header is truncated or corrupt; use another copy");
    }
    if (err != OK) return err;
    payload->pending_size -= size;
    memmove(payload->pending, payload->pending + size, payload->pending_size);
    reader->has_header = true;
    return OK;
}

enum err age_read(struct age_reader *reader, struct slice data, bool is_last, struct buf *out,
                  char *message)
{
    struct payload *payload = &reader->payload;
    if (!reader->has_header) {
        const enum err err = read_header(reader, &data, is_last, message);
        if (err != OK) return err == ERR_MORE ? OK : err;
    }
    bool is_valid = true;
    while (is_valid && fill(payload, &data, SEALED_SIZE))
        is_valid = decrypt_chunk(payload, false, out);
    if (is_valid && is_last) is_valid = decrypt_chunk(payload, true, out);
    if (is_valid) return OK;
    return err_say(ERR_CORRUPT, message,
                   "the encrypted data is truncated or corrupt after %" PRIu64
                   " bytes; use another copy",
                   payload->chunk_count * CHUNK_SIZE);
}

void age_reader_destroy(struct age_reader *reader)
{
    if (reader != NULL) sodium_memzero(reader, sizeof *reader);
    mem_free(reader);
}
