#include "node/monitoring/finding.h"

#include <inttypes.h>
#include <stdio.h>

#include "storage/base/mem.h"

/* When a cause is reported, the findings that result from it are suppressed. */
static const struct consequence {
    const char *cause, *effect;
    bool is_global; /* also suppresses the effect on other members and the cluster */
} consequences[] = {
    {"disk_full", "disk_nearly_full", false},    {"disk_full", "disk_slow", false},
    {"disk_full", "member_lags", false},         {"disk_hangs", "disk_slow", false},
    {"disk_hangs", "member_lags", false},        {"disk_hangs", "member_unreachable", false},
    {"disk_slow", "member_lags", false},         {"disk_slow", "frequent_elections", true},
    {"quarantined", "member_lags", false},       {"quarantined", "damaged", false},
    {"quarantined", "was_damaged", false},       {"damaged", "was_damaged", false},
    {"repairing", "member_lags", false},         {"repairing", "member_unreachable", false},
    {"refused", "member_lags", false},           {"refused", "member_unreachable", false},
    {"refused", "not_examined", false},          {"member_unreachable", "member_lags", false},
    {"member_unreachable", "link_down", true},   {"member_down", "member_lags", false},
    {"member_hangs", "member_lags", false},      {"member_cut_off", "member_lags", false},
    {"member_down", "link_down", false},         {"disk_hangs", "member_hangs", false},
    {"disk_hangs", "member_cut_off", false},     {"refused", "member_cut_off", false},
    {"member_flaps", "member_lags", false},      {"member_flaps", "frequent_elections", true},
    {"index_full", "index_nearly_full", false},  {"no_majority", "no_leader", true},
    {"no_majority", "member_unreachable", true}, {"no_majority", "link_down", true},
    {"no_majority", "frequent_elections", true}, {"no_leader", "frequent_elections", true},
    {"shard_zones", "zone_quorum", false},       {"member_held", "member_unreachable", false},
    {"member_held", "member_down", false},       {"member_held", "member_cut_off", false},
    {"link_down", "shard_unreachable", true},    {"refused", "shard_unreachable", false},
    {"no_leader", "shard_unreachable", true},    {"disk_hangs", "shard_unreachable", false},
    {"disk_hangs", "disk_reads_hang", false},    {"disk_hangs", "thread_stuck", false},
    {"disk_slow", "disk_reads_slow", false},
};

const char *finding_severity_name(enum finding_severity severity)
{
    static const char *const names[FINDING_SEVERITIES] = {"note", "warning", "critical"};
    return names[severity];
}

void finding_copy(char *to, uint64_t size, struct slice text)
{
    const uint64_t count = text.size < size ? text.size : size - 1;
    for (uint64_t i = 0; i < count; i++) {
        to[i] = (char)(text.data[i] >= ' ' && text.data[i] <= '~' ? text.data[i] : '?');
    }
    to[count] = 0;
}

const char *finding_size_text(uint64_t size, char text[FINDING_SIZE_TEXT])
{
    static const char units[] = "KMGT";
    uint32_t unit = 0;
    for (; size >= MIB && units[unit + 1] != 0; unit++) size /= KIB;
    (void)snprintf(text, FINDING_SIZE_TEXT, "%" PRIu64 ".%" PRIu64 " %ciB", size / KIB,
                   size % KIB * 10 / KIB, units[unit]);
    return text;
}

const char *finding_time_text(uint64_t ms, char text[FINDING_SIZE_TEXT])
{
    const uint64_t s = ms / 1000;
    if (s < 120) {
        (void)snprintf(text, FINDING_SIZE_TEXT, "%" PRIu64 " s", s);
    } else if (s < 7200) {
        (void)snprintf(text, FINDING_SIZE_TEXT, "%" PRIu64 " min", (s + 30) / 60);
    } else if (s < 172800) {
        (void)snprintf(text, FINDING_SIZE_TEXT, "%" PRIu64 " h", (s + 1800) / 3600);
    } else {
        (void)snprintf(text, FINDING_SIZE_TEXT, "%" PRIu64 " days", (s + 43200) / 86400);
    }
    return text;
}

const char finding_advice_connection_limit[] =
    "A node at its connection limit also rejects your connection. The web UI on its HTTP port "
    "names a client that holds most connections, and `ss -tnp` on its host lists them all. Stop "
    "that client, or raise max-connections in the configuration file (--config) and send the node "
    "SIGHUP. The open file limit must allow that many connections.";
