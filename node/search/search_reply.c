/* search_reply.c - the replies of the query commands. See search_result.h. */
#include <inttypes.h>

#include "node/resp/resp.h"
#include "node/search/aggregate_groups.h"
#include "node/search/search_result.h"
#include "node/types/score.h"

static void put_fields(struct eval *eval, struct slice fields, struct buf *out, int protocol)
{
    uint64_t count = 0;
    for (struct reader reader = reader_of(fields); reader.at != reader.end && !reader.bad;
         count++) {
        (void)reader_sized(&reader);
        if (!search_rows_take_null(&reader)) (void)reader_sized(&reader);
    }
    resp_put_map(out, count, protocol);
    struct reader reader = reader_of(fields);
    for (uint64_t i = 0; i < 2 * count; i++) {
        if (search_rows_take_null(&reader)) {
            resp_put_null(out, protocol);
            continue;
        }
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

static struct aggregate_table run_pipeline(const struct search_rows *rows)
{
    const struct aggregate *aggregate = rows->request->aggregate;
    struct aggregate_table table = {.count = rows->count, .total = rows->total};
    if (rows->groups != NULL) {
        table = aggregate_groups_finish(rows->groups, aggregate->property_count);
    } else {
        table.rows = task_alloc(rows->eval, rows->count * sizeof *table.rows);
        for (uint64_t i = 0; i < rows->count; i++)
            table.rows[i] = search_load_inputs(rows, &rows->rows[i]);
    }
    aggregate_run(rows->eval, aggregate, &table);
    return table;
}

void search_reply_put_begin(uint64_t total, uint64_t count, struct buf *out, int protocol)
{
    put_begin(total, count, 1, out, protocol);
}

void search_reply_put_row(const struct search_rows *rows, const struct aggregate_row *row,
                          struct buf *out, int protocol)
{
    task_work(rows->eval, 1);
    put_row_begin(1, out, protocol);
    put_name(out, "extra_attributes", protocol);
    aggregate_put_row(rows->eval, rows->request->aggregate, row, out, protocol);
}

static void reply_aggregate(const struct search_rows *rows, const struct eval *command,
                            struct buf *out)
{
    const struct search_cursor_options *cursor = &rows->request->cursor;
    const struct aggregate_table table = run_pipeline(rows);
    struct buf *all = cursor->is_requested ? task_buf(rows->eval) : out;
    if (!cursor->is_requested)
        search_reply_put_begin(table.total, table.count, out, command->protocol);
    for (uint64_t i = 0; i < table.count; i++)
        search_reply_put_row(rows, &table.rows[i], all, command->protocol);
    if (!cursor->is_requested) return;

    const struct search_cursor_result result = {.total = table.total, .rows = buf_slice(all)};
    search_cursor_open(rows->eval, command, cursor, result, out);
}

static void put_sort_key(struct eval *eval, const struct cell *sort, struct buf *out)
{
    char room[CELL_TEXT_SIZE];
    const struct slice text = cell_as_text(sort, room);
    buf_printf(out, "$%" PRIu64 "\r\n%c", text.size + 1, sort->kind == CELL_NUMBER ? '#' : '$');
    task_append(eval, out, text);
    buf_text(out, "\r\n");
}

static void reply_search(const struct search_rows *rows, struct buf *out, int protocol)
{
    const struct search_request *request = rows->request;
    const uint64_t item_count = 1u + request->with_scores + request->with_sort_keys +
                                request->has_content;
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
        if (request->with_sort_keys) {
            put_name(out, "sortkey", protocol);
            if (request->is_sorted && row->sort.kind != CELL_NONE) {
                put_sort_key(rows->eval, &row->sort, out);
            } else {
                resp_put_null(out, protocol);
            }
        }
        if (!request->has_content) continue;
        put_name(out, "extra_attributes", protocol);
        put_fields(rows->eval, row->fields, out, protocol);
    }
}

static void reply_hybrid(const struct search_result *result, struct buf *out, int protocol)
{
    const struct search_rows *rows = &result->rows;
    const struct aggregate_table table = run_pipeline(rows);
    resp_put_map(out, 4, protocol);
    resp_put_simple(out, "total_results");
    resp_put_int(out, (int64_t)table.total);
    resp_put_simple(out, "results");
    resp_put_array(out, table.count);
    for (uint64_t i = 0; i < table.count; i++) {
        task_work(rows->eval, 1);
        aggregate_put_row(rows->eval, rows->request->aggregate, &table.rows[i], out, protocol);
    }
    resp_put_simple(out, "warnings");
    resp_put_array(out, 0);
    resp_put_simple(out, "execution_time");
    score_reply(out, search_result_elapsed_ms(result), protocol);
}

static void reply_tagvals(const struct search_rows *rows, struct buf *out, int protocol)
{
    struct aggregate_table table = run_pipeline(rows);
    const uint32_t slot = rows->request->aggregate->first_visible;
    /* The documents without a tag are the last group. */
    if (table.count > 0 && table.rows[table.count - 1].cells[slot].kind == CELL_NONE) table.count--;
    resp_put_set(out, table.count, protocol);
    for (uint64_t i = 0; i < table.count; i++) {
        char room[CELL_TEXT_SIZE];
        task_work(rows->eval, 1);
        resp_put_bulk(out, cell_as_text(&table.rows[i].cells[slot], room));
    }
}

void search_result_reply(const struct search_result *result, struct eval *command, struct buf *out)
{
    const struct search_rows *rows = &result->rows;
    CHECK(result->keys == NULL);
    switch (rows->request->command) {
    case SEARCH_FT_AGGREGATE: reply_aggregate(rows, command, out); break;
    case SEARCH_FT_HYBRID: reply_hybrid(result, out, command->protocol); break;
    case SEARCH_FT_TAGVALS: reply_tagvals(rows, out, command->protocol); break;
    default: reply_search(rows, out, command->protocol); break;
    }
}
