#include "node/metrics/shard_reports.h"

#include <stdio.h>

#include "node/commands/access.h"
#include "node/engine/shard.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/metrics/shard_sums.h"
#include "node/metrics/slowlog.h"
#include "node/metrics/workload.h"
#include "node/monitoring/doctor.h"
#include "node/monitoring/events.h"
#include "node/monitoring/readiness.h"
#include "node/monitoring/search_view.h"
#include "node/monitoring/shard_view.h"
#include "node/monitoring/vitals.h"
#include "node/replication/bus/channel.h"
#include "node/replication/bus/report.h"
#include "node/replication/bus/shard_status.h"
#include "node/replication/leader.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/session/session.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define CHANGED_MS 100u /* between checks for applied entries */
#define PERIOD_MS 1000u
#define REPEAT_MS                                                                                  \
    2000u /* A change is repeated for this time, in case a node was not connected yet. */
#define REFRESH_MS 4000u /* between unchanged reports */
#define IN_SYNC_LAG_MS 10000u

struct shard_reports {
    uint64_t checked_ms, sent_ms;
    uint64_t checked_index;         /* The applied index at checked_ms. */
    bool was_writing;               /* It had changed since the check before. */
    uint64_t applied, event_number; /* As last reported. */
    uint64_t reads, writes;         /* At sent_ms. */
    uint64_t reads_s, writes_s;
    uint64_t cpu_us, cpu_percent;       /* At sent_ms, and in the period before. */
    uint64_t hashes[REPORT_SEARCH + 1]; /* Of the last report of each kind. */
    uint64_t changed_ms, refreshed_ms;
    bool is_ready;           /* As last reported. */
    enum peer_search search; /* Likewise. */
};

static struct shard_reports *reports_of(struct core *core)
{
    struct sharding *sharding = core->sharding;
    if (sharding->reports == NULL) sharding->reports = mem_zero(sizeof *sharding->reports);
    return sharding->reports;
}

void shard_reports_close(struct core *core)
{
    mem_free(core->sharding->reports);
    core->sharding->reports = NULL;
    shard_sums_close(core);
    shard_view_close(core);
}

/* ---- sending --------------------------------------------------------------------------------- */

static void send_local(struct core *core, struct buf *body)
{
    report_send(core, bus_self(core).node, body);
}

/* Frees @body if it need not be sent. A report wakes core 0, which is most of the cost of an idle shard. */
static bool skip_unchanged(struct core *core, struct buf *body)
{
    struct shard_reports *reports = reports_of(core);
    const struct sharding *sharding = core->sharding;
    const uint64_t now_ms = core->now_ms;
    /* The map and the status change when a node joins or reconnects. */
    uint64_t hash = hash64_seeded(body->data, body->size, sharding->map->version);
    if (sharding->status != NULL)
        hash = hash64_seeded(sharding->status, sizeof *sharding->status, hash);
    if (hash != reports->hashes[body->data[0]]) reports->changed_ms = now_ms;
    reports->hashes[body->data[0]] = hash;
    if (now_ms < reports->changed_ms + REPEAT_MS || now_ms == reports->refreshed_ms) return false;
    buf_close(body);
    return true;
}

/* The lag of a member that is down is left out, because it would change the report every second. */
static void sample_lag(const struct core *core, const struct vitals_member *member,
                       uint64_t numbers[SHARD_NUMBERS])
{
    const uint32_t shard = core->shard->id;
    const struct shard_entry *entry = &core->sharding->map->shards[shard];
    if (member->state != VITALS_UP || member->lag_ms == VITALS_UNKNOWN) return;
    for (uint32_t i = 0; i < entry->replica_count; i++)
        if ((shard == 0 ? entry->replicas[i] : entry->members[i].id) == member->id)
            numbers[SHARD_LAGS + i] = shard_view_pack_lag(
                (struct shard_lag){member->lag_entries, member->lag_ms});
}

static void sample_members(struct core *core, uint64_t numbers[SHARD_NUMBERS])
{
    const struct vitals_member *members[VITALS_MEMBERS_MAX];
    const uint32_t count = vitals_members(core, members);
    for (uint32_t i = 0; i < count; i++) {
        const struct vitals_member *member = members[i];
        /* The autopilot waits for this number, so it moves no leader or replica during a rebuild. */
        const bool lags = (member->lag_ms != VITALS_UNKNOWN && member->lag_ms >= IN_SYNC_LAG_MS) ||
                          member->report.numbers.search == PEER_SEARCH_REBUILDING;
        numbers[SHARD_VOTERS] += member->is_voter;
        numbers[SHARD_VOTERS_IN_SYNC] += member->is_voter && member->state == VITALS_UP && !lags;
        if (numbers[SHARD_IS_LEADER] != 0) sample_lag(core, member, numbers);
        if (member->id != core->peers->self.node_id) continue;
        const uint64_t sync_us = member->report.numbers.sync_p99_us;
        if (core->shard->id != 0 && sync_us != VITALS_UNKNOWN) numbers[SHARD_SYNC_P99_US] = sync_us;
        numbers[SHARD_IS_READY] = member->is_voter && member->lag_ms == 0 &&
                                  leader_serves(core, NULL);
    }
}

