/* doctor_inner.h - what the sources of the doctor share. Those that look say in each look what they see
 * (doctor_see()); doctor.c makes findings of what lasts. Times are monotonic unless they say otherwise. */
#ifndef KV_MONITORING_DOCTOR_INNER_H
#define KV_MONITORING_DOCTOR_INNER_H

#include "node/monitoring/doctor.h"

#define DOCTOR_VERSION_SIZE 32u
#define DOCTOR_TIMES_MAX 4u
#define DOCTOR_LAG_LOOKS 5u
#define DOCTOR_WINDOW_MS 600000u /* in which what comes again and again is counted */

/* What has been seen, until it is over. */
struct doctor_case {
    enum doctor_kind kind;
    struct finding finding; /* since_ms is monotonic here */
    uint32_t seen_count;    /* looks that saw it, up to its patience */
    uint32_t missed_count;  /* looks in a row that did not, */
    uint32_t milder_count;  /* or saw it milder than it is told */
    bool is_logged;
};

/* When something happened last, the newest first; 0: not so often. */
struct doctor_times {
    uint64_t ms[DOCTOR_TIMES_MAX];
};

/* What a member says of another one. */
struct doctor_heard {
    uint64_t id, ahead_ms;
};

struct doctor_peer {
    uint64_t id;      /* whose all this is; 0: nobody's */
    uint64_t told_ms; /* when its part of the vitals came; 0: never */
    uint64_t wall_ms; /* its clock in that */
    bool is_fresh;    /* That has come since the last tick, and has no time of ours yet. */
    /* The way takes time, so its clock seems less ahead than it is, and never more. 0: it does not seem so. */
    uint64_t ahead_ms;
    char version[DOCTOR_VERSION_SIZE];
    struct doctor_heard heard[PEERS_MAX];
    uint32_t heard_count;
    struct findings findings; /* times by our wall clock */
    bool is_heard;            /* in reach at the last look */
    bool was_heard;           /* at any look */
    bool has_parted;          /* It said that it stops: its return is expected. */
    uint32_t link_count;      /* then */
    uint64_t heard_ms;        /* the last look at which it was */
    uint64_t match;           /* what it had acknowledged at the last look */
    struct doctor_times returns;
};

/* How many commands a session had sent at the last look. */
struct doctor_count {
    uint64_t id, command_count;
};

struct doctor {
    uint64_t looked_ms;      /* 0: never */
    uint64_t passed_ms;      /* between the last two looks */
    uint64_t wall_offset_ms; /* wall clock less monotonic one; it follows jumps, and no jitter */
    struct doctor_case *cases;
    uint32_t case_count;
    struct findings told;                /* to the others */
    struct findings unsettled, all;      /* of all members, with and without consequences */
    struct doctor_peer peers[PEERS_MAX]; /* as in peers */

    /* doctor_self.c */
    uint64_t write_count, write_us; /* of the log, at the last look */
    uint64_t written_ms;            /* the last look that saw a write */
    uint8_t slow_looks;             /* a bit for each of the last looks that saw one */
    uint64_t slow_us;               /* what a write took in the last slow one */
    uint64_t stall_count;
    struct doctor_times stalls;
    uint64_t damage_count; /* found by the store, at the last look */
    uint64_t damaged_ms; /* the last look that saw damage of any kind, or a trace of it; 0: none */

    /* doctor_waits.c */
    uint64_t held_count; /* of stalls, at the last look */
    uint64_t held_looks, script_looks;
    bool has_ended_script; /* A limit has, in one of those. */
    char script[192];      /* the last one, and its client */

    /* doctor_clients.c */
    uint64_t commands_total, forwarded_total, busy_us, request_count,
        request_us;    /* at the last look */
    struct buf counts; /* of struct doctor_count */

    /* doctor_cluster.c */
    uint64_t committed[DOCTOR_LAG_LOOKS]; /* at the last looks, the newest first */
    uint64_t term;                        /* of the last leader, */
    uint64_t led_ms;                      /* and when it was heard last */
    uint64_t followed_ms;                 /* the last tick at which this node did not lead */
    struct doctor_times elections;
};

struct doctor_sight {
    enum doctor_kind kind;
    enum finding_severity severity;
    const char *member; /* NULL: this node; "": the cluster */
    uint64_t age_ms;    /* for how long it is known to be so */
    const char *advice;
};

/* This look sees it. The text says what. */
void doctor_see(struct core *core, struct doctor_sight sight, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* For how long this node has had that finding, at least 1; 0: it has none. What holds ends at a lower bound than it
 * began at. @member as above. */
uint64_t doctor_held_ms(const struct core *core, enum doctor_kind kind, const char *member);
void doctor_note_time(struct doctor_times *times, uint64_t now_ms);
/* For how long it has come again and again: @count times within DOCTOR_WINDOW_MS, or, if it @is_held, once more within
 * half of that. At least 1; 0: it has not. */
uint64_t doctor_repeats_ms(const struct doctor_times *times, uint32_t count, bool is_held,
                           uint64_t now_ms);
/* The peer at @place has sent its part of the vitals lately. */
bool doctor_is_told(const struct core *core, uint32_t place);

void doctor_look_self(struct core *core);
void doctor_look_clients(struct core *core);
void doctor_look_waits(struct core *core);
void doctor_look_members(struct core *core); /* who is in reach; also without a replica */
void doctor_look_cluster(struct core *core);
void doctor_watch_leader(struct core *core); /* in each tick */

#endif
