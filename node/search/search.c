#include "node/search/search.h"

#include <math.h>

#include "node/engine/databases.h"
#include "node/engine/jobs/task_run.h"
#include "node/engine/jobs/write_set.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/server/acl/users.h"
#include "node/server/session/user.h"
#include "node/types/collection.h"
#include "node/types/json_key.h"
#include "node/engine/jobs/job_snapshot.h"
#include "node/engine/locks/lock_manager.h"
#include "storage/store_past.h"

#define DELETE_UNITS 8u

bool search_open(struct search *search, struct eval *eval, uint8_t database, struct slice name)
{
    *search = (struct search){
        .eval = eval, .context = json_key_context(eval), .scratch = task_buf(eval)};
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
    if (indexer_lacks_definitions(eval->core))
        return arguments_fail(search->error, "the definition of a search index cannot be read on "
                                             "this node: see its log and kvctl doctor");
    return arguments_fail(search->error, "%.*s: no such index", ARGUMENTS_SHOW(name));
}

bool search_parse(struct search *search, const struct slice *args, uint32_t count)
{
    return search_request_parse(&search->context, search->definition,
                                slice_equal_fold(args[0], "ft.aggregate"), args + 2, count - 2,
                                &search->request, search->error);
}

/* ---- access ---------------------------------------------------------------------------------- */

/* NULL if the search runs within one iteration. */
static struct job *job_of(const struct eval *eval)
{
    return eval->write_set != NULL ? eval->write_set->job->job : eval->job;
}

static _Noreturn void restart(struct eval *eval)
{
    if (job_reads_snapshot(job_of(eval))) job_abort(job_of(eval));
    eval->waits = true;
    task_exit(eval, TASK_WAITS);
}

static struct indexer_index *find_again(const struct search *search)
{
    struct eval *eval = search->eval;
    if (job_of(eval) == NULL) indexer_catch_up(eval->core);
    struct indexer_index *index = indexer_find(eval->core, search->key);
    if (index != NULL && slice_equal(index->definition, search->definition)) return index;
    eval->core->more = true;
    restart(eval);
}

static struct indexer_index *find_running(const struct search *search)
{
    struct indexer_index *index = find_again(search);
    if ((index->is_building || index->stall != INDEXER_RUNNING) && search->eval->is_local &&
        !shard_ready(search->eval->shard)) {
        search->eval->session->head.task.needs_leader = search->eval->core->more = true;
        restart(search->eval);
    }
    if (index->stall == INDEXER_NO_MEMORY)
        task_fail(search->eval,
                  "OOM the search index does not fit in memory: delete keys, drop an "
                  "index without DD, or raise memory-limit. FT.INFO names the last key");
    if (index->stall == INDEXER_UNREADABLE)
        task_fail_broken(search->eval, "ERR the search index is incomplete until a corrupt value "
                                       "on the leader is repaired: see kvctl doctor");
    return index;
}

/* A search that has no job yet restarts as one. */
static void await_indexer(struct eval *eval)
{
    indexer_note_waiter(eval->core);
    if (eval->write_set != NULL) {
        write_set_pause(eval, true);
    } else if (eval->job != NULL) {
        job_pause(eval->job, true);
    } else {
        task_work(eval, eval->task->units >= 0 ? (uint64_t)eval->task->units + 1 : 0);
    }
}

void search_await_build(struct search *search)
{
    struct eval *eval = search->eval;
    search_release(search);
    while (find_running(search)->is_building) {
        indexer_note_waiter(eval->core);
        /* A shard has only a few jobs, and a build may take minutes. */
        if (eval->write_set == NULL || eval->shard->snapshot != NULL) restart(eval);
        await_indexer(eval);
    }
}

static void lock_database(struct eval *eval)
{
    if (eval->write_set != NULL) {
        write_set_lock_database(eval);
        if (eval->write_set->is_stale) task_exit(eval, TASK_WAITS);
    } else if (eval->job != NULL) {
        while (!job_lock_database(eval->job, eval->database)) {
            job_exit_if_aborted(eval->job);
            job_pause(eval->job, true);
        }
        job_await_applied(eval->job);
        /* A SWAPDB that was in flight when the job began is no conflict, but the index now covers other keys. */
        if (eval->database != databases_stored(eval->shard, eval->selected)) job_abort(eval->job);
        job_observe_all(eval->job, eval->database);
        job_exit_if_aborted(eval->job);
    }
}

