/* search_match_plan.c - see search_match_inner.h. Costs are in steps, and no result depends on them. */
#include "node/search/search_match_inner.h"

#define FETCH_STEPS 32u /* For the occurrences of a document, which are rarely in the cache. */
#define WALK_STEPS 12u  /* For a term in the dictionary, with its postings. */
#define SLOTS_PER_BINDING 256u /* A bitmap of so many takes about as much memory. */

/* ---- estimates ------------------------------------------------------------------------------- */

static uint64_t estimate_of(const struct search_match *match, uint32_t at)
{
    const struct search_node *node = &match->query->nodes[at];
    if (node->kind < SEARCH_ALL) return match->steps[at].estimate;
    if (node->kind == SEARCH_KEYS) return node->term_count;
    if (node->kind < SEARCH_AND) return ALL;
    const uint64_t right = match->steps[at - 1].estimate;
    const uint64_t left = match->steps[search_left_of(match, at)].estimate;
    if (node->kind == SEARCH_AND) return left < right ? left : right;
    return left == ALL || right == ALL ? ALL : left + right;
}

static uint64_t estimate_all(struct search_match *match)
{
    for (uint32_t at = 0; at < match->query->node_count; at++)
        match->steps[at].estimate = estimate_of(match, at);
    charge(match, match->query->node_count);
    return match->steps[match->query->node_count - 1].estimate;
}

/* Of testing the leaf @at on the candidates of the filter. */
static double test_cost(const struct search_match *match, uint32_t at)
{
    const struct search_index *index = match->index;
    const double count = (double)index->document_count;
    const double estimate = (double)match->steps[match->query->node_count - 1].estimate;
    const double length = (double)index->occurrence_counts[match->query->nodes[at].field] /
                          fmax(count, 1);
    return fmin(estimate, count) *
           (FETCH_STEPS + length * (match->steps[at].is_bound ? 0.5 : STEPS_PER_TERM));
}

static double walk_cost(const struct search_step *step)
{
    return step->is_bound ? 0 : (double)step->range_count * WALK_STEPS;
}

uint64_t search_match_estimate(struct search_match *match)
{
    (void)estimate_all(match); /* It improves as patterns are bound. */
    for (uint32_t at = 0; at < match->query->node_count; at++) {
        if (!match->steps[at].is_bound && search_is_text(match, &match->query->nodes[at]) &&
            walk_cost(&match->steps[at]) <= test_cost(match, at))
            search_match_bind(match, at);
    }
    return estimate_all(match);
}

/* ---- leaves ---------------------------------------------------------------------------------- */

static void choose_sources(const struct search_match *match)
{
    const struct search_node *nodes = match->query->nodes;
    struct search_step *steps = match->steps;
    const uint32_t root = match->query->node_count - 1;
    steps[root].is_source = steps[root].estimate != ALL;
    for (uint32_t at = root + 1; at-- > 0;) {
        if (!steps[at].is_source || nodes[at].kind < SEARCH_AND) continue;
        struct search_step *left = &steps[search_left_of(match, at)];
        struct search_step *right = &steps[at - 1];
        left->is_source = nodes[at].kind == SEARCH_OR || left->estimate <= right->estimate;
        right->is_source = nodes[at].kind == SEARCH_OR || !left->is_source;
    }
}

static bool is_worth_reading(const struct search_match *match, uint32_t at)
{
    const enum search_node_kind kind = match->query->nodes[at].kind;
    const struct search_step *step = &match->steps[at];
    if (kind >= SEARCH_ALL) return kind == SEARCH_KEYS;
    return step->is_source || walk_cost(step) + (double)step->estimate <= test_cost(match, at);
}

/* ---- subtrees -------------------------------------------------------------------------------- */

static bool is_exact(const struct search_match *match, uint32_t at)
{
    const struct search_node *node = &match->query->nodes[at];
    const struct search_step *step = &match->steps[at];
    if (node->kind == SEARCH_PHRASE) return step->is_read && step->binding_count < node->term_count;
    if (node->kind < SEARCH_NOT) return step->is_read || node->kind == SEARCH_ALL;
    /* A document can pass a negation because a field has expired. */
    if (node->kind == SEARCH_NOT && match->index->field_ttl_count > 0) return false;
    return step[-1].is_exact && !search_has_proximity(node) &&
           (node->kind < SEARCH_AND || match->steps[search_left_of(match, at)].is_exact);
}

static bool adds_score(const struct search_match *match, uint32_t at)
{
    const enum search_node_kind kind = match->query->nodes[at].kind;
    const struct search_step *step = &match->steps[at];
    if (kind <= SEARCH_NOT) return step->is_scored;
    return step[-1].adds_score ||
           (kind >= SEARCH_AND && match->steps[search_left_of(match, at)].adds_score);
}

/* The inexact conditions of the outermost intersection are deferred, unless they have scores. */
static enum search_test choose_test(struct search_match *match)
{
    const struct search_node *nodes = match->query->nodes;
    for (uint32_t at = match->query->node_count; at-- > 0;) {
        const struct search_step *step = &match->steps[at];
        if (nodes[at].kind == SEARCH_AND && !search_has_proximity(&nodes[at])) continue;
        if (!step->is_exact && step->adds_score) return SEARCH_TEST_ALL;
        if (!step->is_exact) buf_u32(match->deferred, at);
        at = nodes[at].first;
    }
    return match->deferred->size > 0 ? SEARCH_TEST_DEFERRED : SEARCH_TEST_NONE;
}

enum search_test search_match_plan(struct search_match *match)
{
    choose_sources(match);
    for (uint32_t at = 0; at < match->query->node_count; at++) {
        struct search_step *step = &match->steps[at];
        step->is_read = is_worth_reading(match, at);
        /* A range of many terms becomes a bitmap instead. */
        if (step->is_read && match->query->nodes[at].kind < SEARCH_ALL &&
            (search_is_text(match, &match->query->nodes[at]) ||
             step->range_count <= WALK_BATCH + match->index->slot_count / SLOTS_PER_BINDING))
            search_match_bind(match, at);
        step->is_exact = is_exact(match, at);
        step->adds_score = adds_score(match, at);
        charge(match, STEPS_PER_TERM);
    }
    return choose_test(match);
}
