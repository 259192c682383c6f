/* rdb_cbor.c - converts the CBOR (RFC 8949) in which Redis 8.8 stores a JSON document to text.
 *
 * All lengths are definite. An array of numbers of one type is a byte string with a little-endian tag of RFC 8746.
 * libcbor's streaming decoder reads one head at a time, and allocates nothing. */
#include "node/types/rdb_inner.h"

#include <cbor.h>
#include <inttypes.h>
#include <math.h>

#include "node/types/json/document.h"
#include "node/types/score.h"

#define NUMBER_WORK_SIZE 256u /* Formatting a number takes as long as processing this many bytes. */

/* ---- heads ----------------------------------------------------------------------------------- */

struct head {
    enum { INVALID, UNSIGNED, NEGATIVE, REAL, LITERAL, TEXT, BYTES, ARRAY, MAP, TAG } kind;
    uint64_t argument;
    double real;
    struct slice bytes;
};

#define CALLBACK(name, type, ...)                                                                  \
    static void name(void *head, type value)                                                       \
    {                                                                                              \
        *(struct head *)head = (struct head){__VA_ARGS__};                                         \
    }
CALLBACK(on_uint8, uint8_t, UNSIGNED, .argument = value)
CALLBACK(on_uint16, uint16_t, UNSIGNED, .argument = value)
CALLBACK(on_uint32, uint32_t, UNSIGNED, .argument = value)
CALLBACK(on_uint64, uint64_t, UNSIGNED, .argument = value)
CALLBACK(on_negint8, uint8_t, NEGATIVE, .argument = value)
CALLBACK(on_negint16, uint16_t, NEGATIVE, .argument = value)
CALLBACK(on_negint32, uint32_t, NEGATIVE, .argument = value)
CALLBACK(on_negint64, uint64_t, NEGATIVE, .argument = value)
CALLBACK(on_float, float, REAL, .real = (double)value)
CALLBACK(on_double, double, REAL, .real = value)
CALLBACK(on_boolean, bool, LITERAL, .bytes = slice_text(value ? "true" : "false"))
CALLBACK(on_array, uint64_t, ARRAY, .argument = value)
CALLBACK(on_map, uint64_t, MAP, .argument = value)
CALLBACK(on_tag, uint64_t, TAG, .argument = value)

static void on_null(void *head)
{
    *(struct head *)head = (struct head){LITERAL, .bytes = slice_text("null")};
}

static void on_text(void *head, cbor_data data, uint64_t size)
{
    *(struct head *)head = (struct head){TEXT, .bytes = slice_of(data, size)};
}

static void on_bytes(void *head, cbor_data data, uint64_t size)
{
    *(struct head *)head = (struct head){BYTES, .bytes = slice_of(data, size)};
}

static void on_other(void *head)
{
    *(struct head *)head = (struct head){.kind = INVALID};
}

static struct head read_head(struct reader *in)
{
    static const struct cbor_callbacks callbacks = {.uint8 = on_uint8,
                                                    .uint16 = on_uint16,
                                                    .uint32 = on_uint32,
                                                    .uint64 = on_uint64,
                                                    .negint8 = on_negint8,
                                                    .negint16 = on_negint16,
                                                    .negint32 = on_negint32,
                                                    .negint64 = on_negint64,
                                                    .float2 = on_float,
                                                    .float4 = on_float,
                                                    .float8 = on_double,
                                                    .boolean = on_boolean,
                                                    .null = on_null,
                                                    .string = on_text,
                                                    .byte_string = on_bytes,
                                                    .array_start = on_array,
                                                    .map_start = on_map,
                                                    .tag = on_tag,
                                                    .string_start = on_other,
                                                    .byte_string_start = on_other,
                                                    .indef_array_start = on_other,
                                                    .indef_map_start = on_other,
                                                    .indef_break = on_other,
                                                    .undefined = on_other};
    struct head head = {.kind = INVALID};
    const struct cbor_decoder_result result = cbor_stream_decode(in->at, (size_t)(in->end - in->at),
                                                                 &callbacks, &head);
    if (result.status != CBOR_DECODER_FINISHED) return (struct head){.kind = INVALID};
    in->at += result.read;
    return head;
}

/* ---- scalars --------------------------------------------------------------------------------- */

static bool has_room(const struct rdb_scratch *room)
{
    return room->value->size <= room->size_max;
}

static void put_real(struct buf *out, double real)
{
    char text[SCORE_TEXT_SIZE + 1];
    if (!isfinite(real)) {
        buf_text(out, "null");
        return;
    }
    text[score_text(fabs(real), text)] = 0;
    if (signbit(real)) buf_u8(out, '-');
    buf_text(out, text);
    if (strpbrk(text, ".e") == NULL) buf_text(out, ".0");
}

static void put_string(const struct rdb_scratch *room, struct slice text)
{
    struct buf *out = room->value;
    buf_u8(out, '"');
    for (uint64_t at = 0; at < text.size && has_room(room); at++) {
        static const char controls[] = "\b\f\n\r\t\"\\";
        const uint8_t byte = text.data[at];
        const bool is_plain = byte >= ' ' && byte != '"' && byte != '\\';
        const char *control = is_plain ? NULL : memchr(controls, byte, sizeof controls - 1);
        if (is_plain) {
            buf_u8(out, byte);
        } else if (control != NULL) {
            buf_printf(out, "\\%c", "bfnrt\"\\"[control - controls]);
        } else {
            buf_printf(out, "\\u%04x", byte);
        }
        if (!is_plain || at % 64 == 63) rdb_work(room, NUMBER_WORK_SIZE);
    }
    buf_u8(out, '"');
}

/* ---- typed arrays ---------------------------------------------------------------------------- */