/* A prepared or partly applied transaction may have been acknowledged. */
static bool has_locked_keys(const struct read_snapshot *snapshot)
{
    return snapshot->has_intents || snapshot->has_wide_locks;
}

static void open_snapshot(const struct search *search)
{
    struct eval *eval = search->eval;
    job_snapshot_await(eval->job);
    job_snapshot_attach(eval->job, read_snapshot_open(eval->shard, find_running(search)->scope));
}

/* Pins the index between two documents, once it has passed the snapshot. */
static void pin_for_snapshot(struct search *search)
{
    struct eval *eval = search->eval;
    for (;; await_indexer(eval)) {
        const struct read_snapshot *snapshot = eval->shard->snapshot;
        struct indexer_index *index = find_running(search);
        if (index->is_building || snapshot->revision < index->first_revision ||
            snapshot->loss != READ_SNAPSHOT_KEPT || !read_snapshot_includes(snapshot, index->scope))
            restart(eval);
        indexer_advance(eval->core, index);
        if (index->passed_revision < snapshot->revision) continue;
        job_pin(job_of(eval), search->index = index);
        if (!index->is_being_changed) return;
    }
}

void search_acquire(struct search *search)
{
    struct eval *eval = search->eval;
    search_await_build(search);
    if (job_reads_snapshot(job_of(eval))) {
        if (eval->shard->snapshot == NULL) open_snapshot(search);
        if (has_locked_keys(eval->shard->snapshot)) restart(eval);
        pin_for_snapshot(search);
    } else {
        lock_database(eval);
        while (!indexer_is_current(search->index = find_running(search))) await_indexer(eval);
        if (job_of(eval) != NULL) job_pin(job_of(eval), search->index);
    }
    search_start_timer(search);
}

void search_start_timer(const struct search *search)
{
    const uint64_t timeout_ms = search->request.timeout_ms;
    task_set_timeout(search->eval, timeout_ms != SEARCH_DEFAULT_TIMEOUT
                                       ? timeout_ms
                                       : search->eval->shard->config->search_timeout_ms);
}

void search_release(struct search *search)
{
    if (job_of(search->eval) != NULL) job_pin(job_of(search->eval), NULL);
    search->index = NULL;
}

void search_await_writes(struct search *search)
{
    const uint64_t revision = store_newest_revision(search->eval->shard->store);
    const struct indexer_index *index = find_again(search);
    while (!indexer_is_current(index) &&
           indexer_is_held_before(search->eval->core, index, revision)) {
        await_indexer(search->eval);
        index = find_again(search);
    }
    const uint64_t queued_count = index->contents.queued_count;
    while (!indexer_is_current(index) && !index->is_building && index->stall == INDEXER_RUNNING &&
           index->contents.taken_count <= queued_count) {
        await_indexer(search->eval);
        index = find_again(search);
    }
    search->index = index;
}

/* ---- visibility ------------------------------------------------------------------------------ */

/* Which checks a search needs for each key. */
struct visibility {
    bool has_foreign_keys, is_restricted;
};

/* A user may be replaced at any pause. */
static const struct user *user_of(const struct search *search)
{
    if (search->legacy_user.size == 0) return search->eval->session->user;

    /* If the replicated user is missing or unrestricted, the name is that of a local user. */
    const struct user *user = users_find_replicated(search->eval->core->users, search->legacy_user);
    if (user == NULL || user->is_unrestricted)
        task_fail(search->eval,
                  "TRYAGAIN a node of release 0.4 has not sent the permissions of this "
                  "user: retry when all nodes are upgraded");
    return user;
}

static struct visibility visibility_of(const struct search *search)
{
    const struct user *user = user_of(search);
    return (struct visibility){
        .has_foreign_keys = ownership_has_foreign_keys(search->eval->shard, search->eval->database),
        .is_restricted = user == NULL || !user->is_unrestricted};
}