static void send_numbers(struct core *core, struct shard_reports *reports)
{
    const struct shard *shard = core->shard;
    const struct shard_map *map = core->sharding->map;
    uint64_t numbers[SHARD_NUMBERS] = {[SHARD_GENERATION] = map->shards[shard->id].generation,
                                       [SHARD_TERM] = replica_term(shard->replica),
                                       [SHARD_IS_LEADER] = shard_ready(shard),
                                       [SHARD_APPLIED] = store_applied_index(shard->store),
                                       [SHARD_DISK_SIZE] = store_stats(shard->store).disk_size,
                                       [SHARD_READS] = shard->read_count,
                                       [SHARD_WRITES] = shard->write_count,
                                       [SHARD_READS_S] = reports->reads_s,
                                       [SHARD_WRITES_S] = reports->writes_s,
                                       [SHARD_INTENT_AGE_MS] = doctor_intent_age_ms(core),
                                       [SHARD_INDEX_SIZE] = store_memory(shard->store)->used_size,
                                       [SHARD_CPU_PERCENT] = reports->cpu_percent};
    sample_members(core, numbers);
    memcpy(&numbers[SHARD_UNDO], doctor_own_undo(core), UNDO_NUMBERS * sizeof numbers[0]);
    struct buf body = {0};
    buf_u8(&body, REPORT_NUMBERS);
    buf_u8(&body, SHARD_NUMBERS);
    (void)buf_extend(&body, sizeof numbers); /* Filled below. */
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        const struct shard_usage usage = shard_view_usage(core, database, 1ull << shard->id);
        if (usage.key_count + usage.size == 0) continue;
        numbers[SHARD_KEYS] += usage.key_count;
        numbers[SHARD_DATA_SIZE] += usage.size;
        numbers[SHARD_MEAN_EXPIRY + database] = usage.mean_expiry_ms;
        numbers[SHARD_TIMERS + database] = usage.timer_count;
        buf_u8(&body, (uint8_t)database);
        buf_u64(&body, usage.key_count);
        buf_u64(&body, usage.expiring_count);
        buf_u64(&body, usage.size);
    }
    for (size_t i = 0; i < SHARD_NUMBERS; i++) put_u64(body.data + 2 + 8 * i, numbers[i]);
    if (skip_unchanged(core, &body)) return;
    for (uint32_t i = 0; numbers[SHARD_IS_LEADER] != 0 && i < map->node_count; i++)
        if (map->nodes[i].id != bus_self(core).node)
            bus_send(core, (struct bus_address){.node = map->nodes[i].id}, BUS_REPORT,
                     buf_slice(&body));
    send_local(core, &body);
    reports->applied = numbers[SHARD_APPLIED];
    reports->is_ready = numbers[SHARD_IS_READY] != 0;
}

static void send_search(struct core *core)
{
    const struct shard_map *map = core->sharding->map;
    struct buf body = {0};
    buf_u8(&body, REPORT_SEARCH);
    if (search_view_encode(core, &body) && !skip_unchanged(core, &body)) {
        for (uint32_t i = 0; i < map->node_count; i++)
            bus_send(core, (struct bus_address){.node = map->nodes[i].id}, BUS_REPORT,
                     buf_slice(&body));
    }
    buf_close(&body);
}

static void send_health(struct core *core, struct shard_reports *reports)
{
    char health[VITALS_HEALTH_SIZE];
    struct buf body = {0};
    vitals_health(core, health);
    reports->search = readiness_search(core);
    buf_u8(&body, REPORT_HEALTH);
    buf_u8(&body, (uint8_t)reports->search);
    buf_sized(&body, slice_text(health));
    findings_encode(doctor_own_findings(core), &body);
    if (!skip_unchanged(core, &body)) send_local(core, &body);
}

