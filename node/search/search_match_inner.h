/* search_match_inner.h - internals shared by the source files of search_match.h.
 *
 *   search_match.c             the candidates, and the changes of the index
 *   search_match_terms.c       the terms of a leaf in the dictionary
 *   search_match_plan.c        which leaves are read from postings, and which are tested on documents
 *   search_match_window.c      the evaluation on postings
 *   search_match_test.c        the evaluation on one document
 *   search_match_proximity.c   the distances between the words that have matched
 *   search_match_score.c       statistics and scorers
 *
 * Both evaluations compute a score with the same operations in the same order, so their results are equal. */
#ifndef KV_SEARCH_SEARCH_MATCH_INNER_H
#define KV_SEARCH_SEARCH_MATCH_INNER_H

#include <math.h>

#include "node/search/search_match.h"

#define ALL UINT64_MAX /* In place of an estimate: every document is a candidate. */
/* A step is one posting, the comparison of two ids, or eight dimensions of a distance. */
#define STEPS_PER_UNIT 96u
#define STEPS_PER_TERM 8u      /* That has to be read. */
#define STEPS_PER_DOCUMENT 16u /* Likewise. */
#define CHARGE_STEPS (UINT64_C(32) * STEPS_PER_UNIT)
#define WALK_BATCH 64u
#define FEW_IDS_MAX 8u
#define BM25_K1 1.2
#define BM25_B 0.75

/* A term that a leaf matches. The history keeps it alive. */
struct search_binding {
    const struct search_term *term;
    uint64_t delta_position; /* In the history, when the term had `count` postings. */
    uint32_t count;
    uint32_t id;
    /* These link bindings by their numbers plus 1: with the same hash, and with postings in the same window. */
    uint32_t next_hashed, next_due;
    uint16_t leaf;
    uint8_t forms; /* A bit for each enum search_form. */
};

/* A node of the filter, bound to the index. */
struct search_step {
    /* Its terms that exist, if it is bound. A phrase that lacks any has at most its first. */
    uint32_t first_binding, binding_count;
    bool is_bound;
    uint64_t range_count; /* Of a range: the terms within its bounds. */
    uint64_t estimate;    /* Of its candidates. */
    /* The plan. */
    bool is_source;  /* Only the windows in which a source has postings are evaluated. */
    bool is_read;    /* A leaf is read from postings. Otherwise a window lets all documents pass. */
    bool is_exact;   /* A window decides the subtree. */
    bool adds_score; /* The subtree can have a score. */
    uint64_t *bitmap; /* The slots of a leaf that is read beforehand; else NULL. */
    uint32_t *counts; /* Its frequency in each slot, if windows score it; else NULL. */
    uint32_t due;     /* Its bindings with postings up to the current window. */
    /* Scores. */
    bool is_scored;
    bool is_joined;               /* It only adds its frequencies to those of its parent. */
    double weights[SEARCH_FORMS]; /* Of its field. */
    double factors[SEARCH_FORMS]; /* The weight of the node times the IDF. */
};

/* Of a node, for the document under test. */
struct search_outcome {
    double score; /* 0 unless it is a match. */
    double frequencies[SEARCH_FORMS];
    uint32_t counts[SEARCH_FORMS]; /* The places where a leaf matches. */
    bool is_match;
};

/* A place where a leaf matches text. */
struct search_hit {
    uint32_t position; /* See search_match_proximity.c. */
    uint32_t length;   /* In words. */
    uint32_t leaf;
};

struct search_tester {
    struct search_outcome *outcomes; /* One for each node. */
    struct buf *hits;                /* By position, if search_match.needs_positions. */
    uint16_t *operands;              /* For each leaf: the root of its operand, plus 1. */
    /* A bit for each field with bound leaves, for SEARCH_TEST_ALL and SEARCH_TEST_DEFERRED. */
    uint64_t fields[2][(SCHEMA_FIELDS_MAX + 63) / 64];
    /* The stop words that were unpacked last, and their source. */
    struct buf *stop_words;
    const struct search_value *unpacked_value;
    /* The first binding for each hash of an id. */
    uint32_t *buckets;
    uint32_t mask;
    /* All ids that the pass looks for, unless there are too many. */
    uint32_t few_ids[FEW_IDS_MAX];
    uint32_t id_count;
    uint64_t
        planned_size; /* That of search_match.bindings and search_match.deferred at its creation. */
};

static inline bool search_is_range(enum search_node_kind kind)
{
    return kind >= SEARCH_RANGE && kind < SEARCH_ALL;
}

static inline bool search_is_text(const struct search_match *match, const struct search_node *node)
{
    return node->kind < SEARCH_ALL && node->term_count > 0 &&
           match->index->schema.fields[node->field].kind == SCHEMA_TEXT;
}

static inline bool search_has_proximity(const struct search_node *node)
{
    return node->kind == SEARCH_AND && !node->is_merged &&
           (node->proximity.has_slop || node->proximity.is_in_order);
}

/* The left operand of the binary operator @at. The right one is at - 1. */
static inline uint32_t search_left_of(const struct search_match *match, uint32_t at)
{
    return match->query->nodes[at - 1].first - 1;
}

static inline struct search_binding *search_binding_at(const struct search_match *match,
                                                       uint32_t number)
{
    return (struct search_binding *)(void *)match->bindings->data + number;
}

/* May pause. Code that must not adds to search_match.steps_done instead. */
static inline void charge(struct search_match *match, uint64_t steps)
{
    match->steps_done += steps;
    if (match->steps_done < CHARGE_STEPS) return;
    const uint64_t units = match->steps_done / STEPS_PER_UNIT;
    match->steps_done = 0;
    task_work(match->eval, units);
}

