/* kvctl doctor: prints the findings as text or JSON. */
#include "client/kvctl/ctl_doctor.h"

#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

#include "client/kvctl/ctl_util.h"

#define INDENT "    "
#define WIDTH_MIN 30u
#define WIDTH_DEFAULT 80u
#define WIDTH_MAX 100u
/* Replies that are this old after waiting for unresponsive members are requested again. */
#define STALE_MS 1000
#define ELECTION_MS 3000 /* how long to wait for a leader */
#define PAUSE_MS 250     /* polling interval during that wait */

/* ---- text ------------------------------------------------------------------------------------ */

static size_t terminal_width(void)
{
    struct winsize size = {0};
    const char *columns = getenv("COLUMNS");
    int64_t width = WIDTH_DEFAULT;
    if (columns == NULL || !ctl_number(kv_text(columns), 1, INT32_MAX, &width)) {
        width = ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_col > 0 ? size.ws_col
                                                                                : WIDTH_DEFAULT;
    }
    if (width < WIDTH_MIN) return WIDTH_MIN;
    return width > WIDTH_MAX ? WIDTH_MAX : (size_t)width;
}

/* Wraps @text to the terminal's width, starting at @column. */
static void put_words(const char *text, size_t column)
{
    ctl_put_words(text, column, sizeof INDENT - 1, terminal_width(), false);
}

static bool is_same_finding(const struct finding *a, const struct finding *b)
{
    return a->severity == b->severity && streq(a->code, b->code) && streq(a->what, b->what) &&
           streq(a->advice, b->advice);
}

static void put_since(struct buf *line, uint64_t since_ms)
{
    const uint64_t now_ms = (uint64_t)ctl_wall_ms();
    const uint64_t age_ms = now_ms > since_ms ? now_ms - since_ms : 0;
    const time_t since = (time_t)(since_ms / 1000);
    struct tm parts;
    char date[64] = "";
    char age[FINDING_SIZE_TEXT];
    if (since_ms == 0 || localtime_r(&since, &parts) == NULL) return;
    (void)strftime(date, sizeof date, "%F %T %Z", &parts);
    buf_printf(line, ", for %s (since %s)", finding_time_text(age_ms, age), date);
}

/* Members with the same finding share a paragraph. Returns false if an earlier paragraph covers this finding. */
static bool put_finding(const struct ctl *ctl, const struct findings *findings, uint32_t at)
{
    static const char *const labels[FINDING_SEVERITIES] = {"NOTE", "WARNING", "CRITICAL"};
    static const char *const colours[FINDING_SEVERITIES] = {"1", "1;33", "1;31"};
    const struct finding *finding = &findings->list[at];
    const char *label = labels[finding->severity];
    struct buf line = {0};
    for (uint32_t i = 0; i < findings->count; i++) {
        const char *member = findings->list[i].member;
        if (!is_same_finding(&findings->list[i], finding)) continue;
        if (i < at) return false;
        buf_printf(&line, "%s%s", i > at ? ", " : "", member[0] != 0 ? member : "the cluster");
    }
    buf_printf(&line, ": %s", finding->code);
    put_since(&line, finding->since_ms);
    buf_u8(&line, 0);
    if (ctl->colour) {
        (void)printf("\n\033[%sm%s\033[0m ", colours[finding->severity], label);
    } else {
        (void)printf("\n%s ", label);
    }
    put_words((const char *)line.data, strlen(label) + 1);
    buf_close(&line);
    (void)fputs(INDENT, stdout);
    put_words(finding->what, sizeof INDENT - 1);
    (void)fputs(INDENT "To do: ", stdout);
    put_words(finding->advice, sizeof INDENT "To do: " - 1);
    return true;
}

static const char *healthy_text(const struct ctl_doctor *doctor)
{
    for (uint32_t i = 0; i < doctor->member_count; i++) {
        const struct ctl_doctor_probe *answer = doctor->members[i].answer;
        if (answer != NULL && !answer->is_forbidden) return "nothing is wrong";
    }
    return "healthy; the rest is unknown";
}

