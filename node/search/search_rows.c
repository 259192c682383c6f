#include "node/search/search_rows.h"

#include <math.h>

#include "node/resp/resp.h"
#include "node/types/score.h"

/* ---- order ----------------------------------------------------------------------------------- */

static int compare_numbers(double a, double b)
{
    return (a > b) - (a < b);
}

static int compare_final(const void *a, const void *b, void *context)
{
    const struct search_request *request = ((const struct search_rows *)context)->request;
    const struct search_row *left = a;
    const struct search_row *right = b;
    int order = request->is_sorted ? cell_compare(request->context, &left->sort, &right->sort,
                                                  request->is_descending)
                                   : 0;
    if (!request->is_sorted)
        order = request->query.vector != NULL ? compare_numbers(left->distance, right->distance)
                                              : compare_numbers(right->score, left->score);
    return order != 0 ? order : slice_compare(left->key, right->key);
}

static bool is_worse(struct search_rows *rows, const struct search_row *a,
                     const struct search_row *b)
{
    if (rows->request->query.vector == NULL) return compare_final(a, b, rows) > 0;
    return a->distance != b->distance ? a->distance > b->distance
                                      : slice_compare(a->key, b->key) > 0;
}

void search_rows_open(struct search_rows *rows, struct eval *eval,
                      const struct search_request *request)
{
    *rows = (struct search_rows){.eval = eval, .request = request, .buf = task_buf(eval)};
    rows->capacity = request->count > 0 ? request->offset + request->count : 0;
    if (request->query.vector != NULL) rows->capacity = request->query.neighbor_count;
    rows->rows = (void *)buf_reserve(rows->buf, sizeof *rows->rows);
}

void search_rows_offer(struct search_rows *rows, const struct search_row *row)
{
    uint64_t at = 0;
    rows->total++;
    if (rows->count < rows->capacity) {
        (void)buf_extend(rows->buf, sizeof *row);
        rows->rows = (void *)rows->buf->data;
        for (at = rows->count++; at > 0 && is_worse(rows, row, &rows->rows[(at - 1) / 2]);
             at = (at - 1) / 2)
            rows->rows[at] = rows->rows[(at - 1) / 2];
    } else if (rows->count == 0 || is_worse(rows, row, &rows->rows[0])) {
        return;
    } else {
        for (uint64_t child = 1; child < rows->count; at = child, child = 2 * at + 1) {
            child += child + 1 < rows->count &&
                     is_worse(rows, &rows->rows[child + 1], &rows->rows[child]);
            if (!is_worse(rows, &rows->rows[child], row)) break;
            rows->rows[at] = rows->rows[child];
        }
    }
    rows->rows[at] = *row;
    task_work(rows->eval, 1);
}

void search_rows_finish(struct search_rows *rows)
{
    const struct search_request *request = rows->request;
    if (request->query.vector != NULL) rows->total = rows->count;
    task_sort(rows->eval, rows->rows, rows->count, sizeof *rows->rows, compare_final, rows);
    const uint64_t skipped = request->offset < rows->count ? request->offset : rows->count;
    rows->rows += skipped;
    rows->count = rows->count - skipped < request->count ? rows->count - skipped : request->count;
}

/* ---- between shards -------------------------------------------------------------------------- */

static void put_double(struct buf *out, double number)
{
    buf_append(out, &number, sizeof number);
}

static double read_double(struct reader *reader)
{
    const uint64_t bits = reader_u64(reader);
    double number = 0;
    memcpy(&number, &bits, sizeof number);
    return number;
}

void search_rows_encode(const struct search_rows *rows, struct buf *out)
{
    buf_u64(out, rows->total);
    for (const struct search_row *row = rows->rows; row < rows->rows + rows->count; row++) {
        buf_sized(out, row->key);
        put_double(out, row->score);
        put_double(out, row->distance);
        buf_u8(out, (uint8_t)row->sort.kind);
        put_double(out, row->sort.number);
        buf_sized(out, row->sort.text);
        buf_u32(out, (uint32_t)row->fields.size);
        task_append(rows->eval, out, row->fields);
        task_work(rows->eval, 1 + (row->key.size + row->sort.text.size) / 512);
    }
}

