#include "node/search/search_rows.h"

#include <math.h>

#include "node/search/aggregate_groups.h"
#include "node/search/cell_codec.h"
#include "node/search/search_keys.h"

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
    if (!request->runs_head) return;

    const struct aggregate *aggregate = request->aggregate;
    rows->scratch = task_buf(eval);
    rows->cells = task_alloc(eval, aggregate->property_count * sizeof *rows->cells);
    if (aggregate->head.group != NULL)
        rows->groups = aggregate_groups_create(eval, aggregate->head.group);
}

void search_rows_offer(struct search_rows *rows, const struct search_row *row)
{
    struct reusable memory = {0};
    uint64_t at = 0;
    if (rows->keys != NULL) {
        search_keys_add(rows->keys, row);
        return;
    }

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
        memory = rows->rows[0].sort_memory;
        for (uint64_t child = 1; child < rows->count; at = child, child = 2 * at + 1) {
            child += child + 1 < rows->count &&
                     is_worse(rows, &rows->rows[child + 1], &rows->rows[child]);
            if (!is_worse(rows, &rows->rows[child], row)) break;
            rows->rows[at] = rows->rows[child];
        }
    }
    rows->rows[at] = *row;
    rows->rows[at].sort.text = reusable_copy(rows->request->context, &memory, row->sort.text);
    rows->rows[at].sort_memory = memory;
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

void search_rows_put_row(const struct search_rows *rows, const struct search_row *row,
                         struct buf *out)
{
    task_work(rows->eval, 1 + row->key.size / 512);
    buf_sized(out, row->key);
    cell_put_double(out, row->score);
    cell_put_double(out, row->distance);
    cell_encode(rows->request->context, &row->sort, out);
    buf_u32(out, (uint32_t)row->fields.size);
    task_append(rows->eval, out, row->fields);
    if (!rows->request->has_legacy_rows) buf_u8(out, row->has_fields);
}

struct search_row search_rows_read_row(const struct search_rows *rows, uint64_t shard,
                                       struct reader *reader)
{
    struct search_row row = {.key = reader_sized(reader), .shard = (uint8_t)shard};
    task_work(rows->eval, 1);
    row.score = cell_read_double(reader);
    row.distance = cell_read_double(reader);
    row.sort = cell_decode(rows->request->context, reader);
    row.fields = reader_sized(reader);
    row.has_fields = rows->request->has_legacy_rows || reader_u8(reader) != 0;
    if (isnan(row.score)) reader->bad = true;
    return row;
}

bool search_rows_take_null(struct reader *fields)
{
    struct reader rest = *fields;
    if (reader_u32(&rest) != SEARCH_ROWS_NULL || rest.bad) return false;
    *fields = rest;
    return true;
}

void search_rows_encode(const struct search_rows *rows, struct buf *out)
{
    buf_u64(out, rows->total);
    for (uint64_t i = 0; i < rows->count; i++) search_rows_put_row(rows, &rows->rows[i], out);
}

bool search_rows_merge(struct search_rows *rows, uint64_t shard, struct slice bytes)
{
    struct reader reader = reader_of(bytes);
    const uint64_t total = rows->total + reader_u64(&reader);
    while (reader.at != reader.end && !reader.bad) {
        const struct search_row row = search_rows_read_row(rows, shard, &reader);
        if (!reader.bad) search_rows_offer(rows, &row);
    }
    rows->total = total;
    return !reader.bad;
}
