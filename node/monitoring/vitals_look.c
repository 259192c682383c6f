/* vitals_look.c - samples this node's own vitals. */
#include <stdio.h>

#include "node/config/config_shards.h"
#include "node/engine/memory/ceiling.h"
#include "node/engine/memory/memory.h"
#include "node/engine/shard.h"
#include "node/monitoring/history.h"
#include "node/monitoring/readiness.h"
#include "node/monitoring/stages.h"
#include "node/monitoring/vitals_inner.h"
#include "node/replication/leader.h"
#include "node/replication/outage.h"
#include "node/replication/peering.h"
#include "node/replication/ping.h"
#include "node/replication/repair/loss.h"
#include "node/replication/repair/repair_records.h"
#include "node/replication/skew.h"
#include "node/runtime/context.h"
#include "node/session/sessions.h"
#include "storage/store_reopen.h"

#define NO_LEADER "no leader is known: "
#define RATES_MS_MIN 500u /* over a shorter time rates are noise */

void vitals_report_clear(struct vitals_report *report)
{
    *report = (struct vitals_report){.version = ""};
    memset(&report->numbers, 0xff, sizeof report->numbers);
}

void vitals_health(struct core *core, char health[VITALS_HEALTH_SIZE])
{
    char reason[64];
    char refusal[VITALS_HEALTH_SIZE];
    if (repair_records_active(core->shard)) {
        repair_records_describe(core->shard, health, VITALS_HEALTH_SIZE);
        return;
    }
    const bool serving = leader_serves(core, reason);
    loss_describe(core->shard, health, VITALS_HEALTH_SIZE);
    if (loss_quarantined(core->shard) ||
        ceiling_describe(core, core->shard->id, health, VITALS_HEALTH_SIZE))
        return;
    (void)peering_refusal(core, refusal, sizeof refusal);
    if (refusal[0] != 0) {
        (void)snprintf(health, VITALS_HEALTH_SIZE, "%s", refusal);
    } else if (!serving && core->outage->state == OUTAGE_LEADER) {
        struct buf text = {0};
        outage_describe(core, &text);
        (void)snprintf(health, VITALS_HEALTH_SIZE, NO_LEADER "%.*s", (int)text.size,
                       (const char *)text.data);
        buf_close(&text);
    } else if (!serving) {
        (void)snprintf(health, VITALS_HEALTH_SIZE, "%s", reason);
    } else if (health[0] == 0) {
        char skew[160];
        skew_describe(core, skew, sizeof skew);
        const char *text = skew[0] != 0 ? skew : "ok";
        if (core->shard->stalled_ms > 0) text = "the disk hangs";
        if (shard_rejects_growth(core->shard))
            text = memory_is_full(core->shard) ? "memory-limit reached"
                                               : "max-index-memory reached";
        if (store_nospace(core->shard->store)) text = "nospace";
        (void)snprintf(health, VITALS_HEALTH_SIZE, "%s", text);
        if (strcmp(text, "ok") == 0 && !readiness_awaits_index(core, health) &&
            !readiness_is_sick(core, health))
            shard_view_health(core, health);
    }
}

uint64_t vitals_counter_delta(uint64_t now, uint64_t *before)
{
    const uint64_t more = now >= *before ? now - *before : now;
    *before = now;
    return more;
}

static uint64_t per_second(uint64_t count, uint64_t elapsed_ms)
{
    const uint64_t rate = (count * 1000 + elapsed_ms / 2) / elapsed_ms;
    return rate == 0 && count > 0 ? 1 : rate;
}

