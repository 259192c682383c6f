/* host_poll.h - busy polling: a loop whose next event is about to come looks for it in place of sleeping.
 *
 * To sleep and be woken costs more than a small request does, in a virtual machine many times more, and a lone read
 * pays it four times. docs/internals/decisions/0017-busy-polling.md has the reasons. The loop polls only while both
 * hold:
 *
 *   - most of its last waits ended within the window, which is also the longest that it polls
 *   - nobody else needs its processor. Between two looks it yields. Whoever keeps the processor then delays the
 *     event, for which a sleeper would have been woken at once. So a pause follows, which doubles when that recurs. */
#ifndef KV_HOST_HOST_POLL_H
#define KV_HOST_HOST_POLL_H

#include <stdbool.h>
#include <stdint.h>

#include <uv.h>

#define HOST_POLL_WAITS 16u         /* that are remembered; */
#define HOST_POLL_SHORT_MIN 12u     /* so many of them must have been short */
#define HOST_POLL_TAKEN_NS 500000u  /* between two looks: somebody has kept the processor */
#define HOST_POLL_SLICE_NS 1200000u /* for a whole time slice, or a quota has stopped us: */
#define HOST_POLL_TIMES 200u        /* the pause is so many times as long */
#define HOST_POLL_PAUSE_MS_MIN 4u
#define HOST_POLL_PAUSE_MS_MAX 2048u
#define HOST_POLL_AGAIN_MS 20u /* Taken again so soon after a pause: the next is twice as long. */

/* When to poll. It knows of time only what it is told. All zero but for the window to begin with. */
struct host_poll_rule {
    uint64_t window_ns;
    uint32_t shorts; /* a bit for each of the last waits, set if it ended within the window */
    uint64_t pause_ms;
    uint64_t pause_end_ns;
};

bool host_poll_pays(const struct host_poll_rule *rule, uint64_t now_ns);
/* A wait has ended after @ns, whether the loop polled or slept. */
void host_poll_waited(struct host_poll_rule *rule, uint64_t ns);
/* A yield has lasted until @now_ns, for @taken_ns: HOST_POLL_TAKEN_NS or more. */
void host_poll_taken(struct host_poll_rule *rule, uint64_t now_ns, uint64_t taken_ns);

/* All zero but for the window of the rule to begin with. Without a window it never polls. */
struct host_poll {
    struct host_poll_rule rule;
    uint64_t begun_ns;   /* of the wait that is under way; 0: none is */
    uint64_t poll_count; /* since the start, */
    uint64_t polled_ns;  /* and the processor time that they took */
};

/* The last thing before @loop waits. Where that pays, returns when it has an event or the window is over. */
void host_poll_wait(struct host_poll *poll, uv_loop_t *loop);
/* At the beginning of each turn. */
void host_poll_woken(struct host_poll *poll);

#endif
