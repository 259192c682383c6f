/* reducer.h - the functions of REDUCE.
 *
 * Each group has a state for each reducer, which is all zeros at first. The result depends neither on the order in
 * which rows are added, nor on how they were divided among states that are merged. */
#ifndef KV_SEARCH_REDUCER_H
#define KV_SEARCH_REDUCER_H

#include "node/engine/jobs/task.h"
#include "node/search/cell_codec.h"
#include "node/search/intern.h"

#define REDUCER_SAMPLE_MAX 1000u

enum reducer_function {
    REDUCER_COUNT,
    REDUCER_MIN,
    REDUCER_MAX,
    REDUCER_SUM,
    REDUCER_AVG,
    REDUCER_STDDEV,
    /* These keep all distinct values. */
    REDUCER_COUNT_DISTINCT,
    REDUCER_TOLIST,
    REDUCER_QUANTILE,
    /* These keep a fixed number of them. */
    REDUCER_COUNT_DISTINCTISH,
    REDUCER_FIRST_VALUE,
    REDUCER_RANDOM_SAMPLE,
    REDUCER_FUNCTIONS,
};

struct reducer {
    enum reducer_function function;
    uint32_t slot; /* Of its argument. COUNT has none. */
    /* FIRST_VALUE ... BY */
    bool is_sorted, is_descending;
    uint32_t sort_slot;
    double quantile;
    uint64_t sample_count;
};

/* What the states of one GROUPBY share. */
struct reducer_pool {
    struct eval *eval;
    struct document_context
        context;          /* Its arena outlasts scopes (node/engine/jobs/task_scope.h). */
    struct intern values; /* With how often each has occurred. */
    struct buf *scratch;
};

void reducer_pool_init(struct reducer_pool *pool, struct eval *eval);
uint64_t reducer_state_size(const struct reducer *reducer);
static inline bool reducer_needs_position(const struct reducer *reducer)
{
    return reducer->function >= REDUCER_FIRST_VALUE;
}

/* @position is a sort key (cell_codec.h) that only this @row has. */
void reducer_add(struct reducer_pool *pool, const struct reducer *reducer, void *state,
                 const struct cell *row, struct slice position);
void reducer_encode(const struct reducer_pool *pool, const struct reducer *reducer,
                    const void *state, struct buf *out);
/* Adds an encoded state. */
void reducer_merge(struct reducer_pool *pool, const struct reducer *reducer, void *state,
                   struct reader *reader);
struct cell reducer_result(struct reducer_pool *pool, const struct reducer *reducer,
                           const void *state);

#endif
