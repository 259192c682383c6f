/* aggregate.c - runs a pipeline. See aggregate.h. */
#include "node/resp/resp.h"
#include "node/search/aggregate_groups.h"
#include "node/search/aggregate_inner.h"
#include "node/search/extract.h"

/* ---- one row --------------------------------------------------------------------------------- */

/* Runs an APPLY or a FILTER. */
static enum aggregate_verdict try_step(const struct aggregate *aggregate,
                                       const struct aggregate_step *step, struct cell *cells)
{
    const struct cell result = expression_evaluate(aggregate->context, &step->expression, cells);
    if (expression_error(&step->expression) != NULL) return AGGREGATE_FAILED;
    if (step->kind == AGGREGATE_FILTER)
        return expression_is_true(&result) ? AGGREGATE_PASSED : AGGREGATE_REJECTED;
    cells[step->slot] = result;
    return AGGREGATE_PASSED;
}

/* The same, but an error ends the task. False if the row is rejected. */
static bool evaluate(struct eval *eval, const struct aggregate *aggregate,
                     const struct aggregate_step *step, struct cell *cells)
{
    const enum aggregate_verdict verdict = try_step(aggregate, step, cells);
    if (verdict == AGGREGATE_FAILED) task_fail(eval, expression_error(&step->expression));
    return verdict == AGGREGATE_PASSED;
}

bool aggregate_run_row(struct eval *eval, const struct aggregate *aggregate, struct cell *cells,
                       bool uses_filters)
{
    for (uint32_t i = 0; i < aggregate->step_count; i++) {
        const struct aggregate_step *step = &aggregate->steps[i];
        if ((step->kind == AGGREGATE_APPLY || (step->kind == AGGREGATE_FILTER && uses_filters)) &&
            !evaluate(eval, aggregate, step, cells))
            return false;
    }
    return true;
}

bool aggregate_run_head(struct eval *eval, const struct aggregate *aggregate, struct cell *cells)
{
    for (uint32_t i = 0; i < aggregate->head.step_count; i++) {
        const struct aggregate_step *step = &aggregate->steps[i];
        if (step->is_early && !evaluate(eval, aggregate, step, cells)) return false;
    }
    return true;
}

void aggregate_put_sort_key(const struct aggregate *aggregate, const struct aggregate_step *step,
                            const struct cell *cells, struct buf *scratch, struct buf *out)
{
    document_charge(aggregate->context, 1 + step->key_count / 4);
    for (uint32_t i = 0; i < step->key_count; i++) {
        const struct schema_field *field = aggregate->properties[step->keys[i].slot].field;
        struct cell cell = cells[step->keys[i].slot];
        if (field != NULL && cell.kind == CELL_TEXT) {
            scratch->size = 0;
            extract_sort_text(aggregate->context, field, cell.text, scratch);
            cell.text = buf_slice(scratch);
        }
        cell_put_sort_key(aggregate->context, &cell, step->keys[i].is_descending, out);
    }
}

/* Sorts are stable, so an earlier one only breaks the ties of @step. */
static void prepend_sort_key(const struct aggregate *aggregate, const struct aggregate_step *step,
                             const struct cell *cells, struct buf *scratch, struct buf *out)
{
    const struct slice earlier = out->size > 0
                                     ? arena_copy(aggregate->context->arena, buf_slice(out))
                                     : slice_text("");
    out->size = 0;
    aggregate_put_sort_key(aggregate, step, cells, scratch, out);
    buf_append(out, earlier.data, earlier.size);
}

enum aggregate_verdict aggregate_run_stage(const struct aggregate *aggregate,
                                           const struct aggregate_stage *stage, struct cell *cells,
                                           struct buf *scratch, struct buf *out)
{
    out->size = 0;
    for (uint32_t i = stage->first_step; i < stage->end_step; i++) {
        const struct aggregate_step *step = &aggregate->steps[i];
        if (step->kind == AGGREGATE_SORTBY) prepend_sort_key(aggregate, step, cells, scratch, out);
        if (step->kind >= AGGREGATE_SORTBY || !step->is_early) continue;
        const enum aggregate_verdict verdict = try_step(aggregate, step, cells);
        if (verdict == AGGREGATE_PASSED) continue;

        out->size = 0;
        if (verdict == AGGREGATE_FAILED) buf_text(out, expression_error(&step->expression));
        return verdict;
    }
    return AGGREGATE_PASSED;
}

