#include "node/monitoring/overview.h"

#include <stdio.h>

#include "node/engine/cluster_version.h"
#include "node/engine/shard.h"
#include "node/monitoring/autopilot_view.h"
#include "node/monitoring/backup_status.h"
#include "node/monitoring/doctor.h"
#include "node/monitoring/doctor_zones.h"
#include "node/monitoring/events.h"
#include "node/monitoring/history.h"
#include "node/monitoring/readiness.h"
#include "node/monitoring/search_view.h"
#include "node/monitoring/shard_view.h"
#include "node/monitoring/undo_view.h"
#include "node/monitoring/vitals.h"
#include "node/replication/bus/shard_status.h"
#include "node/replication/bus/topology.h"
#include "node/replication/discovery/advertise.h"
#include "node/replication/membership/conf_change.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/session/user.h"
#include "node/monitoring/wait_view.h"

#define LAGGING_MS 1000u

static const char *or_null(const char *text)
{
    return text[0] != 0 ? text : NULL;
}

/* A member's report may be a second old, so local knowledge of the leader takes precedence. */
static const char *role_of(const struct vitals_member *member, const struct vitals_member *leader)
{
    const uint64_t role = member->report.numbers.role;
    if (member == leader) return "leader";
    if (member->state == VITALS_UNREACHABLE) return "unknown";
    if (!member->is_voter) return "learner";
    if (leader != NULL) return "follower";
    return role == VITALS_CANDIDATE  ? "candidate"
           : role == VITALS_FOLLOWER ? "follower"
                                     : "unknown";
}

static const char *vote_of(const struct core *core, const struct vitals_member *member)
{
    struct conf_change row;
    if (member->is_voter) return "voter";
    const bool is_member = conf_change_find(core, member->id, &row) &&
                           row.state == CONF_CHANGE_MEMBER;
    return is_member && row.is_standby ? "standby" : "learner";
}

static void put_percentiles(struct json *json, const struct histogram *requests)
{
    json_number(json, "p50_us", histogram_percentile_us(requests, 50));
    json_number(json, "p99_us", histogram_percentile_us(requests, 99));
}

static uint64_t max_known(uint64_t a, uint64_t b)
{
    return a == VITALS_UNKNOWN || (b != VITALS_UNKNOWN && b > a) ? b : a;
}

/* Writes the lag of the member's slowest replica, and in a sharded cluster how many replicas it has and leads. */
static void put_replication(const struct core *core, struct json *json,
                            const struct vitals_member *member)
{
    const struct shard_map *map = topology_map(core);
    struct shard_lag worst = {member->lag_entries, member->lag_ms};
    uint64_t replica_count = 0;
    uint64_t led_count = 0;
    for (uint32_t id = 0; map != NULL && id < SHARDS_MAX; id++) {
        const struct shard_entry *entry = &map->shards[id];
        const uint32_t at = shard_map_replica(entry, member->id);
        if (entry->state == SHARD_ABSENT || at == entry->replica_count) continue;
        const struct shard_lag lag = shard_view_lag(core, id, at);
        worst.entry_count = max_known(worst.entry_count, lag.entry_count);
        worst.ms = max_known(worst.ms, lag.ms);
        replica_count++;
        led_count += shard_status_leader(core, id) == member->id;
    }
    json_number(json, "lag_entries", worst.entry_count);
    json_number(json, "lag_ms", worst.ms);
    if (map == NULL) return;
    const struct shard_node *node = shard_map_node(map, member->id);
    json_number(json, "replicas", replica_count);
    json_number(json, "leads", led_count);
    json_text(json, "zone", node != NULL ? or_null(node->zone) : NULL);
}

