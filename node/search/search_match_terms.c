/* search_match_terms.c - see search_match_inner.h.
 *
 * The dictionary does not change during a pause, because the index is pinned. */
#include "node/search/search_match_inner.h"
#include "node/search/stop_words.h"

#define SAMPLES 16u
#define SEEK_UNITS 2u
#define STEPS_PER_POINT 48u
#define EXACT (1u << SEARCH_FORM_EXACT)
#define STEM (1u << SEARCH_FORM_STEM)
#define INFLECTED (1u << SEARCH_FORM_INFLECTED)

/* ---- the bytes of one term ------------------------------------------------------------------- */

static bool is_listed(const struct search_node *node, struct slice bytes, uint64_t *steps)
{
    for (uint32_t i = 0; i < node->term_count; i++, ++*steps) {
        if (slice_equal(bytes, node->terms[i])) return true;
    }
    return false;
}

static bool is_within_bounds(const struct search_node *node, struct slice bytes)
{
    for (uint32_t i = 0; i < node->term_count; i += 2) {
        if (slice_compare(bytes, node->terms[i]) >= 0 &&
            slice_compare(bytes, node->terms[i + 1]) < 0)
            return true;
    }
    return false;
}

static bool is_in_circle(const struct search_node *node, struct slice bytes, uint64_t *steps)
{
    double distance = 0;
    *steps += STEPS_PER_POINT;
    return is_within_bounds(node, bytes) &&
           geo_contains(node->circle, geo_point_of(search_term_geo_score(bytes)), &distance);
}

static bool has_suffix(struct slice text, struct slice suffix)
{
    return text.size >= suffix.size &&
           memcmp(text.data + text.size - suffix.size, suffix.data, suffix.size) == 0;
}

static bool is_exact_form(const struct search_node *node, struct slice bytes, uint64_t *steps)
{
    const struct slice text = search_term_text(bytes);
    uint64_t dead_size = 0;
    if (node->kind == SEARCH_RANGE) return is_within_bounds(node, bytes);
    if (node->kind == SEARCH_SUFFIX) return has_suffix(text, node->pattern);
    if (node->kind == SEARCH_INFIX)
        return memmem(text.data, text.size, node->pattern.data, node->pattern.size) != NULL;
    if (node->kind == SEARCH_WILDCARD)
        return is_within_bounds(node, bytes) &&
               pattern_wildcard_matches(node->pattern, text, steps);
    if (node->kind == SEARCH_CIRCLE) return is_in_circle(node, bytes, steps);
    if (node->kind == SEARCH_FUZZY)
        return pattern_fuzzy_matches(node->fuzzy, text, &dead_size, steps);
    if (node->kind == SEARCH_TERMS) return is_listed(node, bytes, steps);
    return slice_equal(bytes, node->terms[0]);
}

uint32_t search_match_forms(struct search_match *match, const struct search_node *node,
                            const struct search_term *term)
{
    const struct slice bytes = search_term_bytes(term);
    uint64_t steps = STEPS_PER_TERM;
    uint32_t forms = is_exact_form(node, bytes, &steps) ? EXACT : 0;
    if (node->kind == SEARCH_WORD) {
        if (forms == 0 && slice_equal(bytes, node->terms[1])) forms = STEM;
        if (search_stems_is_inflection(match->index, term, node->terms[1])) forms |= INFLECTED;
        steps += (uint64_t)STEMMER_UNITS * STEPS_PER_UNIT;
    }
    charge(match, steps);
    return forms;
}

/* ---- ranges of the dictionary ---------------------------------------------------------------- */

/* Returns the next term within the bounds of @node, or NULL. */
static const struct search_term *next_term(const struct search_match *match,
                                           const struct search_node *node, struct search_walk *walk)
{
    const struct keydir *terms = match->index->terms;
    while (walk->entry == NULL ||
           slice_compare(keydir_entry_key(walk->entry), node->terms[walk->bound_count - 1]) >= 0) {
        if (terms == NULL || walk->bound_count == node->term_count) return NULL;
        task_work(match->eval, SEEK_UNITS);
        walk->entry = keydir_seek(terms, node->terms[walk->bound_count], &walk->cursor);
        walk->bound_count += 2;
    }
    const struct search_term *term = search_term_of(walk->entry);
    walk->entry = keydir_next(&walk->cursor);
    task_work(match->eval, 1);
    return term;
}

const struct search_term *search_match_walk(struct search_match *match,
                                            const struct search_node *node,
                                            struct search_walk *walk)
{
    for (const struct search_term *term; (term = next_term(match, node, walk)) != NULL;) {
        if (node->kind == SEARCH_RANGE || search_match_forms(match, node, term) != 0) return term;
    }
    return NULL;
}

