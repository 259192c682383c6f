#include "node/monitoring/metrics/metrics_series.h"

#include "node/commands/command.h"
#include "node/commands/subcommand.h"
#include "node/core_inner.h"
#include "node/lua/script.h"
#include "node/monitoring/doctor.h"
#include "node/monitoring/stalls.h"
#include "storage/base/mem.h"
#include "storage/store_disk.h"

#define FAMILY_BUCKET_FIRST 11u /* the commandstats bucket that ends at 1,024 ns */
#define FAMILY_BUCKET_STEP 8u   /* buckets per factor of four */
#define FAMILY_BUCKETS 11u

bool metrics_of_requests(struct core *core, uint32_t at, struct metric_series *series)
{
    if (at >= STAGES_KINDS) return false;
    series->name = at == STAGES_WRITE ? "write" : "read";
    metrics_histogram(&core->stages.requests[at], series);
    return true;
}

bool metrics_of_stages(struct core *core, uint32_t at, struct metric_series *series)
{
    if (at >= STAGE_COUNT) return false;
    series->name = stages_name((enum stages_stage)at);
    metrics_histogram(stages_of(core, (enum stages_stage)at), series);
    return true;
}

/* ---- families: the groups of COMMAND DOCS --------------------------------------------------------------------- */

static const char *const families[] = {
    "string", "hash",   "list",        "set",     "sorted-set",   "stream",
    "geo",    "bitmap", "hyperloglog", "generic", "transactions", "scripting",
    "kv",     "pubsub", "connection",  "server",  "cluster",      "sentinel",
};

struct family_sum {
    uint64_t calls, errors, sum_ns;
    uint64_t counts[HISTOGRAM_FINE_BUCKETS];
};

/* Omits calls since the last sample: their bucket may still change, and a counter must never decrease. */
static void add_row(struct family_sum *sum, const struct commandstats_row *row)
{
    sum->calls += row->calls + row->rejected;
    sum->errors += row->failed + row->rejected;
    sum->sum_ns += row->sum_ns;
    for (uint32_t i = 0; row->counts != NULL && i < HISTOGRAM_FINE_BUCKETS; i++)
        sum->counts[i] += row->counts[i];
}

/* Returns false if there is no such family. */
static bool sum_family(const struct commandstats *commandstats, uint32_t at, struct family_sum *sum,
                       struct metric_series *series)
{
    if (at >= sizeof families / sizeof families[0]) return false;
    *sum = (struct family_sum){.calls = 0};
    series->name = families[at];
    for (uint32_t i = 0; i < commandstats->row_count; i++) {
        const struct commandstats_row *row = &commandstats->rows[i];
        if (row->calls + row->rejected == 0) continue;
        const struct command *command = i < command_all()
                                            ? commandstats->first + i
                                            : command_find(slice_text(
                                                  subcommand_row(i - command_all())->container));
        if (command->group != NULL && strcmp(command->group, families[at]) == 0) add_row(sum, row);
    }
    return true;
}

bool metrics_of_family_commands(struct core *core, uint32_t at, struct metric_series *series)
{
    struct family_sum sum;
    if (!sum_family(&core->commandstats, at, &sum, series)) return false;
    series->value = sum.calls;
    return true;
}

bool metrics_of_family_errors(struct core *core, uint32_t at, struct metric_series *series)
{
    struct family_sum sum;
    if (!sum_family(&core->commandstats, at, &sum, series)) return false;
    series->value = sum.errors;
    return true;
}

bool metrics_of_family_times(struct core *core, uint32_t at, struct metric_series *series)
{
    struct family_sum sum;
    if (!sum_family(&core->commandstats, at, &sum, series)) return false;
    if (sum.calls == 0) series->name = NULL;
    series->sum_ns = sum.sum_ns;
    series->bucket_count = FAMILY_BUCKETS;
    for (uint32_t i = 0, bucket = 0; i < HISTOGRAM_FINE_BUCKETS; i++) {
        series->value += sum.counts[i];
        if (bucket == FAMILY_BUCKETS) continue;
        series->buckets[bucket].count += sum.counts[i];
        series->buckets[bucket].bound_ns = histogram_fine.bounds[i] + 1;
        if (i == FAMILY_BUCKET_FIRST + bucket * FAMILY_BUCKET_STEP) bucket++;
    }
    return true;
}

/* ---- members -------------------------------------------------------------------------------------------------- */

/* Returns NULL past the last slot. Names the series only if the slot holds a member and @is_told is set. */
static const struct peer *member_at(const struct core *core, uint32_t at, bool is_told,
                                    struct metric_series *series)
{
    if (at >= core->peers.count) return NULL;
    const struct peer *peer = &core->peers.list[at];
    if (is_told && peer_exists(peer) && peer->identity.name[0] != 0)
        series->name = peer->identity.name;
    return peer;
}

static bool leads(const struct core *core)
{
    return replica_role(core->shard.replica) == REPLICA_LEADER;
}

bool metrics_of_member_connected(struct core *core, uint32_t at, struct metric_series *series)
{
    const struct peer *peer = member_at(core, at, true, series);
    if (series->name != NULL) series->value = peer->is_connected;
    return peer != NULL;
}

bool metrics_of_member_lag_entries(struct core *core, uint32_t at, struct metric_series *series)
{
    const struct peer *peer = member_at(core, at, leads(core), series);
    if (series->name != NULL) series->value = ping_lag_entries(core, peer);
    return peer != NULL;
}