/* As any read, this logs the expiry that it finds, so that no later leader can show the key again. */
static bool is_alive(struct eval *eval, const struct search_document *document)
{
    const struct slice key = search_document_key(document);
    if (moment_passed(eval->gone, document->expiry_ms)) {
        if (eval->is_local) return false; /* It goes by the log's time. */
        task_work(eval, DELETE_UNITS);
        const struct keydir_entry *entry = keydir_find(eval_keys(eval), key);
        if (entry == NULL) return false;
        const struct keydir_info info = keydir_info(entry);
        eval_note_expired(eval, &info);
        return false;
    }
    return !search_has_expired_fields(eval, document) ||
           collection_count(collection_open(eval, key, KEY_HASH)) > 0;
}

static bool is_visible(const struct search *search, struct visibility visibility,
                       const struct search_document *document)
{
    struct eval *eval = search->eval;
    uint64_t steps = 0;
    if (visibility.has_foreign_keys || visibility.is_restricted) {
        const struct slice key = search_document_key(document);
        const bool is_hidden = (visibility.has_foreign_keys &&
                                ownership_is_foreign(eval->shard, eval->database, key)) ||
                               (visibility.is_restricted &&
                                !user_reads_key(user_of(search), search->place, eval->selected, key,
                                                &steps));
        task_work(eval, 1 + steps / WORK_STEPS_PER_UNIT);
        if (is_hidden) return false;
    }
    return (document->expiry_ms | document->field_dues[0] | document->field_dues[1]) == 0 ||
           is_alive(eval, document);
}

/* ---- selection ------------------------------------------------------------------------------- */

void search_count(struct search *search, uint64_t *statistics)
{
    struct search_match match;
    search_match_open(&match, search->eval, &search->index->contents, &search->request.query);
    search_match_count(&match, statistics);
}

void search_select(struct search *search, const uint64_t *statistics, struct search_rows *rows)
{
    const struct search_request *request = &search->request;
    const struct search_query *query = &request->query;
    const struct visibility visibility = visibility_of(search);
    struct search_match match;
    search_match_open(&match, search->eval, &search->index->contents, query);
    if (request->needs_scores && statistics == NULL) {
        const uint64_t size = search_statistics_count(query) * sizeof *statistics;
        uint64_t *own = memset(task_alloc(search->eval, size), 0, size);
        search_match_count(&match, own);
        statistics = own;
    }
    if (request->needs_scores) search_match_use_statistics(&match, statistics);
    search_match_find_candidates(&match);
    if (match.candidates != NULL && search->eval->shard->snapshot != NULL)
        job_pin(job_of(search->eval), NULL);
    /* What cannot end within this slice becomes a job before it begins. */
    if (job_of(search->eval) == NULL &&
        match.candidate_count / 4 > (uint64_t)search->eval->task->units)
        await_indexer(search->eval);
    for (const struct search_document *document; (document = search_match_next(&match)) != NULL;) {
        const bool passes = search_match_test(&match, document);
        double distance = match.distance;
        /* The expiry of a field must be logged also if the document fails because of it. */
        if (!passes && !search_has_expired_fields(search->eval, document)) continue;
        if (!is_visible(search, visibility, document) || !passes) continue;
        if (query->vector != NULL) {
            distance = search_match_distance(&match, document, query->vector_field, query->vector);
            if (isnan(distance) || !search_rows_may_be_near(rows, distance)) continue;
        }
        struct search_row row = {.key = search_document_key(document),
                                 .score = match.score,
                                 .distance = distance,
                                 .document = document};
        if (request->is_sorted && rows->capacity > 0)
            row.sort = search_load_sort_cell(search, &row);
        search_rows_offer(rows, &row);
    }
}

void search_delete_documents(struct search *search)
{
    struct eval *eval = search->eval;
    const struct search_index *contents = &search->index->contents;
    const uint32_t slot_count = contents->slot_count;
    CHECK(eval->write_set != NULL);
    for (uint32_t slot = 0; slot < slot_count; slot++) {
        task_work(eval, DELETE_UNITS);
        const struct slice key = search_key_of(contents->slots[slot].entry);
        if (contents->slots[slot].document == NULL ||
            ownership_is_foreign(eval->shard, eval->database, key))
            continue;
        const struct item item = eval_peek(eval, key);
        if (item.exists) eval_delete(eval, key, &item);
        if (eval->overflows) task_abort(eval);
    }
}
