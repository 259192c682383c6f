/* search_match.h - finds the documents of an index that pass a filter, and scores them. Runs in a task.
 *
 * The filter is evaluated on the postings of its terms, for one window of slots after the other. What postings cannot
 * decide, or only at a higher cost, is tested on the remaining documents, in one pass over each.
 *
 * The index may change at any pause. A match ignores the slots that have changed since its position in the history,
 * and tests the documents that were there instead. The history must keep those changes (indexer_hold()). */
#ifndef KV_SEARCH_SEARCH_MATCH_H
#define KV_SEARCH_SEARCH_MATCH_H

#include "node/engine/jobs/task.h"
#include "node/search/search_query.h"

/* The ways in which a term can match a SEARCH_WORD. As in Redis, each is scored like a word of its own. Other leaves
 * have only the first. */
enum search_form { SEARCH_FORM_EXACT, SEARCH_FORM_STEM, SEARCH_FORM_INFLECTED, SEARCH_FORMS };

/* What is left to do for a candidate. */
enum search_test { SEARCH_TEST_ALL, SEARCH_TEST_DEFERRED, SEARCH_TEST_NONE };

struct search_candidate {
    const struct search_document *document;
    double sum; /* Of the scores of its leaves, unless it needs SEARCH_TEST_ALL. */
};

struct search_match {
    struct eval *eval;
    const struct search_index *index;
    const struct search_query *query;
    uint64_t position;         /* In the history. Later changes are undone. */
    struct search_step *steps; /* One for each node of the filter. */
    struct buf *bindings;      /* Of all leaves. */
    struct buf *scratch;
    /* Set by the caller of search_match_begin(): false if the search will skip @document. */
    bool (*is_visible)(const void *owner, const struct search_document *document);
    const void *owner;
    bool is_all_visible; /* That is true for all documents without a TTL. */
    /* The caller may raise this: it only counts the matches with a lower score, and that may then be given as 0. */
    double score_min;
    uint64_t counted_count; /* Such matches that were not returned. */
    double average_length;  /* 0: scores are not wanted. */
    bool needs_positions;   /* For a proximity or a spread. */
    /* The changes that it has seen. */
    uint64_t followed_position;
    struct buf *changed_slots;    /* A bitmap. */
    struct buf *replaced;         /* Candidates from the history. */
    uint32_t next_slot;           /* The candidates in lower slots have been collected. */
    struct search_window *window; /* NULL: no slots are left. */
    struct search_tester *tester; /* NULL: no document has been tested. */
    struct buf *deferred; /* The u32 roots of the subtrees that SEARCH_TEST_DEFERRED tests. */
    /* The current batch. */
    const struct search_candidate *candidates;
    uint64_t candidate_count, next;
    enum search_test test;
    uint64_t steps_done; /* Not yet charged. */
    /* Of the document that passed last. The distance is NaN unless a range has yielded one. */
    double score, distance;
};

void search_match_open(struct search_match *match, struct eval *eval,
                       const struct search_index *index, const struct search_query *query,
                       uint64_t position);

/* Scores depend on statistics: the number of documents, of words, and of the documents that each node finds. Those of
 * several shards add up. */
static inline uint64_t search_statistics_count(const struct search_query *query)
{
    return 2 + (uint64_t)query->node_count * (query->has_stems ? SEARCH_FORMS : 1);
}
void search_match_count(struct search_match *match, uint64_t *statistics);
void search_match_use_statistics(struct search_match *match, const uint64_t *statistics);

/* True if the old or the new document of a change before the position @end may have passed the filter. */
bool search_match_has_changed(struct search_match *match, uint64_t end);

/* Chooses a plan. Call before the next function. */
void search_match_begin(struct search_match *match);
/* Returns the next candidate, or NULL. Sets @passes, which ignores whether its key has expired. */
const struct search_document *search_match_next(struct search_match *match, bool *passes);
/* The least distance from @vector of the document returned last, or NaN if it has no vector in @field. */
double search_match_distance(struct search_match *match, const struct search_document *document,
                             uint32_t field, const float *vector);

static inline bool search_is_live(const struct eval *eval, const struct search_value *value)
{
    return value->is_present && !(value->has_expiry && moment_passed(eval->gone, value->expiry_ms));
}
/* False if @document lacks the declared @field, or that has expired. */
static inline bool search_has_value(const struct eval *eval, const struct search_document *document,
                                    uint32_t field)
{
    return search_is_live(eval, search_value_of(document, field));
}
static inline bool search_has_expired_fields(const struct eval *eval,
                                             const struct search_document *document)
{
    return search_has_field_ttl(document) && (moment_passed(eval->gone, document->field_dues[0]) ||
                                              moment_passed(eval->gone, document->field_dues[1]));
}

#endif
