/* metrics.h - what this node counts and measures. Each figure is one row of metrics_table.c, and INFO, /metrics and
 * docs/reference/metrics.md are made of these rows. A new one that is a field of the core, or of a struct below, is a
 * row and nothing else. One that must be worked out gets a field below, and a line in metrics_collect.c.
 *
 * Programs and dashboards read them: a name keeps its meaning and its unit for good, and none is taken away. */
#ifndef KV_MONITORING_METRICS_METRICS_H
#define KV_MONITORING_METRICS_METRICS_H

#include "raft/replica.h"
#include "storage/base/limits.h"
#include "storage/latency.h"
#include "storage/store_space.h"

struct core;
struct session;

enum metric_type {
    METRIC_GAUGE,
    METRIC_COUNTER, /* since the start, or CONFIG RESETSTAT */
    METRIC_HISTOGRAM,
    METRIC_TEXT,
    METRIC_LIST, /* lines of its own in INFO, one for each member */
};

/* What the value counts. Metrics tell times in seconds, INFO as the name there says. */
enum metric_unit {
    UNIT_ONE,
    UNIT_BYTES,
    UNIT_MS,
    UNIT_US,
    UNIT_SECONDS,    /* kept in microseconds */
    UNIT_HUNDREDTHS, /* told as 1.62 */
};

/* Where values come from. What costs something is looked at once, and only if a row that is told wants it. */
enum metric_part {
    METRIC_OF_CORE, /* struct core; the others are parts of struct metrics */
    METRIC_OF_NODE,
    METRIC_OF_STORE,
    METRIC_OF_PROCESS,
    METRIC_OF_CLIENTS,
    METRIC_OF_DISK,
    METRIC_OF_HANDLES,
};

/* What type in C the value has. */
enum metric_value { VALUE_U64, VALUE_U32, VALUE_BOOL, VALUE_TEXT, VALUE_LATENCY };

/* Leaves a number out; NULL does the same for a text. */
#define METRIC_UNKNOWN UINT64_MAX

#define METRIC_BUCKETS_MAX LATENCY_BUCKETS

/* One of the values of a row with a label. */
struct metric_series {
    const char *name; /* the value of the label; NULL: this one is left out */
    uint64_t value;   /* of a histogram: the count */
    uint64_t sum_ns;
    uint32_t bucket_count;
    struct {
        uint64_t bound_ns;
        uint64_t count; /* not cumulative */
    } buckets[METRIC_BUCKETS_MAX];
};

struct metric {
    enum metric_type type;
    enum metric_unit unit;
    const char *info;       /* its name in INFO; NULL: only a metric */
    const char *metric;     /* its name behind "flashkv_"; NULL: only in INFO */
    const char *old_metric; /* an older name for it, in @unit instead of seconds; it stays */
    const char *help;       /* a sentence, for HELP and the page */
    const char *act;        /* when to do something, and what; NULL: never for this one alone */
    bool is_standard;       /* the metric is one that all programs have: without "flashkv_" */
    bool needs_no_store;    /* also told while the log is repaired, when there is no store */
    /* Where the value is: a field of a part, */
    enum metric_part part;
    enum metric_value value;
    uint32_t offset;
    const char *text;                                 /* always this, */
    void (*list)(struct core *core, struct buf *out); /* in lines that this writes, */
    /* or, of a metric, one for each value of a label. @series is all zero. False: @at is past the last one. */
    const char *label;
    bool (*series)(struct core *core, uint32_t at, struct metric_series *series);
};

struct metrics_section {
    const char *title;
    const struct metric *rows;
    uint32_t count;
    bool is_extra; /* INFO tells it only when it is asked for it, or for all */
};
const struct metrics_section *metrics_section(uint32_t at); /* NULL past the end */

/* What this node knows of itself without asking anybody. */
struct metrics_node {
    const char *mode, *run_id, *disk_status, *disk_io, *socket_io, *role, *leader, *refusal;
    uint64_t port, time_us, uptime_s, uptime_days, clients_max, io_threads, polled_us;
    bool has_io_threads, is_short, polls;
    uint64_t commands_s, input_kib_s, output_kib_s; /* the last two in hundredths */
    uint64_t index_entries;
    uint64_t memory, index_memory, index_memory_max, keys, expiry_lag_ms, output_limit_size,
        value_ratio;
    uint64_t elements, trash, jobs, scripts, watch_lag;
    uint64_t turns_over_5ms, turns_over_10ms;
    uint64_t first, last, persisted, applied, base, committed, term;
    uint64_t room, write_pending_ms, install_size, install_total;
    bool is_cluster, leads, is_ready, is_serving, is_installing, is_repairing, is_quarantined;
    bool is_full, is_full_here, is_index_full, hangs;
    uint64_t tls_end_ms, peer_tls_end_ms;
    bool is_tls_ending, is_tls_stale, is_insecure, is_open;
    struct replica_stats raft;
    struct latency log_writes;
    uint32_t refused_by, voters, members, members_in_reach, level;
    char refusal_text[400];
    /* What it would be among servers of Redis; the last five are known of a replica only. */
    const char *redis_role, *master_host, *master_link, *read_only;
    uint64_t followers, master_port, replica_offset;
    char host[ADDRESS_SIZE_MAX + 1];
};

/* One look at a node: all zero but for the first two. */
struct metrics {
    struct core *core;
    const struct session *session; /* whose INFO it is; NULL: nobody's */
    uint32_t looked;               /* parts that are filled in, a bit for each */
    struct metrics_node node;
    struct {
        struct store_stats stats;
        struct store_compaction space;
        struct damage damage;
        uint64_t amplification; /* in hundredths */
    } store;
    struct {
        uint64_t id, resident_size, user_us, system_us, cpu_us, started_ms;
    } process;
    struct {
        uint64_t blocked, listening, watching, watched;
    } clients;
    struct {
        uint64_t free_size, total_size;
    } disk;
    struct {
        uint64_t count, max;
    } handles;
};

/* Where the value of @row is, which has no constant text. */
const void *metrics_collect(struct metrics *metrics, const struct metric *row);
void metrics_histogram(const struct latency *latency, struct metric_series *series);
/* The lines of a section of INFO, title included. */
void metrics_info(struct metrics *metrics, const struct metrics_section *section, struct buf *out);
/* /metrics in the text format of Prometheus. */
void metrics_prometheus(struct core *core, struct buf *out);
/* The whole of docs/reference/metrics.md; in metrics_page.c. */
void metrics_page(struct buf *out);

#endif
