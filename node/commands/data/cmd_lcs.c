/* cmd_lcs.c - LCS: the longest common subsequence of two strings. Ties are broken as in Redis.
 *
 * The textbook algorithm stores a length for each pair of prefixes. Adjacent lengths differ by at most 1, so this one
 * keeps only the differences, and computes 64 of them with one addition (bit-parallel LCS). */
#include <inttypes.h>

#include "node/types/collection.h"
#include "node/types/string_key.h"
#include "storage/base/limits.h"

#define CELLS_MAX (128u * MIB) /* as in Redis; 16 MiB here */
#define STEPS_PER_UNIT 64u

STATIC_CHECK(CELLS_MAX / UINT16_MAX < UINT16_MAX, "the shorter string's size fits in a u16");

struct options {
    bool wants_length, wants_indexes, wants_sizes;
    int64_t size_min;
};

struct table {
    struct slice a, b;
    bool has_rows_of_a; /* Each byte of the shorter string has a row. */
    /* One bit per cell whose bytes differ: dropping the byte of a leaves a longer subsequence than dropping that of b.
     * Each strip of 64 columns has a word per row. */
    uint64_t *drops_a;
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

/* NULL for another type. */
static struct string_key *open_string(struct eval *eval, struct slice key)
{
    return key_type_is_string(collection_type(eval, key)) ? string_key_open(eval, key) : NULL;
}

/* Nothing of @string matters if the @other one is empty. */
static struct slice read_string(struct eval *eval, struct string_key *string,
                                const struct string_key *other)
{
    struct buf *bytes = task_buf(eval);
    if (string_key_size(other) > 0) string_key_append_to(string, 0, string_key_size(string), bytes);
    return buf_slice(bytes);
}

static void fill(struct eval *eval, struct table *table)
{
    table->has_rows_of_a = table->a.size <= table->b.size;
    const struct slice rows = table->has_rows_of_a ? table->a : table->b;
    const struct slice columns = table->has_rows_of_a ? table->b : table->a;
    if (rows.size == 0) return;
    /* For each row: whether the length at the end of the previous strip exceeds that of the row above. */
    uint8_t *carries = memset(task_alloc(eval, rows.size), 0, rows.size);
    uint64_t *word = table->drops_a = task_alloc(eval, rows.size * align_up(columns.size, 64) / 8);

    for (uint64_t first = 0; first < columns.size; first += 64) {
        uint64_t columns_with[UINT8_MAX + 1] = {0};
        task_work(eval, 1 + rows.size / STEPS_PER_UNIT);
        for (uint64_t at = first; at < first + 64 && at < columns.size; at++)
            columns_with[columns.data[at]] |= UINT64_C(1) << at % 64;

        uint64_t equals_left = UINT64_MAX;
        for (uint64_t row = 0; row < rows.size; row++) {
            /* The first match in a run of equal lengths raises the rest of that run, as a carry would. */
            const uint64_t matches = equals_left & columns_with[rows.data[row]];
            const uint64_t sum = equals_left + matches + carries[row];
            const uint64_t exceeds_above = matches | (equals_left & ~sum);
            equals_left = sum | (equals_left & ~matches);
            carries[row] = (uint8_t)(exceeds_above >> 63);
            *word++ = table->has_rows_of_a ? ~equals_left : exceeds_above;
        }
    }
    for (uint64_t row = 0; row < rows.size; row++) table->length += carries[row];
}

static bool drops_a_at(const struct table *table, uint64_t a, uint64_t b)
{
    if (table->has_rows_of_a)
        return (table->drops_a[b / 64 * table->a.size + a] >> b % 64 & 1) != 0;
    return (table->drops_a[a / 64 * table->b.size + b] >> a % 64 & 1) != 0;
}

/* Backtracks to the match before @match, or returns false. Start with an empty match at the end of both strings. */
static bool previous_match(struct eval *eval, const struct table *table, struct match *match)
{
    uint64_t a = match->a_offset;
    uint64_t b = match->b_offset;
    uint64_t size = 0;
    while (a > 0 && b > 0) {
        if ((a + b) % STEPS_PER_UNIT == 0) task_work(eval, 1);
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
    struct string_key *a = open_string(eval, eval->args[1]);
    struct string_key *b = open_string(eval, eval->args[2]);
    if (a == NULL || b == NULL)
        task_fail(eval, "ERR The specified keys must contain string values");
    const struct options options = read_options(eval);
    if (string_key_size(a) * string_key_size(b) > CELLS_MAX) {
        eval_errorf(
            eval,
            "TOOBIG the product of the value sizes must not exceed %u; the values have %" PRIu64
            " and %" PRIu64 " bytes: compare shorter values",
            CELLS_MAX, string_key_size(a), string_key_size(b));
        return;
    }
    table.a = read_string(eval, a, b);
    table.b = read_string(eval, b, a);
    fill(eval, &table);
    if (options.wants_length) {
        resp_put_int(eval->out, table.length);
    } else if (options.wants_indexes) {
        reply_indexes(eval, &table, &options);
    } else {
        reply_bytes(eval, &table);
    }
}