bool metrics_of_member_lag_ms(struct core *core, uint32_t at, struct metric_series *series)
{
    const struct peer *peer = member_at(core, at, leads(core), series);
    if (series->name != NULL) series->value = ping_lag_ms(core, peer);
    return peer != NULL;
}

bool metrics_of_member_round_trip(struct core *core, uint32_t at, struct metric_series *series)
{
    const struct peer *peer = member_at(
        core, at, at < PEERS_MAX && core->pings.rows[at].round_trip_us != 0, series);
    if (series->name != NULL) series->value = core->pings.rows[at].round_trip_us;
    return peer != NULL;
}

bool metrics_of_member_sent(struct core *core, uint32_t at, struct metric_series *series)
{
    const struct peer *peer = member_at(core, at, true, series);
    if (series->name != NULL) series->value = peer->sent_size;
    return peer != NULL;
}

bool metrics_of_member_received(struct core *core, uint32_t at, struct metric_series *series)
{
    const struct peer *peer = member_at(core, at, true, series);
    if (series->name != NULL) series->value = peer->received_size;
    return peer != NULL;
}

/* ---- memory --------------------------------------------------------------------------------------------------- */

static uint64_t index_size(struct core *core)
{
    return spaces_sum(store_spaces(core->shard.store), keydir_memory);
}

static uint64_t tail_size(struct core *core)
{
    return store_tail_size(core->shard.store);
}

static uint64_t sessions_size(const struct list *sessions)
{
    uint64_t size = 0;
    for (const struct list *at = sessions->next; at != sessions; at = at->next) {
        const struct session *session = LIST_ITEM(at, const struct session, all);
        size += sizeof *session + session->in.capacity + session->out.capacity +
                session->preparse.words.capacity + session->forwarded.capacity +
                session->wait_capacity * sizeof *session->waits +
                session->forward_capacity * sizeof *session->forwards;
    }
    return size;
}

static uint64_t clients_size(struct core *core)
{
    return sessions_size(&core->sessions) + sessions_size(&core->proxies) + core->txn_size +
           core->output_limits.messages;
}

static uint64_t peers_size(struct core *core)
{
    uint64_t size = 0;
    for (uint32_t i = 0; i < core->peers.count; i++) size += core->peers.list[i].out.capacity;
    LIST_EACH(struct core_link, link, &core->links, all) size += link->link.in.capacity;
    return size;
}

static uint64_t scripts_size(struct core *core)
{
    return core->shard.machine != NULL ? script_size(core->shard.machine) : 0;
}

static uint64_t flying_size(struct core *core)
{
    return core->shard.batches.flying_size + core->shard.fetches.size;
}

bool metrics_of_memory(struct core *core, uint32_t at, struct metric_series *series)
{
    static const struct {
        const char *name;
        uint64_t (*size)(struct core *core);
    } owners[] = {{"index", index_size}, {"log_tail", tail_size},   {"clients", clients_size},
                  {"peers", peers_size}, {"scripts", scripts_size}, {"in_flight", flying_size}};
    const uint32_t count = sizeof owners / sizeof owners[0];
    if (at > count) return false;
    series->name = at < count ? owners[at].name : "other";
    series->value = at < count ? owners[at].size(core) : mem_used();
    for (uint32_t i = 0; at == count && i < count; i++) {
        const uint64_t size = owners[i].size(core);
        series->value -= size < series->value ? size : series->value;
    }
    return true;
}

/* ---- the rest ------------------------------------------------------------------------------------------------- */

bool metrics_of_refusals(struct core *core, uint32_t at, struct metric_series *series)
{
    static const char *const names[REFUSAL_COUNT + 1] = {[REFUSAL_NO_LEADER] = "no_leader",
                                                         [REFUSAL_DISK_FULL] = "disk_full",
                                                         [REFUSAL_INDEX_FULL] = "index_full",
                                                         [REFUSAL_TOO_BIG] = "too_big",
                                                         [REFUSAL_BUSY] = "busy",
                                                         [REFUSAL_AUTH] = "auth",
                                                         [REFUSAL_PERMISSION] = "permission",
                                                         [REFUSAL_COUNT] = "connections"};
    if (at > REFUSAL_COUNT) return false;
    series->name = names[at];
    series->value = at < REFUSAL_COUNT ? errors_refused(&core->errors, (enum refusal)at)
                                       : core->stats.connections_refused;
    return true;
}

bool metrics_of_findings(struct core *core, uint32_t at, struct metric_series *series)
{
    if (at >= FINDING_SEVERITIES - FINDING_WARNING) return false;
    const enum finding_severity severity = (enum finding_severity)(FINDING_WARNING + at);
    series->name = finding_severity_name(severity);
    series->value = findings_count(doctor_findings(core), severity);
    return true;
}

bool metrics_of_stalls(struct core *core, uint32_t at, struct metric_series *series)
{
    if (at >= STALL_CAUSES) return false;
    series->name = stalls_name((enum stall_cause)at);
    series->value = core->stalls->counts[at];
    return true;
}

bool metrics_of_build(struct core *core, uint32_t at, struct metric_series *series)
{
    (void)core;
    series->name = KV_VERSION;
    series->value = 1;
    return at == 0;
}
