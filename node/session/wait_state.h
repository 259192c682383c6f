/* wait_state.h - what a session's oldest unanswered command waits for, and since when.
 *
 * Whoever defers the head command gives a reason (session_defer()). A reply that is held has its release condition. A
 * command that runs in another core has the reason which that core reports. Times are sampled on every tick, so that a
 * command which does not wait pays nothing.
 *
 *   report   0 u8 enum wait_reason   1 u64 age in ms   9 the blocker's address, up to the end */
#ifndef KV_SESSION_WAIT_STATE_H
#define KV_SESSION_WAIT_STATE_H

#include <stdint.h>

#include "node/session/wait_reason.h"
#include "storage/base/bytes.h"

#define WAIT_ADDRESS_SIZE 64u
#define WAIT_REPORT_AFTER_MS 200u /* Shorter waits are too common to be worth a message. */
#define WAIT_REPORT_INTERVAL_MS 1000u

struct session;

struct wait_event {
    enum wait_reason reason;
    uint64_t age_ms;
    char blocker[WAIT_ADDRESS_SIZE]; /* The client ahead of it at a lock; empty if unknown. */
};

/* The last report of the core that has the session's command. */
struct wait_report {
    struct wait_event wait;
    uint64_t received_ms;
    uint64_t progress; /* It is about the command that was the oldest at this progress. */
};

/* Zero-initialized. */
struct wait_state {
    uint64_t progress;          /* Identifies the oldest unanswered command at the last sample. */
    uint64_t held_progress;     /* The value of progress once the reply to that command is held. */
    uint64_t since_ms;          /* The first sample that found that command waiting. */
    uint64_t queued_ms;         /* Its time that counts toward queue-timeout. */
    uint64_t reported_ms;       /* When this core last reported the wait. */
    struct wait_report *report; /* Owned; may be NULL. */
    uint8_t sampled, reported;  /* enum wait_reason */
};

/* The clients of a node that had one reason at the last sample. */
struct wait_total {
    uint64_t count, longest_ms;
    uint64_t sum_ms; /* Over all samples since the start. */
};

/* Call after each dispatch that leaves the head command of @session in its input. */
void wait_state_record(struct session *session, uint64_t now_ms);
/* The age of the wait for @reason, which is the current one of @session. */
uint64_t wait_state_age_ms(const struct session *session, enum wait_reason reason, uint64_t now_ms);
void wait_state_sample(struct session *session, enum wait_reason reason, uint64_t now_ms,
                       uint64_t elapsed_ms);

void wait_state_encode(const struct wait_event *event, struct buf *out);
/* Stores a report for @session, which may be NULL. Returns false if it is malformed. */
bool wait_state_receive(struct session *session, struct slice report, uint64_t now_ms);
/* Returns false unless a recent report describes the oldest unanswered command of @session. */
bool wait_state_reported(const struct session *session, uint64_t now_ms, struct wait_event *event);

#endif
