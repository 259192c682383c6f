#include "node/search/search_page.h"

#include "node/metadata/map/shard_map.h"

static bool awaits(const struct search_row *row, uint64_t shard)
{
    return !row->has_fields && row->shard == shard;
}

uint64_t search_page_missing(const struct search_rows *rows)
{
    uint64_t shards = 0;
    task_work(rows->eval, rows->count / 32);
    for (uint64_t i = 0; i < rows->count; i++)
        shards |= (uint64_t)!rows->rows[i].has_fields << rows->rows[i].shard;
    return shards;
}

static void put_row(const struct search_rows *rows, struct search_row row, struct buf *out)
{
    if (rows->request->is_sorted && !rows->request->with_sort_keys)
        row.sort = cell_none(); /* It may be large, and has done its job. */
    buf_u8(out, row.shard);
    search_rows_put_row(rows, &row, out);
}

void search_page_save(const struct search_rows *rows, struct buf *out)
{
    buf_u64(out, rows->total);
    for (uint64_t i = 0; i < rows->count; i++) put_row(rows, rows->rows[i], out);
}

void search_page_put_request(const struct search_rows *rows, uint64_t shard, struct buf *out)
{
    buf_u64(out, rows->total);
    task_work(rows->eval, rows->count / 32);
    for (uint64_t i = 0; i < rows->count; i++) {
        if (awaits(&rows->rows[i], shard)) put_row(rows, rows->rows[i], out);
    }
}

void search_page_restore(struct search_rows *rows, struct slice bytes)
{
    struct reader reader = reader_of(bytes);
    rows->total = reader_u64(&reader);
    rows->buf->size = 0;
    for (rows->count = 0; reader.at != reader.end && !reader.bad; rows->count++) {
        const uint64_t shard = reader_u8(&reader) % SHARDS_MAX;
        const struct search_row row = search_rows_read_row(rows, shard, &reader);
        buf_append(rows->buf, &row, sizeof row);
    }
    rows->rows = (void *)rows->buf->data;
    if (reader.bad) task_fail(rows->eval, SEARCH_ROWS_MALFORMED_TEXT);
}

void search_page_put_fields(struct search *search, struct search_rows *rows, struct buf *out)
{
    for (struct search_row *row = rows->rows; row < rows->rows + rows->count; row++) {
        if (!schema_covers(&search->request.schema, row->key))
            task_fail(rows->eval, SEARCH_ROWS_MALFORMED_TEXT);
        search_load_row(search, row);
        buf_u32(out, (uint32_t)row->fields.size);
        task_append(rows->eval, out, row->fields);
    }
}

void search_page_fill(struct search_rows *rows, uint64_t shard, struct slice reply)
{
    struct reader reader = reader_of(reply);
    task_work(rows->eval, rows->count / 32);
    for (struct search_row *row = rows->rows; row < rows->rows + rows->count; row++) {
        if (!awaits(row, shard)) continue;
        row->fields = reader_sized(&reader);
        row->has_fields = true;
    }
    if (reader.bad || reader.at != reader.end) task_fail(rows->eval, SEARCH_ROWS_MALFORMED_TEXT);
}
