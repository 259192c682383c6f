#include "node/search/search_match.h"

#include <math.h>
#include <stdlib.h>

#include "node/search/stop_words.h"
#include "node/search/words.h"
#include "node/engine/shard.h"

#define ALL UINT64_MAX /* In place of an estimate: every document is a candidate. */
#define SAMPLES 16u
#define BM25_K1 1.2
#define BM25_B 0.75
/* A step is the comparison of two terms, or eight dimensions of a distance. */
#define STEPS_PER_UNIT 96u
#define STEPS_PER_DOCUMENT 24u
#define STEPS_PER_TERM 8u /* That has to be read. */
#define CHARGE_UNITS 32u
#define PREFETCH_DISTANCE UINT64_C(8)

/* A node of the filter, bound to the index. */
struct search_step {
    /* The terms that exist. Those of SEARCH_TERMS are sorted by address, which no result depends on. */
    const struct search_term **terms;
    uint32_t term_count;
    uint64_t estimate; /* Of its candidates. */
    bool is_source;    /* Of the query's candidates. */
    double idf;
};

struct search_outcome {
    bool is_match;
    double score;
};

static bool is_range(enum search_node_kind kind)
{
    return kind == SEARCH_RANGE || kind == SEARCH_SUFFIX || kind == SEARCH_INFIX;
}

static bool is_scored(const struct search_match *match, const struct search_node *node)
{
    return node->kind <= SEARCH_INFIX && node->term_count > 0 &&
           match->index->schema.fields[node->field].kind == SCHEMA_TEXT;
}

/* ---- ranges of terms ------------------------------------------------------------------------- */

static bool is_in_range(const struct search_node *node, const struct search_term *term)
{
    const struct slice bytes = search_term_bytes(term);
    if (node->kind == SEARCH_RANGE)
        return slice_compare(bytes, node->terms[0]) >= 0 &&
               slice_compare(bytes, node->terms[1]) < 0;
    const struct slice part = node->terms[2];
    if (bytes.size <= part.size) return false;
    return node->kind == SEARCH_SUFFIX
               ? memcmp(bytes.data + bytes.size - part.size, part.data, part.size) == 0
               : memmem(bytes.data + 1, bytes.size - 1, part.data, part.size) != NULL;
}

struct term_walk {
    const struct keydir_entry *entry;
    struct keydir_cursor cursor;
};

static void begin_range(const struct search_match *match, const struct search_node *node,
                        struct term_walk *walk)
{
    const struct keydir *terms = match->index->terms;
    walk->entry = terms != NULL ? keydir_seek(terms, node->terms[0], &walk->cursor) : NULL;
}

/* The dictionary does not change during a pause, because the index is pinned. */
static const struct search_term *next_in_range(const struct search_match *match,
                                               const struct search_node *node,
                                               struct term_walk *walk)
{
    while (walk->entry != NULL &&
           slice_compare(keydir_entry_key(walk->entry), node->terms[1]) < 0) {
        const struct search_term *term = search_term_of(walk->entry);
        walk->entry = keydir_next(&walk->cursor);
        task_work(match->eval, 1);
        if (is_in_range(node, term)) return term;
    }
    return NULL;
}

static uint64_t estimate_range(const struct search_match *match, const struct search_node *node)
{
    const struct keydir *terms = match->index->terms;
    struct keydir_cursor cursor;
    if (terms == NULL) return 0;
    const uint64_t first = keydir_rank(terms, node->terms[0]);
    const uint64_t end = keydir_rank(terms, node->terms[1]);
    const uint64_t count = end > first ? end - first : 0;
    if (count == 0) return 0;
    const uint64_t samples = count < SAMPLES ? count : SAMPLES;
    uint64_t sum = 0;
    task_work(match->eval, samples);
    for (uint64_t i = 0; i < samples; i++)
        sum += search_term_of(keydir_at(terms, first + i * count / samples, &cursor))->count;
    return sum * count / samples;
}

/* ---- planning -------------------------------------------------------------------------------- */

static int compare_addresses(const void *a, const void *b)
{
    const uintptr_t left = (uintptr_t) * (const void *const *)a;
    const uintptr_t right = (uintptr_t) * (const void *const *)b;
    return (left > right) - (left < right);
}

