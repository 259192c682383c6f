/* metrics_page.c - generates docs/reference/metrics.md from the metrics table. */
#include "node/metrics/metrics.h"

#include <string.h>

#include "node/metrics/shard_sums.h"

static const char introduction[] =
    "# Metrics\n\n"
    "A node reports its metrics through the `INFO` command and, in Prometheus format, at "
    "`/metrics` on\n"
    "the `http` listener. See [Monitoring](../operating/monitoring.md) for setup and "
    "[Alerts](alerts.md)\n"
    "for the alerting rules. `kvnode --figures` generates this page.\n\n"
    "- Each node reports its own metrics. Key counts cover the whole cluster, so do not sum "
    "them.\n"
    "- With several shards, metrics about log indexes, Raft and the event loop describe shard 0.\n"
    "- A *counter* is a total since the node started. A *gauge* is a current value. `CONFIG "
    "RESETSTAT`\n"
    "  resets most counters under [Stats](#stats).\n"
    "- The first two columns give a metric's name in `INFO` and in `/metrics`, if it appears "
    "there.\n"
    "- A metric with `_seconds` in its name is in seconds. Otherwise the Type column gives "
    "the unit.\n"
    "- Names are stable: they keep their meaning and are never removed. If a cell has two "
    "names, use\n"
    "  the first. `metrics-old-names = no` omits the second, so that `promtool check "
    "metrics` passes.\n"
    "- A word in braces is a label. The metric has one series per label value.\n"
    "- *Action* describes when a value needs attention and what to do.\n"
    "- *Members* are the cluster's nodes. The *key index* maps keys to disk positions, in "
    "memory.\n"
    "  A [large collection](../using/data-types.md#storage-of-collections) has one index "
    "entry per\n"
    "  element. A *change feed* is a `KV.WATCH` subscription. See also the "
    "[glossary](glossary.md).\n\n"
    "`INFO` without arguments omits `commandstats`, `latencystats` and `contention`. "
    "`INFO all` returns\n"
    "every section, and `INFO stats raft` returns only the named sections.\n\n";

static void put_name(struct buf *out, const char *before, const char *name)
{
    if (name != NULL) buf_printf(out, "`%s%s`", before, name);
}

static void put_row(struct buf *out, const struct metric *row)
{
    static const char *const types[] = {"gauge", "counter", "histogram", "text", "list"};
    static const char *const units[] = {"",          ", bytes", ", ms",      ", µs",
                                        ", seconds", "",        ", percent", ", with unit"};
    buf_text(out, "| ");
    put_name(out, "", row->info);
    buf_text(out, " | ");
    if (row->label != NULL) {
        buf_printf(out, "`flashkv_%s{%s}`", row->metric, row->label);
    } else {
        put_name(out, row->is_standard ? "" : "flashkv_", row->metric);
    }
    if (row->old_metric != NULL) buf_text(out, ", ");
    put_name(out, "flashkv_", row->old_metric);
    /* The unit describes the INFO field and the old name; /metrics converts times to seconds. */
    const bool is_seconds_only = row->info == NULL && row->old_metric == NULL &&
                                 row->metric != NULL && strstr(row->metric, "_seconds") != NULL;
    buf_printf(out, " | %s%s | %s", types[row->type],
               is_seconds_only ? ", seconds" : units[row->unit], row->help);
    if (row->home != NULL) buf_text(out, " Omitted if the reply has that section too.");
    if (shard_sums_covers(row)) buf_text(out, " Covers all shards on the node.");
    if (row->act != NULL) buf_printf(out, " *Action:* %s.", row->act);
    buf_text(out, " |\n");
}

void metrics_page(struct buf *out)
{
    const struct metrics_section *section = NULL;
    buf_text(out, introduction);
    for (uint32_t at = 0; (section = metrics_section(at)) != NULL; at++) {
        buf_printf(
            out,
            "%s## %s\n\n| `INFO` | `/metrics` | Type | Description |\n| --- | --- | --- | --- |\n",
            at > 0 ? "\n" : "", section->title);
        for (uint32_t i = 0; i < section->count; i++) put_row(out, &section->rows[i]);
    }
}