const char finding_advice_disk_full[] =
    "Free up space on the file system or enlarge it. Do not restart the node first: it may wait "
    "for space and not respond. Do not delete files in the data directory. `kvctl disk` shows "
    "reclaimable space. The most recent log, including deleted data, is kept up to the retention "
    "option: lower it (`CONFIG SET retention` on that node), then run `kvctl compact`. A follower "
    "that has fallen behind cannot apply deletes: it needs space.";
const char finding_advice_held[] =
    "A member is not admitted at an unlisted address. Start any members that are down. If it has "
    "moved, run `kvctl member address`.";
const char finding_advice_lost[] =
    "Overwrite or delete the keys that cannot be read, or restore a backup "
    "(docs/operating/backup.md). Check the disk (`dmesg`, `smartctl`).";

const char finding_no_backup[] = "The cluster holds data, and no backup of it is recorded.";
const char finding_advice_no_backup[] =
    "Run `kvctl backup stream`, or schedule `kvctl backup save`. A cluster that is only a cache "
    "may need neither.";

const char *finding_even_text(uint32_t voters, char text[FINDING_TEXT_SIZE])
{
    if (voters == 2)
        return "The cluster has 2 voters and needs both: if one fails, the quorum is lost.";
    (void)snprintf(text, FINDING_TEXT_SIZE,
                   "The cluster has %u voters and tolerates the loss of %u, the same as with %u "
                   "voters. An even network partition leaves neither side with a quorum.",
                   voters, voters / 2 - 1, voters - 1);
    return text;
}

/* Matches the reason texts of raft/handshake.c, because other releases send only the text. kvctl rewrites the advice
 * from "`kvctl member replace" on, so that command must come last. */
const char *finding_refusal_advice(const char *name, const char *refusal,
                                   char text[FINDING_TEXT_SIZE])
{
    if (strstr(refusal, "cluster-token") != NULL) {
        (void)snprintf(
            text, FINDING_TEXT_SIZE,
            "Compare the node's --cluster and --cluster-token with the values that the other "
            "members were first started with; even a mistyped address matters. If %s is new, stop "
            "it, move its new data directory away, and start it with the others' values, including "
            "any typo. Then correct --cluster on all members and restart them one at a time "
            "(docs/operating/troubleshooting.md, \"A new member is refused\").",
            name);
    } else if (strstr(refusal, "no member that we know") != NULL) {
        (void)snprintf(
            text, FINDING_TEXT_SIZE,
            "If `kvctl member list` shows %s, keep it as it is: the members that refuse it have "
            "lost their data or lag behind. Otherwise it was removed from the cluster: stop it.",
            name);
    } else if (strstr(refusal, "so it must resync") != NULL) {
        (void)snprintf(text, FINDING_TEXT_SIZE,
                       "Stop the copy, and keep %s and all other members running: it then regains "
                       "its vote (docs/operating/copies.md).",
                       name);
    } else if (strstr(refusal, "running as this member") != NULL ||
               strstr(refusal, "a duplicate") != NULL) {
        (void)snprintf(
            text, FINDING_TEXT_SIZE,
            "Stop every %s that is not at the address in `kvctl member list`. The one at "
            "that address keeps its vote, or regains it once all members run and accept "
            "it (docs/operating/copies.md).",
            name);
    } else if (strstr(refusal, "older copy") != NULL) {
        (void)snprintf(
            text, FINDING_TEXT_SIZE,
            "If a copy of this member was booted, stop the copy. If both have served with "
            "different members, the data has diverged: follow \"After a split\" in "
            "docs/operating/copies.md before anything else. "
            "Otherwise start the node with the data directory that it last used. If that "
            "is lost or stays refused: `kvctl member replace %s`.",
            name);
    } else if (strstr(refusal, "too old") != NULL) {
        (void)snprintf(text, FINDING_TEXT_SIZE,
                       "Start %s with the version that the other members run.", name);
    } else {
        (void)snprintf(text, FINDING_TEXT_SIZE,
                       "Start the node with the options, version and data directory that it last "
                       "used. If that directory is lost: `kvctl member replace %s`.",
                       name);
    }
    return text;
}

void findings_close(struct findings *findings)
{
    mem_free(findings->list);
    *findings = (struct findings){0};
}

struct finding *findings_find(const struct findings *findings, const char *code, const char *member)
{
    for (uint32_t i = 0; i < findings->count; i++) {
        struct finding *finding = &findings->list[i];
        if (strcmp(finding->code, code) == 0 && strcmp(finding->member, member) == 0)
            return finding;
    }
    return NULL;
}