static int compare_addresses_in(const void *a, const void *b, void *context)
{
    (void)context;
    return compare_addresses(a, b);
}

static void bind_terms(const struct search_match *match, const struct search_node *node,
                       struct search_step *step)
{
    const bool is_phrase = node->kind == SEARCH_PHRASE;
    step->terms = task_alloc(match->eval, (node->term_count + 1ull) * sizeof(void *));
    step->estimate = is_phrase ? ALL : 0;
    for (uint32_t i = 0; i < node->term_count; i++) {
        const struct search_term *term = search_term_find(match->index, node->terms[i]);
        task_work(match->eval, 1);
        if (term != NULL) step->terms[step->term_count++] = term;
        const uint64_t count = term != NULL ? term->count : 0;
        if (!is_phrase) step->estimate += count;
        if (is_phrase && count < step->estimate) step->estimate = count;
    }
    if (is_phrase && step->estimate == 0) step->term_count = 0;
    if (is_phrase) return;
    task_sort(match->eval, step->terms, step->term_count, sizeof(void *), compare_addresses_in,
              NULL);
}

static uint64_t estimate_of(const struct search_match *match, uint32_t at)
{
    const struct search_node *nodes = match->query->nodes;
    if (is_range(nodes[at].kind)) return estimate_range(match, &nodes[at]);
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
    match->steps = task_alloc(eval, query->node_count * sizeof *match->steps);
    match->stack = task_alloc(eval, query->node_count * sizeof *match->stack);
    for (uint32_t at = 0; at < query->node_count; at++) {
        match->steps[at] = (struct search_step){0};
        if (query->nodes[at].kind <= SEARCH_PHRASE) {
            bind_terms(match, &query->nodes[at], &match->steps[at]);
        } else {
            match->steps[at].estimate = estimate_of(match, at);
        }
    }
}

static bool is_term(const struct search_occurrence *occurrence, struct slice bytes)
{
    return occurrence->term != NULL && slice_equal(search_term_bytes(occurrence->term), bytes);
}

/* Adds the share of @document, which may be NULL, times @sign. */
static void count_document(const struct search_match *match, const struct search_document *document,
                           int64_t sign, uint64_t *statistics)
{
    if (document == NULL) return;
    statistics[0] += (uint64_t)sign;
    statistics[1] += (uint64_t)(sign * document->word_count);
    for (uint32_t at = 0; at < match->query->node_count; at++) {
        const struct search_node *node = &match->query->nodes[at];
        if (!is_scored(match, node) || !document->values[node->field].is_present) continue;
        const struct search_value *value = &document->values[node->field];
        const struct search_occurrence *occurrence = search_occurrences_of(document) + value->first;
        task_work(match->eval, 1 + value->count * STEPS_PER_TERM / STEPS_PER_UNIT);
        for (uint32_t i = 0; i < value->count; i++, occurrence++) {
            if (occurrence->posting != SEARCH_REPEATED &&
                (is_range(node->kind) ? is_in_range(node, occurrence->term)
                                      : is_term(occurrence, node->terms[0])))
                statistics[2 + at] += (uint64_t)sign;
        }
    }
}

void search_match_count(const struct search_match *match, uint64_t *statistics)
{
    const struct search_history *history = &match->index->history;
    for (uint32_t at = search_history_seek(history, match->revision); at < history->count; at++) {
        count_document(match, search_history_at(history, at)->removed, 1, statistics);
        count_document(match, search_history_at(history, at)->added, -1, statistics);
    }
    statistics[0] += match->index->document_count;
    statistics[1] += match->index->word_count;
    for (uint32_t at = 0; at < match->query->node_count; at++) {
        const struct search_node *node = &match->query->nodes[at];
        struct term_walk walk;
        if (!is_scored(match, node)) continue;
        /* A phrase counts as its first word. */
        const struct search_term *term = NULL;
        if (is_range(node->kind)) {
            begin_range(match, node, &walk);
            while ((term = next_in_range(match, node, &walk)) != NULL)
                statistics[2 + at] += term->count;
        } else if ((term = search_term_find(match->index, node->terms[0])) != NULL) {
            statistics[2 + at] += term->count;
        }
    }
}

