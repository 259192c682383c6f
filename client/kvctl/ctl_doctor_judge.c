/* kvctl doctor's diagnosis: merges the members' findings and corrects them with kvctl's own observations. */
#include "client/kvctl/ctl_advice.h"
#include "client/kvctl/ctl_doctor.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "client/kvctl/ctl_access.h"
#include "client/kvctl/ctl_util.h"
#include "node/replication/peering.h"

#define SEE_LOG "Read its log, and see docs/operating/troubleshooting.md."
#define REFUSED_BY "refused by "
#define SEE_DOWN                                                                                   \
    "If the node is not running, read the end of its log and start it. Otherwise check its host "  \
    "and network."
#define SEE_SILENT                                                                                 \
    "First read the end of its log: a node that is starting, or waiting for disk space, "          \
    "does not answer either. Otherwise check whether the process is stopped, swapping or blocked " \
    "on disk I/O: `ps -o stat,wchan -C kvnode`. Kill and restart it only if you find no cause."

static bool starts_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

__attribute__((format(printf, 7, 8))) static void
report(struct ctl_doctor *doctor, const char *code, enum finding_severity severity,
       const char *member, const char *advice, uint64_t since_ms, const char *format, ...)
{
    struct finding finding = {.severity = severity, .since_ms = since_ms};
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(finding.what, sizeof finding.what, format, arguments);
    va_end(arguments);
    finding_copy(finding.code, sizeof finding.code, slice_text(code));
    finding_copy(finding.member, sizeof finding.member, slice_text(member));
    finding_copy(finding.advice, sizeof finding.advice, slice_text(advice));
    findings_add(&doctor->findings, &finding);
}

/* Removes a finding that kvctl supersedes. Returns its start time, or 0 if there was no such finding. */
static uint64_t remove_finding(struct ctl_doctor *doctor, const char *code, const char *member)
{
    const struct finding *finding = findings_find(&doctor->findings, code, member);
    if (finding == NULL) return 0;
    const uint64_t since_ms = finding->since_ms;
    findings_remove(&doctor->findings, (uint32_t)(finding - doctor->findings.list));
    return since_ms;
}

/* Returns a node's finding that it has no leader, or NULL. */
static const struct finding *find_leaderless(const struct findings *findings)
{
    const struct finding *finding = findings_find(findings, "no_majority", "");
    return finding != NULL ? finding : findings_find(findings, "no_leader", "");
}

/* Whether the member appears to be up. */
static bool is_up(const struct ctl_doctor_member *member)
{
    if (member->answer != NULL) return true;
    return member->row.is_connected &&
           (member->attempt == NULL || (member->attempt->outcome != CTL_DOCTOR_UNRESPONSIVE &&
                                        member->attempt->outcome != CTL_DOCTOR_LOADING));
}

/* The leader is the member named by the node with the highest term, provided that it confirms this, or cannot be
 * queried but appears to be up. */
static void find_leader(struct ctl_doctor *doctor)
{
    uint64_t term = 0;
    doctor->leader = "";
    for (uint32_t i = 0; i < doctor->member_count; i++) {
        const struct ctl_doctor_probe *answer = doctor->members[i].answer;
        for (uint32_t k = 0; answer != NULL && k < doctor->member_count; k++) {
            const struct ctl_doctor_member *named = &doctor->members[k];
            if (!streq(named->row.name, answer->leader) || answer->term < term) continue;
            if (named->answer != NULL ? !streq(named->answer->role, "leader") : !is_up(named))
                continue;
            doctor->leader = named->row.name;
            term = answer->term;
        }
    }
}

static bool is_partitioned(const struct ctl_doctor *doctor, const struct ctl_doctor_probe *answer)
{
    return doctor->leader[0] != 0 && answer->leader[0] == 0;
}

/* A member's findings about itself are the most recent, so they come first. A partitioned member's findings about other
 * members are ignored. */
static void merge_findings(struct ctl_doctor *doctor, bool is_own)
{
    for (uint32_t i = 0; i < doctor->member_count; i++) {
        const struct ctl_doctor_probe *answer = doctor->members[i].answer;
        if (answer == NULL || (!is_own && is_partitioned(doctor, answer))) continue;
        for (uint32_t k = 0; k < answer->findings.count; k++) {
            const struct finding *finding = &answer->findings.list[k];
            if (streq(finding->member, answer->name) == is_own)
                findings_add(&doctor->findings, finding);
        }
    }
}

