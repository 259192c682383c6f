/* head.h - the command at the head of a session's input: what it waits for, and what was done for it so far. */
#ifndef KV_SESSION_HEAD_H
#define KV_SESSION_HEAD_H

#include <stdbool.h>
#include <stdint.h>

/* WAIT */
struct head_acks {
    bool is_begun;
    uint64_t batch;    /* Everything that the session wrote before is applied once this is. */
    uint64_t index;    /* What followers must have; 0: not known yet. */
    uint64_t until_ms; /* Answered then at the latest. */
};

/* A read of what this node has applied, see readindex_ready(). */
struct head_read {
    uint64_t ticket;
    uint64_t index;
    uint64_t since_ms;
};

/* PUBLISH */
struct head_publish {
    uint64_t number; /* Of its message, which is being told to many; 0: not. */
    bool is_told;    /* It was, */
    uint64_t count;  /* to so many clients. */
    uint32_t next;   /* Of several messages those before it went out (TXN_PUBLISH). */
};

/* It waits for users to be up to date, or for its turn to try a password. */
struct head_access {
    uint64_t since_ms;
    bool is_asking, is_caught_up; /* access_catch_up() */
    uint8_t paid;                 /* paces at which it counts as a failure */
};

/* A command that runs as a task (task.h). */
struct head_task {
    struct job *job;         /* NULL: none is under way. */
    uint64_t ended_count;    /* It is not begun before so many jobs have ended. */
    uint64_t dropped_count;  /* Nor is any command that met a held key tried again before. */
    bool is_long;            /* It needs a job, and so the leader, */
    bool is_large;           /* and a stage. */
    bool is_unsliced;        /* A script that cannot be a job. */
    bool is_heavy;           /* One of those that waits until the shard has rested. */
    bool is_told;            /* The log has named it. */
    bool pauses_expiry;      /* Its next job does, after a conflict (job.h). */
    uint16_t held_databases; /* A bit for each that its next job holds from the start. */
    uint8_t fetches, restarts;
    uint64_t kill_count; /* Of the jobs, when a script turned out to be long. */
};

/* All zero before it was looked at, and once it is over. */
struct head {
    uint64_t applied_batch;  /* It waits until that is applied (CMD_APPLIED); 0: not. */
    struct fetch *fetch;     /* Values that it needs (fetch.h); NULL: none. */
    struct prepare *prepare; /* Its own values, being packed (prepare.h); NULL: none. */
    bool is_paused;          /* It waits for the end of CLIENT PAUSE. */
    bool is_shown;           /* Monitors have seen it. */
    bool wants_alone;        /* It wants to find the open batch empty. */
    struct lock_wait *lock;  /* It waits for a lock (locks.h); NULL: not. */
    struct blocked *blocked; /* It waits for an element (blocking.h); NULL: not. */
    struct query *query;     /* It is carried out in slices (node/clients/query.h); NULL: not. */
    struct head_acks acks;   /* It waits for followers, */
    struct head_read read;   /* for what it must see of the log, */
    struct head_publish publish; /* or until its message is told. */
    struct head_access access;
    struct head_task task;
};

#endif
