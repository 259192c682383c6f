#include "node/shard/quota.h"

#include "node/shard/databases.h"
#include "node/shard/eval_reserved.h"
#include "node/shard/ownership_filter.h"
#include "node/shard/shard.h"
#include "storage/base/check.h"
#include "storage/base/input.h"

#define PREFIX RESERVED_PREFIX "quota:"
#define PREFIX_SIZE (sizeof PREFIX - 1)

const char *quota_policy_name(enum quota_policy policy)
{
    static const char *const names[QUOTA_POLICIES] = {
        "default",      "noeviction",   "allkeys-lru",     "allkeys-lfu", "allkeys-random",
        "volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl"};
    CHECK(policy < QUOTA_POLICIES);
    return names[policy];
}

bool quota_parse_policy(struct slice text, enum quota_policy *policy)
{
    for (uint32_t i = 0; i < QUOTA_POLICIES; i++) {
        if (!slice_equal_fold(text, quota_policy_name(i))) continue;
        *policy = i;
        return true;
    }
    return false;
}

bool quota_parse_size(struct slice text, uint64_t *size)
{
    return input_size(text, size) == NULL && *size <= QUOTA_SIZE_MAX;
}

struct quota quota_decode(struct slice value)
{
    if (value.size < QUOTA_VALUE_SIZE || get_u64(value.data + 1) > QUOTA_SIZE_MAX)
        return (struct quota){.policy = QUOTA_NOEVICTION};
    return (struct quota){.policy = value.data[0] < QUOTA_POLICIES ? value.data[0]
                                                                   : QUOTA_NOEVICTION,
                          .size_max = get_u64(value.data + 1)};
}

NOINLINE bool quota_load(const struct shard *shard, struct quotas *quotas)
{
    struct keydir_cursor cursor;
    bool is_set = false;
    *quotas = (struct quotas){0};
    if (shard->store == NULL) return false;
    const struct keydir_entry *entry = keydir_seek(store_keys(shard->store),
                                                   slice_of(PREFIX, PREFIX_SIZE), &cursor);
    for (; entry != NULL; entry = keydir_next(&cursor)) {
        const struct keydir_info info = keydir_info(entry);
        if (info.key.size != PREFIX_SIZE + 1 || memcmp(info.key.data, PREFIX, PREFIX_SIZE) != 0 ||
            info.key.data[PREFIX_SIZE] > QUOTA_CLUSTER)
            break;
        quotas->scopes[info.key.data[PREFIX_SIZE]] = quota_decode(info.inline_value);
        is_set = true;
    }
    return is_set;
}

void quota_store(struct eval *eval, uint32_t scope, struct quota quota)
{
    uint8_t name[PREFIX_SIZE + 1] = PREFIX;
    uint8_t value[QUOTA_VALUE_SIZE] = {(uint8_t)quota.policy};
    CHECK(scope <= QUOTA_CLUSTER);
    CHECK(quota.size_max <= QUOTA_SIZE_MAX);
    name[PREFIX_SIZE] = (uint8_t)scope;
    put_u64(value + 1, quota.size_max);
    const struct slice key = slice_of(name, sizeof name);
    const struct item before = eval_reserved_find(eval, key);
    if (quota.policy != QUOTA_DEFAULT || quota.size_max != 0) {
        eval_put(eval, key, slice_of(value, sizeof value), 0, &before);
    } else if (before.exists) {
        eval_delete(eval, key, &before);
    }
}

enum quota_policy quota_policy_of(const struct quotas *quotas, uint32_t scope)
{
    enum quota_policy policy = quotas->scopes[scope].policy;
    if (policy == QUOTA_DEFAULT) policy = quotas->scopes[QUOTA_CLUSTER].policy;
    return policy == QUOTA_DEFAULT ? QUOTA_NOEVICTION : policy;
}

struct quota quota_reported(const struct shard *shard, uint32_t name)
{
    struct quotas quotas;
    (void)quota_load(shard, &quotas); /* The defaults are reported too. */
    const uint32_t scope = quotas.scopes[name].size_max != 0 ? name : QUOTA_CLUSTER;
    return (struct quota){.policy = quota_policy_of(&quotas, name),
                          .size_max = quotas.scopes[scope].size_max};
}

uint64_t quota_size(const struct shard *shard, uint32_t database)
{
    const struct spaces *spaces = store_spaces(shard->store);
    const struct keydir *keys = spaces->keydirs[space_of_keys(database)];
    const struct keydir *subkeys = spaces->keydirs[space_of_elements(database)];
    const uint64_t size = (keys != NULL ? keydir_data_size(keys) : 0) +
                          (subkeys != NULL ? keydir_data_size(subkeys) : 0);
    return ownership_data_size(shard, database, size);
}

struct quota_usage quota_usage(const struct shard *shard, uint32_t name)
{
    struct quotas quotas;
    (void)quota_load(shard, &quotas); /* The defaults are reported too. */
    const struct quota own = quotas.scopes[name];
    const uint32_t database = databases_stored(shard, name);
    const uint64_t size = quota_size(shard, database);
    return (struct quota_usage){.key_count = ownership_key_count(shard, database),
                                .size = size,
                                .size_max = own.size_max,
                                .policy = quota_policy_of(&quotas, name),
                                .is_used = name == 0 || size > 0 || own.size_max != 0 ||
                                           own.policy != QUOTA_DEFAULT};
}
