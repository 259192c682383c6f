/* cmd_lcs.c - LCS: the longest common subsequence of two strings. Ties are broken as in Redis.
 *
 * The textbook algorithm stores a length for each pair of prefixes. This one keeps a single row of lengths, along the
 * shorter string, plus one bit per cell for backtracking. */
#include <inttypes.h>

#include "node/types/collection.h"
#include "storage/base/limits.h"

#define CELLS_MAX (128u * MIB) /* as in Redis; 16 MiB here */
#define CELLS_PER_UNIT 128u

STATIC_CHECK(CELLS_MAX / UINT16_MAX < UINT16_MAX, "the shorter string's size fits in a u16");

struct options {
    bool wants_length, wants_indexes, wants_sizes;
    int64_t size_min;
};

struct table {
    struct slice a, b;
    bool has_rows_of_a; /* The rows run along the longer string. */
    /* One bit per cell: dropping this byte of a leaves a longer subsequence than dropping the byte of b. */
    uint8_t *drops_a;
    uint16_t length;
};

/* A run of the subsequence that is contiguous in both strings. */
struct match {
    uint64_t a_offset, b_offset, size;
};

static struct options read_options(struct eval *eval)
{
    struct options options = {0};
    for (uint32_t at = 3; at < eval->count; at++) {
        const struct slice word = eval->args[at];
        if (slice_equal_fold(word, "len")) {
            options.wants_length = true;
        } else if (slice_equal_fold(word, "idx")) {
            options.wants_indexes = true;
        } else if (slice_equal_fold(word, "withmatchlen")) {
            options.wants_sizes = true;
        } else if (slice_equal_fold(word, "minmatchlen") && at + 1 < eval->count) {
            if (!eval_int(eval, ++at, &options.size_min)) task_abort(eval);
        } else {
            task_fail(eval, "ERR syntax error");
        }
    }
    if (options.wants_length && options.wants_indexes) {
        task_fail(eval, "ERR If you want both the length and indexes, please just use IDX.");
    }
    return options;
}

static struct slice read_string(struct eval *eval, struct slice key)
{
    struct slice value = {0};
    if (!key_type_is_string(collection_type(eval, key)))
        task_fail(eval, "ERR The specified keys must contain string values");
    return task_string(eval, key, &value) ? value : (struct slice){0};
}

static void fill(struct eval *eval, struct table *table)
{
    table->has_rows_of_a = table->a.size >= table->b.size;
    const struct slice rows = table->has_rows_of_a ? table->a : table->b;
    const struct slice columns = table->has_rows_of_a ? table->b : table->a;
    if (columns.size == 0) return;
    uint16_t *lengths = task_alloc(eval, columns.size * sizeof *lengths);
    memset(lengths, 0, columns.size * sizeof *lengths);
    table->drops_a = task_alloc(eval, align_up(rows.size * columns.size, CELLS_PER_UNIT) / 8);
    for (uint64_t row = 0, cell = 0; row < rows.size; row++) {
        uint16_t diagonal = 0;
        uint16_t left = 0;
        for (uint64_t column = 0; column < columns.size; column++, cell++) {
            if (cell % CELLS_PER_UNIT == 0) {
                task_work(eval, 1);
                memset(table->drops_a + cell / 8, 0, CELLS_PER_UNIT / 8);
            }
            const uint16_t above = lengths[column];
            const bool drops_a = table->has_rows_of_a ? above > left : left > above;
            table->drops_a[cell / 8] |= (uint8_t)(drops_a << cell % 8);
            if (above > left) left = above;
            if (rows.data[row] == columns.data[column]) left = (uint16_t)(diagonal + 1);
            lengths[column] = left;
            diagonal = above;
        }
    }
    table->length = lengths[columns.size - 1];
}

static bool drops_a_at(const struct table *table, uint64_t a, uint64_t b)
{
    const uint64_t cell = table->has_rows_of_a ? a * table->b.size + b : b * table->a.size + a;
    return (table->drops_a[cell / 8] >> cell % 8 & 1) != 0;
}

/* Backtracks to the match before @match, or returns false. Start with an empty match at the end of both strings. */
static bool previous_match(struct eval *eval, const struct table *table, struct match *match)
{
    uint64_t a = match->a_offset;
    uint64_t b = match->b_offset;
    uint64_t size = 0;
    while (a > 0 && b > 0) {
        if ((a + b) % CELLS_PER_UNIT == 0) task_work(eval, 1);
        if (table->a.data[a - 1] == table->b.data[b - 1]) {
            a--;
            b--;
            size++;
        } else if (size > 0) {
            break;
        } else if (drops_a_at(table, a - 1, b - 1)) {
            a--;
        } else {
            b--;
        }
    }
    *match = (struct match){.a_offset = a, .b_offset = b, .size = size};
    return size > 0;
}

static void reply_bytes(struct eval *eval, const struct table *table)
{
    struct match match = {.a_offset = table->a.size, .b_offset = table->b.size};
    uint8_t *bytes = task_alloc(eval, table->length);
    for (uint64_t end = table->length; previous_match(eval, table, &match); end -= match.size) {
        memcpy(bytes + end - match.size, table->a.data + match.a_offset, match.size);
    }
    resp_put_bulk(eval->out, slice_of(bytes, table->length));
}

static void put_range(struct buf *out, uint64_t offset, uint64_t size)
{
    resp_put_array(out, 2);
    resp_put_int(out, (int64_t)offset);
    resp_put_int(out, (int64_t)(offset + size - 1));
}

static void reply_indexes(struct eval *eval, const struct table *table,
                          const struct options *options)
{
    struct match match = {.a_offset = table->a.size, .b_offset = table->b.size};
    struct buf *matches = task_buf(eval);
    uint64_t count = 0;
    while (previous_match(eval, table, &match)) {
        if ((int64_t)match.size < options->size_min) continue;
        resp_put_array(matches, options->wants_sizes ? 3 : 2);
        put_range(matches, match.a_offset, match.size);
        put_range(matches, match.b_offset, match.size);
        if (options->wants_sizes) resp_put_int(matches, (int64_t)match.size);
        count++;
    }
    resp_put_map(eval->out, 2, eval->protocol);
    resp_put_text(eval->out, "matches");
    resp_put_array(eval->out, count);
    task_append(eval, eval->out, buf_slice(matches));
    eval_field_int(eval, "len", table->length);
}

void cmd_lcs(struct eval *eval)
{
    struct table table = {0};
    table.a = read_string(eval, eval->args[1]);
    table.b = read_string(eval, eval->args[2]);
    const struct options options = read_options(eval);
    if (table.a.size * table.b.size > CELLS_MAX) {
        eval_errorf(
            eval,
            "TOOBIG the product of the value sizes must not exceed %u; the values have %" PRIu64
            " and %" PRIu64 " bytes: compare shorter values",
            CELLS_MAX, table.a.size, table.b.size);
        return;
    }
    fill(eval, &table);
    if (options.wants_length) {
        resp_put_int(eval->out, table.length);
    } else if (options.wants_indexes) {
        reply_indexes(eval, &table, &options);
    } else {
        reply_bytes(eval, &table);
    }
}
