#include "node/engine/memory/budget.h"

#include "node/engine/databases.h"
#include "node/engine/eval_reserved.h"
#include "node/engine/memory/budget_size.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership_filter.h"
#include "storage/base/check.h"
#include "storage/base/input.h"

#define PREFIX RESERVED_PREFIX "quota:"
#define PREFIX_SIZE (sizeof PREFIX - 1)

uint8_t budget_level(struct budget budget)
{
    return budget_is_lrm(budget.policy) ? WIRE_LEVEL_FINALIZE : WIRE_LEVEL_LARGE;
}

const char *budget_policy_name(enum budget_policy policy)
{
    static const char *const names[BUDGET_POLICIES] = {
        "default",        "noeviction",   "allkeys-lru",  "allkeys-lfu",
        "allkeys-random", "volatile-lru", "volatile-lfu", "volatile-random",
        "volatile-ttl",   "allkeys-lrm",  "volatile-lrm"};
    CHECK(policy < BUDGET_POLICIES);
    return names[policy];
}

bool budget_parse_policy(struct slice text, enum budget_policy *policy)
{
    for (uint32_t i = 0; i < BUDGET_POLICIES; i++) {
        if (!slice_equal_fold(text, budget_policy_name(i))) continue;
        *policy = i;
        return true;
    }
    return false;
}

bool budget_parse_size(struct slice text, uint64_t *size)
{
    return input_size(text, size) == NULL && *size <= BUDGET_SIZE_MAX;
}

struct budget budget_decode(struct slice value)
{
    if (value.size < BUDGET_VALUE_SIZE || get_u64(value.data + 1) > BUDGET_SIZE_MAX)
        return (struct budget){.policy = BUDGET_NOEVICTION};
    return (struct budget){.policy = value.data[0] < BUDGET_POLICIES ? value.data[0]
                                                                     : BUDGET_NOEVICTION,
                           .size_max = get_u64(value.data + 1)};
}

NOINLINE bool budget_load(const struct shard *shard, struct budgets *budgets)
{
    struct keydir_cursor cursor;
    bool is_set = false;
    *budgets = (struct budgets){0};
    if (shard->store == NULL) return false;
    const struct keydir_entry *entry = keydir_seek(store_keys(shard->store),
                                                   slice_of(PREFIX, PREFIX_SIZE), &cursor);
    for (; entry != NULL; entry = keydir_next(&cursor)) {
        const struct keydir_info info = keydir_info(entry);
        if (info.key.size != PREFIX_SIZE + 1 || memcmp(info.key.data, PREFIX, PREFIX_SIZE) != 0 ||
            info.key.data[PREFIX_SIZE] > BUDGET_CLUSTER)
            break;
        budgets->scopes[info.key.data[PREFIX_SIZE]] = budget_decode(info.inline_value);
        is_set = true;
    }
    return is_set;
}

void budget_store(struct eval *eval, uint32_t scope, struct budget budget)
{
    uint8_t name[PREFIX_SIZE + 1] = PREFIX;
    uint8_t value[BUDGET_VALUE_SIZE] = {(uint8_t)budget.policy};
    CHECK(scope <= BUDGET_CLUSTER);
    CHECK(budget.size_max <= BUDGET_SIZE_MAX);
    name[PREFIX_SIZE] = (uint8_t)scope;
    put_u64(value + 1, budget.size_max);
    const struct slice key = slice_of(name, sizeof name);
    const struct item before = eval_reserved_find(eval, key);
    if (budget.policy != BUDGET_DEFAULT || budget.size_max != 0) {
        eval_put(eval, key, slice_of(value, sizeof value), 0, &before);
    } else if (before.exists) {
        eval_delete(eval, key, &before);
    }
}

void budget_store_initial(struct shard *shard, struct budget budget)
{
    uint8_t name[PREFIX_SIZE + 1] = PREFIX;
    uint8_t value[BUDGET_VALUE_SIZE] = {(uint8_t)budget.policy};
    CHECK(budget.size_max <= BUDGET_SIZE_MAX);
    name[PREFIX_SIZE] = BUDGET_CLUSTER;
    put_u64(value + 1, budget.size_max);
    if (budget_equal(budget, (struct budget){0})) {
        shard_drop_own(shard, slice_of(name, sizeof name));
    } else {
        shard_put_own(shard, slice_of(name, sizeof name), slice_of(value, sizeof value));
    }
}

enum budget_policy budget_policy_of(const struct budgets *budgets, uint32_t scope)
{
    enum budget_policy policy = budgets->scopes[scope].policy;
    if (policy == BUDGET_DEFAULT) policy = budgets->scopes[BUDGET_CLUSTER].policy;
    return policy == BUDGET_DEFAULT ? BUDGET_NOEVICTION : policy;
}

struct budget budget_reported(const struct shard *shard, uint32_t name)
{
    struct budgets budgets;
    (void)budget_load(shard, &budgets); /* The defaults are reported too. */
    const uint32_t scope = budgets.scopes[name].size_max != 0 ? name : BUDGET_CLUSTER;
    return (struct budget){.policy = budget_policy_of(&budgets, name),
                           .size_max = budgets.scopes[scope].size_max};
}

uint64_t budget_size(const struct shard *shard, uint32_t database)
{
    return budget_measure(shard, database).size;
}

struct budget_usage budget_usage(const struct shard *shard, uint32_t name)
{
    struct budgets budgets;
    (void)budget_load(shard, &budgets); /* The defaults are reported too. */
    const struct budget own = budgets.scopes[name];
    const uint32_t database = databases_stored(shard, name);
    const uint64_t size = budget_size(shard, database);
    return (struct budget_usage){.key_count = ownership_key_count(shard, database),
                                 .size = size,
                                 .size_max = own.size_max,
                                 .policy = budget_policy_of(&budgets, name),
                                 .is_used = name == 0 || size > 0 || own.size_max != 0 ||
                                            own.policy != BUDGET_DEFAULT};
}
