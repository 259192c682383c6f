/* doctor.c - turns persistent observations into findings and merges the findings of all members. */
#include "node/monitoring/doctor_inner.h"

#include <stdarg.h>
#include <stdio.h>

#include "node/core_inner.h"
#include "storage/base/mem.h"

#define FLAG_STOPS 1u
#define LOOK_MS 1000u
#define TOLD_MS 5000u /* how long a member's report stays valid */
#define JUMP_MS 2000u /* smaller clock differences are ignored */

static const struct kind {
    const char *code;
    uint32_t patience, calm;
    bool is_told;
} kinds[DOCTOR_KINDS] = {
#define KIND(name, code, patience, calm, is_told) {code, patience, calm, is_told},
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

void doctor_destroy(struct doctor *doctor)
{
    for (uint32_t i = 0; i < PEERS_MAX; i++) findings_close(&doctor->peers[i].findings);
    findings_close(&doctor->told);
    findings_close(&doctor->unsettled);
    findings_close(&doctor->all);
    buf_close(&doctor->counts);
    mem_free(doctor->cases);
    mem_free(doctor);
}

const struct findings *doctor_findings(const struct core *core)
{
    return &core->doctor->all;
}

const struct findings *doctor_unsettled(const struct core *core)
{
    return &core->doctor->unsettled;
}

/* ---- cases ---------------------------------------------------------------------------------------------- */

static bool is_open(const struct doctor_case *one)
{
    return one->seen_count >= kinds[one->kind].patience;
}

static struct doctor_case *case_of(const struct core *core, enum doctor_kind kind,
                                   const char *member)
{
    if (member == NULL) member = core->identity.name;
    for (uint32_t i = 0; i < core->doctor->case_count; i++) {
        struct doctor_case *one = &core->doctor->cases[i];
        if (one->kind == kind && strcmp(one->finding.member, member) == 0) return one;
    }
    return NULL;
}

uint64_t doctor_held_ms(const struct core *core, enum doctor_kind kind, const char *member)
{
    const struct doctor_case *one = case_of(core, kind, member);
    return one != NULL && is_open(one) ? core->now_ms - one->finding.since_ms + 1 : 0;
}

static struct doctor_case *add_case(struct core *core, enum doctor_kind kind, const char *member,
                                    uint64_t age_ms)
{
    struct doctor *doctor = core->doctor;
    doctor->cases = mem_resize(doctor->cases, (doctor->case_count + 1) * sizeof *doctor->cases);
    struct doctor_case *one = &doctor->cases[doctor->case_count++];
    *one = (struct doctor_case){.kind = kind, .missed_count = 1};
    /* May wrap below the start of the monotonic clock; the conversion to wall time wraps it back. */
    one->finding.since_ms = core->now_ms - age_ms;
    finding_copy(one->finding.code, FINDING_CODE_SIZE, slice_text(kinds[kind].code));
    finding_copy(one->finding.member, sizeof one->finding.member,
                 slice_text(member != NULL ? member : core->identity.name));
    return one;
}

void doctor_see(struct core *core, enum doctor_kind kind, enum finding_severity severity,
                const char *member, uint64_t age_ms, const char *advice, const char *format, ...)
{
    char what[FINDING_TEXT_SIZE];
    struct doctor_case *one = case_of(core, kind, member);
    if (one == NULL) one = add_case(core, kind, member, age_ms);
    const bool is_again = one->missed_count == 0; /* already seen in this check */
    if (is_again && severity <= one->finding.severity) return;
    one->missed_count = 0;
    const bool is_milder = is_open(one) && severity < one->finding.severity;
    if (is_milder && ++one->milder_count < kinds[one->kind].calm) return;
    one->milder_count = 0;
    if (severity > one->finding.severity) one->is_logged = false;
    if (!is_open(one) && !is_again) one->seen_count++;
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(what, sizeof what, format, arguments);
    va_end(arguments);
    one->finding.severity = severity;
    finding_copy(one->finding.what, FINDING_TEXT_SIZE, slice_text(what));
    finding_copy(one->finding.advice, FINDING_TEXT_SIZE, slice_text(advice));
}

void doctor_note_time(struct doctor_times *times, uint64_t now_ms)
{
    memmove(&times->ms[1], &times->ms[0], sizeof times->ms - sizeof times->ms[0]);
    times->ms[0] = now_ms;
}

uint64_t doctor_repeats_ms(const struct doctor_times *times, uint32_t count, bool is_held,
                           uint64_t now_ms)
{
    const uint64_t first_ms = times->ms[count - 1];
    if (first_ms == 0 || now_ms - times->ms[0] >= DOCTOR_WINDOW_MS / 2) return 0;
    return is_held || now_ms - first_ms < DOCTOR_WINDOW_MS ? now_ms - first_ms + 1 : 0;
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

/* Returns the code of the finding that superseded @one, or NULL if the problem has ended. */
static const char *successor_of(const struct core *core, const struct doctor_case *one)
{
    static const enum doctor_kind steps[][2] = {
        {DOCTOR_DISK_NEARLY_FULL, DOCTOR_DISK_FULL}, {DOCTOR_INDEX_NEARLY_FULL, DOCTOR_INDEX_FULL},
        {DOCTOR_DAMAGED, DOCTOR_QUARANTINED},        {DOCTOR_REPAIRING, DOCTOR_QUARANTINED},
        {DOCTOR_WAS_DAMAGED, DOCTOR_DAMAGED},        {DOCTOR_NO_LEADER, DOCTOR_NO_MAJORITY}};
    for (uint32_t i = 0; i < sizeof steps / sizeof steps[0]; i++) {
        const struct doctor_case *next = case_of(core, steps[i][1], one->finding.member);
        if (steps[i][0] == one->kind && next != NULL && next->missed_count == 0)
            return kinds[next->kind].code;
    }
    return NULL;
}

static void log_end(struct core *core, const struct doctor_case *one)
{
    const struct finding *finding = &one->finding;
    const char *successor = successor_of(core, one);
    const struct net_field fields[] = {
        {"code", finding->code, 0}, {"member", finding->member, 0}, {NULL, NULL, 0}};
    char time[FINDING_SIZE_TEXT];
    logger_metrics(core, level_of(finding), "finding_over", fields,
                   "finding %s of %s has %s%s after %s", finding->code, subject_of(finding),
                   successor != NULL ? "become " : "ended", successor != NULL ? successor : "",
                   finding_time_text(core->now_ms - finding->since_ms, time));
}

static bool is_over(const struct doctor_case *one)
{
    return one->missed_count >= (is_open(one) ? kinds[one->kind].calm : 1);
}

static void end_cases(struct core *core)
{
    struct doctor *doctor = core->doctor;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < doctor->case_count; i++) {
        const struct doctor_case *one = &doctor->cases[i];
        if (is_over(one) && one->is_logged) log_end(core, one);
    }
    for (uint32_t i = 0; i < doctor->case_count; i++) {
        if (is_over(&doctor->cases[i])) continue;
        if (kept != i) doctor->cases[kept] = doctor->cases[i];
        kept++;
    }
    doctor->case_count = kept;
}

/* Suppressed findings are not logged. */
static void log_cases(struct core *core)
{
    struct doctor *doctor = core->doctor;
    for (uint32_t i = 0; i < doctor->case_count; i++) {
        struct doctor_case *one = &doctor->cases[i];
        const struct finding *finding = &one->finding;
        if (!is_open(one) || one->is_logged || one->missed_count > 0) continue;
        if (findings_find(&doctor->all, finding->code, finding->member) == NULL) continue;
        one->is_logged = true;
        log_begin(core, finding);
    }
}

/* ---- one list ------------------------------------------------------------------------------------------- */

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
static void follow_clock(struct core *core)
{
    struct doctor *doctor = core->doctor;
    const uint64_t offset_ms = core->wall_ms - core->now_ms;
    if (distance(offset_ms, doctor->wall_offset_ms) < JUMP_MS) return;
    const uint64_t by_ms = offset_ms - doctor->wall_offset_ms;
    shift(&doctor->all, by_ms);
    shift(&doctor->told, by_ms);
    shift(&doctor->unsettled, by_ms);
    for (uint32_t i = 0; i < PEERS_MAX; i++) {
        if (!doctor->peers[i].is_fresh) shift(&doctor->peers[i].findings, by_ms);
    }
    doctor->wall_offset_ms = offset_ms;
}

bool doctor_is_told(const struct core *core, uint32_t place)
{
    const struct doctor_peer *peer = &core->doctor->peers[place];
    return peer->told_ms != 0 && peer->id == core->peers.list[place].identity.node_id &&
           core->now_ms < peer->told_ms + TOLD_MS;
}

static void merge(struct core *core)
{
    struct doctor *doctor = core->doctor;
    struct findings all = {0};
    doctor->told.count = 0;
    for (uint32_t i = 0; i < doctor->case_count; i++) {
        if (!is_open(&doctor->cases[i])) continue;
        struct finding finding = doctor->cases[i].finding;
        finding.since_ms += doctor->wall_offset_ms;
        findings_add(&all, &finding);
        if (kinds[doctor->cases[i].kind].is_told) findings_add(&doctor->told, &finding);
    }
    for (uint32_t place = 0; place < core->peers.count; place++) {
        const struct findings *theirs = &doctor->peers[place].findings;
        if (!doctor_is_told(core, place)) continue;
        for (uint32_t i = 0; i < theirs->count; i++) findings_add(&all, &theirs->list[i]);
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
    findings_settle(&doctor->all);
}

/* ---- the others ----------------------------------------------------------------------------------------- */

static struct doctor_peer *peer_at(struct core *core, uint32_t place)
{
    struct doctor_peer *peer = &core->doctor->peers[place];
    const uint64_t id = core->peers.list[place].identity.node_id;
    if (peer->id == id) return peer;
    findings_close(&peer->findings);
    *peer = (struct doctor_peer){.id = id};
    return peer;
}

void doctor_tell(const struct core *core, struct buf *out)
{
    const struct doctor *doctor = core->doctor;
    buf_u64(out, core->wall_ms);
    buf_sized(out, slice_text(KV_VERSION));
    const uint64_t count_offset = out->size;
    buf_u8(out, 0);
    for (uint32_t i = 0; i < core->peers.count; i++) {
        if (!doctor->peers[i].is_heard) continue;
        buf_u64(out, doctor->peers[i].id);
        buf_u64(out, doctor->peers[i].ahead_ms);
        out->data[count_offset]++;
    }
    findings_encode(&doctor->told, out);
    buf_u8(out, core->stage != CORE_RUNNING ? FLAG_STOPS : 0);
}

enum err doctor_hear(struct core *core, uint32_t place, struct slice part)
{
    struct reader reader = reader_of(part);
    struct doctor_heard heard[PEERS_MAX] = {{0}};
    struct findings findings = {0};
    const uint64_t wall_ms = reader_u64(&reader);
    const struct slice version = reader_sized(&reader);
    const uint32_t count = reader_u8(&reader);
    if (count > PEERS_MAX) return ERR_CORRUPT;
    for (uint32_t i = 0; i < count; i++) {
        heard[i].id = reader_u64(&reader);
        heard[i].ahead_ms = reader_u64(&reader);
    }
    if (findings_decode(&findings, &reader) != OK) {
        findings_close(&findings);
        return ERR_CORRUPT;
    }
    struct doctor_peer *peer = peer_at(core, place);
    findings_close(&peer->findings);
    peer->findings = findings;
    finding_copy(peer->version, sizeof peer->version, version);
    memcpy(peer->heard, heard, sizeof heard);
    peer->heard_count = count;
    if ((reader_u8(&reader) & FLAG_STOPS) != 0) peer->has_parted = true;
    peer->wall_ms = wall_ms;
    peer->is_fresh = true;
    return OK;
}

/* Timestamps received reports. This cannot be done on receipt, when the core's clocks are those of the previous
 * event loop iteration and may be stale. */
static void date_parts(struct core *core)
{
    for (uint32_t i = 0; i < core->peers.count; i++) {
        struct doctor_peer *peer = peer_at(core, i);
        if (!peer->is_fresh) continue;
        peer->is_fresh = false;
        peer->told_ms = core->now_ms;
        peer->ahead_ms = peer->wall_ms > core->wall_ms ? peer->wall_ms - core->wall_ms : 0;
        if (distance(core->wall_ms, peer->wall_ms) >= JUMP_MS)
            shift(&peer->findings, core->wall_ms - peer->wall_ms);
    }
}

void doctor_look(struct core *core)
{
    struct doctor *doctor = core->doctor;
    const bool has_state = core->shard.store != NULL && core->shard.replica != NULL;
    follow_clock(core);
    date_parts(core);
    if (has_state) doctor_watch_leader(core);
    if (core->stage != CORE_RUNNING) return; /* A stopping node is expected to lose its peers. */
    if (doctor->looked_ms != 0 && core->now_ms < doctor->looked_ms + LOOK_MS) return;
    if (!has_state && !repair_records_active(&core->shard)) return;
    doctor->passed_ms = doctor->looked_ms != 0 ? core->now_ms - doctor->looked_ms : LOOK_MS;
    doctor->looked_ms = core->now_ms;
    for (uint32_t i = 0; i < doctor->case_count; i++) doctor->cases[i].missed_count++;
    doctor_look_self(core);
    doctor_look_connections(core);
    doctor_look_flood(core);
    if (has_state) doctor_look_scripts(core);
    if (has_state) doctor_look_stalls(core);
    doctor_look_members(core);
    if (has_state) doctor_look_cluster(core);
    end_cases(core);
    merge(core);
    log_cases(core);
}