static bool sorts_before(const struct finding *a, const struct finding *b)
{
    if (a->severity != b->severity) return a->severity > b->severity;
    if (a->since_ms != b->since_ms)
        return b->since_ms == 0 || (a->since_ms != 0 && a->since_ms < b->since_ms);
    const int order = strcmp(a->code, b->code);
    return order != 0 ? order < 0 : strcmp(a->member, b->member) < 0;
}

void findings_add(struct findings *findings, const struct finding *finding)
{
    struct finding *same = findings_find(findings, finding->code, finding->member);
    if (same != NULL) {
        uint64_t since_ms = same->since_ms;
        if (since_ms == 0 || (finding->since_ms != 0 && finding->since_ms < since_ms))
            since_ms = finding->since_ms;
        if (finding->severity > same->severity) *same = *finding;
        same->since_ms = since_ms;
        return;
    }
    if (findings->count == FINDINGS_MAX) {
        struct finding *least_severe = &findings->list[0];
        for (uint32_t i = 1; i < findings->count; i++) {
            if (sorts_before(least_severe, &findings->list[i])) least_severe = &findings->list[i];
        }
        if (sorts_before(finding, least_severe)) *least_severe = *finding;
        return;
    }
    if (findings->count == findings->capacity) {
        findings->capacity = findings->capacity == 0 ? 2 : 2 * findings->capacity;
        findings->list = mem_resize(findings->list, findings->capacity * sizeof *findings->list);
    }
    findings->list[findings->count++] = *finding;
}

void findings_remove(struct findings *findings, uint32_t at)
{
    findings->count--;
    memmove(&findings->list[at], &findings->list[at + 1],
            (findings->count - at) * sizeof *findings->list);
}

static bool is_suppressed(const struct findings *findings, const struct finding *finding)
{
    for (uint32_t i = 0; i < sizeof consequences / sizeof consequences[0]; i++) {
        const struct consequence *row = &consequences[i];
        if (strcmp(row->effect, finding->code) != 0) continue;
        for (uint32_t j = 0; j < findings->count; j++) {
            const struct finding *other = &findings->list[j];
            if (strcmp(other->code, row->cause) == 0 && other->severity >= finding->severity &&
                (row->is_global || strcmp(other->member, finding->member) == 0)) {
                return true;
            }
        }
    }
    return false;
}

void findings_filter_and_sort(struct findings *findings)
{
    /* Evaluate all findings before removing any, so that suppression is transitive. */
    bool suppressed[FINDINGS_MAX] = {false};
    for (uint32_t i = 0; i < findings->count; i++)
        suppressed[i] = is_suppressed(findings, &findings->list[i]);
    for (uint32_t i = findings->count; i > 0; i--) {
        if (suppressed[i - 1]) findings_remove(findings, i - 1);
    }
    for (uint32_t i = 1; i < findings->count; i++) {
        const struct finding moved = findings->list[i];
        uint32_t at = i;
        for (; at > 0 && sorts_before(&moved, &findings->list[at - 1]); at--) {
            findings->list[at] = findings->list[at - 1];
        }
        findings->list[at] = moved;
    }
}

uint32_t findings_count(const struct findings *findings, enum finding_severity severity)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < findings->count; i++) count += findings->list[i].severity == severity;
    return count;
}

void findings_encode(const struct findings *findings, struct buf *out)
{
    buf_u8(out, (uint8_t)findings->count);
    for (uint32_t i = 0; i < findings->count; i++) {
        const struct finding *finding = &findings->list[i];
        buf_u8(out, (uint8_t)finding->severity);
        buf_u64(out, finding->since_ms);
        buf_sized(out, slice_text(finding->code));
        buf_sized(out, slice_text(finding->member));
        buf_sized(out, slice_text(finding->what));
        buf_sized(out, slice_text(finding->advice));
    }
}

enum err findings_decode(struct findings *findings, struct reader *reader)
{
    findings->count = 0;
    for (uint32_t left = reader_u8(reader); left > 0 && !reader->bad; left--) {
        struct finding finding = {0};
        const uint8_t severity = reader_u8(reader);
        finding.severity = severity < FINDING_SEVERITIES ? severity : FINDING_CRITICAL;
        finding.since_ms = reader_u64(reader) & INT64_MAX;
        finding_copy(finding.code, sizeof finding.code, reader_sized(reader));
        finding_copy(finding.member, sizeof finding.member, reader_sized(reader));
        finding_copy(finding.what, sizeof finding.what, reader_sized(reader));
        finding_copy(finding.advice, sizeof finding.advice, reader_sized(reader));
        findings_add(findings, &finding);
    }
    if (!reader->bad) return OK;
    findings->count = 0;
    return ERR_CORRUPT;
}
