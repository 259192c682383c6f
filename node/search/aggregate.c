/* aggregate.c - runs a pipeline. See aggregate.h. */
#include <math.h>

#include "node/resp/resp.h"
#include "node/search/aggregate_inner.h"
#include "node/search/extract.h"

struct run {
    struct eval *eval;
    const struct aggregate *aggregate;
    const struct aggregate_step *step;
    struct aggregate_table *table;
};

static bool is_input(const struct aggregate *aggregate, struct slice name, uint32_t *slot)
{
    for (*slot = 0; *slot < aggregate->property_count; ++*slot) {
        const struct aggregate_property *property = &aggregate->properties[*slot];
        if (property->is_input && slice_equal(property->name, name)) return true;
    }
    return false;
}

static void fill_cells(struct eval *eval, const struct aggregate *aggregate,
                       struct aggregate_row *row)
{
    row->cells = task_alloc(eval, (aggregate->property_count + 1ull) * sizeof *row->cells);
    for (uint32_t slot = 0; slot < aggregate->property_count; slot++)
        row->cells[slot] = cell_none();
    task_work(eval, 1 + aggregate->property_count / 32);
    for (struct reader reader = reader_of(row->fields); reader.at != reader.end && !reader.bad;) {
        const struct slice name = reader_sized(&reader);
        const struct cell text = cell_text(reader_sized(&reader));
        uint32_t slot = 0;
        task_work(eval, 1 + aggregate->property_count / 32);
        if (!is_input(aggregate, name, &slot)) continue;
        const double number = aggregate->properties[slot].is_number ? cell_as_number(&text) : NAN;
        row->cells[slot] = isnan(number) ? text : cell_number(number);
    }
}

/* ---- groups ---------------------------------------------------------------------------------- */

static int compare_rows(const void *a, const void *b, void *context)
{
    const struct run *run = context;
    const struct cell *left = ((const struct aggregate_row *)a)->keys;
    const struct cell *right = ((const struct aggregate_row *)b)->keys;
    int order = 0;
    for (uint32_t i = 0; i < run->step->key_count && order == 0; i++)
        order = cell_compare(run->aggregate->context, &left[i], &right[i],
                             run->step->keys[i].is_descending);
    return order;
}

static void sort_rows(struct run *run)
{
    const struct aggregate_step *step = run->step;
    struct aggregate_table *table = run->table;
    struct buf *text = task_buf(run->eval);
    for (struct aggregate_row *row = table->rows; row < table->rows + table->count; row++) {
        row->keys = task_alloc(run->eval, step->key_count * sizeof *row->keys);
        task_work(run->eval, 1 + step->key_count / 8);
        for (uint32_t i = 0; i < step->key_count; i++) {
            const struct schema_field *field = run->aggregate->properties[step->keys[i].slot].field;
            row->keys[i] = row->cells[step->keys[i].slot];
            if (step->kind != AGGREGATE_SORTBY || field == NULL || row->keys[i].kind != CELL_TEXT)
                continue;
            text->size = 0;
            extract_sort_text(run->aggregate->context, field, row->keys[i].text, text);
            row->keys[i].text = task_copy(run->eval, buf_slice(text));
        }
    }
    task_sort(run->eval, table->rows, table->count, sizeof *table->rows, compare_rows, run);
}

static int compare_cells(const void *a, const void *b, void *context)
{
    return cell_compare(((const struct run *)context)->aggregate->context, a, b, false);
}

static struct cell list_distinct(struct run *run, const struct aggregate_row *rows, uint64_t count,
                                 uint32_t slot)
{
    struct eval *eval = run->eval;
    struct cell *cells = task_alloc(eval, count * sizeof *cells);
    uint64_t distinct = 0;
    for (uint64_t i = 0; i < count; i++) cells[i] = rows[i].cells[slot];
    task_sort(eval, cells, count, sizeof *cells, compare_cells, run);
    for (uint64_t i = 0; i < count && cells[i].kind <= CELL_TEXT; i++) {
        if (distinct == 0 || compare_cells(&cells[distinct - 1], &cells[i], run) != 0)
            cells[distinct++] = cells[i];
        task_work(eval, 1);
    }
    return (struct cell){.kind = CELL_LIST, .text = slice_of(cells, distinct * sizeof *cells)};
}

static struct cell reduce(struct run *run, struct aggregate_reducer reducer,
                          const struct aggregate_row *rows, uint64_t count)
{
    if (reducer.function == AGGREGATE_COUNT) return cell_number((double)count);
    if (reducer.function < AGGREGATE_SUM) {
        const struct cell list = list_distinct(run, rows, count, reducer.slot);
        const uint64_t distinct = list.text.size / sizeof list;
        return reducer.function == AGGREGATE_TOLIST ? list : cell_number((double)distinct);
    }
    double result = reducer.function < AGGREGATE_MIN ? 0 : NAN;
    uint64_t number_count = 0;
    for (uint64_t i = 0; i < count; i++) {
        const double number = cell_as_number(&rows[i].cells[reducer.slot]);
        task_work(run->eval, i % 2);
        if (isnan(number)) continue;
        number_count++;
        if (reducer.function == AGGREGATE_MIN) result = fmin(result, number);
        if (reducer.function == AGGREGATE_MAX) result = fmax(result, number);
        if (reducer.function < AGGREGATE_MIN) result += number;
    }
    if (reducer.function != AGGREGATE_AVG) return cell_number(result);
    return number_count > 0 ? cell_number(result / (double)number_count) : cell_none();
}

