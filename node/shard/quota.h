/* quota.h - the replicated eviction settings: a budget and a policy for each database, and for the whole cluster.
 *
 * A scope is a database number as clients name it, or QUOTA_CLUSTER for maxmemory and maxmemory-policy. SWAPDB
 * therefore moves the keys and leaves the settings. A scope that differs from the default has a reserved key:
 *
 *   key     RESERVED_PREFIX "quota:", u8 scope
 *   value   0 u8 enum quota_policy   1 u64 budget in bytes; 0: none */
#ifndef KV_SHARD_QUOTA_H
#define KV_SHARD_QUOTA_H

#include "storage/base/bytes.h"
#include "storage/space.h"

#define QUOTA_CLUSTER SPACE_DATABASES
#define QUOTA_VALUE_SIZE 9u
#define QUOTA_SIZE_MAX ((uint64_t)INT64_MAX)

struct eval;
struct shard;

/* The values are stored on disk. */
enum quota_policy {
    QUOTA_DEFAULT, /* A database follows maxmemory-policy, whose own default is noeviction. */
    QUOTA_NOEVICTION,
    QUOTA_ALLKEYS_LRU,
    QUOTA_ALLKEYS_LFU,
    QUOTA_ALLKEYS_RANDOM,
    QUOTA_VOLATILE_LRU,
    QUOTA_VOLATILE_LFU,
    QUOTA_VOLATILE_RANDOM,
    QUOTA_VOLATILE_TTL,
    QUOTA_POLICIES
};

struct quota {
    enum quota_policy policy;
    uint64_t size_max; /* 0: unlimited. */
};

struct quotas {
    struct quota scopes[QUOTA_CLUSTER + 1];
};

/* The applied state of one database. */
struct quota_usage {
    uint64_t key_count;
    uint64_t size;
    uint64_t size_max;        /* The database's own budget; 0: none. */
    enum quota_policy policy; /* The policy in effect. */
    bool is_used;             /* The database has data or its own settings, or is database 0. */
};

static inline bool quota_is_lfu(enum quota_policy policy)
{
    return policy == QUOTA_ALLKEYS_LFU || policy == QUOTA_VOLATILE_LFU;
}
const char *quota_policy_name(enum quota_policy policy);
/* Both return false if @text is invalid. */
bool quota_parse_policy(struct slice text, enum quota_policy *policy);
bool quota_parse_size(struct slice text, uint64_t *size);

/* A malformed value means noeviction without a budget, and an unknown policy means noeviction. */
struct quota quota_decode(struct slice value);
/* Reads the applied settings. Returns false if all are at their defaults. */
bool quota_load(const struct shard *shard, struct quotas *quotas);
/* Leader: changes the settings of @scope. */
void quota_store(struct eval *eval, uint32_t scope, struct quota quota);

/* Returns the policy in effect for @scope, which is never QUOTA_DEFAULT. */
enum quota_policy quota_policy_of(const struct quotas *quotas, uint32_t scope);
/* Returns what INFO and CONFIG GET report to a client of the database @name. */
struct quota quota_reported(const struct shard *shard, uint32_t name);
/* Returns the bytes of the keys, subkeys and stored values in the stored @database. */
uint64_t quota_size(const struct shard *shard, uint32_t database);
struct quota_usage quota_usage(const struct shard *shard, uint32_t name);

#endif
