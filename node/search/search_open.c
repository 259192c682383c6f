/* search_open.c - finds the definition of an index by its name. See search.h. */
#include "node/engine/jobs/job_snapshot.h"
#include "node/engine/shard.h"
#include "node/search/search.h"
#include "node/types/json_key.h"

void search_init(struct search *search, struct eval *eval)
{
    *search = (struct search){
        .eval = eval, .context = json_key_context(eval), .scratch = task_buf(eval)};
}

void search_describe_missing(struct slice name, char error[ARGUMENTS_ERROR_SIZE])
{
    (void)arguments_fail(error, "%.*s: no such index", ARGUMENTS_SHOW(name)); /* Always false. */
}

bool search_open(struct search *search, struct eval *eval, uint8_t database, struct slice name)
{
    search_init(search, eval);
    const struct indexer_index *index = NULL;
    if (name.size <= SCHEMA_NAME_SIZE_MAX) {
        search->key = schema_key(task_buf(eval), database, name);
        index = indexer_find(eval->core, search->key);
        /* This restarts a transaction if the definition has changed since its snapshot. */
        if (eval->shard->snapshot != NULL)
            (void)job_snapshot_find(eval->shard, RESERVED_SPACE, search->key);
    }
    if (index != NULL) {
        search->definition = task_copy(eval, index->definition);
        return true;
    }
    if (indexer_lacks_definitions(eval->core)) {
        search_require_leader(eval);
        return arguments_fail(search->error, "the definition of a search index cannot be read on "
                                             "this node: see its log and kvctl doctor");
    }
    search_describe_missing(name, search->error);
    return false;
}
