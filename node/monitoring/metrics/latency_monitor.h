/* latency_monitor.h - what took long lately, as LATENCY tells it: for each kind of event the last times that it took
 * latency-monitor-threshold or longer, the longest one of each second. */
#ifndef KV_MONITORING_METRICS_LATENCY_MONITOR_H
#define KV_MONITORING_METRICS_LATENCY_MONITOR_H

#include <stdbool.h>
#include <stdint.h>

#define LATENCY_MONITOR_SAMPLES 160u

struct core;

enum spike_kind {
    SPIKE_BLOCKED, /* the loop stood still: it waited for a call of the system, or got no processor */
    SPIKE_COMMAND,      /* a command's own work, */
    SPIKE_DISK_SYNC,    /* a write of the log with its sync */
    SPIKE_FAST_COMMAND, /* the same of one that is fast by its nature (COMMAND INFO) */
    SPIKE_NO_LEADER,    /* no leader was in reach */
    SPIKE_TURN,         /* processor time of a turn of the loop: all clients waited */
    SPIKE_KINDS,
};

struct spike {
    uint64_t wall_s;
    uint64_t ms;
};

struct spike_series {
    struct spike samples[LATENCY_MONITOR_SAMPLES]; /* a ring */
    uint32_t count;                                /* of those that are filled */
    uint32_t next;
    uint64_t max_ms;
};

struct latency_monitor {
    struct spike_series series[SPIKE_KINDS];
    uint64_t write_count;   /* of the log, at the last look */
    uint64_t leaderless_ms; /* since when no leader is in reach; 0: one is */
    bool was_led;           /* one was since the start */
};

const char *latency_monitor_name(enum spike_kind kind);
/* What can be done about it: a sentence. */
const char *latency_monitor_advice(enum spike_kind kind);
void latency_monitor_add(struct core *core, enum spike_kind kind, uint64_t ms);
/* Once a turn: what the disk and the cluster did. */
void latency_monitor_turn(struct core *core);
/* The sample @at of @series, 0 is the oldest. */
const struct spike *latency_monitor_at(const struct spike_series *series, uint32_t at);

#endif