static void put_member(const struct core *core, const struct session *session, struct json *json,
                       const struct vitals_member *member, const struct vitals_member *leader)
{
    static const char *const states[] = {
        [VITALS_UNREACHABLE] = "unreachable", [VITALS_UP] = "up", [VITALS_OLD] = "old"};
    const struct vitals_numbers *numbers = &member->report.numbers;
    char address[ADDRESS_SIZE_MAX + 1];
    const char *client = peer_client_address(member->identity, false, false);
    struct histogram requests = {.counts = {0}};
    if (client[0] == 0) client = peer_client_address(member->identity, false, true);
    if (session != NULL)
        client = advertise_client_address(core, session, member->identity, address);
    histogram_add_window(&requests, &member->requests);
    json_map(json, NULL);
    json_text(json, "name", member->identity->name);
    json_text(json, "role", role_of(member, leader));
    json_bool(json, "voter", member->is_voter);
    json_text(json, "state", states[member->state]);
    json_number(json, "state_ms", core->now_ms - member->state_ms);
    json_number(json, "heard_ms",
                member->heard_ms != 0 ? core->now_ms - member->heard_ms : VITALS_UNKNOWN);
    json_text(json, "version", or_null(member->report.version));
    json_text(json, "health", or_null(member->report.health));
    json_text(json, "client", or_null(client));
    json_text(
        json, "http",
        or_null(member->heard_ms != 0 ? member->report.http : member->identity->http_address));
    json_bool(json, "https", numbers->is_https == 1);
    json_number(json, "uptime_s", numbers->uptime_s);
    json_number(json, "applied", numbers->applied);
    put_replication(core, json, member);
    json_number(json, "round_trip_us", member->round_trip_us);
    json_number(json, "clients", numbers->clients);
    json_number(json, "keys", numbers->keys);
    json_number(json, "commands_s", numbers->commands_s);
    json_number(json, "reads_s", numbers->reads_s);
    json_number(json, "writes_s", numbers->writes_s);
    json_number(json, "errors_s", numbers->errors_s);
    put_percentiles(json, &requests);
    json_number(json, "sync_p99_us", numbers->sync_p99_us);
    json_number(json, "cpu_percent", numbers->cpu_percent);
    json_number(json, "disk_bytes", numbers->disk_size);
    json_number(json, "disk_free_bytes", numbers->disk_free_size);
    json_number(json, "disk_total_bytes", numbers->disk_total_size);
    json_number(json, "memory_bytes", numbers->memory_size);
    json_number(json, "memory_limit_bytes", numbers->memory_size_max);
    json_number(json, "index_bytes", numbers->index_size);
    json_number(json, "index_max_bytes", numbers->index_size_max);
    json_text(json, "vote", vote_of(core, member));
    json_end(json);
}

static void put_total(const struct core *core, struct json *json)
{
    const struct vitals_total total = vitals_total(core);
    json_map(json, "total");
    json_number(json, "commands_s", total.commands_s);
    json_number(json, "reads_s", total.reads_s);
    json_number(json, "writes_s", total.writes_s);
    json_number(json, "errors_s", total.errors_s);
    put_percentiles(json, &total.requests);
    json_number(json, "clients", total.clients);
    json_number(json, "keys", topology_map(core) != NULL ? shard_view_key_count(core) : total.keys);
    json_end(json);
}

static void put_findings(const struct core *core, struct json *json)
{
    const struct findings *findings = doctor_findings(core);
    json_list(json, "findings");
    for (uint32_t i = 0; i < findings->count; i++) {
        const struct finding *finding = &findings->list[i];
        json_map(json, NULL);
        json_text(json, "code", finding->code);
        json_text(json, "severity", finding_severity_name(finding->severity));
        json_text(json, "member", finding->member);
        json_number(json, "since_ms", finding->since_ms != 0 ? finding->since_ms : VITALS_UNKNOWN);
        json_text(json, "what", finding->what);
        json_text(json, "advice", finding->advice);
        json_end(json);
    }
    json_end(json);
}

static void put_events(const struct events *events, struct json *json)
{
    json_list(json, "events");
    for (uint32_t i = events->count; i > 0; i--) {
        const struct event *event = &events->list[i - 1];
        json_map(json, NULL);
        json_number(json, "time_ms", event->wall_ms);
        json_text(json, "member", event->member);
        json_text(json, "kind", events_kind_name(event->kind));
        json_text(json, "text", event->text);
        json_end(json);
    }
    json_end(json);
}

static const char *replica_state(const struct core *core, const struct shard_entry *entry,
                                 uint32_t id, uint32_t at)
{
    const uint64_t lag_ms = shard_view_lag(core, id, at).ms;
    if (shard_status_leader(core, id) == entry->replicas[at]) return "leader";
    if (entry->members[at].state == SHARD_REPLICA_LEAVING) return "leaving";
    if (entry->members[at].state != SHARD_REPLICA_VOTER) return "joining";
    if (!shard_status_is_up(core, id, entry->replicas[at])) return "down";
    return lag_ms != VITALS_UNKNOWN && lag_ms >= LAGGING_MS ? "lagging" : "follower";
}

static const char *node_name(const struct shard_map *map, uint64_t id)
{
    const struct shard_node *node = shard_map_node(map, id);
    return node != NULL ? node->name : NULL;
}

