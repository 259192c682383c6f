/* doctor.c - turns persistent observations into findings and merges the findings of all members. */
#include "node/monitoring/doctor_inner.h"

#include <stdarg.h>
#include <stdio.h>

#include "node/engine/shard.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/monitoring/shard_view.h"
#include "node/replication/repair/repair_records.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "storage/base/mem.h"

#define FLAG_STOPPING 1u
#define CHECK_INTERVAL_MS 1000u
#define REPORT_TTL_MS 5000u /* how long a member's report stays valid */
#define JUMP_MS 2000u       /* smaller clock differences are ignored */

static const struct kind {
    const char *code;
    uint32_t open_after, close_after;
    bool is_shared;
} kinds[DOCTOR_KINDS] = {
#define KIND(name, code, open_after, close_after, is_shared)                                       \
    {code, open_after, close_after, is_shared},
#include "node/monitoring/doctor.def"
#undef KIND
};

const char *doctor_code(enum doctor_kind kind)
{
    return kinds[kind].code;
}

struct doctor *doctor_create(void)
{
    return mem_zero(sizeof(struct doctor));
}

void doctor_destroy(struct core *core)
{
    struct doctor *doctor = core->doctor;
    undo_status_close(core, &doctor->undo);
    for (uint32_t i = 0; i < PEERS_MAX; i++) findings_close(&doctor->peers[i].findings);
    findings_close(&doctor->shared);
    findings_close(&doctor->unsettled);
    findings_close(&doctor->all);
    buf_close(&doctor->counts);
    mem_free(doctor->problems);
    mem_free(doctor);
}

const struct findings *doctor_findings(const struct core *core)
{
    return &core->doctor->all;
}

const struct findings *doctor_unfiltered(const struct core *core)
{
    return &core->doctor->unsettled;
}

const struct findings *doctor_own_findings(const struct core *core)
{
    return &core->doctor->shared;
}

uint64_t doctor_intent_age_ms(const struct core *core)
{
    return core->doctor->intent_age_ms;
}

/* Returns NULL unless the leader is another node that has reported recently. */
static const struct doctor_peer *leader_of(const struct core *core)
{
    const struct replica *replica = core->shard->replica;
    for (uint32_t slot = 0; replica != NULL && slot < core->peers->count; slot++) {
        const struct doctor_peer *peer = &core->doctor->peers[slot];
        if (peer->id == replica_leader(replica) && doctor_has_report(core, slot)) return peer;
    }
    return NULL;
}

bool doctor_speaks_for_shard(const struct core *core)
{
    const struct doctor_peer *leader = leader_of(core);
    return leader != NULL ? !leader->has_details : shard_ready(core->shard);
}

const uint64_t *doctor_own_undo(const struct core *core)
{
    return core->doctor->undo.numbers;
}

const uint64_t *doctor_leader_undo(const struct core *core)
{
    const struct doctor_peer *leader = leader_of(core);
    if (leader != NULL) return leader->undo;
    return core->shard->replica != NULL && shard_ready(core->shard) ? doctor_own_undo(core) : NULL;
}

/* ---- problems ------------------------------------------------------------------------------------------- */

static bool problem_is_open(const struct doctor_problem *problem)
{
    return problem->seen_count >= kinds[problem->kind].open_after;
}

static struct doctor_problem *find_problem(const struct core *core, enum doctor_kind kind,
                                           const char *member)
{
    if (member == NULL) member = core->identity->name;
    for (uint32_t i = 0; i < core->doctor->problem_count; i++) {
        struct doctor_problem *problem = &core->doctor->problems[i];
        if (problem->kind == kind && strcmp(problem->finding.member, member) == 0) return problem;
    }
    return NULL;
}

uint64_t doctor_open_ms(const struct core *core, enum doctor_kind kind, const char *member)
{
    const struct doctor_problem *problem = find_problem(core, kind, member);
    return problem != NULL && problem_is_open(problem)
               ? core->now_ms - problem->finding.since_ms + 1
               : 0;
}