static void put_text(const struct ctl *ctl, const struct ctl_doctor *doctor)
{
    static const char *const words[FINDING_SEVERITIES][2] = {
        {"note", "notes"}, {"warning", "warnings"}, {"critical", "critical"}};
    uint32_t counts[FINDING_SEVERITIES] = {0};
    const char *no_leader = doctor->is_leader_unknown ? "unknown" : "none";
    uint32_t reply_count = 0;
    char line[2 * CTL_DOCTOR_NAME_SIZE + 80];
    for (uint32_t i = 0; i < doctor->member_count; i++)
        reply_count += doctor->members[i].answer != NULL;
    (void)snprintf(line, sizeof line, "cluster %s, leader %s, %u of %u members answer",
                   doctor->cluster, doctor->leader[0] != 0 ? doctor->leader : no_leader,
                   reply_count, doctor->member_count);
    put_words(doctor->member_count > 0 ? line : "no member could be queried", 0);
    const int64_t tolerance = ctl_doctor_fault_tolerance(doctor);
    if (tolerance >= 0 && doctor->is_leader_unknown)
        put_words("fault tolerance over all shards: unknown", 0);
    if (tolerance >= 0 && !doctor->is_leader_unknown)
        (void)printf("fault tolerance over all shards: %" PRId64 " node%s\n", tolerance,
                     tolerance == 1 ? "" : "s");
    ctl_doctor_put_protection(doctor, terminal_width());
    ctl_doctor_put_overrides(doctor, terminal_width());
    for (uint32_t i = 0; i < doctor->findings.count; i++) {
        counts[doctor->findings.list[i].severity] += put_finding(ctl, &doctor->findings, i);
    }
    const bool is_healthy = counts[FINDING_WARNING] + counts[FINDING_CRITICAL] == 0;
    const char *comma = is_healthy ? "; " : "";
    (void)printf("%s%s", doctor->findings.count > 0 ? "\n" : "",
                 is_healthy ? healthy_text(doctor) : "");
    for (int severity = FINDING_CRITICAL; severity >= FINDING_NOTE; severity--) {
        if (counts[severity] == 0) continue;
        (void)printf("%s%u %s", comma, counts[severity], words[severity][counts[severity] > 1]);
        comma = ", ";
    }
    (void)fputc('\n', stdout);
}

/* ---- JSON ------------------------------------------------------------------------------------ */

static void put_json(const struct ctl_doctor *doctor)
{
    const struct findings *findings = &doctor->findings;
    ctl_json_begin();
    ctl_json_text("severity",
                  findings->count > 0 ? finding_severity_name(findings->list[0].severity) : "ok");
    ctl_json_text("cluster", doctor->cluster);
    ctl_json_text("leader", doctor->leader);
    ctl_json_list_begin("members");
    for (uint32_t i = 0; i < doctor->member_count; i++) {
        const struct ctl_doctor_member *member = &doctor->members[i];
        ctl_json_begin();
        ctl_json_text("name", member->row.name);
        ctl_json_text("client", member->row.client);
        ctl_json_bool("answers", member->answer != NULL);
        if (member->answer != NULL) {
            ctl_json_text("role", member->answer->role);
            ctl_json_text("version", member->answer->version);
        }
        ctl_json_end();
    }
    ctl_json_end();
    ctl_json_list_begin("findings");
    for (uint32_t i = 0; i < findings->count; i++) {
        const struct finding *finding = &findings->list[i];
        ctl_json_begin();
        ctl_json_text("code", finding->code);
        ctl_json_text("severity", finding_severity_name(finding->severity));
        ctl_json_text("member", finding->member);
        ctl_json_uint("since_ms", finding->since_ms);
        ctl_json_text("what", finding->what);
        ctl_json_text("advice", finding->advice);
        ctl_json_end();
    }
    ctl_json_end();
    if (ctl_doctor_fault_tolerance(doctor) >= 0)
        ctl_json_int("fault_tolerance", ctl_doctor_fault_tolerance(doctor));
    ctl_doctor_json_protection(doctor);
    ctl_doctor_json_overrides(doctor);
    ctl_json_bool("leader_known", !doctor->is_leader_unknown);
    ctl_json_end_line();
}

/* ---- the command ----------------------------------------------------------------------------- */

static enum ctl_exit exit_of(const struct ctl_doctor *doctor)
{
    const struct findings *findings = &doctor->findings;
    if (doctor->leader[0] == 0 && findings_find(findings, "not_examined", "") == NULL)
        return CTL_NO_ANSWER;
    return findings_count(findings, FINDING_NOTE) < findings->count ? CTL_REFUSED : CTL_DONE;
}

enum ctl_exit ctl_doctor(struct ctl *ctl, const struct ctl_args *args)
{
    struct ctl_doctor *doctor = calloc(1, sizeof *doctor);
    const int64_t begin_ms = ctl_now_ms();
    (void)args;
    if (doctor == NULL) return ctl_complain(ctl, CTL_REFUSED, "no_memory", "no memory");
    enum ctl_exit exit = ctl_doctor_ask(ctl, doctor);
    if (exit == CTL_DONE) {
        if (ctl_now_ms() - begin_ms >= STALE_MS) ctl_doctor_query_again(doctor);
        while (!ctl_doctor_judge(doctor) && ctl_now_ms() - begin_ms < ELECTION_MS) {
            (void)poll(NULL, 0, PAUSE_MS);
            ctl_doctor_query_again(doctor);
        }
        ctl_doctor_advise(ctl, doctor);
        if (ctl->json) {
            put_json(doctor);
        } else {
            put_text(ctl, doctor);
        }
        exit = exit_of(doctor);
    }
    ctl_doctor_close(doctor);
    free(doctor);
    return exit;
}
