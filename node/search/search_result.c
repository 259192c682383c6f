#include "node/search/search_result.h"

#include <math.h>

#include "node/engine/jobs/task_run.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "node/search/aggregate_groups.h"
#include "node/search/search_keys.h"

/* Sending the fields of as many rows as fit in one slice, most of them in vain, is cheaper than another round. */
#define EAGER_ROW_UNITS 64u
#define EAGER_SIZE_MAX (256u * KIB)

static uint64_t clock_ns(const struct search *search)
{
    const struct net *net = search->eval->core->net;
    return net->clock_ns != NULL ? net->clock_ns(net->context) : 0;
}

double search_result_elapsed_ms(const struct search_result *result)
{
    return (double)result->earlier_ms +
           (double)(clock_ns(result->search) - result->opened_ns) / 1e6;
}

void search_result_open(struct search_result *result, struct search *search)
{
    const struct search_hybrid *hybrid = search->request.hybrid;
    *result = (struct search_result){.search = search};
    search_rows_open(&result->rows, search->eval, &search->request);
    if (search->request.is_export) result->keys = search_keys_create(search);
    /* The heap of rows lets KNN skip the matches that are too far away. */
    if (search->request.query.vector == NULL) result->rows.keys = result->keys;
    if (hybrid == NULL) return;
    result->opened_ns = clock_ns(search);
    search_rows_open(&result->text, search->eval, &hybrid->text);
    search_rows_open(&result->nearest, search->eval, &hybrid->nearest);
}

void search_result_select(struct search_result *result, const uint64_t *statistics)
{
    struct search *search = result->search;
    if (search->request.hybrid == NULL) {
        search_select(search, statistics, &result->rows);
        for (uint64_t i = 0; result->keys != NULL && i < result->rows.count; i++)
            search_keys_add(result->keys, &result->rows.rows[i]);
        return;
    }
    search_select(search, statistics, &result->text);
    search_select(search, NULL, &result->nearest);
}

/* ---- between shards -------------------------------------------------------------------------- */

static uint64_t eager_size(const struct search *search, uint64_t row_count)
{
    const struct search_request *request = &search->request;
    bool reads_keys = request->loads_all;
    for (uint32_t i = 0; i < request->column_count; i++)
        reads_keys |= request->columns[i].source == SEARCH_FROM_VALUE;
    const bool fits_page = request->offset == 0 && row_count <= request->count;
    if (!reads_keys || fits_page || request->has_legacy_rows) return UINT64_MAX;
    return row_count * EAGER_ROW_UNITS <= search->eval->shard->config->slice_units ? EAGER_SIZE_MAX
                                                                                   : 0;
}

static bool encode_rows(struct search *search, struct search_rows *rows, struct buf *out)
{
    const uint64_t size_max = eager_size(search, rows->count);
    uint64_t loaded_count = 0;
    for (uint64_t size = 0; loaded_count < rows->count && size < size_max; loaded_count++) {
        search_load_row(search, &rows->rows[loaded_count]);
        size += rows->rows[loaded_count].fields.size;
    }
    search_rows_encode(rows, out);
    return loaded_count == rows->count;
}

bool search_result_encode(struct search_result *result, struct buf *out)
{
    struct search *search = result->search;
    if (result->keys != NULL) {
        search_keys_encode(result->keys, out);
        return false;
    }
    if (result->rows.groups != NULL) {
        aggregate_groups_encode(result->rows.groups, out);
        return true;
    }
    if (search->request.hybrid == NULL) return encode_rows(search, &result->rows, out);

    buf_u32(out, 0);
    const uint64_t begin = out->size;
    const bool has_fields = encode_rows(search, &result->text, out);
    put_u32(out->data + begin - sizeof(uint32_t), (uint32_t)(out->size - begin));
    return encode_rows(search, &result->nearest, out) && has_fields;
}

static bool merge(struct search_result *result, uint64_t shard, struct slice bytes)
{
    struct reader reader = reader_of(bytes);
    if (result->rows.groups != NULL) return aggregate_groups_merge(result->rows.groups, bytes);
    if (result->search->request.hybrid == NULL)
        return search_rows_merge(&result->rows, shard, bytes);
    return search_rows_merge(&result->text, shard, reader_sized(&reader)) &&
           search_rows_merge(&result->nearest, shard,
                             slice_of(reader.at, (uint64_t)(reader.end - reader.at)));
}

void search_result_merge(struct search_result *result, uint64_t shard, struct slice bytes)
{
    if (result->keys != NULL) {
        search_keys_merge(result->keys, bytes);
    } else if (!merge(result, shard, bytes)) {
        task_fail(result->search->eval, SEARCH_ROWS_MALFORMED_TEXT);
    }
}

/* ---- fusion ---------------------------------------------------------------------------------- */

/* For the inner product too, a nearer vector gets a higher score. */
static double similarity_of(const struct search_request *nearest, double distance)
{
    const enum vector_metric metric =
        nearest->schema.fields[nearest->query.vector_field].vector.metric;
    return metric == VECTOR_L2 ? 1 / (1 + distance) : 1 - distance / 2;
}

static double share_of(const struct search_hybrid *hybrid, uint64_t rank, double weight,
                       double score)
{
    return hybrid->is_linear ? weight * score : 1 / (hybrid->constant + (double)rank);
}

/* Copies the rows of both subqueries to @all, each with its share of the combined score. Returns their number. */
static uint64_t collect_shares(const struct search_result *result, struct search_row *all)
{
    const struct search_hybrid *hybrid = result->search->request.hybrid;
    struct search_row *row = all;
    for (uint64_t i = 0; i < result->text.count; i++, row++) {
        task_work(result->search->eval, 1);
        *row = result->text.rows[i];
        row->sort = cell_number(row->score);
        row->score = share_of(hybrid, i + 1, hybrid->alpha, row->score);
    }
    for (uint64_t i = 0; i < result->nearest.count; i++, row++) {
        task_work(result->search->eval, 1);
        *row = result->nearest.rows[i];
        if (row->distance > hybrid->radius) break;
        row->sort = cell_none();
        row->distance = similarity_of(&hybrid->nearest, row->distance);
        row->score = share_of(hybrid, i + 1, hybrid->beta, row->distance);
    }
    return (uint64_t)(row - all);
}

static int compare_keys(const void *a, const void *b, void *context)
{
    (void)context;
    return slice_compare(((const struct search_row *)a)->key, ((const struct search_row *)b)->key);
}

static void fuse(struct search_result *result)
{
    struct eval *eval = result->search->eval;
    search_rows_finish(&result->text);
    search_rows_finish(&result->nearest);
    struct search_row *all = task_alloc(eval,
                                        (result->text.count + result->nearest.count) * sizeof *all);
    const uint64_t count = collect_shares(result, all);

    /* The sort is stable, so the row of SEARCH precedes that of VSIM with the same key. */
    task_sort(eval, all, count, sizeof *all, compare_keys, NULL);
    for (uint64_t i = 0; i < count; i++) {
        struct search_row *row = &all[i];
        task_work(eval, 1);
        if (i + 1 < count && slice_equal(row->key, row[1].key)) {
            row->score += row[1].score;
            row->distance = row[1].distance;
            i++;
        }
        if (isnan(row->score)) row->score = 0; /* Infinite scores have canceled. */
        search_rows_offer(&result->rows, row);
    }
}

void search_result_finish(struct search_result *result)
{
    if (result->search->request.hybrid != NULL) fuse(result);
    search_rows_finish(&result->rows);
}