/* ---- members --------------------------------------------------------------------------------- */

static void diagnose_health(struct ctl_doctor *doctor, const struct ctl_doctor_probe *answer)
{
    static const struct {
        const char *prefix, *code; /* NULL: healthy, or reported by another finding */
        enum finding_severity severity;
        const char *advice;
    } healths[] = {
        {"ok", NULL, FINDING_NOTE, ""},
        {"no leader", NULL, FINDING_NOTE, ""},
        {"the leader is not ready", NULL, FINDING_NOTE, ""},
        {"nospace", "disk_full", FINDING_CRITICAL, finding_advice_disk_full},
        {"the disk hangs", "disk_hangs", FINDING_CRITICAL, "Check the disk (`dmesg`)."},
        {"max-index-memory", "index_full", FINDING_CRITICAL,
         "Delete keys, or raise max-index-memory on each member."},
        {"memory-limit", "index_full", FINDING_CRITICAL,
         "Delete keys, or give the members more memory."},
        {"quarantined", "quarantined", FINDING_WARNING,
         "Keep the other members running: quarantine ends automatically. Then check its disk."},
        {"damaged", "damaged", FINDING_WARNING, "The node repairs itself. Check its disk."},
        {"refused", NULL, FINDING_NOTE, ""},
        {"its clock", "clocks_apart", FINDING_WARNING, "Synchronize the clocks with NTP."},
        {"", "unhealthy", FINDING_WARNING, SEE_LOG},
    };
    size_t at = 0;
    while (!starts_with(answer->health, healths[at].prefix)) at++;
    if (healths[at].code != NULL) {
        const char *member = streq(healths[at].code, "index_full") ? "" : answer->name;
        const bool is_lost = streq(healths[at].code, "damaged") && doctor->member_count == 1;
        report(doctor, healths[at].code, is_lost ? FINDING_CRITICAL : healths[at].severity, member,
               is_lost ? finding_advice_lost : healths[at].advice, 0,
               "%s reports its health as: %s.%s", answer->name, answer->health,
               is_lost ? " No other member has a copy: the affected values are lost." : "");
    }
    if (answer->warning[0] != 0) {
        report(doctor, "unhealthy", FINDING_WARNING, answer->name, SEE_LOG, 0, "It warns: %s.",
               answer->warning);
    }
    if (answer->is_forbidden) {
        report(doctor, "not_examined", FINDING_NOTE, answer->name,
               "Run doctor as a user with +kv.doctor or +@admin.", 0,
               "This user may not run KV.DOCTOR, so only the node's health was checked.");
    }
}

/* Whether the node's health text is "refused by a, b: reason" and lists @name. */
static bool is_refused_by(const struct ctl_doctor_probe *answer, const char *name)
{
    if (!starts_with(answer->health, REFUSED_BY)) return false;
    const char *at = answer->health + strlen(REFUSED_BY);
    for (; *at != 0 && *at != ':'; at += strspn(at, ", ")) {
        const size_t size = strcspn(at, ",:");
        if (size == strlen(name) && starts_with(at, name)) return true;
        at += size;
    }
    return false;
}

/* A node of release 0.2 blames itself for any refusal. If the node disagrees only with a minority, that minority is at
 * fault, as in peering_is_refused_by(). Returns true in that case. */
static bool blame_minority(struct ctl_doctor *doctor, const struct ctl_doctor_probe *answer)
{
    char advice[FINDING_TEXT_SIZE];
    uint32_t agreeing = 0;
    uint32_t refusing = 0;
    for (uint32_t i = 0; i < answer->row_count; i++) {
        agreeing += answer->rows[i].is_connected;
        refusing += is_refused_by(answer, answer->rows[i].name);
    }
    if (refusing == 0 || agreeing <= refusing || !peering_is_disagreement(answer->health))
        return false;
    (void)remove_finding(doctor, "refused", answer->name);
    for (uint32_t i = 0; i < answer->row_count; i++) {
        const char *name = answer->rows[i].name;
        if (!is_refused_by(answer, name)) continue;
        report(
            doctor, "refused", FINDING_CRITICAL, name, finding_refusal_advice(name, "", advice), 0,
            "It refuses %s, which the other members accept: it runs with the wrong data directory "
            "or options.",
            answer->name);
    }
    return true;
}

