#include "node/metrics/metrics_redis.h"

#include "node/commands/command.h"
#include "node/commands/script_cache/libraries.h"
#include "node/commands/script_cache/scripts.h"
#include "node/config/config.h"
#include "node/engine/shard.h"
#include "node/metrics/commandstats.h"
#include "node/metrics/metrics.h"
#include "node/replication/role.h"
#include "node/monitoring/save_status.h"
#include "node/runtime/context.h"

#define LRU_CLOCK_COUNT (1u << 24)
#define VOTER_PRIORITY 100u /* The default of Redis' replica-priority. */

void metrics_redis_listeners(struct core *core, struct buf *out)
{
    static const enum config_listener listeners[] = {CONFIG_CLIENT, CONFIG_CLUSTER,
                                                     CONFIG_TLS_CLIENT, CONFIG_TLS_CLUSTER};
    const struct config *config = core->config;
    uint32_t count = 0;
    for (uint32_t i = 0; i < sizeof listeners / sizeof listeners[0]; i++) {
        const struct config_address *address = config_listener_address(config, listeners[i]);
        const bool is_tls = config_takes_tls(config, listeners[i]);
        if (!is_tls && !config_takes_plain(config, listeners[i])) continue;
        buf_printf(out, "listener%u:name=%s,bind=%s,port=%u\r\n", count++, is_tls ? "tls" : "tcp",
                   address->host, address->port);
    }
    if (config->unix_socket[0] != 0)
        buf_printf(out, "listener%u:name=unix,bind=%s\r\n", count, config->unix_socket);
}

static void collect_code(const struct shard *shard, struct metrics_redis *redis)
{
    const struct libraries_totals libraries = libraries_totals(shard);
    redis->scripts_size = scripts_size(shard);
    redis->libraries_size = libraries.code_size;
    redis->code_size = redis->scripts_size + redis->libraries_size;
    redis->function_count = libraries.function_count;
    redis->library_count = libraries.library_count;
}

static void collect_persistence(struct metrics *metrics)
{
    struct metrics_redis *redis = &metrics->redis;
    const struct metrics_node *node = &metrics->node;
    const struct trends *trends = &metrics->core->commandstats->trends;
    const struct store_compaction *compaction = &metrics->store.space;
    redis->saved_key_count = save_status_get(metrics->core).key_count;
    redis->saving_key_count = node->is_saving ? node->keys : 0;
    if (redis->saving_key_count < redis->saved_key_count) /* Keys were deleted meanwhile. */
        redis->saving_key_count = redis->saved_key_count;
    redis->saved_share = redis->saving_key_count > 0
                             ? redis->saved_key_count * 10000 / redis->saving_key_count
                             : 0;
    redis->is_syncing = node->persisted < node->last;
    redis->last_compaction_s = compaction->durations.count > 0
                                   ? (int64_t)(compaction->durations.last_us / 1000000)
                                   : -1;
    redis->current_compaction_s =
        compaction->is_forced
            ? (int64_t)(trends_duration_ms(metrics->core, trends->compaction_ms) / 1000)
            : -1;
    redis->compaction_status = trends->aborted_count > 0 ? "err" : "ok";
}

static void collect_loading(struct metrics *metrics)
{
    const struct core *core = metrics->core;
    const uint64_t size = metrics->node.install_size;
    const uint64_t total = metrics->node.install_total;
    const uint64_t elapsed_s = trends_duration_ms(core, core->commandstats->trends.install_ms) /
                               1000;
    struct metrics_redis *redis = &metrics->redis;
    STATIC_CHECK(METRIC_UNKNOWN == UINT64_MAX, "it has all bits");
    memset(&redis->loading, 0xFF, sizeof redis->loading);
    if (!metrics->node.is_installing) return;
    redis->loading.start_s = core->shard->now.wall_ms / 1000 - elapsed_s;
    redis->loading.total_size = total;
    redis->loading.source_memory = 0;
    redis->loading.size = size;
    redis->loading.share = total > 0 ? size * 10000 / total : 0;
    redis->loading.left_s = size > 0 && size < total ? elapsed_s * (total - size) / size : 1;
}

static void collect_stats(struct core *core, struct metrics_redis *redis)
{
    const struct commandstats *commandstats = core->commandstats;
    const struct shard *shard = core->shard;
    uint64_t due = 0;
    uint64_t expiring = 0;
    SPACES_EACH(space, store_spaces(shard->store)->made & SPACES_OF_KEYS) {
        due += keydir_due(store_keydir(shard->store, space), shard->now);
        expiring += keydir_expiring(store_keydir(shard->store, space));
    }
    redis->stale_share = expiring > 0 ? due * 10000 / expiring : 0;
    redis->sweep_ms = core->stats.sweep_ns / 1000000;
    redis->exceeded_ms = trends_duration_ms(core, commandstats->trends.exceeded_ms);
    redis->defrag_ms = trends_duration_ms(core, commandstats->trends.defrag_ms);
    redis->output_closed_count = core->stats.output_limit_closed + core->stats.max_output_closed;
    trends_peer_sizes(core, &redis->peer_input_size, &redis->peer_output_size);

    uint64_t commands_ns = 0;
    for (uint32_t i = 0; i < commandstats->row_count; i++)
        commands_ns += commandstats->rows[i].sum_ns;
    redis->commands_us = commands_ns / 1000;
    redis->restore_count =
        commandstats->rows[command_find(slice_text("restore")) - commandstats->first].calls;
}

static void collect_replication(struct metrics *metrics)
{
    struct core *core = metrics->core;
    const struct metrics_node *node = &metrics->node;
    struct metrics_redis *redis = &metrics->redis;
    const bool is_leaving = core->shard->transfer_wanted ||
                            replica_transferring(core->shard->replica);
    redis->failover_state = is_leaving ? "failover-in-progress" : "no-failover";
    redis->retained_count = node->last >= node->first ? node->last - node->first + 1 : 0;
    memset(&redis->replica, 0xFF, sizeof redis->replica);
    redis->replica.silent_s = redis->replica.down_s = METRIC_SIGNED_UNKNOWN;
    if (!role_is_replica(core, metrics->session)) return;

    const struct peer *leader = peers_find(core->peers, role_master(core, metrics->session));
    const bool is_up = leader != NULL && leader->is_connected;
    const int64_t silent_s = leader != NULL && leader->heard_ms != 0
                                 ? (int64_t)((core->now_ms - leader->heard_ms) / 1000)
                                 : -1;
    redis->replica.silent_s = is_up ? silent_s : -1;
    if (!is_up) redis->replica.down_s = silent_s;
    redis->replica.is_syncing = node->is_installing;
    redis->replica.last_index = node->last;
    redis->replica.priority = (core->peers->self_votes & PEER_VOTES_NEWEST) != 0 ? VOTER_PRIORITY
                                                                                 : 0;
    redis->replica.is_announced = 1;
}

void metrics_redis_collect(struct metrics *metrics)
{
    struct core *core = metrics->core;
    collect_stats(core, &metrics->redis);
    metrics->redis.loaded_key_count = core->commandstats->trends.loaded_key_count;
    if (metrics->session == NULL) return; /* shard_sums.def needs nothing else. */
    metrics->redis.lru_clock = core->shard->now.wall_ms / 1000 % LRU_CLOCK_COUNT;
    collect_code(core->shard, &metrics->redis);
    collect_persistence(metrics);
    collect_loading(metrics);
    collect_replication(metrics);
}
