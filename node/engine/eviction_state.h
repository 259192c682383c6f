/* eviction_state.h - what commands see of eviction. See node/engine/eviction/eviction.h. */
#ifndef KV_ENGINE_EVICTION_STATE_H
#define KV_ENGINE_EVICTION_STATE_H

#include "node/engine/memory/budget.h"

#define EVICTION_OOM_TEXT "OOM command not allowed when used memory > 'maxmemory'."

/* What keys occupy. */
struct eviction_cost {
    uint64_t size;   /* Bytes that count toward a budget. */
    uint64_t memory; /* Bytes in the key index. */
};

/* The leader's state for one limit. */
struct eviction_limit {
    uint64_t max;  /* 0: unlimited. */
    uint64_t used; /* Applied bytes. Above max, only those that clients can see. */
    /* Estimated bytes of the writes in flight: those up to eviction.pending_batch, and later ones. */
    uint64_t pending[2];
    /* Bytes that writes may add although the limit is exceeded: half of what the last slice freed. */
    int64_t credit;
    uint64_t evicted_ms; /* The log time of the last slice that freed something. */
};

/* The limits that follow those of the stored databases. */
enum { EVICTION_CLUSTER = SPACE_DATABASES, EVICTION_INDEX, EVICTION_LIMITS };

/* The progress of sampling in one database. */
struct eviction_cursor {
    uint64_t rank;
    uint64_t miss_count; /* Consecutive samples that must never be evicted. */
};

/* The last time that this leader evicted keys because the index limit had dropped, not because the data had grown. */
struct eviction_drop {
    uint64_t began_ms;
    uint64_t index_size; /* Before the first of those keys was evicted. */
    uint64_t key_count;
    uint64_t node_id; /* The member with that limit. */
    bool is_running;
};

/* Zero-initialized. Arrays and bit masks are indexed by stored database. */
struct eviction {
    bool is_enabled;        /* A budget or a policy is set, or is being set. */
    bool is_due;            /* Usage was measured after the last slice. */
    bool has_waiters;       /* A write has been delayed since the last slice. */
    bool awaits_indexer;    /* The search indexes may still have the victims of the last slice. */
    uint32_t evictable;     /* Databases that have an eviction policy and may have a candidate. */
    uint32_t full;          /* Databases for which eviction_is_full() holds. */
    uint32_t next_database; /* The budget that the next slice serves first. */
    uint64_t batch;         /* The next slice waits until this batch is applied. */
    uint64_t pending_batch; /* See eviction_limit.pending. */
    enum budget_policy policies[SPACE_DATABASES];
    struct eviction_limit limits[EVICTION_LIMITS];
    struct eviction_cursor cursors[SPACE_DATABASES];
    uint64_t evicted_count;
    uint64_t
        fitted_max; /* The index limit when this leader last found the index within it; 0: never. */
    struct eviction_drop drop;
};

/* Leader: true if eviction can make room in the key index. Writes then wait instead of being rejected. */
static inline bool eviction_frees_index(const struct eviction *eviction)
{
    return eviction->evictable != 0;
}

/* Leader: true while it does. */
static inline bool eviction_is_freeing_index(const struct eviction *eviction)
{
    return eviction_frees_index(eviction) &&
           eviction->limits[EVICTION_INDEX].used > eviction->limits[EVICTION_INDEX].max;
}

/* Leader: true if the database's budget or maxmemory is exceeded, and eviction cannot help. */
static inline bool eviction_is_full(const struct eviction *eviction, uint8_t stored_database)
{
    return (eviction->full >> stored_database & 1) != 0;
}

#endif
