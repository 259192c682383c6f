#include "node/search/search_match.h"

#include <math.h>
#include <stdlib.h>

#include "node/engine/shard.h"
#include "node/search/search_match_inner.h"
#include "node/search/stop_words.h"
#include "node/search/words.h"
#include "node/search/search_nearest.h"

#define STEPS_PER_DOCUMENT 24u
#define PREFETCH_DISTANCE UINT64_C(8)

/* ---- planning -------------------------------------------------------------------------------- */

static uint64_t estimate_of(const struct search_match *match, uint32_t at)
{
    const struct search_node *nodes = match->query->nodes;
    if (nodes[at].kind == SEARCH_KEYS) return nodes[at].term_count;
    if (nodes[at].kind < SEARCH_AND) return ALL;
    const uint64_t right = match->steps[at - 1].estimate;
    const uint64_t left = match->steps[nodes[at - 1].first - 1].estimate;
    if (nodes[at].kind == SEARCH_AND) return left < right ? left : right;
    return left == ALL || right == ALL ? ALL : left + right;
}

void search_match_open(struct search_match *match, struct eval *eval,
                       const struct search_index *index, const struct search_query *query)
{
    const struct read_snapshot *snapshot = eval->shard->snapshot;
    *match = (struct search_match){.eval = eval,
                                   .index = index,
                                   .query = query,
                                   .revision = snapshot != NULL ? snapshot->revision : UINT64_MAX};
    match->scratch = task_buf(eval);
    match->steps = task_alloc(eval, query->node_count * sizeof *match->steps);
    match->outcomes = task_alloc(eval, query->node_count * sizeof *match->outcomes);
    for (uint32_t at = 0; at < query->node_count; at++) {
        match->steps[at] = (struct search_step){0};
        if (query->nodes[at].kind < SEARCH_ALL) {
            search_match_bind(match, at);
        } else {
            match->steps[at].estimate = estimate_of(match, at);
        }
    }
}

/* ---- candidates ------------------------------------------------------------------------------ */

struct collector {
    struct search_match *match;
    struct buf *documents;
    uint64_t *seen; /* A bit for each slot; NULL: there is only one term. */
};

static inline void collect_document(const struct collector *collector,
                                    const struct search_document *document)
{
    if (collector->seen != NULL) {
        const uint32_t slot = document->entry->slot;
        if ((collector->seen[slot / 64] >> slot % 64 & 1) != 0) return;
        collector->seen[slot / 64] |= UINT64_C(1) << slot % 64;
    }
    buf_append(collector->documents, &document, sizeof(void *));
}

static void collect(const struct collector *collector, const struct search_term *term)
{
    for (uint32_t i = 0, ahead = 0; i < term->count; i++) {
        for (; ahead < term->count && ahead < i + 2 * PREFETCH_DISTANCE; ahead++)
            __builtin_prefetch(&term->postings[ahead]->offset);
        if (i % 64 == 63) task_work(collector->match->eval, 16);
        collect_document(collector, search_document_of(term->postings[i]));
    }
}

static void collect_keys(const struct collector *collector, const struct search_node *node)
{
    const struct search_index *index = collector->match->index;
    for (uint32_t i = 0; i < node->term_count; i++) {
        task_work(collector->match->eval, 1 + node->terms[i].size / KIB);
        const struct search_document *document = search_index_find(index, node->terms[i]);
        if (document != NULL) collect_document(collector, document);
    }
}

static void collect_leaf(const struct collector *collector, uint32_t at)
{
    const struct search_node *node = &collector->match->query->nodes[at];
    const struct search_step *step = &collector->match->steps[at];
    for (uint32_t i = 0; i < step->term_count; i++) {
        const bool is_rarest = step->terms[i].term->count == step->estimate;
        charge(collector->match, STEPS_PER_DOCUMENT);
        if (node->kind != SEARCH_PHRASE || is_rarest) collect(collector, step->terms[i].term);
        if (node->kind == SEARCH_PHRASE && is_rarest) return;
    }
    if (node->kind == SEARCH_KEYS) collect_keys(collector, node);
    if (!search_is_range(node->kind)) return;
    struct search_walk walk = {0};
    for (const struct search_term *term; (term = search_match_walk(collector->match, node, &walk));)
        collect(collector, term);
}

