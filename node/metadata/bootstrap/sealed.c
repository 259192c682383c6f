#include "node/metadata/bootstrap/sealed.h"

#include <stdio.h>

#include "storage/base/hash.h"

#define HEADER_SIZE 16u
#define CHECKSUM_SIZE 8u

void sealed_begin(struct buf *out, uint64_t magic, uint32_t version)
{
    buf_u64(out, magic);
    buf_u32(out, version);
    buf_u32(out, 0);
}

void sealed_end(struct buf *out)
{
    put_u32(out->data + 12, (uint32_t)(out->size + CHECKSUM_SIZE));
    buf_u64(out, hash64(out->data, out->size));
}

enum err sealed_open(struct slice bytes, uint64_t magic, uint32_t newest, uint32_t *version,
                     struct slice *body)
{
    const uint64_t frame = HEADER_SIZE + CHECKSUM_SIZE;
    if (bytes.size < frame) return ERR_CORRUPT;
    const uint64_t covered = bytes.size - CHECKSUM_SIZE;
    if (get_u64(bytes.data) != magic) return ERR_CORRUPT;
    if (get_u32(bytes.data + 12) != bytes.size) return ERR_CORRUPT;
    if (get_u64(bytes.data + covered) != hash64(bytes.data, covered)) return ERR_CORRUPT;
    *version = get_u32(bytes.data + 8);
    if (*version > newest) return ERR_NEWER;
    if (*version == 0) return ERR_CORRUPT;
    *body = slice_of(bytes.data + HEADER_SIZE, bytes.size - frame);
    return OK;
}

bool sealed_text(struct reader *reader, char *text, uint64_t size)
{
    const struct slice bytes = reader_sized(reader);
    if (reader->bad || bytes.size >= size) return false;
    memcpy(text, bytes.data, bytes.size);
    text[bytes.size] = 0;
    return true;
}

void sealed_describe_error(const char *name, enum err err, char *message)
{
    (void)snprintf(message, 512, "file %s: %s; %s", name, err_name(err),
                   err == ERR_NEWER ? "nothing was changed: start the newer program that wrote it"
                                    : ADVICE_DAMAGED);
}