/* The rows are sorted. The first row of each group becomes its result. */
static void group(struct run *run)
{
    const struct aggregate_step *step = run->step;
    struct aggregate_row *rows = run->table->rows;
    uint64_t group_count = 0;
    for (uint64_t begin = 0, end = 0; begin < run->table->count; begin = end) {
        struct cell *results = rows[begin].cells + step->slot;
        for (; end < run->table->count && compare_rows(&rows[begin], &rows[end], run) == 0; end++)
            task_work(run->eval, 1);
        for (uint32_t i = 0; i < step->key_count; i++)
            *results++ = rows[begin].cells[step->keys[i].slot];
        for (uint32_t i = 0; i < step->reducer_count; i++)
            *results++ = reduce(run, step->reducers[i], &rows[begin], end - begin);
        rows[group_count++] = rows[begin];
    }
    run->table->count = group_count;
}

/* ---- the pipeline ---------------------------------------------------------------------------- */

static void evaluate(const struct run *run)
{
    struct aggregate_table *table = run->table;
    uint64_t kept = 0;
    for (uint64_t i = 0; i < table->count; i++) {
        const struct cell result = expression_evaluate(
            run->aggregate->context, &run->step->expression, table->rows[i].cells);
        task_work(run->eval, 1);
        if (run->step->kind == AGGREGATE_APPLY) table->rows[i].cells[run->step->slot] = result;
        if (run->step->kind == AGGREGATE_APPLY || expression_is_true(&result))
            table->rows[kept++] = table->rows[i];
    }
    table->count = kept;
}

void aggregate_run(struct eval *eval, const struct aggregate *aggregate,
                   struct aggregate_table *table)
{
    struct run run = {.eval = eval, .aggregate = aggregate, .table = table};
    for (uint64_t i = 0; i < table->count; i++) fill_cells(eval, aggregate, &table->rows[i]);
    for (uint32_t i = 0; i < aggregate->step_count; i++) {
        const struct aggregate_step *step = run.step = &aggregate->steps[i];
        if (step->key_count > 0) sort_rows(&run);
        if (step->kind == AGGREGATE_GROUPBY) group(&run);
        if (step->kind == AGGREGATE_APPLY || step->kind == AGGREGATE_FILTER) evaluate(&run);
        if (step->kind == AGGREGATE_GROUPBY || step->kind == AGGREGATE_FILTER)
            table->total = table->count;
        const uint64_t skipped = step->offset < table->count ? step->offset : table->count;
        table->rows += skipped;
        table->count = table->count - skipped < step->count ? table->count - skipped : step->count;
    }
}

/* ---- replies --------------------------------------------------------------------------------- */

static void put_bulk(struct eval *eval, struct slice text, struct buf *out)
{
    task_work(eval, 1 + text.size / 512);
    resp_put_bulk(out, text);
}

static void put_text(struct eval *eval, const struct cell *cell, struct buf *out)
{
    char room[CELL_TEXT_SIZE];
    put_bulk(eval, cell_as_text(cell, room), out);
}

static void put_cell(struct eval *eval, const struct cell *cell, struct buf *out, int protocol)
{
    if (cell->kind == CELL_NONE) {
        resp_put_null(out, protocol);
    } else if (cell->kind != CELL_LIST) {
        put_text(eval, cell, out);
    } else {
        const struct cell *items = (const void *)cell->text.data;
        resp_put_array(out, cell->text.size / sizeof *items);
        for (uint64_t i = 0; i < cell->text.size / sizeof *items; i++)
            put_text(eval, &items[i], out);
    }
}

/* Counts the pairs of @row, and appends them unless @out is NULL. A field that the document lacks is left out. */
static uint64_t put_pairs(struct eval *eval, const struct aggregate *aggregate,
                          const struct aggregate_row *row, struct buf *out, int protocol)
{
    uint64_t count = 0;
    for (uint32_t slot = aggregate->first_visible; slot < aggregate->property_count; slot++) {
        if (row->cells[slot].kind == CELL_NONE && aggregate->properties[slot].is_input) continue;
        count++;
        if (out == NULL) continue;
        put_bulk(eval, aggregate->properties[slot].name, out);
        put_cell(eval, &row->cells[slot], out, protocol);
    }
    if (aggregate->is_grouped || !aggregate->loads_all) return count;
    for (struct reader reader = reader_of(row->fields); reader.at != reader.end && !reader.bad;) {
        const struct slice name = reader_sized(&reader);
        const struct cell value = cell_text(reader_sized(&reader));
        uint32_t slot = 0;
        task_work(eval, 1 + aggregate->property_count / 32);
        if (is_input(aggregate, name, &slot)) continue;
        count++;
        if (out == NULL) continue;
        put_bulk(eval, name, out);
        put_text(eval, &value, out);
    }
    return count;
}

void aggregate_put_row(struct eval *eval, const struct aggregate *aggregate,
                       const struct aggregate_row *row, struct buf *out, int protocol)
{
    resp_put_map(out, put_pairs(eval, aggregate, row, NULL, protocol), protocol);
    (void)put_pairs(eval, aggregate, row, out, protocol);
}