static void diagnose_reply(struct ctl_doctor *doctor, const struct ctl_doctor_probe *answer)
{
    char advice[FINDING_TEXT_SIZE];
    if (!answer->has_findings) diagnose_health(doctor, answer);
    /* The node's own finding appears only after some seconds. */
    if (starts_with(answer->health, "refused") && !blame_minority(doctor, answer)) {
        report(doctor, "refused", FINDING_CRITICAL, answer->name,
               finding_refusal_advice(answer->name, answer->health, advice), 0, "It is %s.",
               answer->health);
    }
    if (doctor->leader[0] == 0) return;
    /* A node that has a leader is back, and the other members will notice shortly. */
    uint64_t since_ms = remove_finding(doctor, "member_unreachable", answer->name);
    if (!is_partitioned(doctor, answer)) return;
    const struct finding *leaderless = find_leaderless(&answer->findings);
    if (since_ms == 0 && leaderless != NULL) since_ms = leaderless->since_ms;
    report(doctor, "member_cut_off", FINDING_WARNING, answer->name,
           "Check the network and the firewalls between the peer addresses of the "
           "members (`kvctl member list`).",
           since_ms,
           "The node is running but cannot reach the leader %s, so it cannot serve its clients. It "
           "reports: %s.",
           doctor->leader, answer->health);
}

static bool has_doctor_reply(const struct ctl_doctor *doctor)
{
    for (uint32_t i = 0; i < doctor->member_count; i++) {
        const struct ctl_doctor_probe *answer = doctor->members[i].answer;
        if (answer != NULL && answer->has_findings) return true;
    }
    return false;
}

static void diagnose_unreachable(struct ctl_doctor *doctor, const struct ctl_doctor_member *member,
                                 const char *why)
{
    const char *name = member->row.name;
    char advice[FINDING_TEXT_SIZE] = SEE_DOWN;
    const struct finding *unreachable = findings_find(&doctor->findings, "member_unreachable",
                                                      name);
    if (member->row.is_connected && unreachable == NULL) {
        const bool is_relayed = has_doctor_reply(doctor);
        report(doctor, "not_examined", is_relayed ? FINDING_NOTE : FINDING_WARNING, name,
               "If clients connect from this host, check the node's option "
               "advertise-client and the firewall.",
               0, "Other members are connected to it%s, but kvctl cannot reach it: %s.",
               is_relayed ? " and relay its findings" : "", why);
        return;
    }
    /* The members know more about a node that kvctl could not query, and about an expected learner. */
    const bool is_reported = unreachable != NULL &&
                             (member->attempt == NULL || unreachable->severity == FINDING_NOTE);
    if (is_reported && doctor->leader[0] != 0) return;
    if (doctor->leader[0] != 0) /* Membership changes need a leader. */
        (void)snprintf(advice, sizeof advice,
                       SEE_DOWN " If its disk is lost: `kvctl member replace %s`.%s", name,
                       ctl_doctor_fault_tolerance(doctor) < 0
                           ? ""
                           : " If it is gone for good, use `member remove` instead. `kvctl "
                             "autopilot status` shows whether its replicas have been rebuilt.");
    report(doctor, "member_down", FINDING_WARNING, name, advice,
           remove_finding(doctor, "member_unreachable", name),
           "Neither kvctl nor the other members can reach it: %s.", why);
}

/* Returns the name of a node that @name refuses, or NULL. */
static const char *refused_by(const struct ctl_doctor *doctor, const char *name)
{
    for (uint32_t i = 0; i < doctor->member_count; i++) {
        const struct ctl_doctor_probe *answer = doctor->members[i].answer;
        if (answer != NULL && is_refused_by(answer, name)) return answer->name;
    }
    return NULL;
}

/* Without a leader no member reports a node as refused, and a node that has lost its users rejects kvctl. The
 * member_unreachable finding may still show the refusal. Returns true if it does. */
static bool diagnose_rejected(struct ctl_doctor *doctor, const char *name)
{
    char text[FINDING_TEXT_SIZE];
    const struct finding *unreachable = findings_find(&doctor->findings, "member_unreachable",
                                                      name);
    if (unreachable == NULL || doctor->leader[0] != 0) return false;
    (void)snprintf(text, sizeof text, " refuses %s (", name);
    const char *refusal = strstr(unreachable->what, text);
    const char *reason = refusal != NULL ? strstr(refusal, "): ") : NULL;
    if (reason == NULL) return false;
    report(doctor, "refused", FINDING_CRITICAL, name, finding_refusal_advice(name, reason, text),
           unreachable->since_ms, "It rejects kvctl, and the other members refuse it: %s",
           reason + 3);
    (void)remove_finding(doctor, "member_unreachable", name);
    return true;
}

