/* cmd_search_cursor.c - FT.CURSOR, in the core that has the cursor (node/search/search_cursor.h). As in Redis, the name
 * of the index is ignored. */
#include "node/commands/catalog.h"
#include "node/commands/command.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "node/runtime/reply_scan.h"
#include "node/runtime/sharding.h"
#include "node/search/search_export.h"
#include "node/search/search_open.h"
#include "node/sharding/router/router_export.h"

static bool parse_id(struct eval *eval, int64_t *id)
{
    return slice_int64(eval->args[SEARCH_CURSOR_ID_AT], id) || eval_error(eval, "Bad cursor ID");
}

/* Replies with a string: the reply of this shard to the request for the next batch. */
static void load_rows(struct eval *eval)
{
    struct search search;
    struct buf *plan = task_buf(eval);
    struct buf *copy = task_buf(eval);
    struct buf *rows = task_buf(eval);
    int64_t id = 0;
    /* A job may have paused since the caller found the cursor, and may pause again once these are copied. */
    if (!parse_id(eval, &id) ||
        search_cursor_read(eval, (uint64_t)id, &(struct search_cursor_options){0}))
        task_abort(eval);
    const struct search_cursor_command command = search_cursor_put_plan(eval, (uint64_t)id, 1,
                                                                        plan);
    buf_append(copy, command.args.data, command.args.size);

    struct slice *args = task_alloc(eval, command.count * sizeof *args);
    struct reader reader = reader_of(buf_slice(copy));
    for (uint32_t i = 0; i < command.count; i++) args[i] = reader_sized(&reader);
    search_init(&search, eval);
    search.place = catalog_index(command_find(args[0]), NULL);
    search_export_load_current(&search, buf_slice(plan), args, command.count, rows);
    buf_printf(eval->out, "$%llu\r\n", (unsigned long long)rows->size);
    task_append(eval, eval->out, buf_slice(rows));
    buf_text(eval->out, "\r\n");
}

/* A task can be restarted even after its last step, so the cursor advances only outside of it. */
static void load_on_leader(struct eval *eval, uint64_t id)
{
    struct buf *out = eval->out;
    const uint64_t begin = out->size;
    task_run(eval, load_rows);
    if (eval->waits || out->data[begin] == RESP_ERROR) return;

    struct buf copy = {0};
    buf_append(&copy, out->data + begin, out->size - begin);
    out->size = begin;
    struct reader reader = reader_of(buf_slice(&copy));
    const struct slice rows = reply_read_string(&reader, RESP_BULK);
    if (!search_cursor_put_batch(eval, id, &rows, 1)) {
        /* Another connection has read these rows meanwhile. */
        eval_defer(eval, WAIT_RUNNING);
        eval->core->more = true;
    }
    buf_close(&copy);
}

void cmd_ft_cursor_read(struct eval *eval)
{
    char error[ARGUMENTS_ERROR_SIZE];
    struct search_cursor_options options = {0};
    struct arguments arguments = {.at = eval->args + SEARCH_CURSOR_ID_AT + 1,
                                  .left = eval->count - SEARCH_CURSOR_ID_AT - 1,
                                  .error = error};
    int64_t id = 0;
    if (!parse_id(eval, &id)) return;
    if (!search_cursor_parse(&arguments, &options) ||
        (arguments.left > 0 && !arguments_reject(&arguments, "FT.CURSOR READ"))) {
        eval_error(eval, error);
        return;
    }

    if (search_cursor_read(eval, (uint64_t)id, &options)) return;
    if (eval->core->sharding->map != NULL) {
        router_export_read(eval, (uint64_t)id);
    } else {
        load_on_leader(eval, (uint64_t)id);
    }
}

void cmd_ft_cursor_del(struct eval *eval)
{
    int64_t id = 0;
    if (parse_id(eval, &id)) search_cursor_delete(eval, (uint64_t)id);
}