void search_match_use_statistics(struct search_match *match, const uint64_t *statistics)
{
    const double total = (double)statistics[0];
    match->average_length = statistics[1] > 0 ? (double)statistics[1] / total : 1;
    for (uint32_t at = 0; at < match->query->node_count; at++) {
        const double found = fmin((double)statistics[2 + at], total);
        if (is_scored(match, &match->query->nodes[at]))
            match->steps[at].idf = log(1 + (total - found + 0.5) / (found + 0.5));
    }
}

/* ---- candidates ------------------------------------------------------------------------------ */

struct collector {
    struct search_match *match;
    struct buf *documents;
    uint64_t *seen; /* A bit for each slot; NULL: there is only one term. */
};

static void collect(const struct collector *collector, const struct search_term *term)
{
    for (uint32_t i = 0, ahead = 0; i < term->count; i++) {
        for (; ahead < term->count && ahead < i + 2 * PREFETCH_DISTANCE; ahead++)
            __builtin_prefetch(&term->postings[ahead]->offset);
        if (i % 64 == 63) task_work(collector->match->eval, 16);
        const struct search_document *document = search_document_of(term->postings[i]);
        if (collector->seen != NULL) {
            const uint32_t slot = document->entry->slot;
            if ((collector->seen[slot / 64] >> slot % 64 & 1) != 0) continue;
            collector->seen[slot / 64] |= UINT64_C(1) << slot % 64;
        }
        buf_append(collector->documents, &document, sizeof(void *));
    }
}

