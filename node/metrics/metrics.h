/* metrics.h - this node's metrics. Each metric is one row in metrics_table.c, from which INFO, /metrics and
 * docs/reference/metrics.md are generated. To expose a field of struct core or of a struct below, add a row. For a
 * computed value, also add a field below and fill it in metrics_collect.c.
 *
 * Metric names are a public API. A name never changes its meaning or unit and is never removed. */
#ifndef KV_METRICS_METRICS_H
#define KV_METRICS_METRICS_H

#include "node/metrics/metrics_redis.h"
#include "node/monitoring/backup_status.h"
#include "node/monitoring/health.h"
#include "node/runtime/net.h"
#include "raft/replica.h"
#include "storage/base/limits.h"
#include "storage/latency.h"
#include "storage/master_key.h"
#include "storage/store_cache.h"
#include "storage/store_space.h"

struct core;
struct metrics;
struct session;

enum metric_type {
    METRIC_GAUGE,
    METRIC_COUNTER, /* since the start, or CONFIG RESETSTAT */
    METRIC_HISTOGRAM,
    METRIC_TEXT,
    METRIC_LIST, /* several lines in INFO, one per item */
};

/* Unit of the stored value. /metrics converts times to seconds; INFO uses the unit in the field name. */
enum metric_unit {
    UNIT_ONE,
    UNIT_BYTES,
    UNIT_MS,
    UNIT_US,
    UNIT_SECONDS,    /* kept in microseconds */
    UNIT_HUNDREDTHS, /* 162 is printed as 1.62 */
    UNIT_PERCENT,    /* 162 is printed as 1.62% */
    UNIT_HUMAN,      /* bytes; 1536 is printed as 1.50K */
};

/* Sources of values. A source is collected at most once per request, and only if a requested row needs it. */
enum metric_part {
    METRIC_OF_CORE, /* struct core */
    METRIC_OF_MODULE, /* A module that struct core points to. The others are parts of struct metrics. */
    METRIC_OF_NODE,
    METRIC_OF_STORE,
    METRIC_OF_PROCESS,
    METRIC_OF_CLIENTS,
    METRIC_OF_DISK,
    METRIC_OF_FDS,
    METRIC_OF_MEMORY,
    METRIC_OF_REDIS,
};

/* C type of the value. */
enum metric_value { VALUE_U64, VALUE_I64, VALUE_U32, VALUE_BOOL, VALUE_TEXT, VALUE_LATENCY };

/* A number with one of these values is omitted, as is a NULL text. */
#define METRIC_UNKNOWN UINT64_MAX
#define METRIC_SIGNED_UNKNOWN INT64_MIN

#define METRIC_BUCKETS_MAX LATENCY_BUCKETS

/* One series of a labelled metric. */
struct metric_series {
    uint32_t column;  /* input: the column of the metric's row */
    const char *name; /* label value; NULL omits this series */
    char digits[12];  /* storage for a numeric name */
    uint64_t value;   /* for a histogram, the sample count */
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
    const char *info;       /* INFO field name; NULL: only in /metrics */
    const char *metric;     /* name without "flashkv_"; NULL: only in INFO */
    const char *old_metric; /* legacy name, reported in @unit instead of seconds */
    const char *help;       /* description for HELP and the reference page */
    const char *act;        /* when and how to act, without the final period; may be NULL */
    /* The title of the section that has had this field first. Redis has it here, so it also appears here, unless the
     * reply has both: exporters fail on a duplicate. */
    const char *home;
    bool is_standard;    /* a standard process metric, without the "flashkv_" prefix */
    bool needs_no_store; /* also reported during log repair, when there is no store */
    /* The value comes from a field (part, value and offset), or from text, list or series. */
    enum metric_part part;
    enum metric_value value;
    uint32_t offset;
    uint16_t module;  /* With METRIC_OF_MODULE: the offset of its pointer in struct core. */
    const char *text; /* a constant value */
    void (*list)(struct core *core, struct buf *out); /* writes the lines of a METRIC_LIST */
    /* If they depend on the client */
    void (*client_list)(const struct metrics *metrics, struct buf *out);
    /* For a labelled metric, series() fills @series number @at, or returns false if @at is past the end. */
    const char *label;
    uint32_t column; /* selects the value if several rows share series() */
    bool (*series)(struct core *core, uint32_t at, struct metric_series *series);
};

struct metrics_section {
    const char *title;
    const struct metric *rows;
    uint32_t count;
    bool is_extra; /* INFO includes the section only by name or with "all" */
    bool needs_shards;
};
const struct metrics_section *metrics_section(uint32_t at); /* NULL past the end */

