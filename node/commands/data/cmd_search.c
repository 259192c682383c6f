/* cmd_search.c - the commands that query a search index. */
#include "node/commands/data/cmd_search.h"

#include "node/commands/catalog.h"
#include "node/commands/command.h"
#include "node/engine/shard.h"
#include "node/search/search_export.h"
#include "node/search/search_open.h"
#include "node/search/search_page.h"
#include "node/session/user.h"
#include "storage/base/hash.h"

/* ---- a database in one shard ----------------------------------------------------------------- */

static void reply_export(const struct search_result *result)
{
    struct eval *eval = result->search->eval;
    const struct search_export export = {.result = result, .state = task_buf(eval)};
    struct buf *request = task_buf(eval);
    struct buf *rows = task_buf(eval);
    for (search_export_begin(&export); search_export_needs_rows(&export); rows->size = 0) {
        search_export_put_request(&export, 1, eval->protocol, request);
        search_export_load(result->search, buf_slice(request), rows);
        const struct slice reply = buf_slice(rows);
        search_export_receive(&export, &reply, 1);
    }
    search_export_reply(&export, eval, eval->out);
}

static void reply_page(struct search_result *result)
{
    struct search *search = result->search;
    search_result_finish(result);
    for (uint64_t i = 0; i < result->rows.count; i++)
        search_load_row(search, &result->rows.rows[i]);
    search_result_reply(result, search->eval, search->eval->out);
}

/* Also FT.AGGREGATE, FT.HYBRID and FT.TAGVALS. */
void cmd_ft_search(struct eval *eval)
{
    struct search search;
    struct search_result result;
    if (!search_open(&search, eval, eval->selected, eval->args[1]) ||
        !search_parse(&search, eval->args, eval->count))
        task_fail(eval, search.error);
    search.place = catalog_index(eval->command, NULL);
    search_cursor_prepare(eval, &search.request.cursor);
    if (search_export_is_supported(eval->shard)) search_export_choose(&search.request);
    search_acquire(&search);
    search_result_open(&result, &search);
    search_result_select(&result, NULL);
    if (search.request.is_export) {
        reply_export(&result);
    } else {
        reply_page(&result);
    }
    search_release(&search);
}

/* ---- one shard of a split database ----------------------------------------------------------- */

static void run_query(struct search *search, uint8_t step, bool may_export, struct buf *out)
{
    struct eval *eval = search->eval;
    const struct slice given = eval->args[4];
    struct search_result result;
    if (!search_parse(search, eval->args + SEARCH_SHARD_COMMAND_AT,
                      eval->count - SEARCH_SHARD_COMMAND_AT))
        task_fail(eval, search->error);
    const enum search_command command = search->request.command;
    if (step == CMD_SEARCH_LEGACY_SELECT) {
        if (command > SEARCH_FT_AGGREGATE) task_fail(eval, "ERR syntax error");
        search_request_use_legacy_rows(&search->request, false);
    } else if (may_export) {
        search_export_choose(&search->request);
    }
    search->place = catalog_index(command_find(slice_text(search_command_names[command])), NULL);
    search_acquire(search);
    search_result_open(&result, search);

    const uint64_t size = search_statistics_count(&search->request.query) * sizeof(uint64_t);
    uint64_t *statistics = memset(task_alloc(eval, size), 0, size);
    if (step == CMD_SEARCH_COUNT) {
        search_count(search, statistics);
        buf_append(out, statistics, size);
    } else if (step == CMD_SEARCH_FETCH && search->request.is_export) {
        search_export_load(search, given, out);
    } else if (step == CMD_SEARCH_FETCH) {
        search_page_restore(&result.rows, given);
        search_page_put_fields(search, &result.rows, out);
    } else {
        if (given.size == size) memcpy(statistics, given.data, size);
        search_result_select(&result, statistics);
        (void)search_result_encode(&result, out); /* The lock keeps the keys for a fetch. */
    }
}

static uint8_t await_build(struct search *search)
{
    const struct eval *eval = search->eval;
    const bool polls = eval->args[4].size == sizeof(uint32_t);
    if (polls) search->field_count = get_u32(eval->args[4].data);
    if (polls && !search_is_built(search)) return CMD_SEARCH_AWAIT;
    search_await_build(search);
    return CMD_SEARCH_SELECT |
           (search_export_is_supported(eval->shard) ? SEARCH_EXPORT_STEP_FLAG : 0);
}

void cmd_search_shard_read(struct eval *eval)
{
    struct search search;
    struct buf *result = task_buf(eval);
    const uint8_t byte = eval->args[1].size == 1 ? eval->args[1].data[0] : 0;
    const uint8_t step = byte % SEARCH_EXPORT_STEP_FLAG;
    const bool is_query = cmd_search_has_query(step);
    if (eval->write_set == NULL || eval->args[2].size < sizeof(uint64_t) ||
        (is_query && eval->count < SEARCH_SHARD_COMMAND_AT + 3))
        task_fail(eval, "ERR syntax error");
    if (!search_open(&search, eval, eval->selected, eval->args[SEARCH_SHARD_COMMAND_AT + 1]) ||
        hash64(search.definition.data, search.definition.size) != get_u64(eval->args[2].data)) {
        resp_put_null(eval->out, eval->protocol);
        return;
    }
    struct slice rules = slice_of(eval->args[2].data + sizeof(uint64_t),
                                  eval->args[2].size - sizeof(uint64_t));
    search.rules = search_rules_take(&rules);
    const struct user *user = eval->session->user;
    if (user != NULL && user->is_unrestricted) search.legacy_user = eval->args[3];
    if (is_query) {
        run_query(&search, step, byte >= SEARCH_EXPORT_STEP_FLAG, result);
    } else if (step == CMD_SEARCH_INFO) {
        search_await_writes(&search);
        search_info_encode(&search, result);
    } else {
        buf_u8(result, await_build(&search));
    }
    search_release(&search);
    task_work(eval, result->size / 512);
    resp_put_bulk(eval->out, buf_slice(result));
}

void cmd_search_shard_delete(struct eval *eval)
{
    struct search search;
    if (eval->write_set == NULL) task_fail(eval, "ERR syntax error");
    if (!search_open(&search, eval, eval->selected, eval->args[1])) task_fail(eval, search.error);
    /* If the index has just been dropped, its name may be an alias of another. */
    if (!slice_equal(schema_key_name(search.key), eval->args[1]))
        task_fail(eval, SEARCH_UNKNOWN_DROP_TEXT);
    search_acquire(&search);
    search_delete_documents(&search);
    search_release(&search);
    eval_ok(eval);
}
