/* What was measured, as a few lines for people, as CSV or as one JSON object. Programs read the last two: fields are
 * only added, and columns only at the end. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "storage/base/utf8.h"
#include "tests/bench/bench.h"

static const char *const kind_names[] = {"write", "read",   "ping",
                                         "scan",  "insert", "read_modify_write"};
static const char *const behind_names[] = {"", "server", "generator"};

/* Of all threads and kinds together. */
struct summary {
    const struct bench_run *run;
    const struct bench_options *options;
    struct bench_counts counts;
    uint64_t completed, dropped, late, lag_max_ns;
    double seconds, rate, client_us, started_unix;
    enum bench_behind behind;
    bool timed_out;
    const char *first_error;
    const char *scan;
    struct bench_histogram latencies;
};

struct latency {
    double mean, p50, p99, p999, max; /* in milliseconds */
};

static double ms(uint64_t ns)
{
    return (double)ns / 1e6;
}

static struct latency latency_of(const struct bench_histogram *histogram)
{
    return (struct latency){.mean = bench_histogram_mean(histogram) / 1e6,
                            .p50 = ms(bench_histogram_quantile(histogram, 0.5)),
                            .p99 = ms(bench_histogram_quantile(histogram, 0.99)),
                            .p999 = ms(bench_histogram_quantile(histogram, 0.999)),
                            .max = ms(histogram->max_ns)};
}

static void summarize(struct summary *sum, const struct bench_run *run)
{
    const struct bench_options *options = &run->options;
    uint64_t cpu_us = 0;
    sum->run = run;
    sum->options = options;
    sum->counts = run->tally.total.counts;
    sum->first_error = "";
    sum->scan = bench_options_scans_strings(options) ? bench_scan_names[options->scan] : "";
    for (uint32_t i = 0; i < options->threads; i++) {
        const struct bench *bench = &run->threads[i];
        sum->completed += bench->completed;
        sum->dropped += bench->dropped;
        sum->late += bench->late;
        cpu_us += bench->client_cpu_us;
        if (bench->timed_out) sum->timed_out = true;
        if (sum->first_error[0] == '\0') sum->first_error = bench->first_error;
        if (options->rate == 0) continue;
        const enum bench_behind behind = bench_schedule_judge(&bench->schedule, &bench->pace);
        if (behind > sum->behind) sum->behind = behind;
        if (bench->pace.lag_max_ns > sum->lag_max_ns) sum->lag_max_ns = bench->pace.lag_max_ns;
    }
    for (uint32_t kind = 0; kind < BENCH_KINDS; kind++) {
        bench_histogram_merge(&sum->latencies, &run->tally.total.latencies[kind]);
    }
    sum->seconds = (double)(run->end_ns - run->measure_ns) / 1e9;
    sum->started_unix = run->begin_unix + (double)(run->measure_ns - run->begin_ns) / 1e9;
    sum->rate = sum->seconds > 0 ? (double)sum->counts.successes / sum->seconds : 0;
    sum->client_us = sum->completed > 0 ? (double)cpu_us / (double)sum->completed : 0;
}

/* The bytes of the character of UTF-8 that @text begins with; 0 when it is none, or a control character. */
static uint32_t character_size(const uint8_t *text)
{
    uint32_t point = 0;
    const uint32_t size = utf8_decode(text, strnlen((const char *)text, 4), &point);
    return utf8_is_control(point) ? 0 : size;
}

/* Whether a spreadsheet could evaluate the cell, even in quotes. Some skip leading spaces first. */
static bool is_formula(const char *text)
{
    for (; *text != '\0'; text++) {
        if (strchr("=+-@\t\r\n", *text) != NULL) return true;
        if (*text != ' ' && character_size((const uint8_t *)text) > 0) break;
    }
    return false;
}

/* A label and an error text come from outside. Invalid UTF-8 and control characters become spaces, except tab, CR and
 * LF, which JSON and CSV can quote. */