static void collect_leaf(const struct collector *collector, uint32_t at)
{
    const struct search_node *node = &collector->match->query->nodes[at];
    const struct search_step *step = &collector->match->steps[at];
    struct term_walk walk;
    for (uint32_t i = 0; i < step->term_count; i++) {
        const bool is_rarest = step->terms[i]->count == step->estimate;
        if (node->kind == SEARCH_TERMS || is_rarest) collect(collector, step->terms[i]);
        if (node->kind == SEARCH_PHRASE && is_rarest) return;
    }
    if (!is_range(node->kind)) return;
    begin_range(collector->match, node, &walk);
    for (const struct search_term *term; (term = next_in_range(collector->match, node, &walk));)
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
        may_repeat |= kind == SEARCH_OR || is_range(kind) ||
                      (kind == SEARCH_TERMS && steps[at].term_count > 1);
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
    /* A copy of the slots only lets the indexer continue. */
    if (needs_all && first_later == index->history.count &&
        (match->revision == UINT64_MAX ||
         !memory_is_available(match->eval->shard, sizeof(void *) * 2 * index->slot_count))) {
        match->candidate_count = index->slot_count;
        return;
    }

    struct collector collector = {.match = match, .documents = task_buf(match->eval)};
    (void)buf_reserve(collector.documents, sizeof(void *));
    if (needs_all) {
        collect_all(&collector);
    } else if (estimate > 0) {
        collect_sources(&collector);
    }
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

static void charge(struct search_match *match, uint64_t steps)
{
    match->steps_done += steps;
    if (match->steps_done < (uint64_t)CHARGE_UNITS * STEPS_PER_UNIT) return;
    const uint64_t units = match->steps_done / STEPS_PER_UNIT;
    match->steps_done = 0;
    task_work(match->eval, units);
}

double search_match_distance(struct search_match *match, const struct search_document *document,
                             uint32_t field, const float *vector)
{
    const struct vector_format *format = &match->index->schema.fields[field].vector;
    if (!search_has_value(match->eval, document, field)) return NAN;
    const uint8_t *data = search_data_of(document, field).data;
    /* The next document probably has its vector at the same offset. */
    const uintptr_t next = (uintptr_t)candidate_at(match, match->next) +
                           (uintptr_t)(data - (const uint8_t *)document);
    charge(match, format->dimensions / 8);
    return vector_distance(format, vector, (const void *)data, next);
}

static bool starts_phrase(const struct search_match *match, uint32_t at,
                          const struct search_occurrence *occurrence, uint32_t left,
                          uint64_t *steps)
{
    const struct search_node *node = &match->query->nodes[at];
    if (node->term_count > left) return false;
    for (uint32_t i = 0; i < node->term_count; i++, ++*steps) {
        if (match->compares_bytes ? !is_term(&occurrence[i], node->terms[i])
                                  : occurrence[i].term != match->steps[at].terms[i])
            return false;
    }
    return true;
}

static bool is_any_term(const struct search_occurrence *occurrence, const struct search_node *node)
{
    for (uint32_t i = 0; i < node->term_count; i++) {
        if (is_term(occurrence, node->terms[i])) return true;
    }
    return false;
}

/* The number of places where @document has the leaf @at, but at most 1 unless it is scored. */
static uint32_t count_places(struct search_match *match, const struct search_document *document,
                             uint32_t at)
{
    const struct search_node *node = &match->query->nodes[at];
    const struct search_step *step = &match->steps[at];
    if ((step->estimate == 0 && !match->compares_bytes) ||
        !search_has_value(match->eval, document, node->field))
        return 0;
    const struct search_value *value = &document->values[node->field];
    const struct search_occurrence *occurrence = search_occurrences_of(document) + value->first;
    uint32_t count = 0;
    for (uint32_t left = value->count; left > 0 && (count == 0 || step->idf > 0);
         left--, occurrence++) {
        uint64_t steps = 1;
        if (node->kind == SEARCH_PHRASE) {
            if (starts_phrase(match, at, occurrence, left, &steps)) {
                steps += stop_words_count(node->stop_words);
                count += stop_words_match_phrase(search_stop_words_of(document, node->field),
                                                 node->stop_words, value->count - left);
            }
        } else if (node->kind != SEARCH_TERMS) {
            steps = STEPS_PER_TERM;
            count += occurrence->term != NULL && is_in_range(node, occurrence->term);
        } else if (match->compares_bytes) {
            steps = STEPS_PER_TERM + node->term_count;
            count += is_any_term(occurrence, node);
        } else if (step->term_count == 1) {
            count += occurrence->term == step->terms[0];
        } else {
            steps = STEPS_PER_TERM;
            count += bsearch(&occurrence->term, step->terms, step->term_count, sizeof(void *),
                             compare_addresses) != NULL;
        }
        charge(match, steps);
    }
    return count;
}

static bool has_stop_words(struct search_match *match, const struct search_document *document,
                           const struct search_node *node)
{
    if (!search_has_value(match->eval, document, node->field)) return false;
    const struct slice text = search_stop_words_of(document, node->field);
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
    if (node->kind > SEARCH_INFIX)
        return (struct search_outcome){.is_match = node->kind == SEARCH_ALL};
    const uint32_t count = count_places(match, document, at);
    if (count == 0 || match->steps[at].idf == 0)
        return (struct search_outcome){.is_match = count > 0};
    const double frequency = count * match->index->schema.fields[node->field].weight;
    const double length = 1 - BM25_B + BM25_B * document->word_count / match->average_length;
    return (struct search_outcome){true, node->weight * match->steps[at].idf * frequency *
                                             (BM25_K1 + 1) / (frequency + BM25_K1 * length)};
}

/* An outcome that is no match has the score 0. */
bool search_match_test(struct search_match *match, const struct search_document *document)
{
    struct search_outcome *stack = match->stack;
    uint32_t count = 0;
    match->distance = NAN;
    for (uint32_t at = 0; at < match->query->node_count; at++) {
        const enum search_node_kind kind = match->query->nodes[at].kind;
        if (kind < SEARCH_NOT) {
            stack[count++] = test_leaf(match, document, at);
            continue;
        }
        count -= kind >= SEARCH_AND;
        struct search_outcome *top = &stack[count - 1];
        if (kind == SEARCH_NOT) *top = (struct search_outcome){.is_match = !top->is_match};
        if (kind == SEARCH_OPTIONAL) top->is_match = true;
        if (kind < SEARCH_AND) continue;
        top->is_match = kind == SEARCH_AND ? top[0].is_match && top[1].is_match
                                           : top[0].is_match || top[1].is_match;
        top->score = top->is_match ? top[0].score + top[1].score : 0;
    }
    /* Huge weights can give infinity times zero. */
    match->score = fmax(stack[0].score * match->index->schema.score, 0);
    return stack[0].is_match;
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
