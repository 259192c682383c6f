/* doctor_inner.h - internals shared by the doctor's sources. In every check, the doctor_check_*() functions
 * report the problems that they observe with doctor_observe(). doctor.c turns persistent observations into findings.
 * Times are monotonic unless noted otherwise. */
#ifndef KV_MONITORING_DOCTOR_INNER_H
#define KV_MONITORING_DOCTOR_INNER_H

#include "node/monitoring/doctor.h"
#include "node/monitoring/undo_status.h"
#include "storage/format/standby_status.h"

#define DOCTOR_VERSION_SIZE 32u
#define DOCTOR_TIMES_MAX 4u
#define DOCTOR_LAG_CHECKS 5u
#define DOCTOR_MARKERS_MAX 32u
#define DOCTOR_WINDOW_MS 600000u /* window for counting recurring events */

/* An observed problem, tracked until it ends. */
struct doctor_problem {
    enum doctor_kind kind;
    struct finding finding; /* since_ms is monotonic here */
    uint32_t seen_count;    /* checks that observed the problem, capped at open_after */
    uint32_t missed_count;  /* consecutive checks that did not observe the problem */
    uint32_t milder_count;  /* consecutive checks that observed a lower severity */
    bool is_logged;
};

/* Times of the latest occurrences of an event, newest first. Unused slots are 0. */
struct doctor_times {
    uint64_t ms[DOCTOR_TIMES_MAX];
};

/* A member's report about another member. */
struct doctor_contact {
    uint64_t id, ahead_ms;
};

struct doctor_peer {
    uint64_t id;        /* the peer's node id; 0: unused */
    uint64_t report_ms; /* when the peer's last report arrived; 0: never */
    uint64_t wall_ms;   /* the peer's wall clock in that report */
    bool is_fresh;      /* A report has arrived since the last tick and is not yet timestamped. */
    /* Lower bound of how far the peer's clock is ahead (network delay only reduces it); 0 if it does not seem ahead. */
    uint64_t ahead_ms;
    char version[DOCTOR_VERSION_SIZE];
    struct doctor_contact contacts[PEERS_MAX];
    uint32_t contact_count;
    struct findings findings; /* times on this node's wall clock */
    bool is_reachable;        /* reachable at the last check */
    bool was_reachable;       /* reachable at any check so far */
    bool announced_shutdown;  /* The peer announced its shutdown; a reconnect is not flapping. */
    uint32_t link_count;      /* peer.link_count when last reachable */
    uint64_t reachable_ms;    /* last check at which the peer was reachable */
    uint64_t match;           /* the peer's match index at the last check */
    struct doctor_times reconnects;
    bool has_details; /* The peer is newer than release 0.4, and has sent the next two fields. */
    char zone[NAME_SIZE_MAX + 1];
    uint64_t undo[UNDO_NUMBERS];
};

/* A session's command count at the last check. */
struct doctor_count {
    uint64_t id, command_count;
};

/* The marker keys of kvctl at the last check. */
struct doctor_markers {
    struct doctor_marker {
        uint64_t revision;
        uint64_t changed_ms; /* the first check that saw this revision */
        bool is_read;
        struct standby_status standby; /* from its value, once that is read */
    } list[DOCTOR_MARKERS_MAX];
    uint32_t count;
};

struct doctor {
    uint64_t checked_ms;     /* time of the last check; 0: never */
    uint64_t elapsed_ms;     /* time between the last two checks */
    uint64_t wall_offset_ms; /* wall minus monotonic clock; updated only on jumps */
    struct doctor_problem *problems;
    uint32_t problem_count;
    struct findings shared;         /* this node's findings that are sent to peers */
    struct findings unsettled, all; /* cluster-wide, before and after findings_filter_and_sort() */
    struct doctor_peer peers[PEERS_MAX]; /* indexed like core->peers */

    struct undo_sampler undo;

    /* doctor_copies.c */
    struct doctor_markers markers;