static struct doctor_problem *add_problem(struct core *core, enum doctor_kind kind,
                                          const char *member, uint64_t age_ms)
{
    struct doctor *doctor = core->doctor;
    doctor->problems = mem_resize(doctor->problems,
                                  (doctor->problem_count + 1) * sizeof *doctor->problems);
    struct doctor_problem *problem = &doctor->problems[doctor->problem_count++];
    *problem = (struct doctor_problem){.kind = kind, .missed_count = 1};
    /* May wrap below the start of the monotonic clock; the conversion to wall time wraps it back. */
    problem->finding.since_ms = core->now_ms - age_ms;
    finding_copy(problem->finding.code, FINDING_CODE_SIZE, slice_text(kinds[kind].code));
    finding_copy(problem->finding.member, sizeof problem->finding.member,
                 slice_text(member != NULL ? member : core->identity->name));
    return problem;
}

/* The problems of a single replica or shard. Only core 0 observes those of nodes and of the cluster. */
static const bool is_per_shard[DOCTOR_KINDS] = {[DOCTOR_ELECTIONS] = true,
                                                [DOCTOR_BLOCKED] = true,
                                                [DOCTOR_LAGS] = true,
                                                [DOCTOR_DISK_FULL] = true,
                                                [DOCTOR_DISK_HANGS] = true,
                                                [DOCTOR_DISK_SLOW] = true,
                                                [DOCTOR_QUARANTINED] = true,
                                                [DOCTOR_REPAIRING] = true,
                                                [DOCTOR_DAMAGED] = true,
                                                [DOCTOR_WAS_DAMAGED] = true,
                                                [DOCTOR_INDEX_FULL] = true,
                                                [DOCTOR_INDEX_LIMIT_DROPPED] = true,
                                                [DOCTOR_SEARCH_STALLED] = true,
                                                [DOCTOR_STALLS] = true,
                                                [DOCTOR_SCRIPTS] = true,
                                                [DOCTOR_BUDGET_FULL] = true,
                                                [DOCTOR_CROSS_SHARD] = true,
                                                [DOCTOR_UNDO_RUNNING] = true,
                                                [DOCTOR_UNDO_INTERRUPTED] = true,
                                                [DOCTOR_IMPORT_INTERRUPTED] = true,
                                                [DOCTOR_STANDBY_STOPPED] = true,
                                                [DOCTOR_STANDBY_LAGS] = true,
                                                [DOCTOR_CONTENDED] = true,
                                                [DOCTOR_UNRESOLVED] = true,
                                                [DOCTOR_LOCKED_KEY_CHANGED] = true,
                                                [DOCTOR_STANDBY_RUNNING] = true};

void doctor_observe(struct core *core, enum doctor_kind kind, enum finding_severity severity,
                    const char *member, uint64_t age_ms, const char *advice, const char *format,
                    ...)
{
    char what[FINDING_TEXT_SIZE];
    if (core->shard->id != 0 && !is_per_shard[kind]) return;
    struct doctor_problem *problem = find_problem(core, kind, member);
    if (problem == NULL) problem = add_problem(core, kind, member, age_ms);
    const bool is_duplicate = problem->missed_count == 0; /* already seen in this check */
    if (is_duplicate && severity <= problem->finding.severity) return;
    problem->missed_count = 0;
    const bool is_milder = problem_is_open(problem) && severity < problem->finding.severity;
    if (is_milder && ++problem->milder_count < kinds[problem->kind].close_after) return;
    problem->milder_count = 0;
    if (severity > problem->finding.severity) problem->is_logged = false;
    if (!problem_is_open(problem) && !is_duplicate) problem->seen_count++;
    const int size = core->shard->id != 0
                         ? snprintf(what, sizeof what, "Shard %u: ", core->shard->id)
                         : 0;
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(what + size, sizeof what - (size_t)size, format, arguments);
    va_end(arguments);
    problem->finding.severity = severity;
    finding_copy(problem->finding.what, FINDING_TEXT_SIZE, slice_text(what));
    finding_copy(problem->finding.advice, FINDING_TEXT_SIZE, slice_text(advice));
}

void doctor_record_time(struct doctor_times *times, uint64_t now_ms)
{
    memmove(&times->ms[1], &times->ms[0], sizeof times->ms - sizeof times->ms[0]);
    times->ms[0] = now_ms;
}

uint64_t doctor_recurring_ms(const struct doctor_times *times, uint32_t count, bool is_open,
                             uint64_t now_ms)
{
    const uint64_t first_ms = times->ms[count - 1];
    if (first_ms == 0 || now_ms - times->ms[0] >= DOCTOR_WINDOW_MS / 2) return 0;
    return is_open || now_ms - first_ms < DOCTOR_WINDOW_MS ? now_ms - first_ms + 1 : 0;
}

