/* search_export_load.c - loads the rows of an export in the shard that owns their keys. See search_export.h. */
#include "node/engine/jobs/task_scope.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/search/search_export.h"
#include "node/search/search_keys.h"
#include "node/session/user.h"
#include "node/types/collection.h"

struct search_export_walk search_export_walk(struct search *search, struct slice request)
{
    struct search_export_walk walk = {.search = search};
    if (!search->request.is_export || !search_batch_read_request(request, &walk.request))
        task_fail(search->eval, SEARCH_ROWS_MALFORMED_TEXT);
    walk.reader = pair_list_open(walk.request.keys, task_buf(search->eval));
    walk.next_number = walk.request.first_number / PAIR_LIST_BLOCK_COUNT * PAIR_LIST_BLOCK_COUNT;
    return walk;
}

bool search_export_next(struct search_export_walk *walk)
{
    struct eval *eval = walk->search->eval;
    while (pair_list_next(&walk->reader)) {
        const struct slice key = walk->reader.pair.name;
        task_work(eval, 2 + key.size / 256);
        if (walk->next_number++ < walk->request.first_number ||
            ownership_is_foreign(eval->shard, eval->database, key))
            continue;
        walk->row = search_keys_row(walk->search, walk->reader.pair);
        return true;
    }
    if (walk->reader.bytes.bad) task_fail(eval, SEARCH_ROWS_MALFORMED_TEXT);
    return false;
}

/* ---- one key --------------------------------------------------------------------------------- */

/* The user could read the key when it was selected, so to omit it would hide that the result is incomplete. */
static void require_permission(const struct search *search, struct slice key)
{
    struct eval *eval = search->eval;
    const struct user *user = eval->session->user;
    uint64_t steps = 0;
    if (user != NULL && user->is_unrestricted) return;
    if (!user_reads_key(user, search->place, eval->selected, key, &steps))
        task_fail(eval, "NOPERM the permissions of this user have changed: run FT.AGGREGATE again");
    task_work(eval, steps / WORK_STEPS_PER_UNIT);
}

static struct item peek(struct eval *eval, struct slice key)
{
    if (!eval_key_fits(eval, key)) task_abort(eval);
    const struct item item = eval_peek(eval, key);
    if (eval->waits) task_abort(eval);
    return item;
}

/* False if @key is gone, or has another type. */
static bool is_document(const struct search *search, struct slice key)
{
    struct eval *eval = search->eval;
    const struct item item = peek(eval, key);
    struct metadata metadata;
    if (!item.exists || item.type != search->request.schema.type) return false;
    /* A hash with expiring fields is stored as subkeys, so its metadata is in memory. */
    if (item.type != KEY_HASH || !item.has_value || item.is_packed ||
        !metadata_decode(item.value, &metadata) || (metadata.dues[0] | metadata.dues[1]) == 0)
        return true;
    return collection_count(collection_open(eval, key, KEY_HASH)) > 0;
}

/* The document spares the columns in the index a read from the disk. NULL if the index has another version. */
static const struct search_document *find_document(const struct search *search, struct slice key)
{
    const struct item item = peek(search->eval, key);
    CHECK(search->index != NULL); /* Only its hold keeps the document alive. */
    const struct search_document *document = search_index_find(&search->index->contents, key);
    return document != NULL && item.flight == 0 && document->revision == item.revision ? document
                                                                                       : NULL;
}

static bool reads_index(const struct search_request *request)
{
    for (uint32_t i = 0; i < request->column_count; i++) {
        if (request->columns[i].is_in_index) return true;
    }
    return false;
}

/* Appends nothing if the key has no row any more. */
static void put_row(struct search_export_walk *walk, bool is_current, struct buf *out)
{
    struct search *search = walk->search;
    const struct search_rows rows = {.eval = search->eval, .request = &search->request};
    require_permission(search, walk->row.key);
    if (is_current && !is_document(search, walk->row.key)) return;
    if (!is_current && reads_index(&search->request))
        walk->row.document = find_document(search, walk->row.key);

    search_load_row(search, &walk->row);
    const struct aggregate_row inputs = search_load_inputs(&rows, &walk->row);
    if (aggregate_run_row(search->eval, search->request.aggregate, inputs.cells, is_current))
        search_reply_put_row(&rows, &inputs, out, walk->request.protocol);
}

/* ---- a request ------------------------------------------------------------------------------- */

static void load(struct search *search, struct slice request, bool is_current, struct buf *out)
{
    struct eval *eval = search->eval;
    struct search_export_walk walk = search_export_walk(search, request);
    const uint64_t own_size = search_batch_size(eval->shard);
    const uint64_t end_size = out->size +
                              (own_size < walk.request.size_max ? own_size : walk.request.size_max);
    while (out->size <= end_size && search_export_next(&walk)) {
        const uint64_t begin = search_batch_begin_row(walk.next_number - 1, out);
        const struct task_scope scope = task_scope_begin(eval);
        put_row(&walk, is_current, out);
        task_scope_end(eval, &scope);
        search_batch_end_row(begin, out);
    }
}

void search_export_load(struct search *search, struct slice request, struct buf *out)
{
    load(search, request, false, out);
}

void search_export_load_current(struct search *search, struct slice plan, const struct slice *args,
                                uint32_t count, struct buf *out)
{
    struct reader reader = reader_of(plan);
    search->definition = reader_sized(&reader);
    search->rules = search_rules_take(&search->definition);
    if (!search_parse(search, args, count)) task_fail(search->eval, search->error);
    search_export_choose(&search->request);
    load(search, slice_of(reader.at, (uint64_t)(reader.end - reader.at)), true, out);
}
