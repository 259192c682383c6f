#include "node/engine/cluster_options.h"

#include <inttypes.h>

#include "node/config/config.h"
#include "node/config/redis_parameters.h"
#include "node/engine/eval_reserved.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "storage/base/check.h"

#define KEY_SIZE 48u
#define FAMILY_SIZE (RESERVED_PREFIX_SIZE + sizeof "option:" - 1)
#define VERSION_SIZE 8u
#define SAME_NAME(text) .name = (text), .node_option = (text)

enum { ROW_HNSW, ROW_CLIENT_SCOPE, ROW_EVENTS, ROW_LAYOUT, ROW_DIALECT };

static const struct cluster_option table[] = {
    [ROW_HNSW] = {.name = "hnsw",
                  .kind = CLUSTER_OPTION_SWITCH,
                  .choices = {"exact", "approximate"},
                  .level = WIRE_LEVEL_CHUNKS},
    [ROW_CLIENT_SCOPE] = {.name = "client-scope", .choices = {"node", "cluster"}},
    [ROW_EVENTS] = {SAME_NAME("notify-keyspace-events")},
    [ROW_LAYOUT] = {.name = "data-layout",
                    .kind = CLUSTER_OPTION_SWITCH,
                    .choices = {"fast", "compact"},
                    .level = WIRE_LEVEL_FINALIZE},
    [ROW_DIALECT] = {.name = CLUSTER_OPTIONS_DIALECT,
                     .kind = CLUSTER_OPTION_SWITCH,
                     .choices = {"1", "2"},
                     .level = WIRE_LEVEL_FINALIZE},
    {.name = "maxmemory", .kind = CLUSTER_OPTION_MAXMEMORY, .level = WIRE_LEVEL_LARGE},
    {.name = "maxmemory-policy", .kind = CLUSTER_OPTION_POLICY, .level = WIRE_LEVEL_LARGE},
    {.name = "maxclients", .node_option = "max-connections", .unit = 1},
    {.name = "timeout", .node_option = "idle-timeout", .unit = 1000},
    {SAME_NAME("latency-monitor-threshold")},
    {SAME_NAME("slowlog-log-slower-than")},
    {SAME_NAME("slowlog-max-len")},
    {SAME_NAME("stream-node-max-entries")},
    {SAME_NAME("tracking-table-max-keys")},
};
STATIC_CHECK(sizeof table / sizeof table[0] == CLUSTER_OPTIONS_COUNT, "it counts the rows");
STATIC_CHECK(CLUSTER_OPTIONS_COUNT <= 32, "a mask has a bit for each row");

const struct cluster_option *cluster_options_row(uint32_t at)
{
    CHECK(at < CLUSTER_OPTIONS_COUNT);
    return &table[at];
}

uint32_t cluster_options_find(struct slice name)
{
    /* A node option has several spellings, which must all have the same scope. */
    const struct config_option *option = config_option(config_find(name));
    if (option != NULL) name = slice_text(option->name);
    if (slice_equal_fold(name, CLUSTER_OPTIONS_DIALECT_ALIAS)) return ROW_DIALECT;
    uint32_t at = 0;
    while (at < CLUSTER_OPTIONS_COUNT && !slice_equal_fold(name, table[at].name)) at++;
    return at;
}

int cluster_options_choice(const struct cluster_option *option, struct slice value)
{
    if (slice_equal_fold(value, option->choices[0])) return 0;
    return slice_equal_fold(value, option->choices[1]) ? 1 : -1;
}

static struct slice key_of(uint32_t at, uint8_t key[KEY_SIZE])
{
    const struct slice name = slice_text(table[at].name);
    const bool is_shared = table[at].kind == CLUSTER_OPTION_SHARED;
    CHECK(FAMILY_SIZE + name.size <= KEY_SIZE);
    memcpy(key, is_shared ? RESERVED_PREFIX "config:" : RESERVED_PREFIX "option:", FAMILY_SIZE);
    memcpy(key + FAMILY_SIZE, name.data, name.size);
    return slice_of(key, FAMILY_SIZE + name.size);
}

static const struct keydir_entry *find_applied(const struct shard *shard, uint32_t at)
{
    uint8_t key[KEY_SIZE];
    return shard->store != NULL ? keydir_find(store_keys(shard->store), key_of(at, key)) : NULL;
}

static bool is_switched(const struct shard *shard, uint32_t at)
{
    const struct keydir_entry *entry = find_applied(shard, at);
    if (entry == NULL) return false;
    const struct keydir_info info = keydir_info(entry);
    return !info.is_inline || cluster_options_choice(&table[at], info.inline_value) != 0;
}

static bool has_other_choice(const struct cluster_options *options, uint32_t at)
{
    return strcmp(options->values[at].text, table[at].choices[1]) == 0;
}