bool search_rows_merge(struct search_rows *rows, struct slice bytes)
{
    struct reader reader = reader_of(bytes);
    const uint64_t total = rows->total + reader_u64(&reader);
    while (reader.at != reader.end && !reader.bad) {
        struct search_row row = {.key = reader_sized(&reader)};
        row.score = read_double(&reader);
        row.distance = read_double(&reader);
        row.sort.kind = reader_u8(&reader) % (CELL_NONE + 1u);
        row.sort.number = read_double(&reader);
        row.sort.text = reader_sized(&reader);
        row.fields = reader_sized(&reader);
        if (isnan(row.score)) return false;
        task_work(rows->eval, 1);
        if (!reader.bad) search_rows_offer(rows, &row);
    }
    rows->total = total;
    return !reader.bad;
}

/* ---- replies --------------------------------------------------------------------------------- */

static void put_fields(struct eval *eval, struct slice fields, struct buf *out, int protocol)
{
    uint64_t count = 0;
    for (struct reader reader = reader_of(fields); reader.at != reader.end && !reader.bad;
         count++) {
        (void)reader_sized(&reader);
        (void)reader_sized(&reader);
    }
    resp_put_map(out, count, protocol);
    struct reader reader = reader_of(fields);
    for (uint64_t i = 0; i < 2 * count; i++) {
        const struct slice text = reader_sized(&reader);
        task_work(eval, 1 + text.size / 512);
        resp_put_bulk(out, text);
    }
}

static void put_begin(uint64_t total, uint64_t count, uint64_t items_per_row, struct buf *out,
                      int protocol)
{
    if (protocol == 2) {
        resp_put_array(out, 1 + count * items_per_row);
        resp_put_int(out, (int64_t)total);
        return;
    }
    resp_put_map(out, 5, protocol);
    resp_put_simple(out, "attributes");
    resp_put_array(out, 0);
    resp_put_simple(out, "warning");
    resp_put_array(out, 0);
    resp_put_simple(out, "format");
    resp_put_simple(out, "STRING");
    resp_put_simple(out, "total_results");
    resp_put_int(out, (int64_t)total);
    resp_put_simple(out, "results");
    resp_put_array(out, count);
}

/* RESP3 names the items of a row. */
static void put_name(struct buf *out, const char *name, int protocol)
{
    if (protocol == 3) resp_put_simple(out, name);
}

static void put_row_begin(uint64_t item_count, struct buf *out, int protocol)
{
    if (protocol == 2) return;
    resp_put_map(out, item_count + 1, protocol);
    resp_put_simple(out, "values");
    resp_put_array(out, 0);
}

static void reply_aggregate(const struct search_rows *rows, struct buf *out, int protocol)
{
    const struct aggregate *aggregate = rows->request->aggregate;
    struct aggregate_table table = {
        .rows = task_alloc(rows->eval, (rows->count + 1) * sizeof *table.rows),
        .count = rows->count,
        .total = rows->total};
    for (uint64_t i = 0; i < rows->count; i++) table.rows[i].fields = rows->rows[i].fields;
    aggregate_run(rows->eval, aggregate, &table);
    put_begin(table.total, table.count, 1, out, protocol);
    for (uint64_t i = 0; i < table.count; i++) {
        task_work(rows->eval, 1);
        put_row_begin(1, out, protocol);
        put_name(out, "extra_attributes", protocol);
        aggregate_put_row(rows->eval, aggregate, &table.rows[i], out, protocol);
    }
}

void search_rows_reply(const struct search_rows *rows, struct buf *out, int protocol)
{
    const struct search_request *request = rows->request;
    const uint64_t item_count = 1u + request->with_scores + request->has_content;
    if (request->aggregate != NULL) {
        reply_aggregate(rows, out, protocol);
        return;
    }
    put_begin(rows->total, rows->count, item_count, out, protocol);
    for (const struct search_row *row = rows->rows; row < rows->rows + rows->count; row++) {
        task_work(rows->eval, 1 + row->key.size / 512);
        put_row_begin(item_count, out, protocol);
        put_name(out, "id", protocol);
        resp_put_bulk(out, row->key);
        if (request->with_scores) {
            put_name(out, "score", protocol);
            score_reply(out, row->score, protocol);
        }
        if (!request->has_content) continue;
        put_name(out, "extra_attributes", protocol);
        put_fields(rows->eval, row->fields, out, protocol);
    }
}
