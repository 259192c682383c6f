/* metrics.c - formats metrics for INFO and for Prometheus. */
#include "node/metrics/metrics.h"

#include <inttypes.h>

#include "node/config/config.h"
#include "node/metrics/shard_sums.h"
#include "node/replication/repair/repair_records.h"
#include "node/runtime/context.h"

/* Appends @value in decimal, with the last @fraction digits after the decimal point. */
static void put_number(struct buf *out, uint64_t value, uint32_t fraction)
{
    char text[32];
    uint32_t at = sizeof text;
    for (uint32_t digits = 0; value > 0 || digits <= fraction; value /= 10) {
        text[--at] = (char)('0' + value % 10);
        if (++digits == fraction) text[--at] = '.';
    }
    buf_append(out, text + at, sizeof text - at);
}

/* Appends a size as Redis does: 1023B, 1.00K, 2.50G. */
static void put_human(struct buf *out, uint64_t size)
{
    static const char units[] = "BKMGTP";
    uint32_t unit = 0;
    while (units[unit + 1] != 0 && size >> (10 * (unit + 1)) > 0) unit++;
    if (unit == 0) put_number(out, size, 0);
    if (unit > 0) buf_printf(out, "%.2f", (double)size / (double)(1ull << (10 * unit)));
    buf_u8(out, (uint8_t)units[unit]);
}

/* @in_seconds: convert times to seconds, as /metrics requires. */
static void put_in_unit(const struct metric *row, uint64_t value, bool in_seconds, struct buf *out)
{
    if (row->unit == UNIT_HUNDREDTHS || row->unit == UNIT_PERCENT) {
        put_number(out, value, 2);
        if (row->unit == UNIT_PERCENT) buf_u8(out, '%');
    } else if (row->unit == UNIT_HUMAN) {
        put_human(out, value);
    } else if (row->unit == UNIT_SECONDS || (in_seconds && row->unit == UNIT_US)) {
        put_number(out, value, 6);
    } else if (in_seconds && row->unit == UNIT_MS) {
        put_number(out, value * 1000, 6);
    } else {
        put_number(out, value, 0);
    }
}

uint64_t metrics_number(struct metrics *metrics, const struct metric *row)
{
    const void *at = metrics_collect(metrics, row);
    if (row->value == VALUE_BOOL)
        return shard_sums_number(metrics->core, row, *(const bool *)at) > 0;
    const uint64_t own = row->value == VALUE_U32 ? *(const uint32_t *)at : *(const uint64_t *)at;
    return shard_sums_number(metrics->core, row, own);
}

/* Returns false if the value is unknown. */
static bool put_value(struct metrics *metrics, const struct metric *row, bool in_seconds,
                      struct buf *out)
{
    const void *at = row->text == NULL ? metrics_collect(metrics, row) : &row->text;
    if (row->text != NULL || row->value == VALUE_TEXT) {
        const char *text = *(const char *const *)at;
        if (text != NULL) buf_text(out, text);
        return text != NULL;
    }
    if (row->value == VALUE_I64) {
        const int64_t number = *(const int64_t *)at;
        if (number != METRIC_SIGNED_UNKNOWN) buf_printf(out, "%" PRId64, number);
        return number != METRIC_SIGNED_UNKNOWN;
    }
    const uint64_t value = metrics_number(metrics, row);
    if (value == METRIC_UNKNOWN) return false;
    put_in_unit(row, value, in_seconds, out);
    return true;
}

static bool has_section(const struct metrics *metrics, const char *title)
{
    uint32_t at = 0;
    while (strcmp(metrics_section(at)->title, title) != 0) at++;
    return (metrics->sections >> at & 1) != 0;
}

void metrics_info(struct metrics *metrics, const struct metrics_section *section, struct buf *out)
{
    buf_printf(out, "# %s\r\n", section->title);
    for (const struct metric *row = section->rows; row < section->rows + section->count; row++) {
        const uint64_t start = out->size;
        if (row->list != NULL) row->list(metrics->core, out);
        if (row->client_list != NULL) row->client_list(metrics, out);
        if (row->type == METRIC_LIST || row->info == NULL) continue;
        if (row->home != NULL && has_section(metrics, row->home)) continue;
        buf_text(out, row->info);
        buf_u8(out, ':');
        const bool is_known = put_value(metrics, row, false, out);
        buf_text(out, "\r\n");
        if (!is_known) out->size = start;
    }
}

/* ---- metrics ------------------------------------------------------------------------------------------------- */

void metrics_histogram(const struct latency *latency, struct metric_series *series)
{
    series->value = latency->count;
    series->sum_ns = latency->sum_us * 1000;
    series->bucket_count = LATENCY_BUCKETS;
    for (uint32_t i = 0; i < LATENCY_BUCKETS; i++) {
        series->buckets[i].bound_ns = histogram_coarse.bounds[i] * 1000;
        series->buckets[i].count = latency->counts[i];
    }
}