static void send_statistics(struct core *core)
{
    struct buf body = {0};
    struct distributed_hot_key hot_keys[DISTRIBUTED_HOT_KEYS];
    shard_view_hot_keys(core, core->shard->id, hot_keys);
    buf_u8(&body, REPORT_STATISTICS);
    buf_sized(&body, slice_of(hot_keys, sizeof hot_keys)); /* The report stays in this process. */
    if (shard_sums_encode(core, &body) || !skip_unchanged(core, &body)) send_local(core, &body);
}

void shard_reports_finish(struct core *core)
{
    const struct shard *shard = core->shard;
    if (shard->store == NULL || shard->replica == NULL || core->sharding->map == NULL) return;
    if (shard->id != 0) send_statistics(core);
}

/* Core 0 has its own events about nodes and their links. */
static void send_events(struct core *core, struct shard_reports *reports)
{
    const struct events *events = events_of(core);
    for (uint32_t i = 0; reports->event_number < events->own_count && i < events->count; i++) {
        const struct event *event = &events->list[i];
        if (event->number <= reports->event_number) continue;
        if (event->kind == EVENT_LINK || event->kind == EVENT_START || event->kind == EVENT_MEMBER)
            continue;
        struct buf body = {0};
        buf_u8(&body, REPORT_EVENT);
        buf_u8(&body, (uint8_t)event->kind);
        buf_u64(&body, hash64_seeded(&event->id, sizeof event->id, core->identity->cluster_id));
        buf_u64(&body, event->state);
        events_put_flush(&event->flush, &body);
        buf_sized(&body, slice_text(event->member));
        buf_printf(&body, "(shard %u) %s", core->shard->id, event->text);
        send_local(core, &body);
    }
    reports->event_number = events->own_count;
}

void shard_reports_send_slow(struct core *core, uint64_t node, struct slice entry)
{
    struct buf body = {0};
    buf_u8(&body, REPORT_SLOW);
    buf_append(&body, entry.data, entry.size);
    report_send(core, node, &body);
}

/* A report wakes every node, and samples the keys during a migration. So only the beginning and the end of continuous
 * writes are reported promptly. */
static bool check_for_writes(struct shard_reports *reports, uint64_t applied)
{
    const bool was_writing = reports->was_writing;
    reports->was_writing = applied != reports->checked_index;
    reports->checked_index = applied;
    return applied != reports->applied && !(was_writing && reports->was_writing);
}

/* Rounded down, so that the reports of an idle shard do not change. */
static void sample_cpu(const struct net *net, struct shard_reports *reports, uint64_t elapsed_ms)
{
    const uint64_t busy_us = net->busy_ns != NULL ? net->busy_ns(net->context) / 1000 : 0;
    const uint64_t work_us = busy_us > net->polled_us ? busy_us - net->polled_us : 0;
    const uint64_t spent_us = work_us > reports->cpu_us ? work_us - reports->cpu_us : 0;
    reports->cpu_percent = spent_us / 10 / elapsed_ms / 5 * 5;
    reports->cpu_us = work_us;
}

uint64_t shard_reports_turn(struct core *core)
{
    const struct shard *shard = core->shard;
    if (core->sharding->map == NULL) return UINT64_MAX;
    struct shard_reports *reports = reports_of(core);
    const uint64_t now_ms = core->now_ms;
    if (shard->id == 0) readiness_turn(core);
    if (now_ms < reports->checked_ms + CHANGED_MS) return UINT64_MAX;
    reports->checked_ms = now_ms;
    const bool is_due = now_ms >= reports->sent_ms + PERIOD_MS;
    const bool is_settled = shard->id == 0 ||
                            (reports->is_ready && reports->search == readiness_search(core));
    const bool has_changed = check_for_writes(reports, store_applied_index(shard->store));
    if (!is_due && is_settled && !has_changed) return UINT64_MAX;
    if (is_due) {
        const uint64_t elapsed_ms = now_ms - reports->sent_ms;
        reports->reads_s = vitals_counter_delta(shard->read_count, &reports->reads) * 1000 /
                           elapsed_ms;
        reports->writes_s = vitals_counter_delta(shard->write_count, &reports->writes) * 1000 /
                            elapsed_ms;
        sample_cpu(core->net, reports, elapsed_ms);
        reports->sent_ms = now_ms;
        if (now_ms >= reports->refreshed_ms + REFRESH_MS) reports->refreshed_ms = now_ms;
    }
    /* Core 0 must know of a rebuild before it learns that the replica has joined its quorum. */
    if (shard->id != 0) send_health(core, reports);
    send_numbers(core, reports);
    if (shard->id == 0) return UINT64_MAX;
    send_events(core, reports);
    if (is_due && shard_ready(shard)) send_search(core);
    if (is_due) send_statistics(core);
    return UINT64_MAX;
}

