#include "node/commands/data/cmd_bits.h"

#include <strings.h>

#include "node/commands/data/cmd_string.h"
#include "node/types/bitmap.h"
#include "node/types/string_key.h"
#include "storage/base/limits.h"

#define BITOP_WINDOW_SIZE (64u * KIB)
#define BITOP_SPARSE_WINDOW_SIZE KIB

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* ---- one bit -------------------------------------------------------------------------------------------- */

bool cmd_bits_offset(struct eval *eval, uint32_t at, uint32_t width, uint64_t *bit_offset)
{
    struct slice text = eval->args[at];
    int64_t number = 0;
    const bool is_scaled = width > 0 && text.size > 0 && text.data[0] == '#';
    if (is_scaled) text = slice_of(text.data + 1, text.size - 1);
    if (!slice_int64(text, &number) || number < 0 ||
        __builtin_mul_overflow((uint64_t)number, is_scaled ? width : 1, bit_offset) ||
        *bit_offset >= BITMAP_BITS_MAX) {
        return eval_error(eval, "ERR bit offset is not an integer or out of range");
    }
    return true;
}

void cmd_getbit(struct eval *eval)
{
    uint64_t bit_offset = 0;
    uint8_t byte = 0;
    if (!cmd_bits_offset(eval, 2, 0, &bit_offset)) return;
    string_key_read(string_key_open(eval, eval->args[1]), bit_offset / 8, &byte, 1);
    resp_put_int(eval->out, (int64_t)bitmap_get(slice_of(&byte, 1), bit_offset % 8, 1));
}

void cmd_setbit(struct eval *eval)
{
    uint64_t bit_offset = 0;
    int64_t bit = 0;
    uint8_t byte = 0;
    if (!cmd_bits_offset(eval, 2, 0, &bit_offset)) return;
    if (!slice_int64(eval->args[3], &bit) || bit < 0 || bit > 1)
        task_fail(eval, "ERR bit is not an integer or out of range");

    struct string_key *string = string_key_open(eval, eval->args[1]);
    const uint64_t offset = bit_offset / 8;
    string_key_grow(string, offset + 1);
    string_key_read(string, offset, &byte, 1);
    const int64_t old_bit = (int64_t)bitmap_get(slice_of(&byte, 1), bit_offset % 8, 1);
    if (bit != old_bit) {
        bitmap_set(&byte, bit_offset % 8, 1, (uint64_t)bit);
        string_key_write(string, offset, slice_of(&byte, 1));
    }
    string_key_commit(string, EVENT_SETBIT);
    resp_put_int(eval->out, old_bit);
}

/* ---- ranges --------------------------------------------------------------------------------------------- */

/* The requested range. Both ends are inclusive; negative ones count from the end of the value. */
struct range {
    int64_t start, stop;
    int64_t unit; /* bits */
};

/* The bits in [first, end). */
struct span {
    uint64_t first, end;
};

/* Stored bytes of a string, which begin at the bit `base`. `bits` is relative to them. */
struct piece {
    const uint8_t *bytes;
    uint64_t base;
    struct span bits;
};

static int64_t read_int(struct eval *eval, uint32_t at, int64_t absent)
{
    int64_t number = absent;
    if (at < eval->count && !eval_int(eval, at, &number)) task_abort(eval);
    return number;
}

static int64_t read_unit(struct eval *eval, uint32_t at)
{
    if (at >= eval->count || slice_equal_fold(eval->args[at], "byte")) return 8;
    if (!slice_equal_fold(eval->args[at], "bit")) task_fail(eval, "ERR syntax error");
    return 1;
}

static struct span span_of(const struct string_key *string, struct range range)
{
    const int64_t count = (int64_t)string_key_size(string) * 8 / range.unit;
    if (!cmd_clamp_range(count, &range.start, &range.stop)) return (struct span){0};
    return (struct span){(uint64_t)(range.start * range.unit),
                         (uint64_t)((range.stop + 1) * range.unit)};
}

/* Removes the next stored @piece from @left, with the hole before it. False if only zeros are left. */
static bool next_piece(struct string_key *string, struct span *left, struct piece *piece)
{
    uint64_t offset = left->first / 8;
    struct slice bytes;
    if (left->first >= left->end || !string_key_peek(string, &offset, (left->end + 7) / 8, &bytes))
        return false;
    const uint64_t base = 8 * offset;
    *piece = (struct piece){.bytes = bytes.data,
                            .base = base,
                            .bits = {left->first > base ? left->first - base : 0,
                                     smaller(left->end - base, 8 * bytes.size)}};
    left->first = base + piece->bits.end;
    return true;
}

static uint64_t scan_ones(struct string_key *string, struct span left)
{
    uint64_t count = 0;
    for (struct piece piece; next_piece(string, &left, &piece);)
        count += bitmap_count(piece.bytes, piece.bits.first, piece.bits.end);
    return count;
}