void cluster_options_get(const struct shard *shard, uint32_t database, uint32_t at, struct buf *out)
{
    const struct cluster_option *option = cluster_options_row(at);
    const struct budget budget = budget_reported(shard, database);
    CHECK(option->node_option == NULL);
    switch (option->kind) {
    case CLUSTER_OPTION_MAXMEMORY: buf_printf(out, "%" PRIu64, budget.size_max); break;
    case CLUSTER_OPTION_POLICY: buf_text(out, budget_policy_name(budget.policy)); break;
    case CLUSTER_OPTION_SWITCH: buf_text(out, option->choices[is_switched(shard, at)]); break;
    case CLUSTER_OPTION_SHARED:
        buf_text(out, option->choices[has_other_choice(shard->core->options, at)]);
        break;
    }
}

bool cluster_options_is_hnsw_approximate(const struct shard *shard)
{
    return is_switched(shard, ROW_HNSW);
}

bool cluster_options_is_layout_compact(const struct shard *shard)
{
    return is_switched(shard, ROW_LAYOUT);
}

void cluster_options_set_layout_compact(struct eval *eval)
{
    struct cluster_committed values = cluster_options_applied(eval->shard);
    values.switches |= 1u << ROW_LAYOUT;
    cluster_options_commit(eval, &values);
}

uint8_t cluster_options_dialect(const struct shard *shard)
{
    return is_switched(shard, ROW_DIALECT) ? 2 : 1;
}

bool cluster_options_has_dialect(const struct shard *shard)
{
    return find_applied(shard, ROW_DIALECT) != NULL;
}

void cluster_options_store_dialect(struct shard *shard, uint64_t dialect)
{
    uint8_t key[KEY_SIZE];
    shard_put_own(shard, key_of(ROW_DIALECT, key),
                  slice_text(table[ROW_DIALECT].choices[dialect == 2]));
}

bool cluster_options_is_client_scope_cluster(const struct cluster_options *options)
{
    return has_other_choice(options, ROW_CLIENT_SCOPE);
}

/* ---- committed options ----------------------------------------------------------------------- */

bool cluster_options_is_committed(struct slice name)
{
    const uint32_t at = cluster_options_find(name);
    return at < CLUSTER_OPTIONS_COUNT && table[at].kind != CLUSTER_OPTION_SHARED;
}

bool cluster_options_parse_maxmemory(struct slice text, uint64_t *size)
{
    int64_t number = 0;
    if (!budget_parse_size(text, size)) return false;
    if (!slice_int64(slice_of(text.data, text.size - 1), &number)) return true;
    const int unit = text.data[text.size - 1] | 0x20;
    if (unit == 'k') *size = (uint64_t)number * 1000;
    if (unit == 'm') *size = (uint64_t)number * 1000000;
    if (unit == 'g') *size = (uint64_t)number * 1000000000;
    return true;
}

struct cluster_committed cluster_options_applied(const struct shard *shard)
{
    struct budgets budgets;
    (void)budget_load(shard, &budgets); /* The defaults are valid settings. */
    struct cluster_committed values = {.budget = budgets.scopes[BUDGET_CLUSTER]};
    for (uint32_t at = 0; at < CLUSTER_OPTIONS_COUNT; at++) {
        if (table[at].kind == CLUSTER_OPTION_SWITCH && is_switched(shard, at))
            values.switches |= 1u << at;
    }
    return values;
}

bool cluster_options_parse(uint32_t at, struct slice text, struct cluster_committed *values)
{
    const struct cluster_option *option = cluster_options_row(at);
    enum budget_policy *policy = &values->budget.policy;
    if (option->kind == CLUSTER_OPTION_MAXMEMORY)
        return cluster_options_parse_maxmemory(text, &values->budget.size_max);
    if (option->kind == CLUSTER_OPTION_POLICY) {
        if (!budget_parse_policy(text, policy) || *policy == BUDGET_DEFAULT) return false;
        if (*policy == BUDGET_NOEVICTION) *policy = BUDGET_DEFAULT;
        return true;
    }
    CHECK(option->kind == CLUSTER_OPTION_SWITCH);
    const int choice = cluster_options_choice(option, text);
    if (choice == 0) values->switches &= ~(1u << at);
    if (choice == 1) values->switches |= 1u << at;
    return choice >= 0;
}

uint8_t cluster_options_level(const struct shard *shard, const struct cluster_committed *values)
{
    const struct cluster_committed applied = cluster_options_applied(shard);
    uint8_t level = budget_equal(applied.budget, values->budget) ? 0 : budget_level(values->budget);
    for (uint32_t at = 0; at < CLUSTER_OPTIONS_COUNT; at++) {
        const bool differs = ((applied.switches ^ values->switches) >> at & 1) != 0;
        if (differs && table[at].level > level) level = table[at].level;
    }
    return level;
}

void cluster_options_commit(struct eval *eval, const struct cluster_committed *values)
{
    const struct cluster_committed applied = cluster_options_applied(eval->shard);
    if (!budget_equal(applied.budget, values->budget))
        budget_store(eval, BUDGET_CLUSTER, values->budget);
    for (uint32_t at = 0; at < CLUSTER_OPTIONS_COUNT; at++) {
        if (((applied.switches ^ values->switches) >> at & 1) == 0) continue;
        uint8_t name[KEY_SIZE];
        const struct slice key = key_of(at, name);
        const struct item before = eval_reserved_find(eval, key);
        const uint32_t choice = values->switches >> at & 1;
        if (choice == 1 || at == ROW_DIALECT) {
            eval_put(eval, key, slice_text(table[at].choices[choice]), 0, &before);
        } else if (before.exists) {
            eval_delete(eval, key, &before);
        }
    }
}