static void diagnose_no_reply(struct ctl_doctor *doctor, const struct ctl_doctor_member *member)
{
    const struct ctl_doctor_probe *attempt = member->attempt;
    const char *name = member->row.name;
    char text[FINDING_TEXT_SIZE];
    const char *refused = refused_by(doctor, name);
    if (attempt == NULL && refused != NULL && doctor->leader[0] == 0) {
        doctor->is_outside = true;
        (void)remove_finding(doctor, "member_unreachable", name);
        report(
            doctor, "not_examined", FINDING_WARNING, name, "Add its client address to --nodes.", 0,
            "It refused a connection from %s, and may still be serving. kvctl has no address for "
            "it.",
            refused);
        return;
    }
    if (attempt == NULL) {
        diagnose_unreachable(doctor, member,
                             "no responding member has seen it since that member started");
        return;
    }
    switch (attempt->outcome) {
    case CTL_DOCTOR_ANSWERED:
        (void)snprintf(text, sizeof text, "%s belongs to %s of the cluster %s", attempt->address,
                       attempt->name, attempt->cluster);
        diagnose_unreachable(doctor, member, text);
        break;
    case CTL_DOCTOR_UNREACHABLE:
    case CTL_DOCTOR_INVALID: diagnose_unreachable(doctor, member, attempt->why); break;
    case CTL_DOCTOR_UNRESPONSIVE:
        report(doctor, "member_hangs", FINDING_WARNING, name, SEE_SILENT,
               remove_finding(doctor, "member_unreachable", name),
               "Its host accepts connections at %s, but the node gives no answer within %" PRId64
               " ms.",
               attempt->address, attempt->options.timeout_ms);
        break;
    case CTL_DOCTOR_LOADING:
        report(doctor, "repairing", FINDING_CRITICAL, name,
               "Start the members that are down: one of them may have the missing entries.", 0,
               "Its log is corrupt, and it serves no clients: %s.", attempt->why);
        break;
    case CTL_DOCTOR_CLIENT_LIMIT:
        report(doctor,
               findings_find(&doctor->findings, "few_files", name) != NULL ? "few_files"
                                                                           : "many_connections",
               FINDING_CRITICAL, name, finding_advice_connection_limit, 0,
               "The node has reached its client limit and rejects new connections.");
        break;
    case CTL_DOCTOR_DENIED:
        if (diagnose_rejected(doctor, name)) break;
        report(doctor, "not_examined", FINDING_WARNING, name,
               "Clients may be rejected too: compare its users and its certificate "
               "with those of the other members.",
               0, "The node is running but rejects kvctl: %s%s.", attempt->why,
               ctl_access_hint(attempt->why));
        break;
    }
}

/* ---- the cluster ----------------------------------------------------------------------------- */

static uint32_t count_probes(const struct ctl_doctor *doctor, enum ctl_doctor_outcome outcome)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < doctor->probe_count; i++)
        count += doctor->visits[i].outcome == outcome;
    return count;
}

static void report_cluster_down(struct ctl_doctor *doctor, const struct buf *reasons)
{
    const bool is_any_absent = count_probes(doctor, CTL_DOCTOR_UNREACHABLE) > 0;
    const bool is_any_silent = count_probes(doctor, CTL_DOCTOR_UNRESPONSIVE) > 0;
    char advice[FINDING_TEXT_SIZE];
    (void)snprintf(
        advice, sizeof advice,
        "If the cluster has other members, list them: `--nodes HOST:PORT,...`.%s%s",
        is_any_absent ? " If a node is not running, read the end of its log and start it." : "",
        is_any_silent   ? " For each one that hangs: " SEE_SILENT
        : is_any_absent ? ""
                        : " Read their logs.");
    report(doctor, "cluster_down", FINDING_CRITICAL, "", advice, 0, "No node answers: %.*s.",
           (int)reasons->size, (const char *)reasons->data);
}