static uint64_t count_ones(struct string_key *string, struct range range)
{
    const struct span span = span_of(string, range);
    const uint64_t bits = 8 * string_key_size(string);
    uint64_t count = 0;
    if (range.start < 0 && range.start > range.stop) return 0;
    if (span.end - span.first <= bits / 2 || !string_key_bit_count(string, &count))
        return scan_ones(string, span);
    count -= scan_ones(string, (struct span){0, span.first});
    return count - scan_ones(string, (struct span){span.end, bits});
}

void cmd_bitcount(struct eval *eval)
{
    struct range range;
    if (eval->count == 3 || eval->count > 5) task_fail(eval, "ERR syntax error");
    range.start = read_int(eval, 2, 0);
    range.stop = read_int(eval, 3, -1);
    range.unit = read_unit(eval, 4);
    resp_put_int(eval->out, (int64_t)count_ones(string_key_open(eval, eval->args[1]), range));
}

/* Returns the end of @left if it has no such @bit. */
static uint64_t find_bit(struct string_key *string, struct span left, bool bit)
{
    struct piece piece;
    for (uint64_t at = left.first; next_piece(string, &left, &piece); at = left.first) {
        if (!bit && piece.base > at) return at; /* A hole. */
        const uint64_t found = bitmap_find(piece.bytes, piece.bits.first, piece.bits.end, bit);
        if (found < piece.bits.end) return piece.base + found;
    }
    return bit ? left.end : left.first;
}

void cmd_bitpos(struct eval *eval)
{
    const int64_t bit = read_int(eval, 2, 0);
    if (bit != 0 && bit != 1) task_fail(eval, "ERR The bit argument must be 1 or 0.");
    struct range range;
    if (eval->count > 6) task_fail(eval, "ERR syntax error");
    range.start = read_int(eval, 3, 0);
    range.unit = read_unit(eval, 5);
    range.stop = read_int(eval, 4, -1);
    struct string_key *string = string_key_open(eval, eval->args[1]);
    if (!string_key_item(string)->exists) {
        resp_put_int(eval->out, bit == 1 ? -1 : 0);
        return;
    }

    const struct span span = span_of(string, range);
    const uint64_t found = find_bit(string, span, bit == 1);
    /* A range without an explicit end extends into the zero padding after the value. */
    const bool is_padded = bit == 0 && eval->count < 5 && span.end > 0;
    resp_put_int(eval->out, found < span.end || is_padded ? (int64_t)found : -1);
}

/* ---- BITOP ---------------------------------------------------------------------------------------------- */

/* From DIFF to ANDOR, an operation combines the first operand with the union of the others. */
enum operation { OP_AND, OP_OR, OP_XOR, OP_NOT, OP_DIFF, OP_DIFF1, OP_ANDOR, OP_ONE, OP_COUNT };

static const struct {
    const char *name;
    enum bitmap_op fold; /* Adds an operand to the result. */
} operations[OP_COUNT] = {{"AND", BITMAP_AND},  {"OR", BITMAP_OR},   {"XOR", BITMAP_XOR},
                          {"NOT", BITMAP_NOT},  {"DIFF", BITMAP_OR}, {"DIFF1", BITMAP_OR},
                          {"ANDOR", BITMAP_OR}, {"ONE", BITMAP_XOR}};

static bool is_asymmetric(enum operation op)
{
    return op >= OP_DIFF && op <= OP_ANDOR;
}

static bool is_named(struct slice word, const char *name)
{
    return word.size == strlen(name) && strncasecmp((const char *)word.data, name, word.size) == 0;
}

static enum operation read_op(struct eval *eval)
{
    enum operation op = OP_AND;
    while (op < OP_COUNT && !is_named(eval->args[1], operations[op].name)) op++;
    if (op == OP_COUNT) task_fail(eval, "ERR syntax error");
    if (op == OP_NOT && eval->count != 4) {
        task_fail(eval, "ERR BITOP NOT must be called with a single source key.");
    }
    if (is_asymmetric(op) && eval->count < 5) {
        eval_errorf(eval, "ERR BITOP %s must be called with at least two source keys.",
                    operations[op].name);
        task_abort(eval);
    }
    return op;
}

struct operand {
    struct string_key *string;
    uint64_t next; /* Zeros lie between the last window and this offset. */
};

/* The result is computed in windows, so that it needs little memory and keeps the holes of the operands. */
struct bitop {
    struct eval *eval;
    enum operation op;
    struct operand *operands;
    uint32_t count;
    struct buf *window, *other;
    struct buf *
        mask; /* The first operand if it is special; for ONE, the bits that several operands have. */
};

