/* search_match_inner.h - internals shared by the source files of search_match.h.
 *
 *   search_match.c             the plan, the candidates, and the test of a document
 *   search_match_terms.c       the terms of a leaf, in the dictionary and in a document
 *   search_match_proximity.c   the distances between the words that have matched
 *   search_match_score.c       statistics and scorers */
#ifndef KV_SEARCH_SEARCH_MATCH_INNER_H
#define KV_SEARCH_SEARCH_MATCH_INNER_H

#include "node/search/search_match.h"

#define ALL UINT64_MAX /* In place of an estimate: every document is a candidate. */
/* A step is the comparison of two terms, or eight dimensions of a distance. */
#define STEPS_PER_UNIT 96u
#define STEPS_PER_TERM 8u /* That has to be read. */
#define CHARGE_UNITS 32u

struct search_binding {
    const struct search_term *term;
    uint32_t forms; /* A bit for each enum search_form. */
};

/* A node of the filter, bound to the index. */
struct search_step {
    /* The terms that exist. Except in a phrase, they are sorted by address, which no result depends on. */
    struct search_binding *terms;
    uint32_t term_count;
    uint64_t estimate; /* Of its candidates. */
    bool is_source;    /* Of the query's candidates. */
    bool is_scored;
    uint64_t found[SEARCH_FORMS]; /* Its statistics. */
    double idf[SEARCH_FORMS];
    double frequencies[SEARCH_FORMS]; /* Weighted, in the document that it has matched last. */
};

struct search_outcome {
    bool is_match;
    double score; /* 0 unless it is a match. */
};

static inline bool search_is_range(enum search_node_kind kind)
{
    return kind >= SEARCH_RANGE && kind < SEARCH_ALL;
}

static inline bool search_has_words(const struct search_match *match,
                                    const struct search_node *node)
{
    return node->kind < SEARCH_ALL && node->term_count > 0 &&
           match->index->schema.fields[node->field].kind == SCHEMA_TEXT;
}

static inline void charge(struct search_match *match, uint64_t steps)
{
    match->steps_done += steps;
    if (match->steps_done < (uint64_t)CHARGE_UNITS * STEPS_PER_UNIT) return;
    const uint64_t units = match->steps_done / STEPS_PER_UNIT;
    match->steps_done = 0;
    task_work(match->eval, units);
}

/* Returns @size bytes, which are valid until the next call. */
static inline void *search_match_scratch(struct search_match *match, uint64_t size)
{
    return buf_reserve(match->scratch, size);
}

/* ---- search_match_terms.c: for the leaves before SEARCH_ALL ---------------------------------- */

/* Zero-initialized. */
struct search_walk {
    uint32_t bound_count; /* Of the ranges that it has begun. */
    const struct keydir_entry *entry;
    struct keydir_cursor cursor;
};

/* Returns the list (stop_words.h) of one @field, which is valid until the next call. */
struct slice search_match_stop_words(struct search_match *match,
                                     const struct search_document *document, uint32_t field);
/* Sets the terms and the estimate of the step @at. */
void search_match_bind(struct search_match *match, uint32_t at);
/* Returns the next term of the dictionary that the range @node matches, or NULL. */
const struct search_term *search_match_walk(struct search_match *match,
                                            const struct search_node *node,
                                            struct search_walk *walk);
/* The forms in which @node matches the bytes of a @term of its field. A phrase counts as its first word. */
uint32_t search_match_forms(struct search_match *match, const struct search_node *node,
                            const struct search_term *term);
/* The forms in which the leaf @at matches at the occurrence @place of its field. */
uint32_t search_match_forms_at(struct search_match *match, const struct search_document *document,
                               uint32_t at, uint32_t place);
struct search_outcome search_match_test_terms(struct search_match *match,
                                              const struct search_document *document, uint32_t at);

/* ---- search_match_proximity.c: both need the outcomes of the operands ------------------------ */

/* True if the words of the intersection @at satisfy its proximity. */
bool search_match_is_near(struct search_match *match, const struct search_document *document,
                          uint32_t at);
/* How far apart the words of the whole filter are; at least 1. */
double search_match_spread(struct search_match *match, const struct search_document *document);

/* ---- search_match_score.c -------------------------------------------------------------------- */

/* @counts has the number of places where the leaf @at matches in each form. */
double search_match_score_leaf(const struct search_match *match,
                               const struct search_document *document, uint32_t at,
                               const uint32_t counts[SEARCH_FORMS]);
/* The same for a scored union of fields, which needs the outcomes of its operands. */
double search_match_score_fields(const struct search_match *match,
                                 const struct search_document *document, uint32_t at);
/* The final score of a @document that has passed the filter with the score @sum. */
double search_match_score(struct search_match *match, const struct search_document *document,
                          double sum);

#endif