static void print_text(const char *text, enum bench_format format)
{
    if (format != BENCH_TEXT) putchar('"');
    if (format == BENCH_CSV && is_formula(text)) putchar('\'');
    while (*text != '\0') {
        const uint32_t size = character_size((const uint8_t *)text);
        if (format != BENCH_TEXT && strchr("\t\r\n", *text) != NULL) {
            printf(format == BENCH_JSON ? "\\u%04x" : "%c", *text);
        } else if (size == 0) {
            putchar(' ');
        } else {
            if (format == BENCH_JSON && (*text == '"' || *text == '\\')) putchar('\\');
            if (format == BENCH_CSV && *text == '"') putchar('"');
            fwrite(text, 1, size, stdout);
        }
        text += size > 0 ? size : 1;
    }
    if (format != BENCH_TEXT) putchar('"');
}

/* ---- the timeline --------------------------------------------------------------------------------------------- */

static void print_interval(const struct summary *sum, uint32_t at)
{
    const struct bench_options *options = sum->options;
    const struct bench_interval *row = &sum->run->tally.intervals[at];
    const struct bench_counts *counts = &row->counts;
    const double at_s = at * options->interval_s;
    const bool is_last = at + 1 == sum->run->tally.interval_count;
    const double seconds = is_last ? sum->seconds - at_s : options->interval_s;
    const double rate = seconds > 0 ? (double)counts->successes / seconds : 0;
    if (options->format == BENCH_JSON) {
        printf("{\"at_s\":%.3f,\"seconds\":%.6f,\"successes\":%" PRIu64 ",\"misses\":%" PRIu64
               ",\"errors\":%" PRIu64 ",\"rate\":%.1f,\"p50_ms\":%.4f,\"p99_ms\":%.4f,"
               "\"max_ms\":%.4f,\"wait_ms\":%.4f}%s",
               at_s, seconds, counts->successes, counts->misses, counts->errors, rate,
               ms(row->p50_ns), ms(row->p99_ns), ms(row->max_ns), ms(row->wait_ns),
               is_last ? "" : ",");
    } else if (options->format == BENCH_CSV) {
        print_text(options->label, options->format);
        printf(",%.3f,%.6f,%" PRIu64 ",%" PRIu64 ",%" PRIu64 ",%.1f,%.4f,%.4f,%.4f,%.4f\n", at_s,
               seconds, counts->successes, counts->misses, counts->errors, rate, ms(row->p50_ns),
               ms(row->p99_ns), ms(row->max_ns), ms(row->wait_ns));
    } else {
        printf("%10.3f %10.0f %10.3f %10.3f %16.3f %8" PRIu64 "\n", at_s, rate, ms(row->p50_ns),
               ms(row->p99_ns), ms(row->wait_ns), counts->errors);
    }
}

static void print_timeline(const struct summary *sum)
{
    for (uint32_t i = 0; i < sum->run->tally.interval_count; i++) print_interval(sum, i);
}

/* ---- the formats ---------------------------------------------------------------------------------------------- */

static void json_latency(const struct bench_histogram *histogram)
{
    const struct latency is = latency_of(histogram);
    printf("\"mean_ms\":%.4f,\"p50_ms\":%.4f,\"p99_ms\":%.4f,\"p999_ms\":%.4f,\"max_ms\":%.4f",
           is.mean, is.p50, is.p99, is.p999, is.max);
}

