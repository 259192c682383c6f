/* aggregate_inner.h - the steps of a pipeline (aggregate.h). */
#ifndef KV_SEARCH_AGGREGATE_INNER_H
#define KV_SEARCH_AGGREGATE_INNER_H

#include "node/search/aggregate.h"
#include "node/search/reducer.h"

#define AGGREGATE_KEYS_MAX 32u /* Of GROUPBY and of SORTBY, and the reducers of a GROUPBY. */

struct aggregate_key {
    uint32_t slot;
    bool is_descending;
};

enum aggregate_step_kind {
    AGGREGATE_GROUPBY,
    AGGREGATE_APPLY,
    AGGREGATE_FILTER,
    AGGREGATE_SORTBY,
    AGGREGATE_LIMIT,
};

struct aggregate_step {
    enum aggregate_step_kind kind;
    struct aggregate_key *keys;
    struct reducer *reducers;
    uint32_t key_count, reducer_count;
    /* The result of APPLY, or the first of GROUPBY: its keys, and then its reducers. */
    uint32_t slot;
    struct expression expression;
    uint64_t offset, count; /* Of LIMIT and SORTBY. */
    bool is_early;          /* The head evaluates its expression for every match. */
};

#endif
