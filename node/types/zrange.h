/* zrange.h - resolves a sorted set range by rank, score or name to ranks, in logarithmic time for any range size. */
#ifndef KV_TYPES_ZRANGE_H
#define KV_TYPES_ZRANGE_H

#include "node/types/collection.h"

enum zrange_by { ZRANGE_BY_RANK, ZRANGE_BY_SCORE, ZRANGE_BY_NAME };

/* A position between two members. */
struct zrange_end {
    int64_t rank; /* Negative ranks count from the end. */
    double score;
    struct slice name;
    bool is_after; /* The position is after a member with exactly this rank, score or name. */
    bool is_last;  /* The position is after every name. */
};

struct zrange {
    enum zrange_by by;
    struct zrange_end min, max;
};

struct zrange_ranks {
    uint64_t first, count;
};

/* Parses and borrows command arguments. Invalid arguments end the task. */
struct zrange zrange_parse(struct eval *eval, enum zrange_by by, struct slice min,
                           struct slice max);
/* A range by name is meaningful only if names ascend with rank, as they do when all scores are equal. */
struct zrange_ranks zrange_find(struct collection *zset, const struct zrange *range);

#endif
