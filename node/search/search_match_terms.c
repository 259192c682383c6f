/* search_match_terms.c - see search_match_inner.h. */
#include "node/search/search_match_inner.h"
#include "storage/base/check.h"

#define SAMPLES 16u
#define STEPS_PER_SEEK (UINT64_C(2) * STEPS_PER_UNIT)
#define STEPS_PER_POINT 48u
#define PREFETCH_DISTANCE 16u
#define EXACT (1u << SEARCH_FORM_EXACT)
#define STEM (1u << SEARCH_FORM_STEM)
#define INFLECTED (1u << SEARCH_FORM_INFLECTED)

STATIC_CHECK(SEARCH_QUERY_NODES_MAX <= UINT16_MAX, "search_binding.leaf");

/* ---- the bytes of one term ------------------------------------------------------------------- */

static bool is_within_bounds(const struct search_node *node, struct slice bytes)
{
    for (uint32_t i = 0; i < node->term_count; i += 2) {
        if (slice_compare(bytes, node->terms[i]) >= 0 &&
            slice_compare(bytes, node->terms[i + 1]) < 0)
            return true;
    }
    return false;
}

/* Most words are too short for memmem() and memcmp() to pay off. */
static bool has_infix(struct slice text, struct slice infix, uint64_t first, uint64_t *steps)
{
    for (uint64_t at = first; at + infix.size <= text.size; at++) {
        if (text.data[at] != infix.data[0] ||
            text.data[at + infix.size - 1] != infix.data[infix.size - 1])
            continue;
        *steps += 2 + infix.size / 32;
        if (memcmp(text.data + at, infix.data, infix.size) == 0) return true;
    }
    *steps += text.size / 4;
    return false;
}

/* For @bytes within the bounds of the range @node. */
static inline bool fits_pattern(const struct search_node *node, struct slice bytes, uint64_t *steps)
{
    const struct slice text = search_term_text(bytes);
    double distance = 0;
    switch (node->kind) {
    case SEARCH_SUFFIX:
        return text.size >= node->pattern.size &&
               has_infix(text, node->pattern, text.size - node->pattern.size, steps);
    case SEARCH_INFIX: return has_infix(text, node->pattern, 0, steps);
    case SEARCH_WILDCARD: return pattern_wildcard_matches(node->pattern, text, steps);
    case SEARCH_CIRCLE:
        *steps += STEPS_PER_POINT;
        return geo_contains(node->circle, geo_point_of(search_term_geo_score(bytes)), &distance);
    default: return true;
    }
}

bool search_match_is_in_range(const struct search_node *node, struct slice bytes, uint64_t *steps)
{
    *steps += STEPS_PER_TERM;
    return is_within_bounds(node, bytes) && fits_pattern(node, bytes, steps);
}

/* ---- ranges of the dictionary ---------------------------------------------------------------- */

/* A term that was retired before the match's position is in none of its documents, and may be freed at any pause. */
static bool is_held(const struct search_match *match, const struct search_term *term)
{
    return term != NULL &&
           !(search_term_is_retired(term) && term->postings.spare <= match->position);
}

/* What a walk covers: the dictionary, or the stems. */
struct range {
    const struct keydir *keys;
    const struct search_node *node;
    bool prefetches;
};

static void seek(struct search_match *match, struct range range, struct search_walk *walk,
                 struct slice key)
{
    match->steps_done += STEPS_PER_SEEK;
    walk->entry = keydir_seek(range.keys, key, &walk->cursor);
    walk->version = match->index->table.version;
    walk->ahead = range.prefetches ? walk->entry : NULL;
    walk->ahead_cursor = walk->cursor;
    for (uint32_t i = 0; i < PREFETCH_DISTANCE && walk->ahead != NULL; i++) {
        __builtin_prefetch(walk->ahead->bytes);
        walk->ahead = keydir_next(&walk->ahead_cursor);
    }
}

static inline bool is_before(struct slice key, struct slice end)
{
    return key.data[0] != end.data[0] ? key.data[0] < end.data[0] : slice_compare(key, end) < 0;
}

/* Moves on to the next pair of bounds if necessary. False at the end. */
static inline bool has_entry(struct search_match *match, struct range range,
                             struct search_walk *walk)
{
    const struct slice *bounds = range.node->terms;
    while (walk->entry == NULL ||
           !is_before(keydir_entry_key(walk->entry), bounds[walk->bound_count - 1])) {
        walk->entry = NULL;
        if (walk->bound_count == range.node->term_count) return false;
        seek(match, range, walk, bounds[walk->bound_count]);
        walk->bound_count += 2;
    }
    return true;
}