/* ---- shared options -------------------------------------------------------------------------- */

struct cluster_value cluster_options_read(const struct config *config, uint32_t at)
{
    struct cluster_value value = {0};
    struct buf text = {0};
    if (table[at].node_option != NULL) config_get(config, table[at].node_option, &text);
    /* As in Redis, CONFIG GET omits the flag n after A, although A does not include it. */
    if (at == ROW_EVENTS && (config->notify_events & CONFIG_EVENT_NEW) != 0 &&
        (text.size == 0 || memchr(text.data, 'n', text.size) == NULL))
        buf_u8(&text, 'n');
    CHECK(text.size < sizeof value.text);
    if (text.size > 0) memcpy(value.text, text.data, text.size);
    buf_close(&text);
    return value;
}

bool cluster_options_is_set(const struct cluster_value *value)
{
    return value->version != 0 && strcmp(value->text, CLUSTER_OPTIONS_DEFAULT) != 0;
}

void cluster_options_override(const struct cluster_options *options, uint32_t at,
                              struct config *config)
{
    char message[CONFIG_MESSAGE_SIZE];
    const struct cluster_value *value = &options->values[at];
    if (table[at].node_option == NULL) return;
    if (!cluster_options_is_set(value)) value = &options->configured.values[at];
    /* A value that only a later release accepts changes nothing. */
    (void)config_set(config, table[at].node_option, value->text, message);
}

bool cluster_options_is_newer(const struct cluster_value *value, const struct cluster_value *other)
{
    if (value->version != other->version) return value->version > other->version;
    return strcmp(value->text, other->text) > 0;
}

static void encode_value(const struct cluster_value *value, struct buf *out)
{
    buf_u64(out, value->version);
    buf_text(out, value->text);
}

/* A malformed value counts as never set. */
static struct cluster_value decode_value(struct slice bytes)
{
    struct cluster_value value = {0};
    if (bytes.size < VERSION_SIZE || bytes.size - VERSION_SIZE >= sizeof value.text) return value;
    value.version = get_u64(bytes.data);
    if (value.version != 0)
        memcpy(value.text, bytes.data + VERSION_SIZE, bytes.size - VERSION_SIZE);
    return value;
}

struct cluster_value cluster_options_stored(const struct shard *shard, uint32_t at)
{
    const struct keydir_entry *entry = table[at].kind == CLUSTER_OPTION_SHARED
                                           ? find_applied(shard, at)
                                           : NULL;
    if (entry == NULL || !keydir_info(entry).is_inline) return (struct cluster_value){0};
    return decode_value(keydir_info(entry).inline_value);
}

void cluster_options_store(struct shard *shard, uint32_t at, const struct cluster_value *value)
{
    uint8_t key[KEY_SIZE];
    struct buf bytes = {0};
    CHECK(cluster_options_row(at)->kind == CLUSTER_OPTION_SHARED);
    encode_value(value, &bytes);
    shard_put_own(shard, key_of(at, key), buf_slice(&bytes));
    buf_close(&bytes);
}

void cluster_options_encode(const struct cluster_options *options, uint32_t mask, struct buf *out)
{
    for (uint32_t at = 0; at < CLUSTER_OPTIONS_COUNT; at++) {
        if ((mask >> at & 1) == 0) continue;
        buf_sized(out, slice_text(table[at].name));
        buf_u32(out, (uint32_t)(VERSION_SIZE + strlen(options->values[at].text)));
        encode_value(&options->values[at], out);
    }
}

void cluster_options_encode_parameter(struct slice name, struct slice value, struct buf *out)
{
    buf_sized(out, name);
    buf_u32(out, (uint32_t)(VERSION_SIZE + value.size));
    buf_u64(out, 0);
    buf_append(out, value.data, value.size);
}

bool cluster_options_next_parameter(struct reader *list, struct slice *name, struct slice *value)
{
    while (list->at != list->end) {
        *name = reader_sized(list);
        const struct slice bytes = reader_sized(list);
        if (list->bad) break;
        if (bytes.size < VERSION_SIZE || get_u64(bytes.data) != 0 || !redis_parameters_has(*name))
            continue;
        *value = slice_of(bytes.data + VERSION_SIZE, bytes.size - VERSION_SIZE);
        return true;
    }
    return false;
}

uint32_t cluster_options_merge(struct cluster_options *options, struct reader *list)
{
    uint32_t mask = 0;
    while (list->at != list->end) {
        const struct slice name = reader_sized(list);
        const struct cluster_value value = decode_value(reader_sized(list));
        if (list->bad) break;
        const uint32_t at = cluster_options_find(name);
        if (at == CLUSTER_OPTIONS_COUNT || table[at].kind != CLUSTER_OPTION_SHARED ||
            value.version > INT64_MAX || !cluster_options_is_newer(&value, &options->values[at]))
            continue;
        options->values[at] = value;
        mask |= 1u << at;
    }
    return mask;
}
