/* cmd_latency.c - LATENCY, and the per-command statistics of INFO. */
#include "node/metrics/cmd_latency.h"

#include <inttypes.h>

#include "node/config/config.h"
#include "node/engine/eval.h"
#include "node/metrics/commandstats.h"
#include "node/metrics/latency_monitor.h"
#include "node/runtime/context.h"

#define GRAPH_COLUMNS 80u
#define GRAPH_ROWS 4u

/* ---- INFO ------------------------------------------------------------------------------------------------------- */

void cmd_latency_commands(struct core *core, struct buf *out)
{
    const struct commandstats *commandstats = core->commandstats;
    char name_buffer[48];
    const char *name = NULL;
    for (uint32_t i = 0; (name = commandstats_name(commandstats, i, name_buffer)) != NULL; i++) {
        const struct commandstats_row *row = &commandstats->rows[i];
        if (row->calls + row->rejected == 0) continue;
        const uint64_t ns = commandstats_sum_ns(row);
        const uint64_t each = row->calls > 0 ? ns / row->calls / 10 : 0; /* hundredths of a µs */
        buf_printf(out,
                   "cmdstat_%s:calls=%" PRIu64 ",usec=%" PRIu64 ",usec_per_call=%" PRIu64
                   ".%02u,rejected_calls=%" PRIu64 ",failed_calls=%" PRIu64 "\r\n",
                   name, row->calls, ns / 1000, each / 100, (unsigned)(each % 100), row->rejected,
                   row->failed);
    }
}

void cmd_latency_errors(struct core *core, struct buf *out)
{
    const struct errors *errors = &core->errors;
    for (uint32_t i = 0; i < ERRORS_CODES_MAX; i++) {
        if (errors->codes[i].count == 0) continue;
        buf_printf(out, "errorstat_%s:count=%" PRIu64 "\r\n", errors->codes[i].code,
                   errors->codes[i].count);
    }
}

/* Writes @label and the duration in µs that @thousandths of the calls do not exceed. */
static void put_percentile(struct buf *out, const char *label, const uint64_t *counts,
                           uint32_t thousandths)
{
    const uint64_t bucket = histogram_quantile(&histogram_fine, counts, thousandths, 1000, NULL);
    const uint64_t ns = histogram_fine.bounds[bucket] + 1;
    buf_printf(out, "%s=%" PRIu64 ".%03u", label, ns / 1000, (unsigned)(ns % 1000));
}

void cmd_latency_percentiles(struct core *core, struct buf *out)
{
    const struct commandstats *commandstats = core->commandstats;
    char name_buffer[48];
    const char *name = NULL;
    for (uint32_t i = 0; (name = commandstats_name(commandstats, i, name_buffer)) != NULL; i++) {
        uint64_t counts[HISTOGRAM_FINE_BUCKETS];
        if (commandstats_counts(&commandstats->rows[i], counts) == 0) continue;
        buf_printf(out, "latency_percentiles_usec_%s:", name);
        put_percentile(out, "p50", counts, 500);
        put_percentile(out, ",p99", counts, 990);
        put_percentile(out, ",p99.9", counts, 999);
        buf_text(out, "\r\n");
    }
}

/* ---- HISTOGRAM ------------------------------------------------------------------------------------------------- */

/* A container name such as "config" also selects its subcommands. */
static bool is_requested(const struct eval *eval, const char *name)
{
    const char *end = strchr(name, '|');
    if (eval->count == 2) return true;
    for (uint32_t i = 2; i < eval->count; i++) {
        const struct slice wanted = eval->args[i];
        if (slice_equal_fold(wanted, name)) return true;
        if (end == NULL || wanted.size != (uint64_t)(end - name)) continue;
        if (strncasecmp((const char *)wanted.data, name, wanted.size) == 0) return true;
    }
    return false;
}

