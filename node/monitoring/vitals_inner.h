/* vitals_inner.h - what the sources of vitals.h share. */
#ifndef KV_MONITORING_VITALS_INNER_H
#define KV_MONITORING_VITALS_INNER_H

#include "node/monitoring/vitals.h"

#define VITALS_SELF PEERS_MAX /* the place of this node; those of the others are as in peers */

/* What this node has sent to one peer. */
struct vitals_sent {
    uint32_t link_count;   /* of the connection that got it */
    uint64_t event_number; /* its own events up to this one */
    uint64_t history_ms;   /* when it got the history last; 0: never */
};

/* Counters at the look before. */
struct vitals_before {
    uint64_t at_ms; /* 0: there was none */
    uint64_t commands, forwarded, reads, writes, errors, cpu_us, polled_us;
    struct latency requests[2], syncs;
};

/* What vitals_watch() saw last: a difference is an event. */
struct vitals_seen {
    uint64_t leader_term;
    uint64_t installed, repaired;
    bool is_started, is_repairing, is_quarantined, is_installing, is_full, is_damaged;
};

/* When a peer started, by our monotonic clock and to a second. With its uptime that dates its frames. */
struct vitals_start {
    uint64_t id; /* of that start; 0: not known */
    int64_t at_ms;
};

struct vitals {
    struct vitals_member members[VITALS_MEMBERS_MAX];
    char names[VITALS_MEMBERS_MAX][NAME_SIZE_MAX + 1]; /* for when a member is gone */
    struct vitals_sent sent[PEERS_MAX];
    struct vitals_start starts[VITALS_MEMBERS_MAX];
    struct vitals_before before;
    struct vitals_seen seen;
    struct histogram second; /* the requests between the last two looks */
    struct histogram_window syncs;
    uint64_t look_ms;  /* the next one */
    uint64_t tick_ms;  /* the last one */
    uint64_t awake_ms; /* since when ticks come without a pause */
    uint64_t lags_ms;  /* when a leader told of lags last */
    uint64_t asked_ms; /* when a peer was asked for its history last; 0: never */
};

/* vitals_look.c: what this node tells of itself, and vitals->second. */
void vitals_look(struct core *core);
void vitals_forget(struct vitals_told *told); /* All is unknown. */

/* vitals_watch.c: members follow the peers and their connections; what has changed, there or here, becomes events. */
void vitals_watch(struct core *core);

/* vitals_frame.c: the bodies. */
struct vitals_extras {
    uint64_t event_number; /* own events behind this one go along, */
    bool has_requests;     /* and vitals->second, which must count only once */
    bool wants_history;
};
void vitals_encode(struct core *core, struct vitals_extras extras, struct buf *body);
void vitals_encode_history(const struct core *core, struct buf *body);
/* ERR_CORRUPT: nothing of it was taken. */
enum err vitals_decode(struct core *core, struct vitals_member *from, struct slice body,
                       bool *wants_history);
enum err vitals_decode_history(struct core *core, struct slice body);

#endif