    /* doctor_self.c */
    uint64_t write_count, write_us; /* log write totals at the last check */
    uint64_t written_ms;            /* last check that saw a write */
    uint8_t slow_checks;            /* a bit per recent check with writes; set if slow */
    uint64_t slow_us;               /* mean write duration in the last slow check */
    uint64_t stall_count;
    struct doctor_times stalls;
    uint64_t damage_count; /* corrupt ranges found by the store, at the last check */
    uint64_t damaged_ms;   /* last check that saw any sign of corruption; 0: none */

    /* doctor_waits.c */
    uint64_t main_stall_count; /* stall count at the last check */
    uint64_t stall_checks, script_checks;
    bool has_aborted_script; /* A limit aborted one of the scripts in script_checks. */
    char script[192];        /* the last slow script and its client */

    /* doctor_backup.c */
    uint64_t no_backup_ms; /* how long this node has seen keys but no backup */

    /* doctor_shards.c */
    uint64_t progress; /* a hash of the placement during an operation */
    uint64_t step_ms;  /* how long it has not changed */

    /* doctor_transactions.c */
    uint64_t executed_count, cross_shard_count, lock_wait_count; /* at the last check */
    uint64_t intent_revision; /* the newest revision, intent_age_ms ago */
    uint64_t intent_age_ms;

    /* doctor_clients.c */
    /* Counter values at the last check. */
    uint64_t commands_total, forwarded_total, busy_us, request_count, request_us;
    struct buf counts; /* of struct doctor_count */

    /* doctor_cluster.c */
    uint64_t committed[DOCTOR_LAG_CHECKS]; /* commit index at recent checks, newest first */
    uint64_t term;                         /* term of the last known leader */
    uint64_t leader_contact_ms;            /* last contact with a leader */
    uint64_t follower_ms;                  /* last tick at which this node was not leader */
    struct doctor_times elections;
};

/* Reports a problem observed in the current check. @member is the affected member: NULL for this node, "" for the
 * cluster. @age_ms is how long the problem is known to have existed. @format describes the problem. */
void doctor_observe(struct core *core, enum doctor_kind kind, enum finding_severity severity,
                    const char *member, uint64_t age_ms, const char *advice, const char *format,
                    ...) __attribute__((format(printf, 7, 8)));
/* Returns how long this node has had the finding open (at least 1), or 0 if it is not open. Checks use this for
 * hysteresis. @member is as in doctor_observe(). */
uint64_t doctor_open_ms(const struct core *core, enum doctor_kind kind, const char *member);
void doctor_record_time(struct doctor_times *times, uint64_t now_ms);
/* Returns how long an event has been recurring (at least 1), or 0 if it is not. An event recurs if it happened
 * @count times within DOCTOR_WINDOW_MS or its finding @is_open, and it last happened within half of that window. */
uint64_t doctor_recurring_ms(const struct doctor_times *times, uint32_t count, bool is_open,
                             uint64_t now_ms);
/* Returns true if the peer at @slot has sent a report recently. */
bool doctor_has_report(const struct core *core, uint32_t slot);
/* Returns true if this node is connected to the peer at @slot, and that responds. */
bool doctor_reaches(const struct core *core, uint32_t slot);
/* Returns true in the leader. A follower may lag, so it reports the shard's problems only if the leader runs
 * release 0.4, which does not know them. */
bool doctor_speaks_for_shard(const struct core *core);

void doctor_check_self(struct core *core);
void doctor_check_crashes(struct core *core);
void doctor_check_health(struct core *core);
void doctor_check_connections(struct core *core);
void doctor_check_flood(struct core *core);
void doctor_check_scripts(struct core *core);
void doctor_check_stalls(struct core *core);
void doctor_check_waits(struct core *core);
void doctor_check_members(struct core *core); /* tracks reachability; needs no replica */
void doctor_check_cluster(struct core *core);
void doctor_check_backups(struct core *core, struct doctor *doctor);
void doctor_check_copies(struct core *core, struct doctor *doctor);
void doctor_check_zones(struct core *core);
void doctor_check_shards(struct core *core, struct doctor *doctor);
void doctor_check_transactions(struct core *core, struct doctor *doctor);
void doctor_watch_leader(struct core *core); /* call on every tick */

#endif
