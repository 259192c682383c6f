/* search_match.h - finds the documents of an index that pass a filter, and scores them. Runs in a task.
 *
 * The candidates are the postings of the filter's most selective part, or else all documents. The whole filter is then
 * tested on each, so a query costs in proportion to that part. */
#ifndef KV_SEARCH_SEARCH_MATCH_H
#define KV_SEARCH_SEARCH_MATCH_H

#include "node/engine/jobs/task.h"
#include "node/search/search_query.h"

/* The ways in which a term can match a SEARCH_WORD. As in Redis, each is scored like a word of its own. Other leaves
 * have only the first. */
enum search_form { SEARCH_FORM_EXACT, SEARCH_FORM_STEM, SEARCH_FORM_INFLECTED, SEARCH_FORMS };

struct search_match {
    struct eval *eval;
    const struct search_index *index;
    const struct search_query *query;
    uint64_t revision;               /* Later changes of the index are undone. */
    struct search_step *steps;       /* One for each node of the filter. */
    struct search_outcome *outcomes; /* Likewise, for the document under test. */
    struct buf *scratch;
    /* The stop words that were unpacked last, and their source. A later document may reuse its address. */
    struct buf *stop_words;
    const struct search_value *unpacked_value;
    uint64_t unpacked_revision;
    /* Set by the caller of search_match_find_candidates(): false if the search will skip @document. */
    bool (*is_visible)(const void *owner, const struct search_document *document);
    const void *owner;
    double average_length; /* 0: scores are not wanted. */
    /* The candidates; NULL: those in the slots of the index. */
    const struct search_document **candidates;
    uint64_t candidate_count, next, prefetched_count;
    uint64_t replaced_count; /* The last candidates, which come from the history. */
    /* The terms of the document under test may have left the dictionary. */
    bool compares_bytes;
    uint64_t steps_done; /* Not yet charged. */
    /* Of the document that passed last. The distance is NaN unless a range has yielded one. */
    double score, distance;
};

/* The match is as of the snapshot of @eval, if it has one. */
void search_match_open(struct search_match *match, struct eval *eval,
                       const struct search_index *index, const struct search_query *query);

/* Scores depend on statistics: the number of documents, of words, and of the documents that each node finds. Those of
 * several shards add up. */
static inline uint64_t search_statistics_count(const struct search_query *query)
{
    return 2 + (uint64_t)query->node_count * (query->has_stems ? SEARCH_FORMS : 1);
}
void search_match_count(struct search_match *match, uint64_t *statistics);
void search_match_use_statistics(struct search_match *match, const uint64_t *statistics);

/* True if the old or the new document of a change after @revision may have passed the filter. */
bool search_match_has_changed(struct search_match *match, uint64_t revision);

/* Call before the next function. The index must not change until then, nor afterwards unless this has set
 * search_match.candidates and there is a snapshot. */
void search_match_find_candidates(struct search_match *match);
/* Returns the next candidate, or NULL. */
const struct search_document *search_match_next(struct search_match *match);
/* True if that @document passes the filter. Ignores whether its key has expired. */
bool search_match_test(struct search_match *match, const struct search_document *document);
/* The least distance from @vector of the document returned last, or NaN if it has no vector in @field. */
double search_match_distance(struct search_match *match, const struct search_document *document,
                             uint32_t field, const float *vector);

/* False if @document lacks @field, or that has expired. */
static inline bool search_has_value(const struct eval *eval, const struct search_document *document,
                                    uint32_t field)
{
    const struct search_value *value = &document->values[field];
    return value->is_present && !(value->has_expiry && moment_passed(eval->gone, value->expiry_ms));
}
static inline bool search_has_expired_fields(const struct eval *eval,
                                             const struct search_document *document)
{
    return moment_passed(eval->gone, document->field_dues[0]) ||
           moment_passed(eval->gone, document->field_dues[1]);
}

#endif
