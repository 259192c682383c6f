/* budget.h - the replicated eviction settings: a budget and a policy for each database, and for the whole cluster.
 *
 * A scope is a database number as clients name it, or BUDGET_CLUSTER for maxmemory and maxmemory-policy. SWAPDB
 * therefore moves the keys and leaves the settings. A scope that differs from the default has a reserved key:
 *
 *   key     RESERVED_PREFIX "quota:", u8 scope
 *   value   0 u8 enum budget_policy   1 u64 budget in bytes; 0: none */
#ifndef KV_ENGINE_MEMORY_BUDGET_H
#define KV_ENGINE_MEMORY_BUDGET_H

#include "node/engine/cluster_version.h"
#include "storage/base/bytes.h"
#include "storage/format/space.h"

#define BUDGET_CLUSTER SPACE_DATABASES
#define BUDGET_VALUE_SIZE 9u
#define BUDGET_SIZE_MAX ((uint64_t)INT64_MAX)

#define BUDGET_TOO_OLD_TEXT                                                                        \
    "budgets and eviction require that all members run a version that supports "                   \
    "them: " CLUSTER_VERSION_ADVICE
#define BUDGET_LRM_TEXT "the lrm policies require cluster version 9: " CLUSTER_VERSION_ADVICE
#define BUDGET_SIZE_TEXT "argument must be a memory value"
#define BUDGET_POLICY_TEXT                                                                         \
    "argument(s) must be one of the following: volatile-lru, volatile-lfu, volatile-random, "      \
    "volatile-ttl, allkeys-lru, allkeys-lfu, allkeys-random, noeviction"

struct eval;
struct shard;

/* The values are stored on disk. */
enum budget_policy {
    BUDGET_DEFAULT, /* A database follows maxmemory-policy, whose own default is noeviction. */
    BUDGET_NOEVICTION,
    BUDGET_ALLKEYS_LRU,
    BUDGET_ALLKEYS_LFU,
    BUDGET_ALLKEYS_RANDOM,
    BUDGET_VOLATILE_LRU,
    BUDGET_VOLATILE_LFU,
    BUDGET_VOLATILE_RANDOM,
    BUDGET_VOLATILE_TTL,
    BUDGET_ALLKEYS_LRM, /* Least recently modified. */
    BUDGET_VOLATILE_LRM,
    BUDGET_POLICIES
};

struct budget {
    enum budget_policy policy;
    uint64_t size_max; /* 0: unlimited. */
};

struct budgets {
    struct budget scopes[BUDGET_CLUSTER + 1];
};

/* The applied state of one database. */
struct budget_usage {
    uint64_t key_count;
    uint64_t size;
    uint64_t size_max;         /* The database's own budget; 0: none. */
    enum budget_policy policy; /* The policy in effect. */
    bool is_used;              /* The database has data or its own settings, or is database 0. */
};

static inline bool budget_equal(struct budget a, struct budget b)
{
    return a.policy == b.policy && a.size_max == b.size_max;
}
static inline bool budget_is_lfu(enum budget_policy policy)
{
    return policy == BUDGET_ALLKEYS_LFU || policy == BUDGET_VOLATILE_LFU;
}
static inline bool budget_is_lrm(enum budget_policy policy)
{
    return policy == BUDGET_ALLKEYS_LRM || policy == BUDGET_VOLATILE_LRM;
}
/* True if @policy evicts only keys with a TTL. */
static inline bool budget_is_volatile(enum budget_policy policy)
{
    return policy >= BUDGET_VOLATILE_LRU && policy != BUDGET_ALLKEYS_LRM;
}
/* Returns the cluster version that storing @budget requires. */
uint8_t budget_level(struct budget budget);
const char *budget_policy_name(enum budget_policy policy);
/* Both return false if @text is invalid. */
bool budget_parse_policy(struct slice text, enum budget_policy *policy);
bool budget_parse_size(struct slice text, uint64_t *size);

/* A malformed value means noeviction without a budget, and an unknown policy means noeviction. */
struct budget budget_decode(struct slice value);
/* Reads the applied settings. Returns false if all are at their defaults. */
bool budget_load(const struct shard *shard, struct budgets *budgets);
/* Leader: changes the settings of @scope. */
void budget_store(struct eval *eval, uint32_t scope, struct budget budget);
/* Likewise for BUDGET_CLUSTER, without a command. @budget differs from the applied one, and no change is in flight. */
void budget_store_initial(struct shard *shard, struct budget budget);

/* Returns the policy in effect for @scope, which is never BUDGET_DEFAULT. */
enum budget_policy budget_policy_of(const struct budgets *budgets, uint32_t scope);
/* Returns what INFO and CONFIG GET report to a client of the database @name. */
struct budget budget_reported(const struct shard *shard, uint32_t name);
/* Returns the bytes that clients can see in the stored @database (budget_size.h). */
uint64_t budget_size(const struct shard *shard, uint32_t database);
struct budget_usage budget_usage(const struct shard *shard, uint32_t name);

#endif
