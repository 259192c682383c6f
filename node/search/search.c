#include "node/search/search.h"

#include <math.h>

#include "node/acl/users.h"
#include "node/engine/jobs/task_scope.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/session/user.h"
#include "node/types/collection.h"

#define DELETE_UNITS 8u

static uint32_t including(uint32_t count, uint32_t field)
{
    return field < count ? count : field + 1;
}

static uint32_t field_count_of(const struct search_query *query, uint32_t count)
{
    for (uint32_t at = 0; at < query->node_count; at++) {
        if (query->nodes[at].kind < SEARCH_NOT) count = including(count, query->nodes[at].field);
    }
    return query->vector != NULL ? including(count, query->vector_field) : count;
}

/* A column that a document lacks is read from its key, except for a list of tags. */
static uint32_t needed_field_count(const struct search_request *request)
{
    uint32_t count = field_count_of(&request->query, 0);
    if (request->hybrid != NULL) count = field_count_of(&request->hybrid->nearest.query, count);
    for (uint32_t i = 0; i < request->column_count; i++) {
        if (request->columns[i].source == SEARCH_FROM_TAGS)
            count = including(count, request->columns[i].field);
    }
    return count;
}

bool search_parse(struct search *search, const struct slice *args, uint32_t count)
{
    enum search_command command = SEARCH_COMMANDS - 1;
    while (command != SEARCH_FT_SEARCH && !slice_equal_fold(args[0], search_command_names[command]))
        command--;
    if (search->rules.dialect == 0) search->rules = search_rules_of(search->eval->shard);
    if (!search_request_parse(&search->context, search->definition, search->rules, command,
                              args + 2, count - 2, &search->request, search->error))
        return false;
    search->field_count = needed_field_count(&search->request);
    return true;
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
    const struct read_snapshot *snapshot = search->eval->shard->snapshot;
    return (struct visibility){
        .has_foreign_keys = (snapshot != NULL && snapshot->has_foreign_keys) ||
                            ownership_has_foreign_keys(search->eval->shard, search->eval->database),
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
    if (!search_has_expired_fields(eval, document)) return true;

    const struct task_scope scope = task_scope_begin(eval);
    const bool has_fields = collection_count(collection_open(eval, key, KEY_HASH)) > 0;
    task_scope_end(eval, &scope);
    return has_fields;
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
    return !search_has_ttl(document) || is_alive(eval, document);
}

static bool is_visible_to(const void *search, const struct search_document *document)
{
    return is_visible(search, visibility_of(search), document);
}

/* ---- selection ------------------------------------------------------------------------------- */

void search_count(struct search *search, uint64_t *statistics)
{
    struct search_match match;
    search_match_open(&match, search->eval, &search->index->contents, &search->request.query,
                      search->position);
    search_match_count(&match, statistics);
}

bool search_has_changed(struct search *search, uint64_t revision, struct moment time)
{
    const struct indexer_index *index = search->index;
    const struct search_history *history = &index->contents.history;
    struct search_match match;
    search->has_floor = true;
    search->floor_time = time;
    if (revision < search_first_revision(search, index) || revision < index->skipped_revision ||
        revision < history->dropped_revision)
        return true;

    const uint64_t begin = search_history_seek(history, revision);
    if (begin >= search->position) return false;
    search_hold(search, begin);
    search_match_open(&match, search->eval, &index->contents, &search->request.query, begin);
    if (search_match_has_changed(&match, search->position)) return true;
    if (search->request.hybrid == NULL) return false;
    search_match_open(&match, search->eval, &index->contents,
                      &search->request.hybrid->nearest.query, begin);
    return search_match_has_changed(&match, search->position);
}

static bool has_expired_since_floor(const struct search *search,
                                    const struct search_document *document)
{
    return search->has_floor && (search_has_expired_fields(search->eval, document) ||
                                 moment_passed(search->eval->gone, document->expiry_ms) !=
                                     moment_passed(search->floor_time, document->expiry_ms));
}

void search_select(struct search *search, const uint64_t *statistics, struct search_rows *rows)
{
    const struct search_request *request = rows->request;
    const struct search_query *query = &request->query;
    const struct visibility visibility = visibility_of(search);
    struct search_match match;
    search_match_open(&match, search->eval, &search->index->contents, query, search->position);
    if (request->needs_scores && statistics == NULL) {
        const uint64_t size = search_statistics_count(query) * sizeof *statistics;
        uint64_t *own = memset(task_alloc(search->eval, size), 0, size);
        search_match_count(&match, own);
        statistics = own;
    }
    if (request->needs_scores) search_match_use_statistics(&match, statistics);
    match.is_visible = is_visible_to;
    match.owner = search;
    match.is_all_visible = !visibility.has_foreign_keys && !visibility.is_restricted;
    match.score_min = search_rows_score_min(rows);
    search_match_begin(&match);
    bool passes = false;
    for (const struct search_document *document;
         (document = search_match_next(&match, &passes)) != NULL;) {
        double distance = match.distance;
        /* The expiry of a field must be logged also if the document fails because of it. */
        if (!passes && !search_has_expired_fields(search->eval, document)) continue;
        search->has_expired_match |= has_expired_since_floor(search, document);
        if (!is_visible(search, visibility, document) || !passes) continue;
        if (query->vector != NULL) {
            distance = search_match_distance(&match, document, query->vector_field, query->vector);
            if (isnan(distance) || !search_rows_may_be_near(rows, distance)) continue;
        }
        struct search_row row = {.key = search_document_key(document),
                                 .score = match.score,
                                 .distance = distance,
                                 .document = document};
        search_load_match(search, rows, &row);
        match.score_min = search_rows_score_min(rows);
    }
    rows->total += match.counted_count;
}

void search_delete_documents(struct search *search)
{
    struct eval *eval = search->eval;
    const struct search_index *contents = &search->index->contents;
    const uint32_t slot_count = contents->slot_count;
    CHECK(eval->write_set != NULL);
    for (uint32_t slot = 0; slot < slot_count; slot++) {
        task_work(eval, DELETE_UNITS);
        if (contents->slots[slot].document == NULL) continue;
        const struct slice key = search_key_of(contents->slots[slot].entry);
        if (ownership_is_foreign(eval->shard, eval->database, key)) continue;
        const struct item item = eval_peek(eval, key);
        if (item.exists) eval_delete(eval, key, &item);
        if (eval->overflows) task_abort(eval);
    }
}