struct number_type {
    uint32_t tag;
    enum { NUMBER_UNSIGNED, NUMBER_SIGNED, NUMBER_FLOAT, NUMBER_BFLOAT } kind;
    uint32_t size;
};

static const struct number_type *number_type_of(uint64_t tag)
{
    static const struct number_type types[] = {
        {64, NUMBER_UNSIGNED, 1}, {69, NUMBER_UNSIGNED, 2}, {70, NUMBER_UNSIGNED, 4},
        {71, NUMBER_UNSIGNED, 8}, {72, NUMBER_SIGNED, 1},   {77, NUMBER_SIGNED, 2},
        {78, NUMBER_SIGNED, 4},   {79, NUMBER_SIGNED, 8},   {84, NUMBER_FLOAT, 2},
        {85, NUMBER_FLOAT, 4},    {86, NUMBER_FLOAT, 8},    {65536, NUMBER_BFLOAT, 2}};
    for (size_t i = 0; i < sizeof types / sizeof types[0]; i++) {
        if (types[i].tag == tag) return &types[i];
    }
    return NULL;
}

/* libcbor decodes the number once it has a head and is big-endian. A bfloat16 is the upper half of a float. */
static double real_of(const struct number_type *type, const uint8_t *bytes)
{
    enum { HALF = 0xF9, SINGLE, DOUBLE };
    uint8_t item[1 + sizeof(double)] = {SINGLE};
    if (type->kind == NUMBER_FLOAT && type->size != sizeof(float))
        item[0] = type->size == sizeof(double) ? DOUBLE : HALF;
    for (uint32_t i = 0; i < type->size; i++) item[type->size - i] = bytes[i];
    struct reader in = reader_of(slice_of(item, sizeof item));
    return read_head(&in).real;
}

static void put_element(struct buf *out, const struct number_type *type, const uint8_t *bytes)
{
    if (type->kind >= NUMBER_FLOAT) {
        put_real(out, real_of(type, bytes));
        return;
    }
    const bool is_negative = type->kind == NUMBER_SIGNED && bytes[type->size - 1] >= 0x80;
    uint8_t wide[sizeof(uint64_t)];
    memset(wide, is_negative ? 0xFF : 0, sizeof wide);
    memcpy(wide, bytes, type->size);
    buf_printf(out, "%s%" PRIu64, is_negative ? "-" : "",
               is_negative ? ~get_u64(wide) + 1 : get_u64(wide));
}

static bool put_typed_array(const struct rdb_scratch *room, uint64_t tag, struct head content)
{
    const struct number_type *type = number_type_of(tag);
    if (type == NULL || content.kind != BYTES || content.bytes.size % type->size != 0) return false;
    buf_u8(room->value, '[');
    for (uint64_t at = 0; at < content.bytes.size && has_room(room); at += type->size) {
        if (at > 0) buf_u8(room->value, ',');
        put_element(room->value, type, content.bytes.data + at);
        rdb_work(room, NUMBER_WORK_SIZE);
    }
    buf_u8(room->value, ']');
    return true;
}

/* ---- documents ------------------------------------------------------------------------------- */

struct converter {
    const struct rdb_scratch *room;
    struct reader in;
    uint32_t depth;
    struct container {
        bool is_map;
        uint64_t count, begun_count; /* Of elements or members. */
    } open[DOCUMENT_DEPTH_MAX];
};

/* Writes a value, or opens a container. False if the input is invalid. */
static bool put_value(struct converter *converter)
{
    struct buf *out = converter->room->value;
    const struct head head = read_head(&converter->in);
    switch (head.kind) {
    case UNSIGNED: buf_printf(out, "%" PRIu64, head.argument); return true;
    case NEGATIVE:
        buf_printf(out, "-%" PRIu64, head.argument + 1);
        return head.argument <= INT64_MAX;
    case REAL: put_real(out, head.real); return true;
    case LITERAL: buf_append(out, head.bytes.data, head.bytes.size); return true;
    case TEXT: put_string(converter->room, head.bytes); return true;
    case TAG:
        return converter->depth < DOCUMENT_DEPTH_MAX &&
               put_typed_array(converter->room, head.argument, read_head(&converter->in));
    case ARRAY:
    case MAP:
        if (converter->depth == DOCUMENT_DEPTH_MAX) return false;
        converter->open[converter->depth++] = (struct container){.is_map = head.kind == MAP,
                                                                 .count = head.argument};
        buf_u8(out, head.kind == MAP ? '{' : '[');
        return true;
    default: return false;
    }
}

/* Writes the next item of the innermost container, or closes it. */
static bool put_item(struct converter *converter)
{
    struct buf *out = converter->room->value;
    struct container *container = &converter->open[converter->depth - 1];
    if (container->begun_count == container->count) {
        buf_u8(out, container->is_map ? '}' : ']');
        converter->depth--;
        return true;
    }
    if (container->begun_count++ > 0) buf_u8(out, ',');
    if (container->is_map) {
        const struct head name = read_head(&converter->in);
        if (name.kind != TEXT) return false;
        put_string(converter->room, name.bytes);
        buf_u8(out, ':');
    }
    return put_value(converter);
}

enum rdb_status rdb_cbor_to_json(struct slice cbor, const struct rdb_scratch *room)
{
    struct converter converter = {.room = room, .in = reader_of(cbor)};
    room->value->size = 0;
    bool is_valid = put_value(&converter);
    while (is_valid && converter.depth > 0 && has_room(room)) {
        is_valid = put_item(&converter);
        rdb_work(room, NUMBER_WORK_SIZE);
    }
    if (!has_room(room)) return RDB_TOO_LONG;
    return is_valid && converter.in.at == converter.in.end ? RDB_OK : RDB_BAD;
}
