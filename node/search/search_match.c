#include "node/search/search_match.h"

#include "node/search/search_match_inner.h"
#include "node/search/search_nearest.h"
#include "storage/base/check.h"

#define PREFETCH_DISTANCE UINT64_C(16)
#define PREFETCH_SIZE 1024u /* Of a document that will be tested. */
#define CACHE_LINE_SIZE 64u
#define MEMCMP_LOAD_SIZE 32u /* Even of a shorter key. */
#define ZEROS_STEP_SIZE (64u * KIB)

void *search_match_zeros(struct search_match *match, uint64_t size)
{
    uint8_t *memory = task_alloc(match->eval, size);
    for (uint64_t at = 0; at < size; at += ZEROS_STEP_SIZE) {
        const uint64_t step = size - at < ZEROS_STEP_SIZE ? size - at : ZEROS_STEP_SIZE;
        memset(memory + at, 0, step);
        charge(match, step / CACHE_LINE_SIZE);
    }
    return memory;
}

void search_match_open(struct search_match *match, struct eval *eval,
                       const struct search_index *index, const struct search_query *query,
                       uint64_t position)
{
    CHECK(position >= search_history_begin(&index->history));
    if (index->is_changing) CHECK(position <= index->changing_position);
    *match = (struct search_match){.eval = eval,
                                   .index = index,
                                   .query = query,
                                   .position = position,
                                   .bindings = task_buf(eval),
                                   .scratch = task_buf(eval),
                                   .followed_position = position,
                                   .changed_slots = task_buf(eval),
                                   .replaced = task_buf(eval),
                                   .deferred = task_buf(eval)};
    match->steps = search_match_zeros(match, query->node_count * sizeof *match->steps);
    for (uint32_t at = 0; at < query->node_count; at++) {
        if (query->nodes[at].kind < SEARCH_ALL) search_match_open_leaf(match, at);
        match->needs_positions |= search_has_proximity(&query->nodes[at]);
    }
    for (uint32_t at = 0; match->needs_positions && at < query->node_count; at++) {
        if (search_is_text(match, &query->nodes[at])) search_match_bind(match, at);
    }
}

/* ---- changes --------------------------------------------------------------------------------- */

void search_match_follow(struct search_match *match)
{
    const struct search_history *history = &match->index->history;
    struct buf *slots = match->changed_slots;
    CHECK(match->position >= search_history_begin(history));
    for (; match->followed_position < history->end; match->followed_position++) {
        const struct search_change *change = search_history_at(history, match->followed_position);
        match->steps_done += 2;
        if ((change->removed == NULL && change->added == NULL) ||
            search_match_is_changed(match, change->slot))
            continue;

        if (change->slot / 8 >= slots->size) {
            const uint64_t size = change->slot / 8 + 1 - slots->size;
            memset(buf_extend(slots, size), 0, size);
        }
        slots->data[change->slot / 8] |= (uint8_t)(1u << change->slot % 8);
        const struct search_candidate old = {.document = change->removed};
        if (old.document != NULL && change->slot >= match->next_slot)
            buf_append(match->replaced, &old, sizeof old);
    }
}

/* A document with an expired field may have passed before that expired. */
static bool may_have_passed(struct search_match *match, const struct search_document *document)
{
    const struct search_query *query = match->query;
    if (document == NULL) return false;
    charge(match, STEPS_PER_DOCUMENT);
    if (query->vector != NULL && !search_value_of(document, query->vector_field)->is_present)
        return false;
    return search_has_expired_fields(match->eval, document) || search_match_test(match, document);
}

bool search_match_has_changed(struct search_match *match, uint64_t end)
{
    for (uint64_t position = match->position; position < end; position++) {
        const struct search_change change = *search_history_at(&match->index->history, position);
        /* A backfill leaves the key as it is. */
        if (change.removed != NULL && change.added != NULL &&
            change.removed->revision == change.added->revision)
            continue;
        if (may_have_passed(match, change.removed)) return true;
        if (may_have_passed(match, change.added)) return true;
    }
    return false;
}

/* ---- candidates ------------------------------------------------------------------------------ */

static void set_batch(struct search_match *match, const struct buf *candidates)
{
    match->candidates = (const void *)candidates->data;
    match->candidate_count = candidates->size / sizeof *match->candidates;
    match->test = SEARCH_TEST_ALL;
}