static int level_of(const struct finding *finding)
{
    return finding->severity == FINDING_NOTE ? CONFIG_INFO : CONFIG_WARN;
}

static const char *subject_of(const struct finding *finding)
{
    return finding->member[0] != 0 ? finding->member : "the cluster";
}

static void log_begin(struct core *core, const struct finding *finding)
{
    const char *severity = finding_severity_name(finding->severity);
    const struct net_field fields[] = {{"code", finding->code, 0},
                                       {"member", finding->member, 0},
                                       {"severity", severity, 0},
                                       {NULL, NULL, 0}};
    logger_metrics(core, level_of(finding), "finding", fields, "finding %s of %s (%s): %s",
                   finding->code, subject_of(finding), severity, finding->what);
}

/* Returns the code of the finding that superseded @problem, or NULL if the problem has ended. */
static const char *successor_of(const struct core *core, const struct doctor_problem *problem)
{
    static const enum doctor_kind steps[][2] = {{DOCTOR_DISK_NEARLY_FULL, DOCTOR_DISK_FULL},
                                                {DOCTOR_INDEX_NEARLY_FULL, DOCTOR_INDEX_FULL},
                                                {DOCTOR_DAMAGED, DOCTOR_QUARANTINED},
                                                {DOCTOR_REPAIRING, DOCTOR_QUARANTINED},
                                                {DOCTOR_WAS_DAMAGED, DOCTOR_DAMAGED},
                                                {DOCTOR_NO_LEADER, DOCTOR_NO_MAJORITY},
                                                {DOCTOR_UNDO_RUNNING, DOCTOR_UNDO_INTERRUPTED}};
    for (uint32_t i = 0; i < sizeof steps / sizeof steps[0]; i++) {
        const struct doctor_problem *next = find_problem(core, steps[i][1],
                                                         problem->finding.member);
        if (steps[i][0] == problem->kind && next != NULL && next->missed_count == 0)
            return kinds[next->kind].code;
    }
    return NULL;
}

static void log_end(struct core *core, const struct doctor_problem *problem)
{
    const struct finding *finding = &problem->finding;
    const char *successor = successor_of(core, problem);
    const struct net_field fields[] = {
        {"code", finding->code, 0}, {"member", finding->member, 0}, {NULL, NULL, 0}};
    char time[FINDING_SIZE_TEXT];
    logger_metrics(core, level_of(finding), "finding_over", fields,
                   "finding %s of %s has %s%s after %s", finding->code, subject_of(finding),
                   successor != NULL ? "become " : "ended", successor != NULL ? successor : "",
                   finding_time_text(core->now_ms - finding->since_ms, time));
}

static bool should_close(const struct doctor_problem *problem)
{
    return problem->missed_count >=
           (problem_is_open(problem) ? kinds[problem->kind].close_after : 1);
}

static void close_problems(struct core *core)
{
    struct doctor *doctor = core->doctor;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < doctor->problem_count; i++) {
        const struct doctor_problem *problem = &doctor->problems[i];
        if (should_close(problem) && problem->is_logged) log_end(core, problem);
    }
    for (uint32_t i = 0; i < doctor->problem_count; i++) {
        if (should_close(&doctor->problems[i])) continue;
        if (kept != i) doctor->problems[kept] = doctor->problems[i];
        kept++;
    }
    doctor->problem_count = kept;
}

/* Suppressed findings are not logged. */
static void log_problems(struct core *core)
{
    struct doctor *doctor = core->doctor;
    for (uint32_t i = 0; i < doctor->problem_count; i++) {
        struct doctor_problem *problem = &doctor->problems[i];
        const struct finding *finding = &problem->finding;
        if (!problem_is_open(problem) || problem->is_logged || problem->missed_count > 0) continue;
        if (findings_find(&doctor->all, finding->code, finding->member) == NULL) continue;
        problem->is_logged = true;
        log_begin(core, finding);
    }
}

/* ---- merging findings ----------------------------------------------------------------------------------- */

static uint64_t distance(uint64_t a, uint64_t b)
{
    return a - b <= INT64_MAX ? a - b : b - a;
}

static void shift(struct findings *findings, uint64_t by_ms)
{
    for (uint32_t i = 0; i < findings->count; i++) {
        uint64_t *since_ms = &findings->list[i].since_ms;
        if (*since_ms != 0) *since_ms = *since_ms + by_ms <= INT64_MAX ? *since_ms + by_ms : 0;
    }
}

