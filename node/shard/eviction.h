/* eviction.h - keeps databases within their budgets (quota.h), and the key index below its limit, by deleting keys.
 *
 * Only the leader evicts, between commands and through the log. It runs one bounded slice at a time and waits until
 * that slice is applied, so it never evicts twice for the same excess. Subkeys that await garbage collection count as
 * freed. Writes wait while they are too far ahead of eviction. See docs/internals/decisions/0024-eviction.md. */
#ifndef KV_SHARD_EVICTION_H
#define KV_SHARD_EVICTION_H

#include "node/shard/quota.h"

#define EVICTION_OOM_TEXT "OOM command not allowed when used memory > 'maxmemory'."

struct command;
struct session;

/* What keys occupy. */
struct eviction_cost {
    uint64_t size;   /* Bytes that count toward a budget. */
    uint64_t memory; /* Bytes in the key index. */
};

/* The leader's state for one limit. */
struct eviction_limit {
    uint64_t max;  /* 0: unlimited. */
    uint64_t used; /* Applied bytes. Above max, the estimated garbage is deducted. */
    /* Estimated bytes of the writes in flight: those up to eviction.pending_batch, and later ones. */
    uint64_t pending[2];
    /* Bytes that writes may add although the limit is exceeded: half of what the last slice freed. */
    int64_t credit;
};

/* The limits that follow those of the stored databases. */
enum { EVICTION_CLUSTER = SPACE_DATABASES, EVICTION_INDEX, EVICTION_LIMITS };

/* The progress of sampling in one database. */
struct eviction_cursor {
    uint64_t rank;
    uint64_t miss_count; /* Consecutive samples that must never be evicted. */
};

/* Zero-initialized. Arrays and bit masks are indexed by stored database. */
struct eviction {
    bool is_enabled;        /* A budget or a policy is set, or is being set. */
    bool is_due;            /* Usage was measured after the last slice. */
    bool has_waiters;       /* A write has been delayed since the last slice. */
    uint32_t evictable;     /* Databases that have an eviction policy and may have a candidate. */
    uint32_t full;          /* Databases for which eviction_is_full() holds. */
    uint32_t next_database; /* The budget that the next slice serves first. */
    uint64_t batch;         /* The next slice waits until this batch is applied. */
    uint64_t pending_batch; /* See eviction_limit.pending. */
    enum quota_policy policies[SPACE_DATABASES];
    struct eviction_limit limits[EVICTION_LIMITS];
    struct eviction_cursor cursors[SPACE_DATABASES];
    uint64_t evicted_count;
};

/* Reads the applied settings and usage. Call on becoming leader and, if is_enabled, after batches are applied. */
void eviction_refresh(struct shard *shard);
/* Call periodically on every node. */
void eviction_tick(struct shard *shard);
/* Leader: the open batch changes the settings. */
void eviction_note_change(struct shard *shard);

/* Leader, if is_enabled, before a write of @size bytes and @count arguments. True: the write must wait. */
bool eviction_delays(struct shard *shard, const struct session *session,
                     const struct command *command, uint32_t count, uint64_t size);
/* Leader: true if the database's budget or maxmemory is exceeded, and eviction cannot help. */
bool eviction_is_full(const struct shard *shard, uint8_t stored_database);
/* Leader: true if eviction can make room in the key index. Writes then wait instead of being rejected. */
static inline bool eviction_frees_index(const struct eviction *eviction)
{
    return eviction->evictable != 0;
}
/* An estimate of the index memory that eviction cannot free. Warnings use it, since a cache may always be full. */
uint64_t eviction_unevictable_size(const struct shard *shard);

/* Leader, if is_enabled, after commands have run: evicts one slice. */
void eviction_turn(struct shard *shard);
/* Leader, if is_enabled: true if eviction_turn() should run without waiting for an event. */
bool eviction_is_due(const struct shard *shard);

#endif
