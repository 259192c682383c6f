/* stalls.h - one line in the log for each time that this node was held up for stall-threshold or longer.
 *
 * A stall shows in several ways: while the process is stopped its sync is slow, the majority late and the leader
 * silent. So signs are gathered until all has been calm for a moment. The cause is the first of enum stall_cause whose
 * sign lasted at least half as long as the longest one: those before explain those behind them. */
#ifndef KV_MONITORING_STALLS_H
#define KV_MONITORING_STALLS_H

#include <stdbool.h>
#include <stdint.h>

#include "node/session/traceparent.h"

#define STALLS_CALM_MS 500u
#define STALLS_AGE_MS 10000u /* Trouble that goes on gets a line after so long. */

struct core;

enum stall_cause {
    STALL_PROCESSOR, /* the process got none, or was stopped */
    STALL_COMMAND,
    STALL_WORK, /* a turn of the loop, without one command that explains it */
    STALL_DISK,
    STALL_MAJORITY,
    STALL_NO_LEADER,
    STALL_CAUSES,
};

/* For the doctor: the stalls that have their line, but for a missing leader, which is another node's stall. */
struct stalls_past {
    uint64_t count;         /* of the signs of their causes: one line may stand for many */
    enum stall_cause cause; /* of the last one, */
    char text[320];         /* and what its line says of that */
};

struct stalls {
    uint64_t counts[STALL_CAUSES];
    struct stalls_past past;
    /* The stall that has no line yet. */
    uint64_t signs_ms[STALL_CAUSES]; /* The longest of each; 0: there was none. */
    uint32_t sign_counts[STALL_CAUSES];
    uint64_t first_ms, last_ms; /* When a look found the first, and the last; 0: none yet. */
    bool
        is_open; /* There is a sign: stalls_tick() has to be called, even if nothing else happens. */
    char command[32], client[64], client_name[64], trace[TRACEPARENT_SIZE + 1];
    char late[256]; /* members, by name */
    /* What the leader is seen to wait for: an entry, a read round, or both. */
    uint64_t wait_ms; /* since when; 0: for nothing */
    uint64_t wait_term, wait_index, wait_read;
    uint32_t wait_places; /* A bit for each peer that had not answered at the last look. */
    uint64_t led_ms;      /* When a leader was heard last; 0: never. */
    bool is_leading;
};

struct stalls *stalls_create(void);
void stalls_destroy(struct stalls *stalls);
const char *stalls_name(enum stall_cause cause);

/* Something has just ended that took @ms. */
void stalls_note(struct core *core, enum stall_cause cause, uint64_t ms);
/* The same of a command. */
struct stalls_command {
    const char *name, *client, *client_name, *trace;
};
void stalls_command(struct core *core, uint64_t ms, const struct stalls_command *command);
/* Looks at majority and leader, and writes the line when it is time. */
void stalls_tick(struct core *core);

#endif