/* Preserves the age of findings when the wall clock jumps. */
static void handle_clock_jump(struct core *core)
{
    struct doctor *doctor = core->doctor;
    const uint64_t offset_ms = core->wall_ms - core->now_ms;
    if (distance(offset_ms, doctor->wall_offset_ms) < JUMP_MS) return;
    const uint64_t by_ms = offset_ms - doctor->wall_offset_ms;
    shift(&doctor->all, by_ms);
    shift(&doctor->shared, by_ms);
    shift(&doctor->unsettled, by_ms);
    for (uint32_t i = 0; i < PEERS_MAX; i++) {
        if (!doctor->peers[i].is_fresh) shift(&doctor->peers[i].findings, by_ms);
    }
    doctor->wall_offset_ms = offset_ms;
}

bool doctor_has_report(const struct core *core, uint32_t slot)
{
    const struct doctor_peer *peer = &core->doctor->peers[slot];
    return peer->report_ms != 0 && peer->id == core->peers->list[slot].identity.node_id &&
           core->now_ms < peer->report_ms + REPORT_TTL_MS;
}

static void merge(struct core *core)
{
    struct doctor *doctor = core->doctor;
    struct findings all = {0};
    doctor->shared.count = 0;
    for (uint32_t i = 0; i < doctor->problem_count; i++) {
        if (!problem_is_open(&doctor->problems[i])) continue;
        struct finding finding = doctor->problems[i].finding;
        finding.since_ms += doctor->wall_offset_ms;
        findings_add(&all, &finding);
        if (kinds[doctor->problems[i].kind].is_shared) findings_add(&doctor->shared, &finding);
    }
    for (uint32_t id = 1; core->shard->is_sharded && id < SHARDS_MAX; id++) {
        const struct shard_view_entry *replica = shard_view_local(core, id);
        for (uint32_t i = 0; replica != NULL && i < replica->findings.count; i++) {
            findings_add(&all, &replica->findings.list[i]);
            findings_add(&doctor->shared, &replica->findings.list[i]);
        }
    }
    for (uint32_t slot = 0; slot < core->peers->count; slot++) {
        const struct findings *received = &doctor->peers[slot].findings;
        if (!doctor_has_report(core, slot)) continue;
        for (uint32_t i = 0; i < received->count; i++) findings_add(&all, &received->list[i]);
    }
    /* A finding keeps its start time even if another member now reports it. */
    for (uint32_t i = 0; i < all.count; i++) {
        struct finding *finding = &all.list[i];
        const struct finding *before = findings_find(&doctor->unsettled, finding->code,
                                                     finding->member);
        if (before != NULL) finding->since_ms = before->since_ms;
    }
    findings_close(&doctor->unsettled);
    doctor->unsettled = all;
    doctor->all.count = 0;
    for (uint32_t i = 0; i < all.count; i++) findings_add(&doctor->all, &all.list[i]);
    findings_filter_and_sort(&doctor->all);
}

/* ---- reports to and from peers -------------------------------------------------------------------------- */

static struct doctor_peer *peer_at(struct core *core, uint32_t slot)
{
    struct doctor_peer *peer = &core->doctor->peers[slot];
    const uint64_t id = core->peers->list[slot].identity.node_id;
    if (peer->id == id) return peer;
    findings_close(&peer->findings);
    *peer = (struct doctor_peer){.id = id};
    return peer;
}

void doctor_encode_report(const struct core *core, struct buf *out)
{
    const struct doctor *doctor = core->doctor;
    buf_u64(out, core->wall_ms);
    buf_sized(out, slice_text(KV_VERSION));
    const uint64_t count_offset = out->size;
    buf_u8(out, 0);
    for (uint32_t i = 0; i < core->peers->count; i++) {
        if (!doctor->peers[i].is_reachable) continue;
        buf_u64(out, doctor->peers[i].id);
        buf_u64(out, doctor->peers[i].ahead_ms);
        out->data[count_offset]++;
    }
    findings_encode(&doctor->shared, out);
    buf_u8(out, core->stage != CORE_RUNNING ? FLAG_STOPPING : 0);
    buf_sized(out, slice_text(core->config->zone));
    buf_u8(out, UNDO_NUMBERS);
    for (uint32_t i = 0; i < UNDO_NUMBERS; i++) buf_u64(out, doctor->undo.numbers[i]);
}