/* Returns the first offset from @offset on at which the result may have ones, or UINT64_MAX. */
static uint64_t skip_zeros(const struct bitop *bitop, uint64_t offset)
{
    uint64_t lowest = UINT64_MAX, highest = 0;
    task_work(bitop->eval, bitop->count / WORK_ELEMENTS_PER_UNIT);
    for (uint32_t i = 0; i < bitop->count; i++) {
        struct operand *operand = &bitop->operands[i];
        if (operand->next <= offset) operand->next = string_key_skip_hole(operand->string, offset);
        lowest = smaller(lowest, operand->next);
        if (operand->next > highest) highest = operand->next;
    }
    if (bitop->op == OP_NOT) return offset;
    if (bitop->op == OP_DIFF || bitop->op == OP_ANDOR) return bitop->operands[0].next;
    return bitop->op == OP_AND ? highest : lowest;
}

/* Adds the operand at @position, whose bytes are in bitop.other. */
static void fold(const struct bitop *bitop, uint32_t position)
{
    uint8_t *result = bitop->window->data;
    const struct slice other = buf_slice(bitop->other);
    if (position == 0 && is_asymmetric(bitop->op)) {
        bitmap_combine(BITMAP_OR, bitop->mask->data, other);
    } else if (bitop->op == OP_ONE) {
        /* Afterwards, a bit of the operand is 0 in the result only if another operand has had it. */
        bitmap_combine(BITMAP_XOR, result, other);
        bitmap_subtract(bitop->other->data, slice_of(result, other.size));
        bitmap_combine(BITMAP_OR, bitop->mask->data, other);
    } else {
        bitmap_combine(operations[bitop->op].fold, result, other);
    }
}

/* Combines the window with the mask, and returns the one that has the result. */
static uint8_t *apply_mask(const struct bitop *bitop)
{
    const struct buf *result = bitop->op == OP_DIFF ? bitop->mask : bitop->window;
    const struct slice other = buf_slice(bitop->op == OP_DIFF ? bitop->window : bitop->mask);
    if (bitop->op == OP_ANDOR) {
        bitmap_combine(BITMAP_AND, result->data, other);
    } else {
        bitmap_subtract(result->data, other);
    }
    return result->data;
}

/* Returns the result in [@offset, @end), or less if only zeros follow. */
static struct slice combine(const struct bitop *bitop, uint64_t offset, uint64_t end)
{
    const bool has_mask = bitop->op >= OP_DIFF;
    bitop->window->size = bitop->mask->size = 0;
    if (has_mask) memset(buf_extend(bitop->mask, end - offset), 0, end - offset);
    uint8_t *result = buf_extend(bitop->window, end - offset);
    memset(result, bitop->op == OP_AND || bitop->op == OP_NOT ? UINT8_MAX : 0, end - offset);
    for (uint32_t i = 0; i < bitop->count; i++) {
        const struct operand *operand = &bitop->operands[i];
        const uint64_t stop = smaller(end, string_key_size(operand->string));
        if (bitop->op == OP_AND) end = stop > offset ? stop : offset;
        if (bitop->op != OP_AND && operand->next >= end) continue;
        bitop->other->size = 0;
        string_key_append_to(operand->string, offset, stop, bitop->other);
        fold(bitop, i);
    }
    if (has_mask) result = apply_mask(bitop);
    task_work(bitop->eval, (end - offset) / WORK_VECTOR_BYTES_PER_UNIT);
    return bitmap_trim(slice_of(result, end - offset));
}

void cmd_bitop(struct eval *eval)
{
    const struct slice key = eval->args[2];
    struct bitop bitop = {.eval = eval, .op = read_op(eval), .count = eval->count - 3};
    uint64_t size = 0, stored_size = 0;
    bitop.operands = task_alloc(eval, bitop.count * sizeof *bitop.operands);
    bitop.window = task_buf(eval);
    bitop.other = task_buf(eval);
    bitop.mask = task_buf(eval);
    for (uint32_t i = 0; i < bitop.count; i++) {
        struct string_key *string = string_key_open(eval, eval->args[3 + i]);
        eval_note_source(eval, eval->args[3 + i], string_key_item(string)->exists);
        bitop.operands[i] = (struct operand){.string = string};
        if (string_key_size(string) > size) size = string_key_size(string);
        stored_size += string_key_stored_size(string);
    }

    if (size == 0) {
        const struct item item = eval_find(eval, key);
        if (item.exists) eval_delete(eval, key, &item);
    } else {
        /* One value is cheaper to write than chunks, unless most of them would be holes. */
        const bool is_sparse = bitop.op != OP_NOT && stored_size < size / 2;
        struct string_key *result = string_key_create(eval, key, size, 0, is_sparse);
        const uint64_t step = is_sparse ? BITOP_SPARSE_WINDOW_SIZE : BITOP_WINDOW_SIZE;
        for (uint64_t at = skip_zeros(&bitop, 0); at < size; at = skip_zeros(&bitop, at + step))
            string_key_write(result, at, combine(&bitop, at, smaller(at + step, size)));
        string_key_commit(result, EVENT_NONE);
    }
    resp_put_int(eval->out, (int64_t)size);
}