/* Writes cumulative counts for 1, 2, 4 ... µs, omitting empty buckets. As in Redis, a µs is 1024 ns here. */
static void put_histogram(struct eval *eval, const uint64_t *counts, uint64_t count)
{
    struct buf pairs = {0};
    uint64_t bound_ns = 1024;
    uint64_t below = 0;
    uint64_t reported = 0;
    uint64_t steps = 0;
    for (uint32_t i = 0; i < HISTOGRAM_FINE_BUCKETS; i++) {
        below += counts[i];
        if (histogram_fine.bounds[i] + 1 < bound_ns) continue;
        if (below > reported) {
            resp_put_int(&pairs, (int64_t)(bound_ns / 1000));
            resp_put_int(&pairs, (int64_t)below);
            steps++;
        }
        reported = below;
        bound_ns *= 2;
    }
    resp_put_map(eval->out, 2, eval->protocol);
    eval_field_int(eval, "calls", count);
    resp_put_text(eval->out, "histogram_usec");
    resp_put_map(eval->out, steps, eval->protocol);
    buf_append(eval->out, pairs.data, pairs.size);
    buf_close(&pairs);
}

void cmd_latency_histogram(struct eval *eval)
{
    const struct commandstats *commandstats = eval->core->commandstats;
    struct buf *out = eval->out;
    struct buf rows = {0};
    char name_buffer[48];
    const char *name = NULL;
    uint64_t shown = 0;
    eval->out = &rows;
    for (uint32_t i = 0; (name = commandstats_name(commandstats, i, name_buffer)) != NULL; i++) {
        uint64_t counts[HISTOGRAM_FINE_BUCKETS];
        const uint64_t count = commandstats_counts(&commandstats->rows[i], counts);
        if (count == 0 || !is_requested(eval, name)) continue;
        resp_put_text(&rows, name);
        put_histogram(eval, counts, count);
        shown++;
    }
    eval->out = out;
    resp_put_map(out, shown, eval->protocol);
    buf_append(out, rows.data, rows.size);
    buf_close(&rows);
}

/* ---- events ------------------------------------------------------------------------------------------------- */

static const struct latency_series *series_of(const struct eval *eval, struct slice name)
{
    for (uint32_t i = 0; i < SPIKE_KINDS; i++) {
        if (slice_equal_fold(name, latency_monitor_name(i)))
            return &eval->core->latency_monitor->series[i];
    }
    return NULL;
}

void cmd_latency_latest(struct eval *eval)
{
    const struct latency_monitor *latency_monitor = eval->core->latency_monitor;
    uint32_t count = 0;
    for (uint32_t i = 0; i < SPIKE_KINDS; i++) count += latency_monitor->series[i].count > 0;
    resp_put_array(eval->out, count);
    for (uint32_t i = 0; i < SPIKE_KINDS; i++) {
        const struct latency_series *series = &latency_monitor->series[i];
        if (series->count == 0) continue;
        const struct spike *last = latency_monitor_at(series, series->count - 1);
        resp_put_array(eval->out, 4);
        resp_put_text(eval->out, latency_monitor_name(i));
        resp_put_int(eval->out, (int64_t)last->wall_s);
        resp_put_int(eval->out, (int64_t)last->ms);
        resp_put_int(eval->out, (int64_t)series->max_ms);
    }
}

void cmd_latency_history(struct eval *eval)
{
    const struct latency_series *series = series_of(eval, eval->args[2]);
    const uint32_t count = series == NULL ? 0 : series->count;
    resp_put_array(eval->out, count);
    for (uint32_t i = 0; i < count; i++) {
        const struct spike *spike = latency_monitor_at(series, i);
        resp_put_array(eval->out, 2);
        resp_put_int(eval->out, (int64_t)spike->wall_s);
        resp_put_int(eval->out, (int64_t)spike->ms);
    }
}

void cmd_latency_reset(struct eval *eval)
{
    int64_t count = 0;
    for (uint32_t i = 0; i < SPIKE_KINDS; i++) {
        struct latency_series *series = &eval->core->latency_monitor->series[i];
        bool is_selected = eval->count == 2;
        for (uint32_t at = 2; at < eval->count; at++) {
            is_selected = is_selected || series_of(eval, eval->args[at]) == series;
        }
        if (!is_selected || series->count == 0) continue;
        *series = (struct latency_series){.count = 0};
        count++;
    }
    resp_put_int(eval->out, count);
}

static void put_ago(struct buf *text, uint64_t s)
{
    static const struct {
        uint64_t s;
        char name;
    } units[] = {{86400, 'd'}, {3600, 'h'}, {60, 'm'}, {1, 's'}};
    uint32_t i = 0;
    while (i < 3 && s < units[i].s) i++;
    buf_printf(text, "%" PRIu64 "%c", s / units[i].s, units[i].name);
}

