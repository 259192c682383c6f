/* kvctl doctor: merges the shards' reports of each flush, and prints how to undo it. */
#include "client/kvctl/ctl_doctor.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/kvctl/ctl_util.h"
#include "client/kvctl/timestamp.h"

#define INDENT "    "
#define LISTED_MAX 10u /* for each database */

/* A flush in all of its shards. */
struct merged {
    const struct ctl_doctor_flush *reports[EVENTS_MAX]; /* ordered by shard */
    size_t count;
    uint16_t databases;
    char before[32 * EVENTS_MAX]; /* for --rev */
    char undo[40];                /* Empty if that command would undo a later flush. */
};

struct merger {
    const struct ctl_doctor_backups *backups;
    bool is_merged[EVENTS_MAX];
    uint16_t seen[EVENTS_MAX]; /* The databases of each newer flush. */
    size_t seen_count;
};

/* All shards report the time of the decision. */
static bool belongs(const struct merged *flush, const struct ctl_doctor_flush *report)
{
    for (size_t i = 0; i < flush->count; i++) {
        if (flush->reports[i]->shard == report->shard) return false;
    }
    return report->before_time_ms != 0 &&
           report->before_time_ms == flush->reports[0]->before_time_ms &&
           (report->databases & flush->databases) != 0;
}

/* Adds the reports that belong to @flush. False if there were none. */
static bool gather(struct merger *merger, struct merged *flush)
{
    const size_t count = flush->count;
    for (size_t i = 0; i < merger->backups->flush_count; i++) {
        const struct ctl_doctor_flush *report = &merger->backups->flushes[i];
        if (merger->is_merged[i] || (flush->count > 0 && !belongs(flush, report))) continue;
        size_t at = flush->count++;
        for (; at > 0 && flush->reports[at - 1]->shard > report->shard; at--)
            flush->reports[at] = flush->reports[at - 1];
        flush->reports[at] = report;
        flush->databases |= report->databases;
        merger->is_merged[i] = true;
    }
    return flush->count > count;
}

static void describe(struct merged *flush, bool is_last)
{
    char *at = flush->before;
    for (size_t i = 0; i < flush->count; i++) {
        const struct ctl_doctor_flush *report = flush->reports[i];
        if (report->shard >= 0)
            at += snprintf(at, 8, "%s%u:", i > 0 ? "," : "", (uint8_t)report->shard);
        at += snprintf(at, 24, "%" PRIu64, report->revision_before);
    }
    if (is_last && (flush->databases == UINT16_MAX || flush->databases == 0)) {
        (void)snprintf(flush->undo, sizeof flush->undo, "kvctl undo flush");
    } else if (is_last) {
        (void)snprintf(flush->undo, sizeof flush->undo, "kvctl undo flush --db %d",
                       __builtin_ctz(flush->databases));
    }
}

/* Returns the next older flush that is listed, or false. */
static bool next_flush(struct merger *merger, struct merged *flush)
{
    for (;;) {
        *flush = (struct merged){0};
        while (gather(merger, flush)) continue;
        if (flush->count == 0) return false;
        size_t same_count = 0;
        bool is_last = true;
        for (size_t i = 0; i < merger->seen_count; i++) {
            const uint16_t newer = merger->seen[i];
            same_count += newer == flush->databases;
            is_last &= newer != 0 && flush->databases != 0 && (newer & flush->databases) == 0;
        }
        merger->seen[merger->seen_count++] = flush->databases;
        describe(flush, is_last);
        if (same_count < LISTED_MAX) return true;
    }
}

/* Scripts find the shard and the revision on the line that names the command, so that part is never wrapped. The
 * nodes' releases differ in what they put in the parentheses and after the client's address. */
static void put_report(const struct ctl_doctor_flush *report, size_t width)
{
    char date[TIMESTAMP_SIZE];
    char client[EVENTS_TEXT_SIZE];
    const char *text = report->text;
    const char *point = strstr(text, " (revision before: ");
    if (point == NULL) point = text + strlen(text);
    const char *rest = point + strcspn(point, ")");
    (void)snprintf(client, sizeof client, "%s", rest + strspn(rest, ") "));
    char *end = strstr(client, "; state before: ");
    if (end != NULL) *end = 0;

    (void)printf("  %s %.*s (revision before: %" PRIu64 ")\n" INDENT,
                 timestamp_format(report->time_ms, date), (int)(point - text), text,
                 report->revision_before);
    ctl_put_words(client, sizeof INDENT - 1, sizeof INDENT - 1, width, false);
}

void ctl_doctor_put_flushes(const struct ctl_doctor_backups *backups, size_t width)
{
    struct merger merger = {.backups = backups};
    char date[TIMESTAMP_SIZE];
    if (backups->flush_count > 0) (void)puts("recent flushes:");
    /* Commands and points are never wrapped, so that they can be copied. */
    for (struct merged flush; next_flush(&merger, &flush);) {
        for (size_t i = 0; i < flush.count; i++) put_report(flush.reports[i], width);
        if (flush.undo[0] != 0) {
            (void)printf(INDENT "undo: %s\n", flush.undo);
        } else {
            (void)printf(INDENT "undo: kvctl import BACKUP --rev %s", flush.before);
            if (__builtin_popcount(flush.databases) == 1)
                (void)printf(" --source-db %d", __builtin_ctz(flush.databases));
            (void)putchar('\n');
        }
        (void)printf(INDENT "state before: --rev %s", flush.before);
        if (flush.reports[0]->before_time_ms != 0)
            (void)printf(" or --at %s", timestamp_format(flush.reports[0]->before_time_ms, date));
        (void)putchar('\n');
    }
}

/* Each shard keeps its own object, as in release 0.3. */
void ctl_doctor_json_flushes(const struct ctl_doctor_backups *backups)
{
    struct merger merger = {.backups = backups};
    char date[TIMESTAMP_SIZE];
    ctl_json_list_begin("flushes");
    for (struct merged flush; next_flush(&merger, &flush);) {
        for (size_t i = 0; i < flush.count; i++) {
            const struct ctl_doctor_flush *report = flush.reports[i];
            ctl_json_begin();
            ctl_json_uint("time_ms", report->time_ms);
            ctl_json_uint("revision_before", report->revision_before);
            ctl_json_text("text", report->text);
            ctl_json_text("before", flush.before);
            if (report->before_time_ms != 0) {
                ctl_json_text("time", timestamp_format(report->time_ms, date));
                ctl_json_text("before_time", timestamp_format(report->before_time_ms, date));
            }
            if (flush.undo[0] != 0) ctl_json_text("undo", flush.undo);
            ctl_json_end();
        }
    }
    ctl_json_end();
}
