#include "node/transactions/cmd_search_drop.h"

#include "node/commands/data/cmd_search.h"
#include "node/engine/eval_reserved.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership_guard.h"
#include "node/search/search.h"
#include "node/search/words.h"
#include "node/server/session/user.h"
#include "node/transactions/eval_job.h"

static void lock_definition(struct eval *part)
{
    struct search search;
    if (!search_open(&search, part, part->selected, part->args[1])) task_fail(part, search.error);
    if (!cmd_search_permits(part, search.definition, USER_WRITE)) task_abort(part);
    /* If it is in flight, the part runs again. */
    if (!eval_peek(part, search.key).exists) task_fail(part, "ERR no such index");
    eval_job_of(part)->dropped_key = arena_copy(&part->write_set->arena, search.key);
}

void cmd_search_drop_definition(struct eval *part)
{
    eval_job_of(part)->dropped_key = (struct slice){0};
    task_run(part, lock_definition);
}

static void drop_with_documents(struct eval *part)
{
    lock_definition(part);
    cmd_search_shard_delete(part);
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
    struct item item = {0};
    /* Earlier definitions are applied, but a flush may be in flight. */
    eval->is_applied = false;
    if (eval->args[1].size <= SCHEMA_NAME_SIZE_MAX)
        item = eval_reserved_find(eval, schema_key(&key, eval->selected, eval->args[1]));
    if (!item.exists) {
        eval_errorf(eval, "ERR %.*s: no such index", ARGUMENTS_SHOW(eval->args[1]));
    } else if (eval->count == 2) {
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
    } else if (eval->count > 3 || (eval->count == 3 && !slice_equal_fold(eval->args[2], "dd"))) {
        eval_syntax_error(eval);
    } else if (!eval_job_resume(eval)) {
        drop(eval);
    }
}