static void sample_rates(struct core *core, const struct net_process *process,
                         struct vitals_member *self)
{
    struct vitals *vitals = core->vitals;
    struct vitals_counters *before = &vitals->before;
    struct vitals_numbers *numbers = &self->report.numbers;
    const bool is_first = before->at_ms == 0;
    const uint64_t elapsed_ms = is_first ? VITALS_EVERY_MS : core->now_ms - before->at_ms;
    struct histogram syncs = {.counts = {0}};
    if (elapsed_ms < RATES_MS_MIN) return;
    before->at_ms = core->now_ms;
    /* Forwarded commands count on the client's node. */
    const uint64_t all = vitals_counter_delta(core->stats.commands_total, &before->commands);
    const uint64_t forwarded = vitals_counter_delta(core->stats.forwarded_in_total,
                                                    &before->forwarded);
    const uint64_t commands = all > forwarded ? all - forwarded : 0;
    const uint64_t spent_us = vitals_counter_delta(process->user_us + process->system_us,
                                                   &before->cpu_us);
    const uint64_t polled_us = vitals_counter_delta(core->net->polled_us, &before->polled_us);
    const uint64_t cpu_us = spent_us > polled_us ? spent_us - polled_us : 0;
    numbers->commands_s = per_second(commands, elapsed_ms);
    numbers->reads_s = per_second(vitals_counter_delta(core->shard->read_count, &before->reads),
                                  elapsed_ms);
    numbers->writes_s = per_second(vitals_counter_delta(core->shard->write_count, &before->writes),
                                   elapsed_ms);
    numbers->reads_s += shard_view_local_sum(core, SHARD_READS_S);
    numbers->writes_s += shard_view_local_sum(core, SHARD_WRITES_S);
    numbers->errors_s = per_second(vitals_counter_delta(core->stats.errors_total, &before->errors),
                                   elapsed_ms);
    numbers->cpu_percent = process->id != 0 && !is_first ? cpu_us / 10 / elapsed_ms
                                                         : VITALS_UNKNOWN;

    STATIC_CHECK(STAGES_KINDS == sizeof before->requests / sizeof before->requests[0], "all kinds");
    for (uint32_t i = 0; i < STAGES_KINDS; i++) {
        const struct latency requests = stages_node_requests(core, (enum stages_kind)i);
        latency_take(&vitals->second, &requests, &before->requests[i]);
    }
    histogram_scale(&vitals->second, commands);
    histogram_push(&self->requests, &vitals->second);
    if (core->shard->store != NULL)
        latency_take(&syncs, stages_of(core, STAGE_SYNC), &before->syncs);
    histogram_push(&vitals->syncs, &syncs);
    syncs = (struct histogram){.counts = {0}};
    histogram_add_window(&syncs, &vitals->syncs);
    numbers->sync_p99_us = histogram_percentile_us(&syncs, 99);
    for (uint32_t id = 1; core->shard->id == 0 && core->shard->is_sharded && id < SHARDS_MAX;
         id++) {
        const struct shard_view_entry *entry = shard_view_local(core, id);
        const uint64_t us = entry != NULL ? entry->local.numbers[SHARD_SYNC_P99_US] : 0;
        if (us != 0 && (numbers->sync_p99_us == VITALS_UNKNOWN || us > numbers->sync_p99_us))
            numbers->sync_p99_us = us;
    }
}

static void sample_shard(const struct shard *shard, struct vitals_numbers *numbers)
{
    static const uint64_t roles[] = {[REPLICA_FOLLOWER] = VITALS_FOLLOWER,
                                     [REPLICA_CANDIDATE] = VITALS_CANDIDATE,
                                     [REPLICA_LEADER] = VITALS_LEADER};
    if (shard->store == NULL || shard->replica == NULL) {
        numbers->role = numbers->term = numbers->applied = numbers->persisted = VITALS_UNKNOWN;
        numbers->keys = numbers->disk_size = numbers->index_size = VITALS_UNKNOWN;
        return;
    }
    struct spaces *spaces = store_spaces(shard->store);
    numbers->role = roles[replica_role(shard->replica)];
    numbers->term = replica_term(shard->replica);
    numbers->persisted = store_persisted_index(shard->store);
    numbers->applied = store_applied_index(shard->store);
    numbers->keys = shard_view_node_key_count(shard->core);
    numbers->disk_size = shard_view_node_disk_size(shard->core);
    numbers->index_size = spaces_sum(spaces, keydir_memory) + shard->config->other_index_size;
    if (store_is_placeholder(shard->store))
        numbers->applied = numbers->persisted = numbers->keys = numbers->disk_size = VITALS_UNKNOWN;
}

