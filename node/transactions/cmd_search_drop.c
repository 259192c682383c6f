#include "node/transactions/cmd_search_drop.h"

#include "node/commands/data/cmd_search.h"
#include "node/search/search.h"
#include "node/search/words.h"
#include "node/session/user.h"
#include "node/shard/eval_reserved.h"
#include "node/shard/ownership_guard.h"
#include "node/shard/shard.h"
#include "node/transactions/eval_job.h"

static bool may_delete(const struct user *user, uint32_t database, struct slice prefix)
{
    for (uint32_t i = 0; user != NULL && i < user->selector_count; i++) {
        if (user_has_database(&user->selectors[i], database) &&
            user_has_prefix(&user->selectors[i], prefix, USER_WRITE))
            return true;
    }
    return false;
}

static void lock_definition(struct eval *part)
{
    struct search search;
    struct schema schema;
    if (!search_open(&search, part, part->selected, part->args[1]) ||
        !schema_parse(&search.context, search.definition, &schema, search.error))
        task_fail(part, search.error);
    for (uint32_t i = 0; i < schema.prefix_count; i++) {
        if (!may_delete(part->session->user, part->selected, schema.prefixes[i]))
            task_fail(part,
                      "NOPERM DD needs write permission for all keys with the prefixes of the "
                      "index: nothing was changed");
    }
    /* If it is in flight, the part runs again. */
    if (!eval_peek(part, search.key).exists) task_fail(part, "ERR no such index");
    eval_job_of(part)->dropped_key = words_keep(
        &(struct document_context){.arena = &part->write_set->arena}, search.key);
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
        eval_delete(eval, buf_slice(&key), &item);
        eval_ok(eval);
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
