/* vitals_inner.h - internals shared by the sources that implement vitals.h. */
#ifndef KV_MONITORING_VITALS_INNER_H
#define KV_MONITORING_VITALS_INNER_H

#include "node/monitoring/vitals.h"
#include "storage/latency.h"

#define VITALS_SELF PEERS_MAX /* this node's slot; peers are indexed like core->peers */

/* What this node has sent to one peer. */
struct vitals_sent {
    uint32_t link_count;   /* identifies the connection used */
    uint64_t event_number; /* number of the last local event sent */
    uint64_t history_ms;   /* when the history was last sent; 0: never */
};

/* Counter values at the previous sample. */
struct vitals_counters {
    uint64_t at_ms; /* 0: no previous sample */
    uint64_t commands, forwarded, reads, writes, errors, cpu_us, polled_us;
    struct latency requests[2], syncs;
};

/* The state that vitals_watch() saw last. Each change produces an event. */
struct vitals_seen {
    uint64_t leader_term;
    uint64_t installed, repaired;
    bool is_started, is_repairing, is_quarantined, is_installing, is_full, is_damaged;
};

/* A peer's start time on this node's monotonic clock, accurate to a second. Adding the uptime in a frame gives the
 * time at which the frame was sent. */
struct vitals_start {
    uint64_t id; /* the peer's start id; 0: unknown */
    int64_t at_ms;
};

struct vitals {
    struct vitals_member members[VITALS_MEMBERS_MAX];
    char names[VITALS_MEMBERS_MAX][NAME_SIZE_MAX + 1]; /* kept to name a removed member */
    struct vitals_sent sent[PEERS_MAX];
    struct vitals_start starts[VITALS_MEMBERS_MAX];
    struct vitals_counters before;
    struct vitals_seen seen;
    struct histogram second; /* request latency between the last two samples */
    struct histogram_window syncs;
    uint64_t sample_ms;    /* time of the next sample */
    uint64_t tick_ms;      /* time of the last tick */
    uint64_t awake_ms;     /* start of the current run of ticks without a pause */
    uint64_t lags_ms;      /* when a leader last reported lag */
    uint64_t requested_ms; /* when a peer's history was last requested; 0: never */
};

/* vitals_look.c: samples this node's vitals and fills vitals->second. */
void vitals_sample(struct core *core);
void vitals_report_clear(struct vitals_report *report); /* Marks every value as unknown. */

/* vitals_watch.c: updates the members from the peers and their connections, and records changes as events. */
void vitals_watch(struct core *core);

/* vitals_frame.c: encodes and decodes frame bodies. */
struct vitals_extras {
    uint64_t event_number; /* include the local events after this number */
    bool has_requests;     /* include vitals->second, which must be counted only once */
    bool wants_history;
};
void vitals_encode(struct core *core, struct vitals_extras extras, struct buf *body);
void vitals_encode_history(const struct core *core, struct buf *body);
/* @from is NULL for a HISTORY frame. On ERR_CORRUPT nothing from @body has been applied. */
enum err vitals_decode(struct core *core, struct vitals_member *from, struct slice body,
                       bool *wants_history);

#endif