/* Skips the terms that begin with @prefix, which ends in UTF-8. */
static void skip_prefix(struct search_match *match, struct slice prefix, struct search_walk *walk)
{
    if (walk->entry == NULL || !slice_has_prefix(keydir_entry_key(walk->entry), prefix)) return;
    uint8_t *successor = memcpy(search_match_scratch(match, prefix.size), prefix.data, prefix.size);
    successor[prefix.size - 1]++;
    walk->entry = keydir_seek(match->index->terms, slice_of(successor, prefix.size), &walk->cursor);
    task_work(match->eval, SEEK_UNITS);
}

static uint64_t estimate_range(const struct search_match *match, const struct slice bounds[2])
{
    const struct keydir *terms = match->index->terms;
    struct keydir_cursor cursor;
    if (terms == NULL) return 0;
    task_work(match->eval, SEEK_UNITS);
    const uint64_t first = keydir_rank(terms, bounds[0]);
    const uint64_t end = keydir_rank(terms, bounds[1]);
    const uint64_t count = end > first ? end - first : 0;
    if (count == 0) return 0;
    const uint64_t samples = count < SAMPLES ? count : SAMPLES;
    uint64_t sum = 0;
    task_work(match->eval, samples);
    for (uint64_t i = 0; i < samples; i++)
        sum += search_term_of(keydir_at(terms, first + i * count / samples, &cursor))->count;
    return sum * count / samples;
}

/* ---- binding --------------------------------------------------------------------------------- */

/* @term may be NULL. */
static void add_binding(const struct search_match *match, struct search_step *step,
                        const struct search_term *term, uint32_t forms)
{
    task_work(match->eval, 1);
    if (term == NULL) return;
    step->terms[step->term_count++] = (struct search_binding){term, forms};
    step->estimate += term->count;
}

static void bind_list(const struct search_match *match, const struct search_node *node,
                      struct search_step *step)
{
    step->terms = task_alloc(match->eval, (node->term_count + 1ull) * sizeof *step->terms);
    for (uint32_t i = 0; i < node->term_count; i++)
        add_binding(match, step, search_term_find(match->index, node->terms[i]), EXACT);
}

static void bind_phrase(const struct search_match *match, const struct search_node *node,
                        struct search_step *step)
{
    bind_list(match, node, step);
    if (step->term_count < node->term_count) *step = (struct search_step){0};
    for (uint32_t i = 0; i < step->term_count; i++) {
        if (step->terms[i].term->count < step->estimate)
            step->estimate = step->terms[i].term->count;
    }
}

static void bind_word(const struct search_match *match, const struct search_node *node,
                      struct search_step *step)
{
    const struct keydir_entry *entry = NULL;
    struct keydir_cursor cursor;
    const uint64_t count = search_stems_find(match->index, node->terms[1], &entry, &cursor);
    const struct search_term *word = search_term_find(match->index, node->terms[0]);
    step->terms = task_alloc(match->eval, (count + 2) * sizeof *step->terms);
    add_binding(match, step, word, EXACT);
    if (!slice_equal(node->terms[0], node->terms[1]))
        add_binding(match, step, search_term_find(match->index, node->terms[1]), STEM);

    for (uint64_t i = 0; i < count; i++, entry = keydir_next(&cursor)) {
        if (word != NULL && search_term_of(entry) == word) {
            step->terms[0].forms |= INFLECTED;
        } else {
            add_binding(match, step, search_term_of(entry), INFLECTED);
        }
    }
}

static void bind_fuzzy(struct search_match *match, const struct search_node *node,
                       struct search_step *step)
{
    struct buf *room = task_buf(match->eval);
    struct search_walk walk = {0};
    for (const struct search_term *term; (term = next_term(match, node, &walk)) != NULL;) {
        const struct slice word = search_term_text(search_term_bytes(term));
        uint64_t dead_size = 0;
        uint64_t steps = 0;
        if (pattern_fuzzy_matches(node->fuzzy, word, &dead_size, &steps)) {
            (void)buf_extend(room, sizeof *step->terms); /* The whole array may move. */
            step->terms = (void *)room->data;
            add_binding(match, step, term, EXACT);
        }
        if (dead_size > 0) skip_prefix(match, slice_of(term->bytes, 1 + dead_size), &walk);
        charge(match, steps);
    }
}

static int compare_addresses(const void *a, const void *b, void *context)
{
    (void)context;
    const uintptr_t left = (uintptr_t)((const struct search_binding *)a)->term;
    const uintptr_t right = (uintptr_t)((const struct search_binding *)b)->term;
    return (left > right) - (left < right);
}

