#include "node/transactions/cmd_search_drop.h"

#include "node/commands/data/cmd_search.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership_guard.h"
#include "node/search/search_open.h"
#include "node/session/user.h"
#include "node/transactions/eval_job.h"

#define KVCTL_TEXT SEARCH_UNKNOWN_DROP_TEXT ": no such index"

bool cmd_search_drop_is_kvctl(const struct session *session)
{
    return session->client.probed_count == SPACE_DATABASES;
}

struct slice cmd_search_drop_adapt(const struct session *session, struct slice reply)
{
    const bool is_missing = slice_equal(reply, slice_text("-" SEARCH_UNKNOWN_DROP_TEXT "\r\n"));
    return is_missing && cmd_search_drop_is_kvctl(session) ? slice_text("-" KVCTL_TEXT "\r\n")
                                                           : reply;
}

static void open_and_lock(struct search *search, struct eval *part)
{
    if (!search_open(search, part, part->selected, part->args[1]))
        task_fail(part,
                  indexer_lacks_definitions(part->core) ? search->error : SEARCH_UNKNOWN_DROP_TEXT);
    if (!cmd_search_permits(part, search->definition, USER_WRITE)) task_abort(part);
    /* If it is in flight, the part runs again. */
    if (!eval_peek(part, search->key).exists) task_fail(part, SEARCH_UNKNOWN_DROP_TEXT);
    eval_job_of(part)->dropped_key = arena_copy(&part->write_set->arena, search->key);
}

static void lock_definition(struct eval *part)
{
    struct search search;
    open_and_lock(&search, part);
}

void cmd_search_drop_definition(struct eval *part)
{
    eval_job_of(part)->dropped_key = (struct slice){0};
    task_run(part, lock_definition);
}

/* The name is resolved once, since an alias may change at any pause. */
static void drop_with_documents(struct eval *part)
{
    struct search search;
    open_and_lock(&search, part);
    search_acquire(&search);
    search_delete_documents(&search);
    search_release(&search);
    eval_ok(part);
}

/* redis-py 5 sends an empty argument in place of DD. */
static bool keeps_documents(const struct eval *eval)
{
    return eval->count == 2 || eval->args[2].size == 0;
}

static void drop_definition(struct eval *eval, struct slice key, struct item *item)
{
    struct slice definition;
    /* A definition that cannot be read must remain removable. */
    if (!eval->session->is_unrestricted &&
        (!eval_value(eval, item, &definition) || !cmd_search_permits(eval, definition, USER_READ)))
        return;
    eval_delete(eval, key, item);
    eval_ok(eval);
}

static void drop(struct eval *eval)
{
    struct buf key = {0};
    struct item item = search_open_definition(eval, eval->args[1], &key);
    if (!item.exists) {
        eval_error(eval,
                   cmd_search_drop_is_kvctl(eval->session) ? KVCTL_TEXT : SEARCH_UNKNOWN_DROP_TEXT);
    } else if (keeps_documents(eval)) {
        drop_definition(eval, buf_slice(&key), &item);
    } else if (eval->shard->ownership != NULL) {
        ownership_distribute(eval);
    } else {
        write_set_promote(eval);
    }
    buf_close(&key);
}

void cmd_ft_dropindex(struct eval *eval)
{
    if (eval->write_set != NULL) {
        const uint64_t begin = eval->out->size;
        task_run(eval, drop_with_documents);
        if (eval->out->size == begin || eval->out->data[begin] == RESP_ERROR)
            eval_job_of(eval)->dropped_key = (struct slice){0};
    } else if (eval->count > 3 ||
               (!keeps_documents(eval) && !slice_equal_fold(eval->args[2], "dd"))) {
        eval_syntax_error(eval);
    } else if (!eval_job_resume(eval)) {
        drop(eval);
    }
}