static void diagnose_no_members(struct ctl_doctor *doctor)
{
    struct buf reasons = {0};
    for (uint32_t i = 0; i < doctor->probe_count; i++) {
        const struct ctl_doctor_probe *probe = &doctor->visits[i];
        if (probe->outcome == CTL_DOCTOR_DENIED) {
            report(doctor, "not_examined", FINDING_CRITICAL, "",
                   "Give kvctl the TLS options and credentials that clients use: `kvctl --help`.",
                   0, "No node accepts kvctl: %s%s.", probe->why, ctl_access_hint(probe->why));
            buf_close(&reasons);
            return;
        }
        buf_text(&reasons, i > 0 ? "; " : "");
        if (probe->outcome == CTL_DOCTOR_UNRESPONSIVE) {
            buf_printf(&reasons,
                       "%s: accepts connections but hangs: no answer within %" PRId64 " ms",
                       probe->address, probe->options.timeout_ms);
        } else if (probe->outcome == CTL_DOCTOR_CLIENT_LIMIT) {
            buf_printf(&reasons, "%s: running, but at its client limit", probe->address);
        } else if (probe->outcome == CTL_DOCTOR_ANSWERED) {
            buf_printf(&reasons, "%s: knows no members yet", probe->address);
        } else {
            buf_text(&reasons, probe->why);
        }
    }
    if (count_probes(doctor, CTL_DOCTOR_CLIENT_LIMIT) > 0) {
        report(doctor, "many_connections", FINDING_CRITICAL, "", finding_advice_connection_limit, 0,
               "New clients are refused, and so is kvctl: %.*s.", (int)reasons.size,
               (const char *)reasons.data);
    } else {
        report_cluster_down(doctor, &reasons);
    }
    buf_close(&reasons);
}

/* Returns the finding that @member is refused, so that its vote does not count, or NULL. A member that is merely
 * unknown to a node without data is not at fault. */
static struct finding *refusal_of(const struct ctl_doctor *doctor,
                                  const struct ctl_doctor_member *member)
{
    struct finding *finding = findings_find(&doctor->findings, "refused", member->row.name);
    return finding != NULL && strstr(finding->what, "no member that we know") == NULL ? finding
                                                                                      : NULL;
}

/* Plans the recovery from a lost quorum. Replacing a member needs a quorum, so the voters that are down come first. */
static void plan_recovery(struct ctl_doctor *doctor, uint32_t needed)
{
    struct buf down = {0};
    struct buf steps = {0};
    uint32_t intact = 0;
    for (uint32_t i = 0; i < doctor->member_count; i++) {
        const struct ctl_doctor_member *member = &doctor->members[i];
        if (!member->row.is_voter || refusal_of(doctor, member) != NULL) continue;
        intact++;
        if (!is_up(member)) buf_printf(&down, "%s%s", down.size > 0 ? ", " : "", member->row.name);
    }
    buf_u8(&down, 0);
    if (intact >= needed)
        buf_printf(&steps, "Start %s to restore the quorum. ", (const char *)down.data);
    const uint64_t start_size = steps.size;
    for (uint32_t i = 0; i < doctor->member_count; i++) {
        struct finding *refusal = refusal_of(doctor, &doctor->members[i]);
        if (refusal == NULL) continue;
        const char *name = refusal->member;
        char *command = strstr(refusal->advice, "`kvctl member replace");
        const size_t capacity = command != NULL
                                    ? sizeof refusal->advice - (size_t)(command - refusal->advice)
                                    : 0;
        if (command != NULL && intact >= needed) {
            (void)snprintf(
                command, capacity,
                "first start %s, then run `kvctl member replace %s`, which needs a quorum.",
                (const char *)down.data, name);
            buf_printf(&steps, "Then, if %s has lost its data: `kvctl member replace %s`. ", name,
                       name);
            continue;
        }
        if (command != NULL)
            (void)snprintf(command, capacity,
                           "too few voters are left to replace it; see docs/operating/backup.md.");
        buf_printf(&steps, "%s runs, but is refused and cannot vote. ", name);
    }
    if (steps.size > start_size) {
        (void)snprintf(
            doctor->recovery, sizeof doctor->recovery, "%.*s%s", (int)steps.size - 1,
            (const char *)steps.data,
            intact >= needed ? "" : " If a majority has lost its data: docs/operating/backup.md.");
    }
    buf_close(&down);
    buf_close(&steps);
}