/* Marks the leaves that give the candidates. True if a document may come from several terms. */
static bool choose_sources(const struct search_match *match)
{
    const struct search_node *nodes = match->query->nodes;
    struct search_step *steps = match->steps;
    bool may_repeat = false;
    steps[match->query->node_count - 1].is_source = true;
    for (uint32_t at = match->query->node_count; at-- > 0;) {
        const enum search_node_kind kind = nodes[at].kind;
        if (!steps[at].is_source) continue;
        may_repeat |= kind == SEARCH_OR || kind == SEARCH_KEYS || search_is_range(kind) ||
                      (kind != SEARCH_PHRASE && steps[at].term_count > 1);
        if (kind < SEARCH_AND) continue;
        struct search_step *left = &steps[nodes[at - 1].first - 1];
        struct search_step *right = &steps[at - 1];
        left->is_source = kind == SEARCH_OR || left->estimate <= right->estimate;
        right->is_source = kind == SEARCH_OR || !left->is_source;
    }
    return may_repeat;
}

static void collect_sources(struct collector *collector)
{
    const struct search_match *match = collector->match;
    if (choose_sources(match)) {
        const uint64_t size = (match->index->slot_count / 64 + 1ull) * sizeof *collector->seen;
        collector->seen = memset(task_alloc(match->eval, size), 0, size);
        task_work(match->eval, size / 4096);
    }
    for (uint32_t at = 0; at < match->query->node_count; at++) {
        if (match->steps[at].is_source) collect_leaf(collector, at);
    }
}

static void collect_all(const struct collector *collector)
{
    const struct search_index *index = collector->match->index;
    const uint32_t count = index->slot_count;
    const struct search_document **documents = (void *)buf_extend(collector->documents,
                                                                  count * sizeof(void *));
    for (uint32_t slot = 0; slot < count; slot++) {
        if (slot % 1024 == 1023) task_work(collector->match->eval, 8);
        documents[slot] = index->slots[slot].document;
    }
}

static void collect_replaced(const struct collector *collector, uint32_t at)
{
    struct search_match *match = collector->match;
    for (; at < match->index->history.count; at++) {
        const struct search_document *removed =
            search_history_at(&match->index->history, at)->removed;
        task_work(match->eval, 1);
        if (removed == NULL) continue;
        buf_append(collector->documents, &removed, sizeof(void *));
        match->replaced_count++;
    }
}

void search_match_find_candidates(struct search_match *match)
{
    const struct search_index *index = match->index;
    const uint64_t estimate = match->steps[match->query->node_count - 1].estimate;
    const uint32_t first_later = search_history_seek(&index->history, match->revision);
    const bool needs_all = estimate > 0 && estimate >= index->slot_count;
    struct collector collector = {.match = match, .documents = task_buf(match->eval)};
    const bool is_scanned = search_nearest_collect(match, estimate, collector.documents);
    /* A copy of the slots only lets the indexer continue. */
    if (!is_scanned && needs_all && first_later == index->history.count &&
        (match->revision == UINT64_MAX ||
         !memory_is_available(match->eval->shard, sizeof(void *) * 2 * index->slot_count))) {
        match->candidate_count = index->slot_count;
        return;
    }

    (void)buf_reserve(collector.documents, sizeof(void *));
    if (!is_scanned && needs_all) collect_all(&collector);
    if (!is_scanned && !needs_all && estimate > 0) collect_sources(&collector);
    collect_replaced(&collector, first_later);
    match->candidates = (void *)collector.documents->data;
    match->candidate_count = collector.documents->size / sizeof(void *);
}

static const struct search_document *candidate_at(const struct search_match *match, uint64_t at)
{
    if (at >= match->candidate_count) return NULL;
    return match->candidates != NULL ? match->candidates[at] : match->index->slots[at].document;
}

/* ---- tests ----------------------------------------------------------------------------------- */

