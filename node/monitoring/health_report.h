/* health_report.h - what a node has measured, and its verdict on itself. Every node sends this to all others.
 *
 *    0 u8 level   1 u8 cause   2 u8 relieved   3 u8 count of links   4 u32 work_us   8 u64 served
 *   16 reads   28 writes   40 threads   52 u64 unanswered   60 u32 wait_us
 *   64 links, each: u64 node id, u8 silent_count, latency
 *
 * A latency is u32 sustained, u32 peak and u32 baseline. A receiver ignores further bytes. */
#ifndef KV_MONITORING_HEALTH_REPORT_H
#define KV_MONITORING_HEALTH_REPORT_H

#include "node/monitoring/health_series.h"
#include "storage/base/bytes.h"
#include "storage/base/limits.h"

#define HEALTH_DOWN_ROUNDS 3u /* A link that is silent for this many seconds is down. */

/* Each level includes the consequences of those before it. The values are part of the wire format. */
enum health_level {
    HEALTH_GOOD,
    HEALTH_PROBATION, /* The node is the last choice as a leader. */
    HEALTH_IMPAIRED,  /* It transfers its leaderships. */
    HEALTH_SICK,      /* It is not ready. */
};

/* The values are part of the wire format. */
enum health_cause {
    HEALTH_NO_CAUSE,
    HEALTH_READS_HANG,
    HEALTH_THREAD_STUCK,
    HEALTH_CRASH_LOOP,
    HEALTH_SHARD_UNREACHABLE,
    HEALTH_LINK_DOWN,
    /* The rest are latencies, which load can cause too. */
    HEALTH_CPU_STARVED,
    HEALTH_NETWORK_SLOW,
    HEALTH_LINK_SLOW,
    HEALTH_READS_SLOW,
    HEALTH_WRITES_SLOW,
    HEALTH_CAUSES,
};

struct health_link {
    uint64_t node;
    uint8_t silent_count; /* Seconds in a row without an echo, up to HEALTH_DOWN_ROUNDS. */
    struct health_latency round_trip;
};

struct health_report {
    uint64_t node; /* Not encoded: it is the frame's sender. */
    enum health_level level;
    enum health_cause cause;    /* Of the verdict, or else of a recent symptom. */
    enum health_cause relieved; /* It has recently ended as soon as the node stopped leading. */
    uint32_t work_us;           /* The delay of an echo that the node's own load explains. */
    uint32_t wait_us;           /* The delay of an echo that its waits for a CPU explain. */
    uint64_t unanswered;        /* A bit for each reachable shard whose probe command fails. */
    uint64_t served;            /* A bit for each local replica whose probe succeeds. */
    struct health_latency reads, writes; /* Of the slowest replica. */
    struct health_latency threads;       /* The delay of the slowest shard or I/O thread. */
    uint32_t link_count;
    struct health_link links[PEERS_MAX];
};

void health_report_encode(const struct health_report *report, struct buf *out);
/* Returns false if the report is malformed. A cause of a later release becomes HEALTH_NO_CAUSE. */
bool health_report_decode(struct reader *reader, struct health_report *report);

#endif