/* Values computed from this node's local state. */
struct metrics_node {
    const char *mode, *run_id, *disk_status, *disk_io, *socket_io, *role, *leader, *refusal;
    const char *rdb_status;
    uint64_t rdb_changes, rdb_saved_s, rdb_saves;
    int64_t rdb_last_duration_s, rdb_current_duration_s;
    bool is_saving, is_appendonly;
    uint64_t port, time_us, uptime_s, uptime_days, clients_max, io_threads, polled_us;
    bool has_io_threads, is_cpu_starved, is_polling;
    uint64_t input_size, output_size;
    uint64_t disk_reads_queued, disk_read_window, disk_read_baseline_us, disk_paused_us;
    uint64_t commands_s, input_kib_s, output_kib_s; /* the last two in hundredths */
    uint64_t index_entries, clients;
    uint64_t memory_limit, index_unevictable;
    uint64_t search_memory;
    uint64_t index_memory, index_memory_max, keys, expiry_lag_ms, output_limit_size, value_ratio;
    uint64_t elements, garbage, jobs, snapshot_read_size, scripts, watch_lag;
    uint64_t turns_over_5ms, turns_over_10ms;
    uint64_t maxmemory, eviction_memory;
    const char *maxmemory_policy;
    uint64_t first, last, persisted, applied, base, committed, term;
    uint64_t room, write_pending_ms, install_size, install_total;
    bool is_cluster, is_leader, is_ready, is_serving, is_installing, is_repairing, is_quarantined;
    bool has_lease;
    bool is_full, is_full_here, is_index_full, is_disk_hung;
    uint64_t tls_end_ms, peer_tls_end_ms;
    bool is_tls_ending, is_tls_stale, is_insecure, is_open;
    bool is_encrypted, is_key_update_failing;
    const char *encryption_key_id;
    char key_id_text[MASTER_KEY_ID_SIZE];
    uint64_t data_key_count, retired_key_count, retired_key_size;
    bool is_backup_missing;
    uint64_t backup_age_ms;
    struct backup_status backups[BACKUP_KINDS];
    struct replica_stats raft;
    struct health_stats probes;
    struct latency log_writes;
    uint32_t refused_by, voters, members, members_in_reach, level, rebuilding_count;
    uint32_t active_version, supported_version, can_roll_back;
    char refusal_text[400];
    /* Redis replication fields. All but redis_role and followers are set only for a replica. */
    const char *redis_role, *master_host, *master_link, *read_only;
    uint64_t followers, master_port, replica_offset;
    char host[ADDRESS_SIZE_MAX + 1];
};

/* What memory is allocated for. */
enum metrics_owner {
    OWNER_INDEX,
    OWNER_LOG_TAIL,
    OWNER_CLIENTS,
    OWNER_PEERS,
    OWNER_SCRIPTS,
    OWNER_IN_FLIGHT,
    OWNER_VALUE_CACHE,
    OWNER_OTHER,
    OWNER_COUNT
};

/* Sizes are in bytes. */
struct metrics_memory {
    uint64_t allocated, allocated_peak, owners[OWNER_COUNT];
    uint64_t unallocated;   /* resident, but not allocated */
    uint64_t fragmentation; /* resident divided by allocated, in hundredths */
    /* While a limit applies, these describe what counts against it (used_memory.h), and otherwise the allocations. */
    uint64_t used, peak, startup, dataset, overhead;
    uint64_t dataset_share,
        peak_share; /* Dataset of used, and used of peak, in hundredths of a percent */
};

/* The values collected for one request. Initialize core and session, and zero the other fields. */
struct metrics {
    struct core *core;
    const struct session *session; /* the client that sent INFO, or NULL */
    uint32_t sections;             /* of INFO: a bit for each that the reply has */
    uint32_t collected;            /* a bit per enum metric_part already collected */
    struct metrics_node node;
    struct metrics_memory memory; /* collecting it also collects process */
    struct metrics_redis redis;
    struct {
        struct store_stats stats;
        struct store_cache_stats cache;
        struct store_compaction space;
        struct damage damage;
        uint64_t amplification; /* in hundredths */
    } store;
    struct {
        uint64_t id, resident_size, host_memory_size, user_us, system_us, cpu_us, started_ms;
        struct net_process host; /* Zero in the simulator. */
        const char *supervisor;
    } process;
    struct {
        uint64_t blocked, listening, watching, watched, timed, input_size_max, output_size_max;
    } clients;
    struct {
        uint64_t free_size, total_size;
    } disk;
    struct {
        uint64_t count, max;
    } fds;
};

/* Fills @part of @metrics, unless it is filled already. */
void metrics_collect_part(struct metrics *metrics, enum metric_part part);
/* Returns a pointer to the value of @row, which must not be a constant. */
const void *metrics_collect(struct metrics *metrics, const struct metric *row);
/* Returns the value of the numeric @row, including other shards if the metric covers them. */
uint64_t metrics_number(struct metrics *metrics, const struct metric *row);
void metrics_histogram(const struct latency *latency, struct metric_series *series);
/* Appends one INFO section, including its title. */
void metrics_info(struct metrics *metrics, const struct metrics_section *section, struct buf *out);
/* Appends the body of /metrics in the Prometheus text format. */
void metrics_prometheus(struct core *core, struct buf *out);
/* Appends the contents of docs/reference/metrics.md (metrics_page.c). */
void metrics_page(struct buf *out);

#endif