static void put_replicas(const struct core *core, const struct shard_map *map, uint32_t id,
                         struct json *json)
{
    const struct shard_entry *entry = &map->shards[id];
    json_list(json, "replicas");
    for (uint32_t at = 0; at < entry->replica_count; at++) {
        const struct shard_lag lag = shard_view_lag(core, id, at);
        json_map(json, NULL);
        json_text(json, "member", node_name(map, entry->replicas[at]));
        json_text(json, "state", replica_state(core, entry, id, at));
        json_number(json, "lag_entries", lag.entry_count);
        json_number(json, "lag_ms", lag.ms);
        json_text(json, "replaces", node_name(map, entry->members[at].replaces));
        json_end(json);
    }
    json_end(json);
}

/* The slots that each shard has of each database. */
struct slot_counts {
    uint16_t of[SHARDS_MAX][SPACE_DATABASES];
};

static void count_slots(const struct shard_map *map, struct slot_counts *counts)
{
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        for (uint32_t first = 0, last; first < SLOT_COUNT; first = last + 1) {
            const uint32_t owner = map->owners[database][first];
            last = map->is_split[database] ? shard_map_run_end(map, database, first)
                                           : SLOT_COUNT - 1;
            if (owner < SHARDS_MAX) counts->of[owner][database] += (uint16_t)(last - first + 1);
        }
    }
}

static void put_slots(const struct core *core, const uint16_t *counts, struct json *json)
{
    json_list(json, "slots");
    for (uint32_t database = 0; database < core->config->databases; database++) {
        if (counts[database] == 0) continue;
        json_map(json, NULL);
        json_number(json, "db", database);
        json_number(json, "count", counts[database]);
        json_end(json);
    }
    json_end(json);
}

static void put_shard(const struct core *core, uint32_t id, const uint16_t *slot_counts,
                      struct json *json)
{
    static const char *const states[] = {
        [SHARD_CREATING] = "creating", [SHARD_ACTIVE] = "active", [SHARD_REMOVING] = "removing"};
    static const struct {
        const char *name;
        enum shard_number number;
        bool needs_leader;
    } fields[] = {{"voters", SHARD_VOTERS, false},  {"in_sync", SHARD_VOTERS_IN_SYNC, true},
                  {"keys", SHARD_KEYS, false},      {"bytes", SHARD_DATA_SIZE, false},
                  {"reads_s", SHARD_READS_S, true}, {"writes_s", SHARD_WRITES_S, true}};
    const struct shard_report *report = shard_view_leader(core, id);
    const char *leader = shard_view_leader_name(core, id);
    json_map(json, NULL);
    json_number(json, "id", id);
    json_text(json, "leader", leader);
    for (uint32_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        const bool is_known = report != NULL && (leader != NULL || !fields[i].needs_leader);
        json_number(json, fields[i].name,
                    is_known ? report->numbers[fields[i].number] : VITALS_UNKNOWN);
    }
    json_text(json, "state", states[topology_map(core)->shards[id].state]);
    put_replicas(core, topology_map(core), id, json);
    put_slots(core, slot_counts, json);
    json_end(json);
}

void overview_put_shards(const struct core *core, struct json *json)
{
    const struct shard_map *map = topology_map(core);
    if (map == NULL) return;
    struct slot_counts counts = {0};
    count_slots(map, &counts);
    json_list(json, "shards");
    for (uint32_t id = 0; id < SHARDS_MAX; id++)
        if (map->shards[id].state != SHARD_ABSENT) put_shard(core, id, counts.of[id], json);
    json_end(json);
    const struct shard_migration *migration = &map->migration;
    char text[96];
    (void)snprintf(text, sizeof text, "moving slots %u-%u of database %u from shard %u to shard %u",
                   migration->range.first, migration->range.last, migration->range.database,
                   migration->source, migration->target);
    json_text(json, "migration", migration->id != 0 ? text : NULL);
}

static void put_control(const struct core *core, struct json *json)
{
    const struct shard_view *view = core->sharding->view;
    if (topology_map(core) == NULL || view == NULL) return;
    const int32_t tolerance = shard_view_fault_tolerance(core);
    json_number(json, "fault_tolerance", tolerance >= 0 ? (uint64_t)tolerance : VITALS_UNKNOWN);
    autopilot_view_json(core, json);
    if (!topology_map(core)->operation.is_running) {
        json_text(json, "operation", NULL);
        return;
    }
    json_map(json, "operation");
    json_text(json, "step", view->controller_step);
    json_number(json, "keys_copied", view->copied_count);
    json_number(json, "keys_total", view->total_count);
    json_end(json);
}

static void put_zones(const struct core *core, struct json *json)
{
    struct zone_verdict verdict = {.tolerance = ZONE_TOLERANCE_UNKNOWN};
    struct buf risk = {0};
    if (core->shard->id == 0 && core->shard->store != NULL) doctor_zones_get(core, &verdict);
    doctor_zones_describe(&verdict, topology_map(core) != NULL, &risk);
    buf_u8(&risk, 0);
    json_text(json, "zone_tolerance", doctor_zones_name(verdict.tolerance));
    json_text(json, "zone_risk", or_null((const char *)risk.data));
    buf_close(&risk);
}