static void sample_lags(struct core *core)
{
    struct vitals *vitals = core->vitals;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct peer *peer = &core->peers->list[i];
        if (!peer_exists(peer)) continue;
        vitals->members[i].lag_entries = ping_lag_entries(core, peer);
        vitals->members[i].lag_ms = ping_lag_ms(core, peer);
    }
    vitals->members[VITALS_SELF].lag_entries = vitals->members[VITALS_SELF].lag_ms = 0;
    vitals->lags_ms = core->now_ms;
}

void vitals_disk_space(const struct disk *disk, uint64_t *free_size, uint64_t *total_size)
{
    if (disk->space(disk->context, free_size) != OK) *free_size = VITALS_UNKNOWN;
    if (disk->capacity == NULL || disk->capacity(disk->context, total_size) != OK)
        *total_size = VITALS_UNKNOWN;
}

/* A listener on a wildcard address is advertised with the host of the client address. */
static void sample_http(const struct core *core, struct vitals_report *report)
{
    const struct config *config = core->config;
    const enum config_listener listener = config->http.host[0] != 0 ? CONFIG_HTTP : CONFIG_TLS_HTTP;
    const struct config_address *http = config_listener_address(config, listener);
    struct config_address client = {0};
    const char *host = http->host;
    report->numbers.is_https = config_takes_tls(config, listener);
    if (host[0] == 0) return;
    if (host[strspn(host, "0:.")] == 0) {
        (void)config_parse_address(config->advertise_client, &client);
        if (client.host[0] == 0) (void)config_parse_address(config->advertise_peer, &client);
        if (client.host[0] != 0) host = client.host;
    }
    const bool is_ipv6 = strchr(host, ':') != NULL;
    (void)snprintf(report->http, sizeof report->http, "%s%s%s:%u", is_ipv6 ? "[" : "", host,
                   is_ipv6 ? "]" : "", http->port);
}

void vitals_sample(struct core *core)
{
    struct vitals_member *self = &core->vitals->members[VITALS_SELF];
    struct vitals_numbers *numbers = &self->report.numbers;
    struct net_process process = {0};
    if (core->net->process != NULL) core->net->process(core->net->context, &process);
    self->heard_ms = core->now_ms;
    core->vitals->second = (struct histogram){.counts = {0}};
    sample_rates(core, &process, self);
    sample_shard(core->shard, numbers);
    if (numbers->role == VITALS_LEADER) sample_lags(core);
    numbers->uptime_s = (core->now_ms - core->started_ms) / 1000;
    numbers->clients = core->sessions->count - core->sessions->upstream_count;
    numbers->memory_size = process.resident_size != 0 ? process.resident_size : VITALS_UNKNOWN;
    numbers->index_size_max = memory_index_limit(core->shard);
    numbers->memory_size_max = core->config->memory_size;
    numbers->usable_size = config_usable_memory(core->config);
    numbers->unsharded_size = config_unsharded_memory(core->config);
    numbers->replica_size = config_replica_memory(core->config);
    numbers->max_index_memory = core->config->max_index_memory;
    numbers->spare_file_count = core->net->spare_file_count != 0 ? core->net->spare_file_count
                                                                 : VITALS_UNKNOWN;
    numbers->history_steps = core->history->count;
    vitals_disk_space(core->disk, &numbers->disk_free_size, &numbers->disk_total_size);
    (void)snprintf(self->report.version, sizeof self->report.version, "%s", KV_VERSION);
    sample_http(core, &self->report);
    vitals_health(core, self->report.health);
}
