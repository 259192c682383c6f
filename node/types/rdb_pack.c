#include "node/types/rdb_pack.h"

#include <inttypes.h>
#include <stdio.h>

#define END 0xFFu
#define LONG_SIZE 0xFEu /* A u32 follows. */

static struct slice text_of(int64_t number, char digits[RDB_DIGITS_SIZE])
{
    return slice_of(digits, (uint64_t)snprintf(digits, RDB_DIGITS_SIZE, "%" PRId64, number));
}

struct slice rdb_pack_number(struct slice bytes, char digits[RDB_DIGITS_SIZE])
{
    if (bytes.size == 0) return bytes;
    int64_t number = bytes.data[bytes.size - 1] >= 0x80 ? -1 : 0;
    memcpy(&number, bytes.data, bytes.size);
    return text_of(number, digits);
}

static struct slice malformed(struct reader *in)
{
    in->bad = true;
    return slice_text("");
}

static uint64_t zip_size(struct reader *in)
{
    const uint8_t first = reader_u8(in);
    if (first == END) in->bad = true;
    return first == LONG_SIZE ? reader_u32(in) : first;
}

static struct slice zipmap_entry(struct reader *in, bool is_value)
{
    const uint64_t size = zip_size(in);
    const uint8_t unused_size = is_value ? reader_u8(in) : 0;
    const struct slice entry = reader_bytes(in, size);
    (void)reader_bytes(in, unused_size);
    return entry;
}

static struct slice ziplist_entry(struct reader *in, char *digits)
{
    (void)zip_size(in); /* Previous entry's size, for reverse iteration. */
    const uint32_t tag = reader_u8(in);
    if (tag < 0x40) return reader_bytes(in, tag);
    if (tag < 0x80) return reader_bytes(in, (tag & 0x3F) << 8 | reader_u8(in));
    if (tag >= 0xF1 && tag <= 0xFD) return text_of(tag - 0xF1, digits);
    switch (tag) {
    case 0x80: return reader_bytes(in, __builtin_bswap32(reader_u32(in)));
    case 0xFE: return rdb_pack_number(reader_bytes(in, 1), digits);
    case 0xC0: return rdb_pack_number(reader_bytes(in, 2), digits);
    case 0xF0: return rdb_pack_number(reader_bytes(in, 3), digits);
    case 0xD0: return rdb_pack_number(reader_bytes(in, 4), digits);
    case 0xE0: return rdb_pack_number(reader_bytes(in, 8), digits);
    default: return malformed(in);
    }
}

static struct slice listpack_data(struct reader *in, char *digits)
{
    static const uint8_t number_sizes[] = {2, 3, 4, 8};
    const uint32_t tag = reader_u8(in);
    if (tag < 0x80) return text_of(tag, digits);
    if (tag < 0xC0) return reader_bytes(in, tag & 0x3F);
    if (tag < 0xE0) {
        const int64_t bits = (tag & 0x1F) << 8 | reader_u8(in);
        return text_of(bits < 4096 ? bits : bits - 8192, digits);
    }
    if (tag < 0xF0) return reader_bytes(in, (tag & 0x0F) << 8 | reader_u8(in));
    if (tag == 0xF0) return reader_bytes(in, reader_u32(in));
    if (tag > 0xF4) return malformed(in);
    return rdb_pack_number(reader_bytes(in, number_sizes[tag - 0xF1]), digits);
}

/* The backlen after an entry has seven bits per byte, most significant first. Some sizes, such as 16383, have a
 * leading zero byte. */
static struct slice listpack_entry(struct reader *in, char *digits)
{
    const uint8_t *begin = in->at;
    const struct slice entry = listpack_data(in, digits);
    const uint64_t size = (uint64_t)(in->at - begin);
    uint64_t backlen = 0;
    for (uint32_t i = 0; i < 5 && backlen < size; i++)
        backlen = backlen << 7 | (reader_u8(in) & 0x7Fu);
    return backlen == size ? entry : malformed(in);
}

static void check_count(struct rdb_pack *pack)
{
    if (rdb_pack_has_more(pack) || pack->total == UINT64_MAX) return;
    if (pack->count != pack->total) pack->in.bad = true;
}

static void begin_intset(struct rdb_pack *pack)
{
    const uint32_t size = reader_u32(&pack->in);
    pack->total = reader_u32(&pack->in);
    if (size == 2 || size == 4 || size == 8) {
        pack->number_size = size;
    } else {
        pack->in.bad = true;
    }
}

static void begin_list(struct rdb_pack *pack, uint64_t size)
{
    if (reader_u32(&pack->in) != size) pack->in.bad = true;
    if (pack->kind == RDB_ZIPLIST) (void)reader_u32(&pack->in);
    const uint16_t count = reader_u16(&pack->in);
    if (count != UINT16_MAX) pack->total = count;
}

struct rdb_pack rdb_pack_of(enum rdb_pack_kind kind, struct slice bytes)
{
    struct rdb_pack pack = {.kind = kind, .in = reader_of(bytes), .total = UINT64_MAX};
    if (kind == RDB_INTSET) {
        begin_intset(&pack);
    } else if (bytes.size == 0 || *--pack.in.end != END) {
        pack.in.bad = true;
    } else if (kind == RDB_ZIPMAP) {
        (void)reader_u8(&pack.in);
    } else {
        begin_list(&pack, bytes.size);
    }
    check_count(&pack);
    return pack;
}

static struct slice entry_of(struct rdb_pack *pack, char *digits)
{
    switch (pack->kind) {
    case RDB_INTSET: return rdb_pack_number(reader_bytes(&pack->in, pack->number_size), digits);
    case RDB_ZIPLIST: return ziplist_entry(&pack->in, digits);
    case RDB_ZIPMAP: return zipmap_entry(&pack->in, pack->count % 2 == 1);
    default: return listpack_entry(&pack->in, digits);
    }
}

struct slice rdb_pack_next(struct rdb_pack *pack, char digits[RDB_DIGITS_SIZE])
{
    const struct slice entry = entry_of(pack, digits);
    pack->count++;
    check_count(pack);
    return entry;
}