static void decode_details(struct doctor_peer *peer, struct reader *reader)
{
    const struct slice zone = reader_sized(reader);
    const uint32_t count = reader_u8(reader);
    for (uint32_t i = 0; i < UNDO_NUMBERS; i++) peer->undo[i] = i < count ? reader_u64(reader) : 0;
    peer->has_details = !reader->bad;
    finding_copy(peer->zone, sizeof peer->zone, zone);
    if (reader->bad) memset(peer->undo, 0, sizeof peer->undo);
}

enum err doctor_decode_report(struct core *core, uint32_t slot, struct slice field)
{
    struct reader reader = reader_of(field);
    struct doctor_contact contacts[PEERS_MAX] = {{0}};
    struct findings findings = {0};
    const uint64_t wall_ms = reader_u64(&reader);
    const struct slice version = reader_sized(&reader);
    const uint32_t count = reader_u8(&reader);
    if (count > PEERS_MAX) return ERR_CORRUPT;
    for (uint32_t i = 0; i < count; i++) {
        contacts[i].id = reader_u64(&reader);
        contacts[i].ahead_ms = reader_u64(&reader);
    }
    if (findings_decode(&findings, &reader) != OK) {
        findings_close(&findings);
        return ERR_CORRUPT;
    }
    struct doctor_peer *peer = peer_at(core, slot);
    findings_close(&peer->findings);
    peer->findings = findings;
    finding_copy(peer->version, sizeof peer->version, version);
    memcpy(peer->contacts, contacts, sizeof contacts);
    peer->contact_count = count;
    if ((reader_u8(&reader) & FLAG_STOPPING) != 0) peer->announced_shutdown = true;
    decode_details(peer, &reader);
    peer->wall_ms = wall_ms;
    peer->is_fresh = true;
    return OK;
}

/* Timestamps received reports. This cannot be done on receipt, when the core's clocks are those of the previous
 * event loop iteration and may be stale. */
static void timestamp_reports(struct core *core)
{
    for (uint32_t i = 0; i < core->peers->count; i++) {
        struct doctor_peer *peer = peer_at(core, i);
        if (!peer->is_fresh) continue;
        peer->is_fresh = false;
        peer->report_ms = core->now_ms;
        peer->ahead_ms = peer->wall_ms > core->wall_ms ? peer->wall_ms - core->wall_ms : 0;
        if (distance(core->wall_ms, peer->wall_ms) >= JUMP_MS)
            shift(&peer->findings, core->wall_ms - peer->wall_ms);
    }
}

void doctor_tick(struct core *core)
{
    struct doctor *doctor = core->doctor;
    const bool has_state = core->shard->store != NULL && core->shard->replica != NULL;
    handle_clock_jump(core);
    timestamp_reports(core);
    if (has_state) doctor_watch_leader(core);
    if (has_state) undo_status_sample(core, &doctor->undo);
    if (core->stage != CORE_RUNNING) return; /* A stopping node is expected to lose its peers. */
    if (doctor->checked_ms != 0 && core->now_ms < doctor->checked_ms + CHECK_INTERVAL_MS) return;
    if (!has_state && !repair_records_active(core->shard)) return;
    doctor->elapsed_ms = doctor->checked_ms != 0 ? core->now_ms - doctor->checked_ms
                                                 : CHECK_INTERVAL_MS;
    doctor->checked_ms = core->now_ms;
    for (uint32_t i = 0; i < doctor->problem_count; i++) doctor->problems[i].missed_count++;
    doctor_check_self(core);
    doctor_check_crashes(core);
    if (has_state) doctor_check_health(core);
    doctor_check_connections(core);
    doctor_check_flood(core);
    if (has_state) doctor_check_scripts(core);
    if (has_state) doctor_check_stalls(core);
    if (has_state) doctor_check_waits(core);
    doctor_check_members(core);
    if (has_state) doctor_check_cluster(core);
    if (has_state) doctor_check_backups(core, doctor);
    if (has_state) doctor_check_copies(core, doctor);
    if (has_state) doctor_check_zones(core);
    if (has_state) doctor_check_shards(core, doctor);
    if (has_state) doctor_check_transactions(core, doctor);
    close_problems(core);
    merge(core);
    log_problems(core);
}