static void report_json(const struct summary *sum)
{
    const struct bench_options *options = sum->options;
    printf("{\"label\":");
    print_text(options->label, options->format);
    printf(",\"protocol\":\"%s\",\"operation\":\"%s\",\"connections\":%u,\"pipeline\":%u,"
           "\"value_size\":%u,\"keys\":%u,\"seconds\":%.3f,",
           bench_protocol_names[options->protocol], bench_operation_names[options->operation],
           options->connections, options->pipeline, options->value_size, options->keys,
           sum->seconds);
    printf("\"requests\":%" PRIu64 ",\"successes\":%" PRIu64 ",\"dropped\":%" PRIu64
           ",\"misses\":%" PRIu64 ",\"errors\":%" PRIu64 ",\"rate\":%.1f,",
           sum->completed, sum->counts.successes, sum->dropped, sum->counts.misses,
           sum->counts.errors, sum->rate);
    json_latency(&sum->latencies);
    printf(",\"client_cpu_us\":%.3f,\"first_error\":", sum->client_us);
    print_text(sum->first_error, options->format);
    printf(",\"threads\":%u,\"first_key\":%u,\"distribution\":\"%s\",\"type\":\"%s\","
           "\"elements\":%u,\"scan\":\"%s\",\"ttl_ms\":%" PRIu64 ",",
           options->threads, options->first_key, bench_distribution_names[options->distribution],
           bench_type_names[options->type], options->elements, sum->scan, options->ttl_ms);
    printf("\"started_unix\":%.3f,\"timed_out\":%s,\"target_rate\":%u,\"behind\":\"%s\","
           "\"late\":%" PRIu64 ",\"generator_lag_ms\":%.4f,\"kinds\":{",
           sum->started_unix, sum->timed_out ? "true" : "false", options->rate,
           behind_names[sum->behind], sum->late, ms(sum->lag_max_ns));
    const char *comma = "";
    for (uint32_t kind = 0; kind < BENCH_KINDS; kind++) {
        const struct bench_histogram *histogram = &sum->run->tally.total.latencies[kind];
        if (histogram->total == 0) continue;
        printf("%s\"%s\":{\"count\":%" PRIu64 ",", comma, kind_names[kind], histogram->total);
        json_latency(histogram);
        putchar('}');
        comma = ",";
    }
    putchar('}');
    if (options->interval_s > 0) {
        printf(",\"timeline\":[");
        print_timeline(sum);
        putchar(']');
    }
    puts("}");
}

static void report_csv(const struct summary *sum)
{
    const struct bench_options *options = sum->options;
    const struct latency is = latency_of(&sum->latencies);
    if (options->interval_s > 0) {
        if (options->header) {
            puts("label,at_s,seconds,successes,misses,errors,rate,p50_ms,p99_ms,max_ms,wait_ms");
        }
        print_timeline(sum);
        return;
    }
    if (options->header) {
        puts("label,protocol,operation,connections,pipeline,value_size,keys,seconds,requests,"
             "successes,misses,errors,rate,mean_ms,p50_ms,p99_ms,p999_ms,max_ms,client_cpu_us,"
             "threads,first_key,distribution,type,elements,scan,ttl_ms,started_unix,timed_out,"
             "target_rate,behind,late,dropped,generator_lag_ms");
    }
    print_text(options->label, options->format);
    printf(",%s,%s,%u,%u,%u,%u,%.3f,%" PRIu64 ",%" PRIu64 ",%" PRIu64 ",%" PRIu64 ",",
           bench_protocol_names[options->protocol], bench_operation_names[options->operation],
           options->connections, options->pipeline, options->value_size, options->keys,
           sum->seconds, sum->completed, sum->counts.successes, sum->counts.misses,
           sum->counts.errors);
    printf("%.1f,%.4f,%.4f,%.4f,%.4f,%.4f,%.3f,", sum->rate, is.mean, is.p50, is.p99, is.p999,
           is.max, sum->client_us);
    printf("%u,%u,%s,%s,%u,%s,%" PRIu64 ",%.3f,%s,", options->threads, options->first_key,
           bench_distribution_names[options->distribution], bench_type_names[options->type],
           options->elements, sum->scan, options->ttl_ms, sum->started_unix,
           sum->timed_out ? "true" : "false");
    printf("%u,%s,%" PRIu64 ",%" PRIu64 ",%.4f\n", options->rate, behind_names[sum->behind],
           sum->late, sum->dropped, ms(sum->lag_max_ns));
}

static void text_latency(const struct bench_histogram *histogram)
{
    const struct latency is = latency_of(histogram);
    printf("mean %.3f, p50 %.3f, p99 %.3f, p99.9 %.3f, max %.3f\n", is.mean, is.p50, is.p99,
           is.p999, is.max);
}