static const char *prefix_of(const struct metric *row)
{
    return row->is_standard ? "" : "flashkv_";
}

static void put_header(struct buf *out, const char *prefix, const char *name, const char *help,
                       const char *type)
{
    buf_printf(out, "# HELP %s%s %s\n# TYPE %s%s %s\n", prefix, name, help, prefix, name, type);
}

/* Prometheus compares bucket bounds as text, so released bounds keep their six digits. */
static void put_seconds(struct buf *out, uint64_t ns)
{
    const bool is_fine = ns % 1000 != 0;
    put_number(out, is_fine ? ns : ns / 1000, is_fine ? 9 : 6);
}

/* Appends a sample's name and labels without the closing brace. Returns true if a brace is open. */
static bool put_name(const struct metric *row, const char *suffix, const char *value,
                     struct buf *out)
{
    buf_printf(out, "%s%s%s", prefix_of(row), row->metric, suffix);
    if (row->label == NULL) return false;
    buf_printf(out, "{%s=\"", row->label);
    for (const char *at = value; *at != 0; at++) { /* The label value may come from another node. */
        const bool is_plain = *at >= ' ' && *at <= '~' && *at != '"' && *at != '\\';
        buf_u8(out, is_plain ? (uint8_t)*at : '?');
    }
    buf_u8(out, '"');
    return true;
}

static void put_histogram(const struct metric *row, const struct metric_series *series,
                          struct buf *out)
{
    uint64_t below = 0;
    for (uint32_t i = 0; i <= series->bucket_count; i++) {
        buf_text(out, put_name(row, "_bucket", series->name, out) ? ",le=\"" : "{le=\"");
        if (i < series->bucket_count) {
            below += series->buckets[i].count;
            put_seconds(out, series->buckets[i].bound_ns);
        } else {
            below = series->value;
            buf_text(out, "+Inf");
        }
        buf_printf(out, "\"} %" PRIu64 "\n", below);
    }
    buf_text(out, put_name(row, "_sum", series->name, out) ? "} " : " ");
    put_seconds(out, series->sum_ns);
    buf_u8(out, '\n');
    buf_text(out, put_name(row, "_count", series->name, out) ? "} " : " ");
    buf_printf(out, "%" PRIu64 "\n", series->value);
}

/* Returns false if there is no value. */
static bool put_all_series(struct core *core, const struct metric *row, struct buf *out)
{
    const uint64_t start = out->size;
    for (uint32_t at = 0;; at++) {
        struct metric_series series = {.column = row->column};
        if (!row->series(core, at, &series)) return out->size > start;
        if (series.name == NULL) continue;
        if (row->type == METRIC_HISTOGRAM) {
            put_histogram(row, &series, out);
            continue;
        }
        (void)put_name(row, "", series.name, out);
        buf_text(out, "} ");
        put_in_unit(row, series.value, true, out);
        buf_u8(out, '\n');
    }
}

static void put_metric(struct metrics *metrics, const struct metric *row, struct buf *out)
{
    static const char *const types[] = {"gauge", "counter", "histogram"};
    const uint64_t start = out->size;
    put_header(out, prefix_of(row), row->metric, row->help, types[row->type]);
    if (row->series != NULL) {
        if (!put_all_series(metrics->core, row, out)) out->size = start;
        return;
    }
    if (row->type == METRIC_HISTOGRAM) {
        struct metric_series series = {.name = ""};
        const struct latency total = shard_sums_histogram(metrics->core, row,
                                                          metrics_collect(metrics, row));
        metrics_histogram(&total, &series);
        put_histogram(row, &series, out);
        return;
    }
    buf_printf(out, "%s%s ", prefix_of(row), row->metric);
    const bool is_known = put_value(metrics, row, true, out);
    buf_text(out, "\n");
    if (!is_known) out->size = start;
    if (row->old_metric == NULL || !metrics->core->config->metrics_old_names) return;
    put_header(out, "flashkv_", row->old_metric,
               "Old name of the preceding metric, in a different unit.", "gauge");
    buf_printf(out, "flashkv_%s ", row->old_metric);
    (void)put_value(metrics, row, false, out);
    buf_text(out, "\n");
}

void metrics_prometheus(struct core *core, struct buf *out)
{
    struct metrics metrics = {.core = core};
    const struct metrics_section *section = NULL;
    const bool has_store = !repair_records_active(core->shard);
    for (uint32_t at = 0; (section = metrics_section(at)) != NULL; at++) {
        for (uint32_t i = 0; i < section->count; i++) {
            const struct metric *row = &section->rows[i];
            if (row->metric == NULL || !(has_store || row->needs_no_store)) continue;
            put_metric(&metrics, row, out);
        }
    }
}