/* Counts the voters that may be running although they gave no answer: kvctl has no address, or was turned away. */
static uint32_t count_unasked(const struct ctl_doctor *doctor)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < doctor->member_count; i++) {
        const struct ctl_doctor_member *member = &doctor->members[i];
        if (!member->row.is_voter || is_up(member) || refusal_of(doctor, member) != NULL) continue;
        count += member->attempt == NULL || member->attempt->outcome == CTL_DOCTOR_DENIED ||
                 member->attempt->outcome == CTL_DOCTOR_CLIENT_LIMIT;
    }
    return count;
}

static bool is_any_held(const struct ctl_doctor *doctor)
{
    for (uint32_t i = 0; i < doctor->findings.count; i++) {
        if (streq(doctor->findings.list[i].code, "member_held")) return true;
    }
    return false;
}

/* Returns true if an election in progress does not explain the missing leader. */
static bool diagnose_leaderless(struct ctl_doctor *doctor, uint32_t voters)
{
    uint32_t up_count = 0;
    for (uint32_t i = 0; i < doctor->member_count; i++) {
        const struct ctl_doctor_member *member = &doctor->members[i];
        up_count += member->row.is_voter && is_up(member) && refusal_of(doctor, member) == NULL;
    }
    const uint32_t needed = voters / 2 + 1;
    struct finding *split = findings_find(&doctor->findings, "no_majority", "");
    if (split != NULL && is_any_held(doctor)) {
        finding_copy(split->advice, sizeof split->advice, slice_text(finding_advice_held));
        return true;
    }
    if (up_count < needed) {
        const uint64_t since_ms = remove_finding(doctor, "no_majority", "");
        plan_recovery(doctor, needed);
        report(doctor, "no_majority", FINDING_CRITICAL, "",
               doctor->recovery[0] != 0 ? doctor->recovery
                                        : "Bring back the missing members. If they are "
                                          "permanently lost: docs/operating/backup.md.",
               since_ms, "No quorum: of %u voters %u %s up, and %u are needed.%s", voters, up_count,
               up_count == 1 ? "is" : "are", needed,
               doctor->is_leader_unknown
                   ? " kvctl could not ask the others, so it is unknown whether they have a "
                     "quorum: add their client addresses to --nodes."
                   : "");
        return true;
    }
    if (split != NULL) {
        (void)snprintf(split->advice, sizeof split->advice,
                       "%u voters are running but cannot reach each other. Check the network and "
                       "the firewalls between their peer addresses. If those have changed, start "
                       "every node with a --cluster that lists the new ones.",
                       up_count);
        return false;
    }
    if (find_leaderless(&doctor->findings) != NULL) return true;
    report(doctor, "no_leader", FINDING_CRITICAL, "",
           "Resolve the other findings first. Otherwise check the network between the "
           "members, and read their logs.",
           0, "The cluster is unavailable: there is no leader, although %u of %u voters are up.",
           up_count, voters);
    return false;
}

int64_t ctl_doctor_fault_tolerance(const struct ctl_doctor *doctor)
{
    int64_t tolerance = -1;
    for (uint32_t i = 0; i < doctor->member_count; i++) {
        const struct ctl_doctor_probe *answer = doctor->members[i].answer;
        if (answer != NULL && answer->has_shards &&
            (tolerance < 0 || streq(answer->name, doctor->leader)))
            tolerance = answer->fault_tolerance;
    }
    return tolerance;
}

/* Reports mixed versions and an even number of voters. Older members do not report these, and newer ones only after
 * some seconds. */
static void diagnose_membership(struct ctl_doctor *doctor, uint32_t voters)
{
    struct buf versions = {0};
    char text[FINDING_TEXT_SIZE];
    const char *first = NULL;
    bool differ = false;
    for (uint32_t i = 0; i < doctor->member_count; i++) {
        const struct ctl_doctor_probe *answer = doctor->members[i].answer;
        if (answer == NULL) continue;
        buf_printf(&versions, "%s%s %s", first != NULL ? ", " : "", answer->name, answer->version);
        if (first == NULL) first = answer->version;
        differ |= !streq(first, answer->version);
    }
    if (differ) {
        const struct finding *reported = findings_find(&doctor->findings, "versions_apart", "");
        const enum finding_severity severity = reported != NULL ? reported->severity : FINDING_NOTE;
        report(doctor, "versions_apart", severity, "",
               "Finish the upgrade, one member at a time, before you use new features.",
               remove_finding(doctor, "versions_apart", ""),
               "The members run different versions: %.*s.", (int)versions.size,
               (const char *)versions.data);
    }
    buf_close(&versions);
    if (voters == 0 || voters % 2 != 0) return;
    if (voters > 2 && ctl_doctor_fault_tolerance(doctor) >= 0) {
        (void)remove_finding(doctor, "even_voters",
                             ""); /* It may be from before the first shard. */
        return;
    }
    for (uint32_t i = 0; i < doctor->findings.count; i++) {
        if (streq(doctor->findings.list[i].code, "member_expected")) return;
    }
    report(doctor, "even_voters", FINDING_NOTE, "", "Add a member, or remove one.", 0, "%s",
           finding_even_text(voters, text));
}