static void report_text(const struct summary *sum)
{
    const struct bench_options *options = sum->options;
    if (options->interval_s > 0) {
        printf("%10s %10s %10s %10s %16s %8s\n", "from s", "a second", "p50 ms", "p99 ms",
               "longest wait ms", "failed");
        print_timeline(sum);
    }
    print_text(options->label, options->format);
    printf("%s%s, ", options->label[0] ? ": " : "", bench_operation_names[options->operation]);
    if (options->type != BENCH_STRINGS) {
        printf("%s of %u elements, ", bench_type_names[options->type], options->elements);
    }
    if (options->distribution != BENCH_UNIFORM) {
        printf("%s keys, ", bench_distribution_names[options->distribution]);
    }
    if (sum->scan[0] != '\0') printf("scans by %s, ", sum->scan);
    printf("%u connections, pipeline %u, %u-byte values: %.0f/s over %.1f s\n",
           options->connections, options->pipeline, options->value_size, sum->rate, sum->seconds);
    printf("  latency in ms: ");
    text_latency(&sum->latencies);
    printf("  %" PRIu64 " requests: %" PRIu64 " succeeded, %" PRIu64 " found no value, %" PRIu64
           " failed; kvbench took %.2f us of processor time for each\n",
           sum->completed, sum->counts.successes, sum->counts.misses, sum->counts.errors,
           sum->client_us);
    if (sum->dropped > 0)
        printf("  %" PRIu64 " more were dropped: due, and never sent\n", sum->dropped);
    if (options->rate > 0) {
        printf("  %u/s were due; %" PRIu64
               " requests left over 1 ms late; kvbench itself was %.3f ms "
               "late at most\n",
               options->rate, sum->late, ms(sum->lag_max_ns));
    }
    for (uint32_t kind = 0; kind < BENCH_KINDS; kind++) {
        const struct bench_histogram *histogram = &sum->run->tally.total.latencies[kind];
        if (histogram->total == 0 || histogram->total == sum->latencies.total) continue;
        printf("  %s, %" PRIu64 " times, in ms: ", kind_names[kind], histogram->total);
        text_latency(histogram);
    }
}

/* What makes the figures mean less than they seem to, in every format. */
static void warn(const struct summary *sum)
{
    const struct bench_options *options = sum->options;
    if (sum->first_error[0] != '\0')
        fprintf(stderr, "kvbench: the first error: %s\n", sum->first_error);
    if (sum->timed_out) {
        fprintf(stderr, "kvbench: --timeout %g ended the run early, after %" PRIu64 " requests\n",
                options->timeout_s, sum->completed);
    }
    const struct bench_histogram *kinds = sum->run->tally.total.latencies;
    const uint64_t found = kinds[BENCH_READ].total + kinds[BENCH_RANGE].total +
                           kinds[BENCH_MODIFY].total;
    if (sum->counts.misses > (options->operation >= BENCH_YCSB_A ? 0 : found)) {
        fputs("kvbench: there were reads that found nothing; they are in neither rate nor "
              "latencies. Run "
              "--operation fill first, with the same --keys and --type\n",
              stderr);
    }
    if (sum->behind == BENCH_KEPT) return;
    fprintf(stderr, "kvbench: --rate %u was not kept, %.0f a second were answered: %s\n",
            options->rate, (double)sum->completed / sum->seconds,
            sum->behind == BENCH_SERVER_BEHIND
                ? "the server was too slow for it, at these --connections and --pipeline"
                : "kvbench itself was too slow; it needs more --threads, a --burst or a free "
                  "processor");
}

void bench_report(const struct bench_run *run)
{
    struct summary *sum = calloc(1, sizeof *sum);
    if (sum == NULL) bench_die("out of memory");
    summarize(sum, run);
    switch (run->options.format) {
    case BENCH_JSON: report_json(sum); break;
    case BENCH_CSV: report_csv(sum); break;
    default: report_text(sum); break;
    }
    if (fflush(stdout) != 0 || ferror(stdout)) bench_die("cannot write the result");
    warn(sum);
    free(sum);
}