/* Returns @size bytes, which are valid until the next call. */
static inline void *search_match_scratch(struct search_match *match, uint64_t size)
{
    return buf_reserve(match->scratch, size);
}

/* ---- search_match.c -------------------------------------------------------------------------- */

/* Task memory that is filled with zeros. May pause. */
void *search_match_zeros(struct search_match *match, uint64_t size);
/* Takes note of the latest changes. Does not pause, and search_match_is_changed() is right until the next pause. */
void search_match_follow(struct search_match *match);
static inline bool search_match_is_changed(const struct search_match *match, uint32_t slot)
{
    const struct buf *slots = match->changed_slots;
    return slot / 8 < slots->size && (slots->data[slot / 8] >> slot % 8 & 1) != 0;
}

/* ---- search_match_terms.c: for the leaves before SEARCH_ALL ---------------------------------- */

/* Zero-initialized. */
struct search_walk {
    uint32_t bound_count; /* Of the ranges that it has begun. */
    uint64_t version;     /* Of the dictionary, for these cursors. */
    const struct keydir_entry *entry, *ahead;
    struct keydir_cursor cursor, ahead_cursor;
    uint32_t resume_size; /* Of the key of that entry. */
    uint8_t resume[SEARCH_TERM_SIZE_MAX + sizeof(uint64_t)];
};

/* Sets the estimate of the leaf @at, and binds it unless it is a range. */
void search_match_open_leaf(struct search_match *match, uint32_t at);
/* Binds a range. Does nothing if the leaf is bound. */
void search_match_bind(struct search_match *match, uint32_t at);
/* Finds the next few @terms that the range @at matches. Returns their number, which is 0 at the end. */
uint32_t search_match_walk(struct search_match *match, uint32_t at, struct search_walk *walk,
                           const struct search_term *terms[WALK_BATCH]);
/* True if the range @node matches the @bytes of a term of its field. Adds its work to @steps. */
bool search_match_is_in_range(const struct search_node *node, struct slice bytes, uint64_t *steps);

/* ---- search_match_plan.c --------------------------------------------------------------------- */

/* Binds the patterns for which that is cheaper than comparing bytes. Returns the estimate of the filter. */
uint64_t search_match_estimate(struct search_match *match);
/* Completes the plan for windows, and returns what their candidates need. */
enum search_test search_match_plan(struct search_match *match);

/* ---- search_match_window.c ------------------------------------------------------------------- */

struct search_window *search_match_create_window(struct search_match *match, enum search_test test);
/* Sets the batch from the next windows, or returns false at the end. */
bool search_match_next_window(struct search_match *match);

/* ---- search_match_test.c --------------------------------------------------------------------- */

/* True if @document passes the whole filter. Sets search_match.score. */
bool search_match_test(struct search_match *match, const struct search_document *document);
bool search_match_test_deferred(struct search_match *match, const struct search_document *document);
/* Returns the first binding whose hash is that of @id, plus 1, or 0. Of a phrase, it finds only the first. */
uint32_t search_match_first_hashed(struct search_match *match, uint32_t id);

/* ---- search_match_proximity.c: both need the hits, and the outcomes of the operands ---------- */

/* True if the words of the intersection @at satisfy its proximity. */
bool search_match_is_near(struct search_match *match, uint32_t at);
/* How far apart the words of the whole filter are; at least 1. */
double search_match_spread(struct search_match *match);

/* ---- search_match_score.c -------------------------------------------------------------------- */

static inline bool search_is_standard(enum search_scorer scorer)
{
    return scorer == SEARCH_BM25STD || scorer == SEARCH_BM25STD_TANH;
}

/* True if scores depend on search_match_spread(). */
bool search_match_uses_spread(const struct search_match *match);

/* The weighted frequency of a scored leaf that matches at @count places. */
static inline double search_weigh(const struct search_node *node, const struct search_step *step,
                                  uint32_t form, uint32_t count)
{
    return (node->is_scored_tag && count > 1 ? 1 : count) * step->weights[form];
}

/* The score of a @step with weighted @frequencies, in a document of @length words. */
static inline double search_score_step(const struct search_match *match,
                                       const struct search_step *step,
                                       const double frequencies[SEARCH_FORMS], uint32_t length)
{
    const enum search_scorer scorer = match->query->scorer;
    /* Redis has the constant of BM25 in single precision. */
    const double saturation = search_is_standard(scorer)
                                  ? BM25_K1 * (1 - BM25_B + BM25_B * length / match->average_length)
                                  : (double)(float)BM25_K1 * (1 + match->average_length) / 2;
    double total = 0;
    for (uint32_t form = 0; form < SEARCH_FORMS; form++) {
        if (frequencies[form] == 0) continue;
        double score = step->factors[form] * frequencies[form];
        if (search_is_standard(scorer)) score *= BM25_K1 + 1;
        if (scorer <= SEARCH_BM25) score /= frequencies[form] + saturation;
        total = scorer == SEARCH_DISMAX ? fmax(total, score) : total + score;
    }
    return total;
}

static inline bool search_takes_best(const struct search_match *match,
                                     const struct search_node *node)
{
    return node->kind == SEARCH_OR && match->query->scorer == SEARCH_DISMAX && !node->joins_fields;
}

/* The score of a @document that has passed the filter with the score @sum, before it is divided by the spread. The
 * document may be NULL unless the next function returns true. */
double search_match_score(const struct search_match *match, const struct search_document *document,
                          double sum);
bool search_match_scores_documents(const struct search_match *match);

#endif