double search_match_distance(struct search_match *match, const struct search_document *document,
                             uint32_t field, const float *vector)
{
    const struct vector_format *format = &match->index->schema.fields[field].vector;
    if (!search_has_value(match->eval, document, field)) return NAN;
    const struct slice data = search_data_of(document, field);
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

static bool has_key(struct search_match *match, const struct search_document *document,
                    const struct search_node *node)
{
    const struct slice key = search_document_key(document);
    charge(match, STEPS_PER_UNIT + key.size);
    return bsearch(&key, node->terms, node->term_count, sizeof key, words_compare) != NULL;
}

static bool has_stop_words(struct search_match *match, const struct search_document *document,
                           const struct search_node *node)
{
    if (!search_has_value(match->eval, document, node->field)) return false;
    const struct slice text = search_match_stop_words(match, document, node->field);
    for (uint64_t first = 0; first < stop_words_count(text); first++) {
        charge(match, 1 + stop_words_count(node->stop_words));
        if (stop_words_match_alone(text, node->stop_words, first)) return true;
    }
    return false;
}

static struct search_outcome test_leaf(struct search_match *match,
                                       const struct search_document *document, uint32_t at)
{
    const struct search_node *node = &match->query->nodes[at];
    if (node->kind == SEARCH_RADIUS) {
        const double distance = search_match_distance(match, document, node->field, node->vector);
        if (node->yields_distance && distance <= node->radius) match->distance = distance;
        return (struct search_outcome){.is_match = distance <= node->radius};
    }
    if (node->kind == SEARCH_MISSING)
        return (struct search_outcome){
            .is_match = !search_has_value(match->eval, document, node->field)};
    if (node->kind == SEARCH_STOP_WORDS)
        return (struct search_outcome){.is_match = has_stop_words(match, document, node)};
    if (node->kind == SEARCH_KEYS)
        return (struct search_outcome){.is_match = has_key(match, document, node)};
    if (node->kind == SEARCH_ALL) return (struct search_outcome){.is_match = true};
    return search_match_test_terms(match, document, at);
}

static struct search_outcome test_operator(struct search_match *match,
                                           const struct search_document *document, uint32_t at)
{
    const struct search_node *node = &match->query->nodes[at];
    const struct search_outcome right = match->outcomes[at - 1];
    if (node->kind == SEARCH_NOT) return (struct search_outcome){.is_match = !right.is_match};
    if (node->kind == SEARCH_OPTIONAL) return (struct search_outcome){true, right.score};

    const struct search_outcome left = match->outcomes[node[-1].first - 1];
    if (match->steps[at].is_scored && (left.is_match || right.is_match))
        return (struct search_outcome){true, search_match_score_fields(match, document, at)};
    if (node->kind == SEARCH_OR) {
        const bool takes_best = match->query->scorer == SEARCH_DISMAX && !node->joins_fields;
        return (struct search_outcome){left.is_match || right.is_match,
                                       takes_best ? fmax(left.score, right.score)
                                                  : left.score + right.score};
    }
    const bool is_match = left.is_match && right.is_match &&
                          search_match_is_near(match, document, at);
    return (struct search_outcome){is_match, is_match ? left.score + right.score : 0};
}

bool search_match_test(struct search_match *match, const struct search_document *document)
{
    struct search_outcome outcome = {0};
    match->distance = NAN;
    for (uint32_t at = 0; at < match->query->node_count; at++) {
        outcome = match->query->nodes[at].kind < SEARCH_NOT ? test_leaf(match, document, at)
                                                            : test_operator(match, document, at);
        match->outcomes[at] = outcome;
    }
    match->score = outcome.is_match ? search_match_score(match, document, outcome.score) : 0;
    return outcome.is_match;
}

/* A document with an expired field may have passed before that expired. */
static bool may_have_passed(struct search_match *match, const struct search_document *document)
{
    const struct search_query *query = match->query;
    if (document == NULL) return false;
    charge(match, STEPS_PER_DOCUMENT);
    if (query->vector != NULL && !document->values[query->vector_field].is_present) return false;
    return search_has_expired_fields(match->eval, document) || search_match_test(match, document);
}

bool search_match_has_changed(struct search_match *match, uint64_t revision)
{
    const struct search_history *history = &match->index->history;
    const uint32_t end = search_history_seek(history, match->revision);
    if (revision < history->dropped_revision) return true;
    match->compares_bytes = true;
    for (uint32_t at = search_history_seek(history, revision); at < end; at++) {
        if (may_have_passed(match, search_history_at(history, at)->removed)) return true;
        if (may_have_passed(match, search_history_at(history, at)->added)) return true;
    }
    return false;
}

/* The candidates of a large index are scattered over memory, so this prefetches their documents, and then their keys.
 * gcc would remove the calls of a function that does nothing else. */
const struct search_document *search_match_next(struct search_match *match)
{
    while (match->next < match->candidate_count) {
        for (; match->prefetched_count < match->next + 2 * PREFETCH_DISTANCE;
             match->prefetched_count++) {
            const struct search_document *far = candidate_at(match, match->prefetched_count);
            __builtin_prefetch(far);
            if (far != NULL) __builtin_prefetch(far->values + 1);
        }
        /* KNN needs few of the keys. */
        const struct search_document *near = match->query->vector == NULL
                                                 ? candidate_at(match,
                                                                match->next + PREFETCH_DISTANCE)
                                                 : NULL;
        if (near != NULL) __builtin_prefetch(search_document_key(near).data);
        const struct search_document *document = candidate_at(match, match->next++);
        charge(match, STEPS_PER_DOCUMENT + 2 * (uint64_t)match->query->node_count);
        match->compares_bytes = match->next + match->replaced_count > match->candidate_count;
        if (document != NULL && document->revision <= match->revision) return document;
    }
    return NULL;
}