void search_match_bind(struct search_match *match, uint32_t at)
{
    const struct search_node *node = &match->query->nodes[at];
    struct search_step *step = &match->steps[at];
    if (node->kind == SEARCH_TERMS) bind_list(match, node, step);
    if (node->kind == SEARCH_PHRASE) bind_phrase(match, node, step);
    if (node->kind == SEARCH_WORD) bind_word(match, node, step);
    if (node->kind == SEARCH_FUZZY) bind_fuzzy(match, node, step);
    for (uint32_t i = 0; search_is_range(node->kind) && i < node->term_count; i += 2)
        step->estimate += estimate_range(match, &node->terms[i]);
    if (node->kind != SEARCH_PHRASE && step->term_count > 1)
        task_sort(match->eval, step->terms, step->term_count, sizeof *step->terms,
                  compare_addresses, NULL);
}

/* ---- documents ------------------------------------------------------------------------------- */

/* A binary search without branches, since most words of a document are not found. */
static inline uint32_t bound_forms(const struct search_step *step, const struct search_term *term)
{
    const struct search_binding *first = step->terms;
    for (uint32_t count = step->term_count; count > 1; count -= count / 2)
        first += (uintptr_t)first[count / 2].term <= (uintptr_t)term ? count / 2 : 0;
    return first->term == term ? first->forms : 0;
}

static bool starts_phrase(struct search_match *match, const struct search_document *document,
                          uint32_t at, uint32_t place)
{
    const struct search_node *node = &match->query->nodes[at];
    const struct search_value *value = &document->values[node->field];
    const struct search_occurrence *occurrences = search_occurrences_of(document) + value->first;
    if (node->term_count > value->count - place) return false;
    for (uint32_t i = 0; i < node->term_count; i++) {
        const struct search_term *term = occurrences[place + i].term;
        charge(match, 1);
        if (match->compares_bytes
                ? term == NULL || !slice_equal(search_term_bytes(term), node->terms[i])
                : term != match->steps[at].terms[i].term)
            return false;
    }
    if (node->stop_words.size == 0) return true;
    charge(match, stop_words_count(node->stop_words));
    return stop_words_match_phrase(search_match_stop_words(match, document, node->field),
                                   node->stop_words, place);
}

struct slice search_match_stop_words(struct search_match *match,
                                     const struct search_document *document, uint32_t field)
{
    if (match->stop_words == NULL) match->stop_words = task_buf(match->eval);
    if (match->unpacked_value != &document->values[field] ||
        match->unpacked_revision != document->revision) {
        const struct slice packed = search_stop_words_of(document, field);
        match->unpacked_value = &document->values[field];
        match->unpacked_revision = document->revision;
        match->stop_words->size = 0;
        stop_words_unpack(packed, match->index->schema.stop_word_count, match->stop_words);
        charge(match, packed.size);
    }
    return buf_slice(match->stop_words);
}

uint32_t search_match_forms_at(struct search_match *match, const struct search_document *document,
                               uint32_t at, uint32_t place)
{
    const struct search_node *node = &match->query->nodes[at];
    const struct search_term *term =
        search_occurrences_of(document)[document->values[node->field].first + place].term;
    if (term == NULL) return 0;
    if (node->kind == SEARCH_PHRASE) return starts_phrase(match, document, at, place) ? EXACT : 0;
    if (match->compares_bytes || search_is_range(node->kind))
        return search_match_forms(match, node, term);
    return bound_forms(&match->steps[at], term);
}

struct search_outcome search_match_test_terms(struct search_match *match,
                                              const struct search_document *document, uint32_t at)
{
    const struct search_node *node = &match->query->nodes[at];
    const struct search_step *step = &match->steps[at];
    struct search_outcome outcome = {0};
    if ((step->estimate == 0 && !match->compares_bytes) ||
        !search_has_value(match->eval, document, node->field))
        return outcome;

    const struct search_value *value = &document->values[node->field];
    const struct search_occurrence *occurrences = search_occurrences_of(document) + value->first;
    /* The common case needs no call for each word. */
    const bool is_bound = step->term_count > 0 && node->kind != SEARCH_PHRASE &&
                          !match->compares_bytes;
    const uint32_t steps = step->term_count < STEPS_PER_TERM ? 1 + step->term_count / 2
                                                             : STEPS_PER_TERM;
    uint32_t counts[SEARCH_FORMS] = {0};
    for (uint32_t place = 0; place < value->count; place++) {
        const uint32_t forms = is_bound ? bound_forms(step, occurrences[place].term)
                                        : search_match_forms_at(match, document, at, place);
        charge(match, steps);
        if (forms == 0) continue;
        outcome.is_match = true;
        if (!step->is_scored) return outcome;
        for (uint32_t form = 0; form < SEARCH_FORMS; form++) counts[form] += forms >> form & 1;
    }
    if (outcome.is_match) outcome.score = search_match_score_leaf(match, document, at, counts);
    return outcome;
}