/* Also skips the following terms that have a prefix with which no match begins. That ends in UTF-8. */
static bool is_similar(struct search_match *match, struct range range, struct search_walk *walk,
                       struct slice bytes)
{
    uint64_t dead_size = 0;
    if (pattern_fuzzy_matches(range.node->fuzzy, search_term_text(bytes), &dead_size,
                              &match->steps_done))
        return true;
    if (dead_size == 0 || walk->entry == NULL ||
        !slice_has_prefix(keydir_entry_key(walk->entry), slice_of(bytes.data, 1 + dead_size)))
        return false;
    memcpy(walk->resume, bytes.data, 1 + dead_size);
    walk->resume[dead_size]++;
    seek(match, range, walk, slice_of(walk->resume, 1 + dead_size));
    return false;
}

/* Does not pause. Stops when the work is due to be charged. */
static uint32_t walk_some(struct search_match *match, struct range range, struct search_walk *walk,
                          const struct search_term *terms[WALK_BATCH])
{
    uint32_t count = 0;
    if (walk->entry != NULL && walk->version != match->index->table.version)
        seek(match, range, walk, slice_of(walk->resume, walk->resume_size));
    while (has_entry(match, range, walk)) {
        const struct keydir_entry *entry = walk->entry;
        const struct slice key = keydir_entry_key(entry);
        walk->entry = keydir_next(&walk->cursor);
        if (walk->ahead != NULL) {
            __builtin_prefetch(walk->ahead->bytes);
            walk->ahead = keydir_next(&walk->ahead_cursor);
        }
        match->steps_done += STEPS_PER_TERM / 2;
        if (range.node->kind == SEARCH_FUZZY ? is_similar(match, range, walk, key)
                                             : fits_pattern(range.node, key, &match->steps_done)) {
            terms[count] = search_term_of(entry);
            __builtin_prefetch(terms[count++]);
        }
        if (count == WALK_BATCH || match->steps_done >= CHARGE_STEPS) break;
    }

    if (walk->entry == NULL) return count;
    const struct slice next = keydir_entry_key(walk->entry);
    CHECK(next.size <= sizeof walk->resume);
    memcpy(walk->resume, next.data, next.size);
    walk->resume_size = (uint32_t)next.size;
    return count;
}

static uint32_t walk_range(struct search_match *match, struct range range, struct search_walk *walk,
                           const struct search_term *terms[WALK_BATCH])
{
    uint32_t count = 0;
    while (count == 0 && range.keys != NULL &&
           (walk->entry != NULL || walk->bound_count < range.node->term_count)) {
        charge(match, 0);
        const uint32_t found_count = walk_some(match, range, walk, terms);
        for (uint32_t i = 0; i < found_count; i++) {
            if (is_held(match, terms[i])) terms[count++] = terms[i];
        }
        match->steps_done += (uint64_t)found_count * STEPS_PER_TERM;
    }
    return count;
}

uint32_t search_match_walk(struct search_match *match, uint32_t at, struct search_walk *walk,
                           const struct search_term *terms[WALK_BATCH])
{
    const struct range range = {match->index->terms, &match->query->nodes[at],
                                match->steps[at].range_count > WALK_BATCH};
    if (walk->bound_count == 0)
        task_expect(match->eval,
                    match->steps[at].range_count / 2 * STEPS_PER_TERM / STEPS_PER_UNIT);
    return walk_range(match, range, walk, terms);
}

static void estimate_range(struct search_match *match, const struct slice bounds[2],
                           struct search_step *step)
{
    const struct keydir *terms = match->index->terms;
    struct keydir_cursor cursor;
    if (terms == NULL) return;
    const uint64_t first = keydir_rank(terms, bounds[0]);
    const uint64_t end = keydir_rank(terms, bounds[1]);
    const uint64_t count = end > first ? end - first : 0;
    const uint64_t samples = count < SAMPLES ? count : SAMPLES;
    uint64_t sum = 0;
    for (uint64_t i = 0; i < samples; i++)
        sum +=
            search_term_of(keydir_at(terms, first + i * count / samples, &cursor))->postings.count;
    step->range_count += count;
    step->estimate += samples > 0 ? sum * count / samples : 0;
    charge(match, STEPS_PER_SEEK + samples * STEPS_PER_UNIT);
}

