#include "node/search/cell_codec.h"

#include <math.h>

#define NUMBER_FLAG 64u
#define FALSE_FLAG 128u
#define HEADER_SIZE 13u
#define SIGN_BIT (UINT64_C(1) << 63)

static uint64_t bits_of(double number)
{
    uint64_t bits = 0;
    memcpy(&bits, &number, sizeof bits);
    return bits;
}

void cell_put_double(struct buf *out, double number)
{
    buf_u64(out, bits_of(number));
}

double cell_read_double(struct reader *reader)
{
    const uint64_t bits = reader_u64(reader);
    double number = 0;
    memcpy(&number, &bits, sizeof number);
    return number;
}

/* ---- encoding -------------------------------------------------------------------------------- */

/* Omits the items of a list. */
static void encode_one(const struct document_context *context, const struct cell *cell,
                       struct buf *out)
{
    const uint64_t size = cell->kind <= CELL_TEXT ? cell->text.size : 0;
    document_charge(context, size / 512);
    uint8_t *bytes = buf_extend(out, HEADER_SIZE + size);
    bytes[0] = (uint8_t)(cell->kind | (cell->is_false ? FALSE_FLAG : 0) |
                         (cell->sorts_as_number ? NUMBER_FLAG : 0));
    put_u64(bytes + 1, bits_of(cell->number));
    put_u32(bytes + 9, (uint32_t)size);
    if (size > 0) memcpy(bytes + HEADER_SIZE, cell->text.data, size);
}

void cell_encode(const struct document_context *context, const struct cell *cell, struct buf *out)
{
    encode_one(context, cell, out);
    if (cell->kind != CELL_LIST) return;

    const struct cell_span list = cell_span_of(cell);
    const uint64_t begin = out->size;
    for (uint64_t i = 0; i < list.count; i++) {
        document_charge(context, 1);
        encode_one(context, &list.items[i], out);
    }
    put_u32(out->data + begin - sizeof(uint32_t), (uint32_t)(out->size - begin));
}

void cell_encode_canonical(const struct document_context *context, const struct cell *cell,
                           struct buf *out)
{
    struct cell canonical = {.kind = cell->kind, .text = cell->text};
    if (cell->kind == CELL_NUMBER) {
        canonical.number = cell->number + 0.0; /* That removes the sign of -0. */
        if (fabs(cell->number) < CELL_INTEGER_END && cell_rounding_error(cell) == 0)
            canonical.text.size = 0;
    }
    cell_encode(context, &canonical, out);
}

/* Leaves the items of a list encoded. */
static struct cell decode_one(struct reader *reader)
{
    const uint8_t tag = reader_u8(reader);
    const uint32_t kind = tag % NUMBER_FLAG;
    const double number = cell_read_double(reader);
    const struct slice text = reader_sized(reader);
    reader->bad |= kind > CELL_NONE || cell_number(number).kind == CELL_NONE;
    if (reader->bad || kind == CELL_NONE) return cell_none();
    return (struct cell){.kind = kind,
                         .is_false = tag >= FALSE_FLAG,
                         .sorts_as_number = (tag & NUMBER_FLAG) != 0,
                         .number = number,
                         .text = text};
}

struct cell cell_decode(const struct document_context *context, struct reader *reader)
{
    const struct cell cell = decode_one(reader);
    if (cell.kind != CELL_LIST) return cell;

    uint64_t count = 0;
    for (struct reader list = reader_of(cell.text); list.at != list.end && !reader->bad; count++) {
        document_charge(context, 1);
        reader->bad |= decode_one(&list).kind > CELL_TEXT;
    }
    if (reader->bad) return cell_none();

    struct cell *items = arena_alloc(context->arena, count * sizeof *items);
    struct reader list = reader_of(cell.text);
    for (uint64_t i = 0; i < count; i++) items[i] = decode_one(&list);
    return cell_of_span(items, count);
}

/* ---- sort keys ------------------------------------------------------------------------------- */

/* A zero byte is followed by a one, so that two zeros can end the text. */
static void put_text_key(const struct document_context *context, struct slice text, uint8_t flip,
                         struct buf *out)
{
    for (uint64_t i = 0; i < text.size; i++) {
        if (i % 128 == 127) document_charge(context, 1);
        buf_u8(out, text.data[i] ^ flip);
        if (text.data[i] == 0) buf_u8(out, 1 ^ flip);
    }
    memset(buf_extend(out, 2), flip, 2);
}

void cell_put_sort_key(const struct document_context *context, const struct cell *cell,
                       bool is_descending, struct buf *out)
{
    const struct cell value = cell->sorts_as_number ? cell_to_number(cell) : *cell;
    cell = &value;
    const bool reverses_kind = is_descending && cell->kind != CELL_NONE;
    buf_u8(out, (uint8_t)(reverses_kind ? CELL_LIST - cell->kind : cell->kind));
    if (cell->kind == CELL_TEXT)
        put_text_key(context, cell->text, is_descending ? UINT8_MAX : 0, out);
    if (cell->kind != CELL_NUMBER) return;

    const uint64_t bits = bits_of((is_descending ? -cell->number : cell->number) + 0.0);
    buf_u64(out, __builtin_bswap64(bits >= SIGN_BIT ? ~bits : bits | SIGN_BIT));
    if (fabs(cell->number) < CELL_EXACT_END) return;

    const int error = is_descending ? -cell_rounding_error(cell) : cell_rounding_error(cell);
    buf_u32(out, __builtin_bswap32((uint32_t)(error - INT16_MIN)));
}
