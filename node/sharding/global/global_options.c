#include "node/sharding/global/global_options.h"

#include "node/acl/login.h"
#include "node/engine/shard.h"
#include "node/metrics/commandstats.h"
#include "node/metrics/shard_sums.h"
#include "node/monitoring/stages.h"
#include "node/monitoring/stalls.h"
#include "node/pubsub/pubsub.h"
#include "node/pubsub/tracking/tracking.h"
#include "node/replication/readindex.h"
#include "node/replication/repair/integrity.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "node/session/sessions.h"
#include "node/sharding/global/global.h"
#include "storage/store_space.h"

void global_options_apply(struct core *core, const struct config *fresh)
{
    const struct config *config = core->config;
    struct shard *shard = core->shard;
    if ((fresh->allow_plain_clients && !config->allow_plain_clients) ||
        (fresh->allow_plain_peers && !config->allow_plain_peers)) {
        logger_write(core, CONFIG_WARN, "plain_allowed",
                     "plaintext connections are accepted again: allow-plain-clients or "
                     "allow-plain-peers was turned on");
    }
    config_take_live(core->config, fresh);
    global_share_options(core);
    const struct store_rates rates = {.retention_size = config->retention_size,
                                      .compaction_rate = config->compaction_rate,
                                      .scrub_rate = config->scrub_rate};
    core->pubsub->events = config->notify_events;
    commandstats_retime(core->commandstats);
    /* With their logins the leader learns what is slow for this node. */
    LIST_EACH(struct session, session, &core->sessions->all, all) session->login->is_sent = false;
    slowlog_trim(&core->commandstats->slowlog, config->slowlog_max);
    /* A store or replica that is opened later takes what is in force then. */
    if (shard->store != NULL) store_set_rates(shard->store, &rates);
    if (shard->store != NULL) store_set_flush_grace(shard->store, config->flush_grace_ms);
    if (shard->replica != NULL) replica_set_ship_rate(shard->replica, config->ship_rate);
    if (shard->replica != NULL) readindex_tick(core);
    const uint64_t next_ms = core->now_ms + config->check_interval_ms;
    if (shard->integrity->audit.next_ms > next_ms) shard->integrity->audit.next_ms = next_ms;
    if (core->net->log_level != NULL) {
        core->net->log_level(core->net->context, (int)config->log_level);
    }
}

void global_options_reset_stats(struct core *core)
{
    core->stats = (struct core_stats){.turns_total = core->stats.turns_total};
    core->rates = (struct core_rates){.at_ms = 0};
    core->tls.handshakes_total = core->tls.refused_total = core->tls.reloads_total = 0;
    core->rounds = (struct latency){.count = 0};
    core->shard->expired_count = core->shard->eviction.evicted_count = 0;
    core->tracking->evicted_total = core->tracking->doubts_total = 0;
    errors_reset(&core->errors);
    stages_reset(core->stages);
    commandstats_reset(core->commandstats);
    shard_sums_reset(core);
    memset(core->stalls->counts, 0, sizeof core->stalls->counts);
}
