#include "node/commands/data/cmd_bits.h"

#include "node/commands/data/cmd_string.h"
#include "node/engine/jobs/task.h"
#include "node/types/bitmap.h"
#include "storage/base/limits.h"

#define PIECE_SIZE (256u * KIB) /* Bytes scanned without yielding. */
#define PIECE_BITS (8u * PIECE_SIZE)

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
    struct item item;
    struct slice value;
    uint64_t bit_offset = 0;
    if (!cmd_bits_offset(eval, 2, 0, &bit_offset)) return;
    if (!cmd_find_string(eval, eval->args[1], &item, &value)) return;
    resp_put_int(eval->out, (int64_t)bitmap_get(value, bit_offset, 1));
}

void cmd_setbit(struct eval *eval)
{
    struct item item;
    struct slice old;
    uint64_t bit_offset = 0;
    int64_t bit = 0;
    if (!cmd_bits_offset(eval, 2, 0, &bit_offset)) return;
    if (!slice_int64(eval->args[3], &bit) || bit < 0 || bit > 1) {
        eval_error(eval, "ERR bit is not an integer or out of range");
        return;
    }
    if (!cmd_find_string(eval, eval->args[1], &item, &old)) return;
    const int64_t old_bit = (int64_t)bitmap_get(old, bit_offset, 1);
    const uint64_t offset = bit_offset / 8;
    if (bit != old_bit || offset >= old.size) {
        uint8_t byte = offset < old.size ? old.data[offset] : 0;
        bitmap_set(&byte, bit_offset % 8, 1, (uint64_t)bit);
        if (!cmd_overwrite(eval, &item, old, offset, slice_of(&byte, 1))) return;
    }
    resp_put_int(eval->out, old_bit);
}

/* ---- ranges --------------------------------------------------------------------------------------------- */

/* The requested range. Both ends are inclusive; negative ones count from the end of the value. */
struct range {
    int64_t start, stop;
    int64_t unit; /* bits */
};

/* The bits that remain to be scanned. */
struct span {
    const uint8_t *bytes;
    uint64_t first, end;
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

/* A single piece is read in place. A longer span needs a value that stays valid across yields. */
static struct span span_of(struct eval *eval, struct slice value, struct range range)
{
    if (!cmd_clamp_range((int64_t)value.size * 8 / range.unit, &range.start, &range.stop)) {
        return (struct span){0};
    }
    const uint64_t first = (uint64_t)(range.start * range.unit);
    const uint64_t end = (uint64_t)((range.stop + 1) * range.unit);
    if (end - first > PIECE_BITS) CHECK(task_string(eval, eval->args[1], &value));
    return (struct span){.bytes = value.data, .first = first, .end = end};
}

static void advance_to(struct eval *eval, struct span *span, uint64_t bit_offset)
{
    task_work(eval, (bit_offset - span->first) / 8 / WORK_BITMAP_BYTES_PER_UNIT);
    span->first = bit_offset;
}

static uint64_t count_ones(struct eval *eval, struct slice value, struct range range)
{
    uint64_t count = 0;
    if (range.start < 0 && range.start > range.stop) return 0;
    for (struct span left = span_of(eval, value, range); left.first < left.end;) {
        const uint64_t end = smaller(left.first + PIECE_BITS, left.end);
        count += bitmap_count(left.bytes, left.first, end);
        advance_to(eval, &left, end);
    }
    return count;
}

void cmd_bitcount(struct eval *eval)
{
    struct item item;
    struct slice value;
    struct range range;
    if (eval->count == 3 || eval->count > 5) task_fail(eval, "ERR syntax error");
    range.start = read_int(eval, 2, 0);
    range.stop = read_int(eval, 3, -1);
    range.unit = read_unit(eval, 4);
    if (!cmd_find_string(eval, eval->args[1], &item, &value)) task_abort(eval);
    resp_put_int(eval->out, item.exists ? (int64_t)count_ones(eval, value, range) : 0);
}

static int64_t find_bit(struct eval *eval, struct slice value, struct range range, bool bit)
{
    struct span left = span_of(eval, value, range);
    while (left.first < left.end) {
        const uint64_t end = smaller(left.first + PIECE_BITS, left.end);
        advance_to(eval, &left, bitmap_find(left.bytes, left.first, end, bit));
        if (left.first < end) return (int64_t)left.first;
    }
    /* A range without an explicit end extends into the zero padding after the value. */
    return !bit && eval->count < 5 && left.end > 0 ? (int64_t)left.end : -1;
}

void cmd_bitpos(struct eval *eval)
{
    struct item item;
    struct slice value;
    const int64_t bit = read_int(eval, 2, 0);
    if (bit != 0 && bit != 1) task_fail(eval, "ERR The bit argument must be 1 or 0.");
    struct range range;
    if (eval->count > 6) task_fail(eval, "ERR syntax error");
    range.start = read_int(eval, 3, 0);
    range.unit = read_unit(eval, 5);
    range.stop = read_int(eval, 4, -1);
    if (!cmd_find_string(eval, eval->args[1], &item, &value)) task_abort(eval);
    if (item.exists) {
        resp_put_int(eval->out, find_bit(eval, value, range, bit == 1));
    } else {
        resp_put_int(eval->out, bit == 1 ? -1 : 0);
    }
}

/* ---- BITOP ---------------------------------------------------------------------------------------------- */

static enum bitmap_op read_op(struct eval *eval)
{
    static const char *const names[BITMAP_OPS] = {"and", "or", "xor", "not"};
    enum bitmap_op op = BITMAP_AND;
    while (op < BITMAP_OPS && !slice_equal_fold(eval->args[1], names[op])) op++;
    if (op == BITMAP_OPS) task_fail(eval, "ERR syntax error");
    if (op == BITMAP_NOT && eval->count != 4) {
        task_fail(eval, "ERR BITOP NOT must be called with a single source key.");
    }
    return op;
}

/* Both operands are implicitly zero-padded, so the result of AND is only as long as the shorter one. */
static void combine(struct eval *eval, enum bitmap_op op, struct buf *result, struct slice source)
{
    if (op == BITMAP_AND) result->size = source.size = smaller(result->size, source.size);
    for (uint64_t at = 0; at < source.size; at += PIECE_SIZE) {
        const struct slice piece = slice_of(source.data + at,
                                            smaller(PIECE_SIZE, source.size - at));
        const uint64_t missing = at + piece.size - smaller(at + piece.size, result->size);
        memset(buf_extend(result, missing), 0, missing);
        bitmap_combine(op, result->data + at, piece);
        task_work(eval, piece.size / WORK_BITMAP_BYTES_PER_UNIT);
    }
}

void cmd_bitop(struct eval *eval)
{
    const enum bitmap_op op = read_op(eval);
    const struct slice key = eval->args[2];
    struct buf *result = task_buf(eval);
    uint64_t size = 0;
    for (uint32_t at = 3; at < eval->count; at++) {
        struct slice source;
        if (!task_string(eval, eval->args[at], &source)) source = (struct slice){0};
        combine(eval, at == 3 && op == BITMAP_AND ? BITMAP_OR : op, result, source);
        if (source.size > size) size = source.size;
    }
    const struct slice pieces[] = {buf_slice(result), slice_of(NULL, size - result->size)};
    const struct item item = eval_find(eval, key);
    if (size == 0) {
        if (item.exists) eval_delete(eval, key, &item);
    } else if (!eval_value_fits(eval, size) || !eval_put_pieces(eval, key, pieces, 2, 0, &item)) {
        task_abort(eval);
    }
    resp_put_int(eval->out, (int64_t)size);
}
