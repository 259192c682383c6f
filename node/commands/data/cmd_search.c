/* cmd_search.c - the commands that query a search index. */
#include "node/commands/data/cmd_search.h"

#include "node/commands/catalog.h"
#include "node/commands/command.h"
#include "node/engine/shard.h"
#include "node/search/search.h"
#include "node/server/session/user.h"
#include "storage/base/hash.h"

/* ---- a database in one shard ----------------------------------------------------------------- */

/* Also FT.AGGREGATE. */
void cmd_ft_search(struct eval *eval)
{
    struct search search;
    struct search_rows rows;
    if (!search_open(&search, eval, eval->selected, eval->args[1]) ||
        !search_parse(&search, eval->args, eval->count))
        task_fail(eval, search.error);
    search.place = catalog_index(eval->command, NULL);
    search_acquire(&search);
    search_rows_open(&rows, eval, &search.request);
    search_select(&search, NULL, &rows);
    search_rows_finish(&rows);
    search_load_fields(&search, &rows);
    search_rows_reply(&rows, eval->out, eval->protocol);
    search_release(&search);
}

/* ---- one shard of a split database ----------------------------------------------------------- */

static void count_or_select(struct search *search, bool is_count, struct buf *result)
{
    struct eval *eval = search->eval;
    const struct slice given = eval->args[4];
    struct search_rows rows;
    if (!search_parse(search, eval->args + SEARCH_SHARD_COMMAND_AT,
                      eval->count - SEARCH_SHARD_COMMAND_AT))
        task_fail(eval, search->error);
    const uint64_t size = search_statistics_count(&search->request.query) * sizeof(uint64_t);
    uint64_t *statistics = memset(task_alloc(eval, size), 0, size);
    if (given.size == size) memcpy(statistics, given.data, size);
    search->place = catalog_index(
        command_find(slice_text(search->request.aggregate != NULL ? "ft.aggregate" : "ft.search")),
        NULL);
    search_acquire(search);
    if (is_count) {
        search_count(search, statistics);
        buf_append(result, statistics, size);
        return;
    }
    search_rows_open(&rows, eval, &search->request);
    search_select(search, statistics, &rows);
    search_load_fields(search, &rows);
    search_rows_encode(&rows, result);
}

void cmd_search_shard_read(struct eval *eval)
{
    struct search search;
    struct buf *result = task_buf(eval);
    const uint8_t step = eval->args[1].size == 1 ? eval->args[1].data[0] : 0;
    const bool is_query = step == CMD_SEARCH_COUNT || step == CMD_SEARCH_SELECT;
    if (eval->write_set == NULL || eval->args[2].size != sizeof(uint64_t) ||
        (is_query && eval->count < SEARCH_SHARD_COMMAND_AT + 3))
        task_fail(eval, "ERR syntax error");
    if (!search_open(&search, eval, eval->selected, eval->args[SEARCH_SHARD_COMMAND_AT + 1]) ||
        hash64(search.definition.data, search.definition.size) != get_u64(eval->args[2].data)) {
        resp_put_null(eval->out, eval->protocol);
        return;
    }
    const struct user *user = eval->session->user;
    if (user != NULL && user->is_unrestricted) search.legacy_user = eval->args[3];
    if (is_query) {
        count_or_select(&search, step == CMD_SEARCH_COUNT, result);
    } else if (step == CMD_SEARCH_INFO) {
        search_await_writes(&search);
        search_info_encode(&search, result);
    } else {
        search_await_build(&search);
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
    search_acquire(&search);
    search_delete_documents(&search);
    search_release(&search);
    eval_ok(eval);
}
