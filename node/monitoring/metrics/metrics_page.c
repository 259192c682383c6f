/* metrics_page.c - docs/reference/metrics.md, out of the table of figures. */
#include "node/monitoring/metrics/metrics.h"

static void put_start(struct buf *out)
{
    buf_text(
        out,
        "# Figures\n\n"
        "What a node counts and measures. `INFO` tells it to clients, `/metrics` on the listener "
        "`http` to\n"
        "Prometheus. `kvnode --figures` makes this page from the table that both are made of.\n\n"
        "- Each node tells its own figures. The keys are the same on all nodes.\n"
        "- A *counter* says how often something happened since the start of the node. A *gauge* "
        "says how\n"
        "  things are at the moment. `CONFIG RESETSTAT` sets most counters under [Stats](#stats) "
        "to zero.\n"
        "- Metrics tell times in seconds. In `INFO` the name or the kind says the unit.\n"
        "- A name keeps its meaning, and none is taken away. Where a metric has two names, use the "
        "first.\n"
        "  With `metrics-old-names = no` the second one is left out, and `promtool check metrics` "
        "is silent.\n"
        "- A word in braces is a label: the metric has a line for each of its values.\n"
        "- *Act when* says from which value on there is something to do.\n\n"
        "`INFO` alone leaves out `commandstats` and `latencystats`. `INFO all` tells everything,\n"
        "`INFO stats raft` those two sections.\n\n");
}

static void put_name(struct buf *out, const char *before, const char *name)
{
    if (name != NULL) buf_printf(out, "`%s%s`", before, name);
}

static void put_row(struct buf *out, const struct metric *row)
{
    static const char *const types[] = {"gauge", "counter", "histogram", "text", "list"};
    static const char *const units[] = {"", ", bytes", ", ms", ", µs", ", seconds", ""};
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
    buf_printf(out, " | %s%s | %s", types[row->type], units[row->unit], row->help);
    if (row->act != NULL) buf_printf(out, " *Act when* %s.", row->act);
    buf_text(out, " |\n");
}

void metrics_page(struct buf *out)
{
    const struct metrics_section *section = NULL;
    put_start(out);
    for (uint32_t at = 0; (section = metrics_section(at)) != NULL; at++) {
        buf_printf(
            out, "%s## %s\n\n| `INFO` | `/metrics` | kind | meaning |\n| --- | --- | --- | --- |\n",
            at > 0 ? "\n" : "", section->title);
        for (uint32_t i = 0; i < section->count; i++) put_row(out, &section->rows[i]);
    }
}
