#include "node/search/search_keys.h"

#include <math.h>
#include <stdio.h>

#include "node/engine/jobs/task_scope.h"
#include "node/search/cell_codec.h"
#include "node/search/pair_sorter.h"

struct search_keys {
    struct eval *eval;
    struct search early; /* Its request has only the columns that the stages read. */
    struct aggregate_stage stages[AGGREGATE_STAGES_MAX];
    uint32_t stage_count;
    bool has_score, has_distance;
    struct pair_sorter *sorter;
    uint64_t passed_count; /* Pairs that the sorter has been given. */
    struct buf *name, *value, *order;
};

/* A pair of the sorter. */
struct match {
    struct slice key, numbers;
    struct reader later; /* The results of the later stages. */
};

static bool has_column(const struct search_request *request, enum search_source source)
{
    for (uint32_t i = 0; i < request->column_count; i++) {
        if (request->columns[i].source == source) return true;
    }
    return false;
}

static void begin_stage(struct search_keys *keys, const struct aggregate_stage *stage)
{
    keys->sorter = pair_sorter_create(keys->eval,
                                      stage->count > 0 ? stage->offset + stage->count : 0);
    keys->passed_count = 0;
}

struct search_keys *search_keys_create(struct search *search)
{
    const struct search_request *request = &search->request;
    struct search_keys *keys = task_alloc(search->eval, sizeof *keys);
    *keys = (struct search_keys){.eval = search->eval,
                                 .early = *search,
                                 .has_score = has_column(request, SEARCH_FROM_SCORE),
                                 .has_distance = has_column(request, SEARCH_FROM_DISTANCE)};
    keys->name = task_buf(search->eval);
    keys->value = task_buf(search->eval);
    keys->order = task_buf(search->eval);
    keys->early.scratch = task_buf(
        search->eval); /* A row's sort value may borrow from the other one. */

    /* The pipeline gets only the nearest of all shards. */
    if (request->query.vector != NULL)
        keys->stages[keys->stage_count++] = (struct aggregate_stage){
            .count = request->query.neighbor_count};
    keys->stage_count = aggregate_plan_stages(request->aggregate, keys->stages, keys->stage_count);
    begin_stage(keys, &keys->stages[0]);

    struct search_request *early = &keys->early.request;
    early->columns = task_alloc(search->eval,
                                (request->column_count + 1ull) * sizeof *early->columns);
    early->column_count = 0;
    early->loads_all = false;
    for (uint32_t i = 0; i < request->column_count; i++) {
        if (request->aggregate->properties[request->columns[i].slot].is_early)
            early->columns[early->column_count++] = request->columns[i];
    }
    return keys;
}

/* ---- matches --------------------------------------------------------------------------------- */

/* Leaves the sort key of the first stage in keys.name, and appends the results of the others to keys.value. False if
 * the first one rejects @row. */
static bool run_stages(struct search_keys *keys, struct search_row row)
{
    const struct search_request *request = &keys->early.request;
    if (request->column_count > 0) search_load_row(&keys->early, &row);
    const struct search_rows rows = {.eval = keys->eval, .request = request};
    struct cell *cells = search_load_inputs(&rows, &row).cells;

    enum aggregate_verdict verdict = aggregate_run_stage(request->aggregate, &keys->stages[0],
                                                         cells, keys->early.scratch, keys->name);
    if (verdict == AGGREGATE_REJECTED) return false;
    if (verdict == AGGREGATE_FAILED) {
        buf_u8(keys->name, 0);
        task_fail(keys->eval, (const char *)keys->name->data);
    }

    /* An error counts only if the limits let the row reach that stage. */
    for (uint32_t i = 1; i < keys->stage_count && verdict == AGGREGATE_PASSED; i++) {
        verdict = aggregate_run_stage(request->aggregate, &keys->stages[i], cells,
                                      keys->early.scratch, keys->order);
        buf_u8(keys->value, (uint8_t)verdict);
        buf_sized(keys->value, buf_slice(keys->order));
    }
    return true;
}

static void add(struct search_keys *keys, struct slice key)
{
    buf_append(keys->name, key.data, key.size);
    pair_sorter_add(keys->sorter,
                    (struct pair){.name = buf_slice(keys->name), .value = buf_slice(keys->value)});
    keys->passed_count++;
}