/* ---- all rows -------------------------------------------------------------------------------- */

struct run {
    struct eval *eval;
    const struct aggregate *aggregate;
    const struct aggregate_step *step;
    struct aggregate_table *table;
    struct buf *key, *scratch;
};

static int compare_rows(const void *a, const void *b, void *eval)
{
    const struct slice left = ((const struct aggregate_row *)a)->sort_key;
    const struct slice right = ((const struct aggregate_row *)b)->sort_key;
    task_work(eval, (left.size < right.size ? left.size : right.size) / 1024);
    return slice_compare(left, right);
}

static void sort_rows(const struct run *run)
{
    struct aggregate_table *table = run->table;
    for (struct aggregate_row *row = table->rows; row < table->rows + table->count; row++) {
        run->key->size = 0;
        aggregate_put_sort_key(run->aggregate, run->step, row->cells, run->scratch, run->key);
        row->sort_key = task_copy(run->eval, buf_slice(run->key));
    }
    task_sort(run->eval, table->rows, table->count, sizeof *table->rows, compare_rows, run->eval);
}

static void group_rows(const struct run *run)
{
    struct aggregate_groups *groups = aggregate_groups_create(run->eval, run->step);
    for (uint64_t i = 0; i < run->table->count; i++) {
        const struct cell position = cell_number((double)i);
        run->key->size = 0;
        cell_put_sort_key(run->aggregate->context, &position, false, run->key);
        aggregate_groups_add(groups, run->table->rows[i].cells, buf_slice(run->key));
    }
    *run->table = aggregate_groups_finish(groups, run->aggregate->property_count);
}

static void evaluate_rows(const struct run *run)
{
    struct aggregate_table *table = run->table;
    uint64_t kept = 0;
    for (uint64_t i = 0; i < table->count; i++) {
        task_work(run->eval, 1);
        if (evaluate(run->eval, run->aggregate, run->step, table->rows[i].cells))
            table->rows[kept++] = table->rows[i];
    }
    table->count = kept;
    if (run->step->kind == AGGREGATE_FILTER) table->total = kept;
}

void aggregate_run(struct eval *eval, const struct aggregate *aggregate,
                   struct aggregate_table *table)
{
    const struct aggregate_head *head = &aggregate->head;
    struct run run = {.eval = eval,
                      .aggregate = aggregate,
                      .table = table,
                      .key = task_buf(eval),
                      .scratch = task_buf(eval)};
    for (uint32_t i = head->group != NULL ? head->step_count : 0; i < aggregate->step_count; i++) {
        const struct aggregate_step *step = run.step = &aggregate->steps[i];
        /* The head has selected the rows, but has not kept what it computed. */
        if (i < head->step_count && step->kind != AGGREGATE_APPLY) continue;
        if (step->kind == AGGREGATE_SORTBY) sort_rows(&run);
        if (step->kind == AGGREGATE_GROUPBY) group_rows(&run);
        if (step->kind == AGGREGATE_APPLY || step->kind == AGGREGATE_FILTER) evaluate_rows(&run);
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
        const struct cell_span list = cell_span_of(cell);
        resp_put_array(out, list.count);
        for (uint64_t i = 0; i < list.count; i++) put_text(eval, &list.items[i], out);
    }
}

static bool is_input(const struct aggregate *aggregate, struct slice name)
{
    for (uint32_t slot = 0; slot < aggregate->property_count; slot++) {
        const struct aggregate_property *property = &aggregate->properties[slot];
        if (property->is_input && slice_equal(property->name, name)) return true;
    }
    return false;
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
        task_work(eval, 1 + aggregate->property_count / 32);
        if (is_input(aggregate, name)) continue;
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