static void diagnose_encryption(struct ctl_doctor *doctor)
{
    struct buf plain = {0};
    bool is_any_encrypted = false;
    for (uint32_t i = 0; i < doctor->member_count; i++) {
        const struct ctl_doctor_probe *answer = doctor->members[i].answer;
        if (answer == NULL) continue;
        if (answer->key_id[0] != 0) {
            is_any_encrypted = true;
        } else {
            buf_printf(&plain, "%s%s", plain.size > 0 ? ", " : "", answer->name);
        }
    }
    if (is_any_encrypted && plain.size > 0)
        report(doctor, "partly_encrypted", FINDING_WARNING, "",
               "Convert them one at a time: see docs/operating/encryption.md.", 0,
               "Only some members are encrypted at rest. These store plaintext: %.*s.",
               (int)plain.size, (const char *)plain.data);
    buf_close(&plain);
}

bool ctl_doctor_judge(struct ctl_doctor *doctor)
{
    uint32_t voters = 0;
    bool is_conclusive = true;
    doctor->findings.count = 0;
    doctor->is_outside = false;
    doctor->recovery[0] = 0;
    doctor->is_leader_unknown = doctor->member_count == 0;
    find_leader(doctor);
    if (doctor->member_count == 0) {
        diagnose_no_members(doctor);
        return true;
    }
    merge_findings(doctor, true);
    merge_findings(doctor, false);
    for (uint32_t i = 0; i < doctor->member_count; i++) {
        const struct ctl_doctor_member *member = &doctor->members[i];
        voters += member->row.is_voter;
        if (member->answer == NULL) {
            diagnose_no_reply(doctor, member);
            continue;
        }
        diagnose_reply(doctor, member->answer);
        if (is_partitioned(doctor, member->answer) &&
            find_leaderless(&member->answer->findings) == NULL)
            is_conclusive = false;
    }
    doctor->is_leader_unknown = doctor->leader[0] == 0 &&
                                (doctor->is_outside || count_unasked(doctor) > voters / 2);
    diagnose_membership(doctor, voters);
    diagnose_encryption(doctor);
    /* The nodes give a new cluster an hour before they log this. */
    if (ctl_doctor_backups(doctor)->is_missing)
        report(doctor, "no_backup", FINDING_NOTE, "", finding_advice_no_backup, 0, "%s",
               finding_no_backup);
    if (doctor->leader[0] == 0 && !doctor->is_outside) {
        is_conclusive = diagnose_leaderless(doctor, voters);
    } else {
        (void)remove_finding(doctor, "no_majority", "");
        (void)remove_finding(doctor, "no_leader", "");
    }
    findings_filter_and_sort(&doctor->findings);
    return is_conclusive;
}

void ctl_doctor_advise(const struct ctl *ctl, struct ctl_doctor *doctor)
{
    struct ctl_advice_findings texts;
    struct ctl view = *ctl;
    if (doctor->leader[0] == 0 || findings_count(&doctor->findings, FINDING_CRITICAL) > 0) return;
    for (uint32_t i = 0; i < doctor->member_count; i++) {
        const struct ctl_doctor_probe *answer = doctor->members[i].answer;
        if (answer == NULL || !answer->has_shards) return;
        view.kv = answer->kv;
    }
    ctl_advice_diagnose(&view, &texts);
    if (texts.crossing[0] != 0)
        report(doctor, "ungrouped_keys", FINDING_NOTE, "", texts.commands, 0, "%s", texts.crossing);
    if (texts.dominant[0] != 0)
        report(doctor, "dominant_slot", FINDING_NOTE, "",
               "If its shard is too busy, divide the work among more keys or queues, or cache "
               "reads in the clients.",
               0, "One shard does most of the work, and no placement can change that: %s.",
               texts.dominant);
    findings_filter_and_sort(&doctor->findings);
}