/* ---- receiving ------------------------------------------------------------------------------- */

static void receive_numbers(struct core *core, struct bus_address from, struct reader *reader)
{
    struct shard_view_entry *entry = &shard_view_get(core)->shards[from.shard];
    struct shard_report report = {.received_ms = core->now_ms};
    const uint32_t count = reader_u8(reader);
    for (uint32_t i = 0; i < count; i++) {
        const uint64_t number = reader_u64(reader);
        if (i < SHARD_NUMBERS) report.numbers[i] = number;
    }
    while (!reader->bad && reader->at < reader->end) {
        const uint32_t database = reader_u8(reader);
        if (database >= SPACE_DATABASES) return;
        report.databases[database].key_count = reader_u64(reader);
        report.databases[database].expiring_count = reader_u64(reader);
        report.databases[database].size = reader_u64(reader);
        report.databases[database].mean_expiry_ms = report.numbers[SHARD_MEAN_EXPIRY + database] &
                                                    INT64_MAX;
        report.databases[database].timer_count = report.numbers[SHARD_TIMERS + database];
    }
    if (reader->bad) return;
    if (from.node == bus_self(core).node) entry->local = report;
    /* A deposed leader keeps reporting until it learns of its successor. */
    const bool is_deposed = report.numbers[SHARD_TERM] < entry->leader.numbers[SHARD_TERM] &&
                            report.received_ms < entry->leader.received_ms + 2 * REFRESH_MS &&
                            report.numbers[SHARD_GENERATION] ==
                                entry->leader.numbers[SHARD_GENERATION];
    if (report.numbers[SHARD_IS_LEADER] != 0 && !is_deposed) entry->leader = report;
}

static void receive_statistics(struct core *core, uint32_t shard, struct reader *reader)
{
    struct shard_view_entry *entry = &shard_view_get(core)->shards[shard];
    const struct slice hot_keys = reader_sized(reader);
    if (hot_keys.size != sizeof entry->hot_keys) return;
    memcpy(entry->hot_keys, hot_keys.data, hot_keys.size);
    shard_sums_receive(core, shard, reader);
}

static struct slice rest_of(const struct reader *reader)
{
    return slice_of(reader->at, (uint64_t)(reader->end - reader->at));
}

static void receive_event(struct core *core, struct reader *reader)
{
    struct event event = {.kind = reader_u8(reader)};
    event.id = reader_u64(reader);
    event.state = reader_u64(reader);
    event.flush = events_read_flush(reader);
    finding_copy(event.member, sizeof event.member, reader_sized(reader));
    finding_copy(event.text, sizeof event.text, rest_of(reader));
    events_record(core, &event);
}

void shard_reports_receive(struct core *core, const struct bus_message *message)
{
    struct reader reader = reader_of(message->body);
    const enum report_kind kind = reader_u8(&reader);
    const bool is_local_only = kind != REPORT_NUMBERS && kind != REPORT_SLOW &&
                               kind != REPORT_DENIAL && kind != REPORT_SEARCH;
    if (is_local_only && message->from.node != bus_self(core).node) return;
    if (kind == REPORT_WORKLOAD) {
        workload_receive_local(core, message->from.shard, rest_of(&reader));
        return;
    }
    if (core->shard->id != 0) return;
    struct shard_view_entry *entry = &shard_view_get(core)->shards[message->from.shard];
    switch (kind) {
    case REPORT_NUMBERS: receive_numbers(core, message->from, &reader); break;
    case REPORT_STATISTICS: receive_statistics(core, message->from.shard, &reader); break;
    case REPORT_EVENT: receive_event(core, &reader); break;
    case REPORT_SLOW: /* A malformed entry is dropped. */
        (void)slowlog_receive(
            core, &(struct wire_frame){.from = message->from.node, .body = rest_of(&reader)});
        break;
    case REPORT_DENIAL: access_receive_denial(core, rest_of(&reader)); break;
    case REPORT_WORKLOAD: break;
    case REPORT_SEARCH: /* A deposed leader keeps reporting until it learns of its successor. */
        if (message->from.node == shard_status_leader(core, message->from.shard))
            search_view_receive(core, message->from.shard, rest_of(&reader));
        break;
    case REPORT_HEALTH:
        entry->search = reader_u8(&reader);
        finding_copy(entry->health, sizeof entry->health, reader_sized(&reader));
        CHECK(findings_decode(&entry->findings, &reader) == OK);
        break;
    }
}