struct budget_usage overview_usage(const struct shard *shard, uint32_t name)
{
    struct budget_usage usage = budget_usage(shard, name);
    const struct shard_usage others = shard_view_usage(shard->core, name, ~(1ull << shard->id));
    usage.key_count += others.key_count;
    usage.size += others.size;
    usage.is_used |= others.size > 0;
    return usage;
}

void overview_put_version(const struct core *core, struct json *json)
{
    const uint8_t active = cluster_version_active(core->shard);
    const bool can_roll_back = cluster_version_can_roll_back(core->shard);
    json_number(json, "active_version", active);
    json_number(json, "supported_version", WIRE_LEVEL);
    json_bool(json, "can_roll_back", can_roll_back);
    json_text(json, "rollback_release", can_roll_back ? wire_level_release(active) : NULL);
}

void overview_put_databases(const struct shard *shard, struct json *json)
{
    json_list(json, "databases");
    for (uint32_t name = 0; shard->store != NULL && name < SPACE_DATABASES; name++) {
        const struct budget_usage usage = overview_usage(shard, name);
        if (!usage.is_used) continue;
        json_map(json, NULL);
        json_number(json, "db", name);
        json_number(json, "keys", usage.key_count);
        json_number(json, "bytes", usage.size);
        json_number(json, "max_bytes", usage.size_max);
        json_text(json, "policy", budget_policy_name(usage.policy));
        json_end(json);
    }
    json_end(json);
    json_number(json, "maxmemory", budget_reported(shard, BUDGET_CLUSTER).size_max);
}

void overview_put(struct core *core, const struct session *session, struct overview_viewer viewer,
                  enum json_form form, struct buf *out)
{
    struct json json = {.out = out, .form = form};
    const struct vitals_member *members[VITALS_MEMBERS_MAX];
    const uint32_t count = vitals_members(core, members);
    const struct vitals_member *leader = vitals_leader(core);
    uint64_t term = leader != NULL ? leader->report.numbers.term : VITALS_UNKNOWN;
    if (core->shard->replica != NULL) term = replica_term(core->shard->replica);
    json_map(&json, NULL);
    json_text(&json, "node", core->peers->self.name);
    json_text(&json, "cluster", core->config->cluster_token);
    json_text(&json, "leader", leader != NULL ? leader->identity->name : NULL);
    json_number(&json, "term", term);
    json_number(&json, "time_ms", core->wall_ms);
    json_list(&json, "members");
    for (uint32_t i = 0; i < count; i++) put_member(core, session, &json, members[i], leader);
    json_end(&json);
    put_total(core, &json);
    overview_put_databases(core->shard, &json);
    overview_put_shards(core, &json);
    put_control(core, &json);
    overview_put_version(core, &json);
    json_number(&json, "backup_age_ms", backup_status_age_ms(core));
    json_bool(&json, "current", readiness_is_current(core));
    put_findings(core, &json);
    put_events(core->events, &json);
    put_zones(core, &json);
    undo_view_json(core, &json);
    search_view_json(core, viewer.index_databases, &json);
    json_text(&json, "user", viewer.user != NULL ? viewer.user->name : NULL);
    wait_view_json(core, viewer.sees_clients, &json);
    json_end(&json);
}

void overview_put_history(struct core *core, enum json_form form, struct buf *out)
{
    static const char *const names[HISTORY_LINES] = {"commands_s", "errors_s",   "p50_us",
                                                     "p99_us",     "disk_bytes", "memory_bytes"};
    struct json json = {.out = out, .form = form};
    const struct history *history = core->history;
    /* A step that has just started has no data yet and is not a gap. */
    const uint32_t skipped = history->count > 0 && history->sample_count == 0;
    const uint64_t end_ms = (history->step + 1 - skipped) * HISTORY_STEP_MS;
    json_map(&json, NULL);
    json_number(&json, "step_ms", HISTORY_STEP_MS);
    json_number(&json, "end_ms", core->wall_ms + (history->count > 0 ? end_ms - core->now_ms : 0));
    for (uint32_t line = 0; line < HISTORY_LINES; line++) {
        json_list(&json, names[line]);
        for (uint32_t back = history->count; back > skipped; back--) {
            json_number(&json, NULL, history_at(history, back - 1)->values[line]);
        }
        json_end(&json);
    }
    json_end(&json);
}
