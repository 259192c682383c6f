#include "node/search/search_open.h"

#include <stdio.h>

#include "node/engine/eval_reserved.h"
#include "node/engine/jobs/job_snapshot.h"
#include "node/engine/shard.h"
#include "node/search/search_alias.h"
#include "node/types/json_key.h"

void search_init(struct search *search, struct eval *eval)
{
    *search = (struct search){
        .eval = eval, .context = json_key_context(eval), .scratch = task_buf(eval)};
}

/* Redis omits ERR, but the name must not pass for the code of an error. */
void search_describe_missing(struct slice name, char error[ARGUMENTS_ERROR_SIZE])
{
    (void)arguments_fail(error, "%.*s: no such index", ARGUMENTS_SHOW(name)); /* Always false. */
}

/* Restarts a transaction if the reserved @key has changed since its snapshot. */
static struct slice observe(const struct eval *eval, struct slice key)
{
    if (eval->shard->snapshot != NULL) (void)job_snapshot_find(eval->shard, RESERVED_SPACE, key);
    return key;
}

static const struct indexer_index *find(const struct search *search, uint8_t database,
                                        struct slice name)
{
    struct eval *eval = search->eval;
    if (name.size > SCHEMA_NAME_SIZE_MAX) return NULL;
    const struct indexer_index *index = indexer_find(
        eval->core, observe(eval, schema_key(search->scratch, database, name)));
    if (index != NULL) return index;

    index = search_alias_target(eval,
                                observe(eval, search_alias_key(search->scratch, database, name)));
    if (index != NULL) (void)observe(eval, index->key);
    return index;
}

bool search_open(struct search *search, struct eval *eval, uint8_t database, struct slice name)
{
    search_init(search, eval);
    struct buf *copy = task_buf(eval);
    const struct indexer_index *index = find(search, database, name);
    search->scratch->size = 0;
    if (index != NULL) {
        /* Unlike task_copy(), this cannot pause. */
        buf_append(copy, index->key.data, index->key.size);
        buf_append(copy, index->definition.data, index->definition.size);
        search->key = slice_of(copy->data, index->key.size);
        search->definition = slice_of(copy->data + index->key.size, index->definition.size);
    } else if (indexer_lacks_definitions(eval->core)) {
        search_require_leader(eval);
        (void)snprintf(search->error, sizeof search->error, SEARCH_UNREADABLE_TEXT);
    } else {
        search_describe_missing(name, search->error);
    }
    return index != NULL;
}

bool search_open_for_info(struct search *search, struct eval *eval, uint8_t database,
                          struct slice name)
{
    if (search_open(search, eval, database, name)) return true;
    if (!indexer_lacks_definitions(eval->core))
        (void)snprintf(search->error, sizeof search->error, SEARCH_UNKNOWN_TEXT);
    return false;
}

struct item search_open_definition(struct eval *eval, struct slice name, struct buf *key)
{
    /* Earlier definitions are applied, but a flush may be in flight. */
    eval->is_applied = false;
    if (name.size > SCHEMA_NAME_SIZE_MAX) return (struct item){0};
    const struct item item = eval_reserved_find(eval, schema_key(key, eval->selected, name));
    if (item.exists) return item;

    const struct indexer_index *index = search_alias_target(
        eval, search_alias_key(key, eval->selected, name));
    if (index == NULL) return item;
    return eval_reserved_find(eval, schema_key(key, eval->selected, schema_key_name(index->key)));
}