void search_keys_add(struct search_keys *keys, const struct search_row *row)
{
    const struct search_request *request = &keys->early.request;
    keys->value->size = 0;
    pair_list_put_varint(keys->value, row->key.size);
    if (keys->has_score) cell_put_double(keys->value, row->score);
    if (keys->has_distance) cell_put_double(keys->value, row->distance);

    const struct task_scope scope = task_scope_begin(keys->eval);
    const bool has_passed = run_stages(keys, *row);
    task_scope_end(keys->eval, &scope);
    if (!has_passed) return;

    if (request->is_sorted)
        cell_put_sort_key(request->context, &row->sort, request->is_descending, keys->name);
    /* Rows enter a pipeline by their distance or score, and then by their key. */
    const bool is_knn = request->query.vector != NULL;
    const struct cell rank = cell_number(is_knn ? row->distance : -row->score);
    if (is_knn || request->with_scores)
        cell_put_sort_key(request->context, &rank, false, keys->name);
    add(keys, row->key);
}

/* ---- between shards -------------------------------------------------------------------------- */

void search_keys_encode(struct search_keys *keys, struct buf *out)
{
    buf_u64(out, keys->passed_count);
    pair_sorter_put_all(keys->sorter, out);
}

void search_keys_merge(struct search_keys *keys, struct slice bytes)
{
    struct reader reader = reader_of(bytes);
    keys->passed_count += reader_u64(&reader);
    if (reader.bad) task_fail(keys->eval, SEARCH_ROWS_MALFORMED_TEXT);
    pair_sorter_add_list(keys->sorter, slice_of(reader.at, (uint64_t)(reader.end - reader.at)));
}

/* ---- the final list -------------------------------------------------------------------------- */

static struct match match_of(const struct search_keys *keys, struct pair pair)
{
    struct match match = {.later = reader_of(pair.value)};
    const uint64_t size = pair_list_read_varint(&match.later);
    match.numbers = reader_bytes(&match.later,
                                 (uint64_t)(keys->has_score + keys->has_distance) * sizeof(double));
    if (match.later.bad || size > pair.name.size) task_fail(keys->eval, SEARCH_ROWS_MALFORMED_TEXT);
    match.key = slice_of(pair.name.data + pair.name.size - size, size);
    return match;
}

/* Gives @match, which had @place in the last stage, to the next one. */
static void pass_on(struct search_keys *keys, struct match match, uint64_t place)
{
    const uint8_t verdict = reader_u8(&match.later);
    const struct slice order = reader_sized(&match.later);
    if (match.later.bad) task_fail(keys->eval, SEARCH_ROWS_MALFORMED_TEXT);
    if (verdict == AGGREGATE_REJECTED) return;
    if (verdict != AGGREGATE_PASSED) {
        char error[ARGUMENTS_ERROR_SIZE];
        (void)snprintf(error, sizeof error, "%.*s", (int)order.size, (const char *)order.data);
        task_fail(keys->eval, error);
    }

    keys->name->size = keys->value->size = 0;
    buf_append(keys->name, order.data, order.size);
    buf_u64(keys->name, __builtin_bswap64(place)); /* The sort is stable. */
    pair_list_put_varint(keys->value, match.key.size);
    buf_append(keys->value, match.numbers.data, match.numbers.size);
    buf_append(keys->value, match.later.at, (uint64_t)(match.later.end - match.later.at));
    add(keys, match.key);
}

uint64_t search_keys_finish(struct search_keys *keys, uint64_t *total, struct buf *out)
{
    const struct search_query *query = &keys->early.request.query;
    struct pair_writer writer = {.out = out, .name = keys->order};
    *total = keys->passed_count;
    if (query->vector != NULL && *total > query->neighbor_count) *total = query->neighbor_count;

    for (uint32_t i = 0; i < keys->stage_count; i++) {
        const struct aggregate_stage *stage = &keys->stages[i];
        const bool is_last = i + 1 == keys->stage_count;
        struct pair_sorter *sorted = keys->sorter;
        struct pair pair;
        if (stage->has_filter) *total = keys->passed_count;
        if (!is_last) begin_stage(keys, stage + 1);
        for (uint64_t place = 0; pair_sorter_next(sorted, &pair); place++) {
            if (place < stage->offset) continue;
            const struct match match = match_of(keys, pair);
            if (is_last) {
                pair_list_put(&writer, (struct pair){.name = match.key, .value = match.numbers});
            } else {
                pass_on(keys, match, place);
            }
        }
    }
    return writer.count;
}

struct search_row search_keys_row(const struct search *search, struct pair pair)
{
    struct search_row row = {.key = pair.name, .distance = NAN};
    struct reader numbers = reader_of(pair.value);
    if (has_column(&search->request, SEARCH_FROM_SCORE)) row.score = cell_read_double(&numbers);
    if (has_column(&search->request, SEARCH_FROM_DISTANCE))
        row.distance = cell_read_double(&numbers);
    if (numbers.bad || !schema_covers(&search->request.schema, row.key))
        task_fail(search->eval, SEARCH_ROWS_MALFORMED_TEXT);
    return row;
}
