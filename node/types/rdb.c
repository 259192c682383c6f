#include "node/types/rdb_inner.h"

#include <math.h>

#include "node/types/score.h"
#include "node/types/type.h"

#define POLYNOMIAL UINT64_C(0x95AC9329AC4BC9B5) /* Jones', reflected */
#define CODE_EXPIRING_VALKEY 22u
#define CODE_EXPIRING 24u

/* ---- payloads ------------------------------------------------------------------------------------------- */

/* [n][byte]: the CRC of that byte followed by n zero bytes. */
static uint64_t crc_table[8][256];

__attribute__((constructor)) static void init_crc_table(void)
{
    for (uint32_t byte = 0; byte < 256; byte++) {
        uint64_t sum = byte;
        for (uint32_t bit = 0; bit < 64; bit++) {
            sum = sum >> 1 ^ (sum & 1) * POLYNOMIAL;
            crc_table[bit / 8][byte] = sum;
        }
    }
}

uint64_t rdb_checksum_update(uint64_t sum, struct slice bytes)
{
    uint64_t at = 0;
    for (; at + 8 <= bytes.size; at += 8) {
        const uint64_t word = sum ^ get_u64(bytes.data + at);
        sum = 0;
        for (uint32_t i = 0; i < 8; i++) sum ^= crc_table[7 - i][word >> 8 * i & 0xFF];
    }
    for (; at < bytes.size; at++) sum = sum >> 8 ^ crc_table[0][(sum ^ bytes.data[at]) & 0xFF];
    return sum;
}

/* Consumes up to RDB_STEP_SIZE of @bytes and reports them as work. */
static struct slice next_chunk(struct slice *bytes, const struct rdb_scratch *room)
{
    const uint64_t size = bytes->size < RDB_STEP_SIZE ? bytes->size : RDB_STEP_SIZE;
    const struct slice step = slice_of(bytes->data, size);
    *bytes = slice_of(bytes->data + size, bytes->size - size);
    rdb_work(room, size);
    return step;
}

uint64_t rdb_checksum_range(struct rdb_source *source, struct slice range,
                            const struct rdb_scratch *room)
{
    uint64_t sum = 0;
    while (range.size > 0)
        sum = rdb_checksum_update(sum, rdb_view(source, next_chunk(&range, room)));
    return sum;
}

uint64_t rdb_checksum(struct slice bytes, const struct rdb_scratch *room)
{
    return rdb_checksum_range(NULL, bytes, room);
}

bool rdb_payload_open(struct slice payload, const struct rdb_scratch *room, struct rdb_value *value)
{
    if (payload.size < RDB_FRAME_SIZE) return false;
    const uint8_t *end = payload.data + payload.size;
    *value = (struct rdb_value){.code = payload.data[0],
                                .version = get_u16(end - 10),
                                .body = slice_of(payload.data + 1, payload.size - RDB_FRAME_SIZE)};
    return rdb_checksum(slice_of(payload.data, payload.size - 8), room) == get_u64(end - 8);
}

bool rdb_version_is_known(uint16_t version)
{
    return version <= RDB_VERSION_REDIS || version == RDB_VERSION_VALKEY;
}

void rdb_payload_seal(struct buf *out, uint16_t version, const struct rdb_scratch *room)
{
    buf_u16(out, version);
    buf_u64(out, rdb_checksum(buf_slice(out), room));
}

/* ---- writing -------------------------------------------------------------------------------------------- */

void rdb_put_length(struct buf *out, uint64_t length)
{
    if (length < 1u << 6) {
        buf_u8(out, (uint8_t)length);
    } else if (length < 1u << 14) {
        buf_u8(out, (uint8_t)(RDB_LENGTH_14 | length >> 8));
        buf_u8(out, (uint8_t)length);
    } else if (length <= UINT32_MAX) {
        buf_u8(out, RDB_LENGTH_32);
        buf_u32(out, __builtin_bswap32((uint32_t)length));
    } else {
        buf_u8(out, RDB_LENGTH_64);
        buf_u64(out, __builtin_bswap64(length));
    }
}

void rdb_put_string(const struct rdb_writer *writer, struct slice text)
{
    rdb_put_length(writer->out, text.size);
    while (text.size > 0) {
        const struct slice step = next_chunk(&text, writer->room);
        buf_append(writer->out, step.data, step.size);
    }
}

static void put_score(struct buf *out, double score)
{
    char text[SCORE_TEXT_SIZE];
    if (isinf(score)) {
        buf_u8(out, score > 0 ? RDB_SCORE_HIGHEST : RDB_SCORE_LOWEST);
        return;
    }
    const uint32_t size = score_text(score, text);
    buf_u8(out, (uint8_t)size);
    buf_append(out, text, size);
}

void rdb_put_code(const struct rdb_writer *writer, uint8_t code)
{
    buf_u8(writer->out, code);
    if (writer->key.size > 0) rdb_put_string(writer, writer->key);
}

void rdb_write_begin(const struct rdb_writer *writer, uint64_t count)
{
    const uint8_t expiring = writer->is_valkey ? CODE_EXPIRING_VALKEY : CODE_EXPIRING;
    rdb_put_code(writer, writer->due_ms != 0 ? expiring : type_table[writer->type].rdb_code);
    if (writer->due_ms != 0 && !writer->is_valkey) buf_u64(writer->out, writer->due_ms);
    if (key_type_is_collection(writer->type)) rdb_put_length(writer->out, count);
    if (writer->type != KEY_JSON) return;
    rdb_put_length(writer->out, RDB_JSON_ID_V3);
    rdb_put_length(writer->out, RDB_MODULE_STRING);
}

void rdb_write(const struct rdb_writer *writer, const struct element *element)
{
    const struct type *type = &type_table[writer->type];
    const uint64_t expiry_ms = element->expiry_ms;
    if (writer->due_ms != 0 && !writer->is_valkey) {
        rdb_put_length(writer->out, expiry_ms != 0 ? expiry_ms - writer->due_ms + 1 : 0);
    }
    if (type->has_name) rdb_put_string(writer, element->name);
    if (type->has_value) rdb_put_string(writer, element->value);
    if (type->has_score) put_score(writer->out, element->score);
    if (writer->type == KEY_JSON) rdb_put_length(writer->out, RDB_MODULE_EOF);
    if (writer->due_ms != 0 && writer->is_valkey)
        buf_u64(writer->out, expiry_ms != 0 ? expiry_ms : UINT64_MAX);
}

void rdb_write_end(const struct rdb_writer *writer)
{
    const uint16_t expiring = writer->is_valkey ? RDB_VERSION_VALKEY : RDB_VERSION_7_4;
    const uint16_t plain = writer->type == KEY_JSON || writer->type == KEY_BLOOM ? RDB_VERSION_4_0
                                                                                 : RDB_VERSION_2_6;
    rdb_payload_seal(writer->out, writer->due_ms != 0 ? expiring : plain, writer->room);
}