/* ---- binding --------------------------------------------------------------------------------- */

/* Does not pause. Returns false if the match cannot have @term, which may be NULL. */
static bool add_binding(struct search_match *match, uint32_t at, const struct search_term *term,
                        uint32_t forms)
{
    if (!is_held(match, term)) return false;
    const struct search_binding binding = {.term = term,
                                           .delta_position = match->index->history.delta_end,
                                           .count = term->postings.count,
                                           .id = term->id,
                                           .leaf = (uint16_t)at,
                                           .forms = (uint8_t)forms};
    buf_append(match->bindings, &binding, sizeof binding);
    match->steps[at].binding_count++;
    match->steps[at].estimate += binding.count;
    return true;
}

static bool bind_term(struct search_match *match, uint32_t at, struct slice bytes, uint32_t forms)
{
    charge(match, STEPS_PER_UNIT / 2);
    return add_binding(match, at, search_term_find(match->index, bytes), forms);
}

static void bind_phrase(struct search_match *match, uint32_t at)
{
    const struct search_node *node = &match->query->nodes[at];
    struct search_step *step = &match->steps[at];
    uint64_t least = UINT64_MAX;
    for (uint32_t i = 0; i < node->term_count; i++) {
        if (!bind_term(match, at, node->terms[i], EXACT)) {
            step->binding_count = i > 0;
            least = 0;
            break;
        }
        const uint32_t count = search_binding_at(match, step->first_binding + i)->count;
        if (count < least) least = count;
    }
    step->estimate = least;
}

static void bind_word(struct search_match *match, uint32_t at)
{
    const struct slice *words = match->query->nodes[at].terms;
    const uint32_t first = match->steps[at].first_binding;
    const bool has_word = bind_term(match, at, words[0], EXACT);
    if (!slice_equal(words[0], words[1]))
        (void)bind_term(match, at, words[1], STEM); /* It need not exist. */

    uint8_t room[SEARCH_STEMS_KEY_SIZE_MAX];
    struct slice bounds[2];
    if (!search_stems_bounds(words[1], room, bounds)) return;
    const struct search_node node = {.kind = SEARCH_RANGE, .terms = bounds, .term_count = 2};
    const struct range range = {match->index->stems.words, &node, false};
    const struct search_term *terms[WALK_BATCH];
    struct search_walk walk = {0};
    for (uint32_t count; (count = walk_range(match, range, &walk, terms)) > 0;) {
        for (uint32_t i = 0; i < count; i++) {
            if (has_word && terms[i] == search_binding_at(match, first)->term) {
                search_binding_at(match, first)->forms |= INFLECTED;
            } else {
                CHECK(add_binding(match, at, terms[i], INFLECTED));
            }
        }
    }
}

static void bind_range(struct search_match *match, uint32_t at)
{
    const struct search_term *terms[WALK_BATCH];
    struct search_walk walk = {0};
    for (uint32_t count; (count = search_match_walk(match, at, &walk, terms)) > 0;) {
        for (uint32_t i = 0; i < count; i++) CHECK(add_binding(match, at, terms[i], EXACT));
    }
}

void search_match_bind(struct search_match *match, uint32_t at)
{
    const struct search_node *node = &match->query->nodes[at];
    struct search_step *step = &match->steps[at];
    if (step->is_bound) return;
    step->is_bound = true;
    step->estimate = 0;
    step->first_binding = (uint32_t)(match->bindings->size / sizeof(struct search_binding));

    if (node->kind == SEARCH_PHRASE) bind_phrase(match, at);
    if (node->kind == SEARCH_WORD) bind_word(match, at);
    if (node->kind >= SEARCH_FUZZY) bind_range(match, at);
    for (uint32_t i = 0; node->kind == SEARCH_TERMS && i < node->term_count; i++)
        (void)bind_term(match, at, node->terms[i], EXACT); /* It need not exist. */
}

void search_match_open_leaf(struct search_match *match, uint32_t at)
{
    const struct search_node *node = &match->query->nodes[at];
    if (!search_is_range(node->kind)) {
        search_match_bind(match, at);
        return;
    }
    for (uint32_t i = 0; i < node->term_count; i += 2)
        estimate_range(match, &node->terms[i], &match->steps[at]);
}