void search_match_begin(struct search_match *match)
{
    struct buf *nearest = task_buf(match->eval);
    if (search_nearest_collect(match, search_match_estimate(match), nearest)) {
        set_batch(match, nearest);
    } else {
        match->window = search_match_create_window(match, search_match_plan(match));
    }
}

/* False at the end. The replaced documents come last, since each window can add some. */
static NOINLINE bool next_batch(struct search_match *match)
{
    match->next = match->candidate_count = 0;
    if (match->window != NULL && search_match_next_window(match)) return true;
    if (match->next_slot == UINT32_MAX) return false;

    if (match->window != NULL) search_match_follow(match);
    match->window = NULL;
    match->next_slot = UINT32_MAX;
    set_batch(match, match->replaced);
    return true;
}

static const struct search_document *candidate_at(const struct search_match *match, uint64_t at)
{
    return at < match->candidate_count ? match->candidates[at].document : NULL;
}

double search_match_distance(struct search_match *match, const struct search_document *document,
                             uint32_t field, const float *vector)
{
    const struct vector_format *format = &match->index->schema.fields[field].vector;
    if (!search_has_value(match->eval, document, field)) return NAN;
    const struct slice data = search_data_of(document, &document->values[field]);
    double least = NAN;
    for (uint64_t at = 0; at < data.size; at += vector_stored_size(format->dimensions)) {
        const struct stored_vector *stored = (const void *)(data.data + at);
        /* The next document probably has its vector at the same offset. */
        const uintptr_t next = (uintptr_t)candidate_at(match, match->next) + stored->offset;
        charge(match, format->dimensions / 8);
        least = fmin(least, vector_distance(format, vector, stored->elements, next));
    }
    return least;
}

/* The candidates of a large index are scattered over memory, so this prefetches their heads, and then the rest that is
 * needed. It is inlined, because gcc would remove the calls of a function that does nothing else. */
static inline __attribute__((always_inline)) void prefetch(const struct search_match *match)
{
    const uint64_t far = match->next + 2 * PREFETCH_DISTANCE;
    for (uint64_t at = match->next > 0 ? far : 0; at <= far && at < match->candidate_count; at++) {
        __builtin_prefetch(match->candidates[at].document);
        __builtin_prefetch(match->candidates[at].document->values + 1);
    }
    const struct search_document *near = candidate_at(match, match->next + PREFETCH_DISTANCE / 2);
    if (near == NULL) return;
    /* KNN needs few of the keys. */
    if (match->query->vector == NULL) {
        const uint8_t *key = search_document_key(near).data;
        __builtin_prefetch(key);
        __builtin_prefetch((const void *)((uintptr_t)key + MEMCMP_LOAD_SIZE - 1));
    }
    const uint8_t *rest = (const uint8_t *)near + search_data_end(near);
    const uint64_t size = near->occurrence_count * sizeof(uint32_t);
    if (match->query->scorer == SEARCH_TFIDF) __builtin_prefetch(rest);
    if (match->test == SEARCH_TEST_NONE) return;
    for (uint64_t at = 0; at <= size && at < PREFETCH_SIZE; at += CACHE_LINE_SIZE)
        __builtin_prefetch(rest + at);
}

/* For a candidate that a window has scored. The spread takes a pass over the document, but can only lower the score. */
static bool complete_test(struct search_match *match, struct search_candidate candidate)
{
    if (match->test == SEARCH_TEST_DEFERRED &&
        !search_match_test_deferred(match, candidate.document))
        return false;
    match->score = search_match_score(match, candidate.document, candidate.sum);
    if (match->score == 0 || !search_match_uses_spread(match)) return true;
    if (match->score >= match->score_min) return search_match_test(match, candidate.document);
    match->score = 0;
    return true;
}

const struct search_document *search_match_next(struct search_match *match, bool *passes)
{
    while (match->next == match->candidate_count) {
        if (!next_batch(match)) return NULL;
    }
    prefetch(match);
    const struct search_candidate candidate = match->candidates[match->next++];
    const struct search_document *document = candidate.document;
    charge(match, STEPS_PER_DOCUMENT);
    match->distance = NAN;

    /* Postings know nothing of the expiry of fields. */
    *passes = match->test == SEARCH_TEST_ALL || search_has_expired_fields(match->eval, document)
                  ? search_match_test(match, document)
                  : complete_test(match, candidate);
    return document;
}