/* Draws one column per sample, scaled to its latency, with the sample's age written vertically below. */
static void put_columns(struct buf *text, const struct latency_series *series, uint64_t now_s)
{
    const uint32_t shown = series->count < GRAPH_COLUMNS ? series->count : GRAPH_COLUMNS;
    const uint32_t first = series->count - shown;
    uint64_t high = 1;
    bool has_more = true;
    for (uint32_t i = 0; i < shown; i++) {
        const uint64_t ms = latency_monitor_at(series, first + i)->ms;
        if (ms > high) high = ms;
    }
    for (uint32_t row = GRAPH_ROWS; row > 0; row--) {
        for (uint32_t i = 0; i < shown; i++) {
            const uint64_t height = latency_monitor_at(series, first + i)->ms * 2 * GRAPH_ROWS /
                                    high;
            buf_u8(text, height >= 2 * row ? '#' : height + 1 == 2 * row || row == 1 ? '_' : ' ');
        }
        buf_text(text, "\n");
    }
    for (uint32_t line = 0; has_more; line++) {
        has_more = false;
        buf_text(text, "\n");
        for (uint32_t i = 0; i < shown; i++) {
            struct buf ago = {0};
            const uint64_t then_s = latency_monitor_at(series, first + i)->wall_s;
            put_ago(&ago, now_s > then_s ? now_s - then_s : 0);
            buf_u8(text, line < ago.size ? ago.data[line] : ' ');
            has_more = has_more || line + 1 < ago.size;
            buf_close(&ago);
        }
    }
    buf_text(text, "\n");
}

void cmd_latency_graph(struct eval *eval)
{
    const struct slice name = eval->args[2];
    const struct latency_series *series = series_of(eval, name);
    struct buf text = {0};
    if (series == NULL || series->count == 0) {
        eval_errorf(eval, "ERR No samples available for event '%.*s'",
                    name.size < 64 ? (int)name.size : 64, (const char *)name.data);
        return;
    }
    uint64_t low = UINT64_MAX;
    uint64_t high = 0;
    for (uint32_t i = 0; i < series->count; i++) {
        const uint64_t ms = latency_monitor_at(series, i)->ms;
        if (ms < low) low = ms;
        if (ms > high) high = ms;
    }
    buf_printf(
        &text, "%s - high %" PRIu64 " ms, low %" PRIu64 " ms (all time high %" PRIu64 " ms)\n",
        latency_monitor_name((enum latency_event)(series - eval->core->latency_monitor->series)),
        high, low, series->max_ms);
    for (uint32_t i = 0; i < GRAPH_COLUMNS; i++) buf_u8(&text, '-');
    buf_text(&text, "\n");
    put_columns(&text, series, eval->core->wall_ms / 1000);
    eval_page(eval, &text);
}

void cmd_latency_doctor(struct eval *eval)
{
    const struct core *core = eval->core;
    const uint64_t threshold_ms = core->config->latency_threshold_ms;
    struct buf text = {0};
    if (threshold_ms == 0) {
        buf_text(&text,
                 "Latency monitoring is disabled: latency-monitor-threshold is 0. Use CONFIG SET "
                 "latency-monitor-threshold 100 to record events of 100 milliseconds or longer.\n");
    }
    for (uint32_t i = 0; i < SPIKE_KINDS; i++) {
        const struct latency_series *series = &core->latency_monitor->series[i];
        uint64_t sum_ms = 0;
        for (uint32_t at = 0; at < series->count; at++)
            sum_ms += latency_monitor_at(series, at)->ms;
        if (series->count == 0) continue;
        const uint64_t then_s = latency_monitor_at(series, series->count - 1)->wall_s;
        const uint64_t now_s = core->wall_ms / 1000;
        buf_printf(&text,
                   "%s: %u times, %" PRIu64 " ms on average, %" PRIu64
                   " ms at most, the last time ",
                   latency_monitor_name(i), series->count, sum_ms / series->count, series->max_ms);
        put_ago(&text, now_s > then_s ? now_s - then_s : 0);
        buf_printf(&text, " ago. %s\n", latency_monitor_advice(i));
    }
    if (text.size == 0) {
        buf_printf(
            &text,
            "Nothing took %" PRIu64
            " ms or longer on this node. Commands that it forwards are timed at the leader.\n",
            threshold_ms);
    }
    eval_page(eval, &text);
}
