#include "node/server/host/host_poll.h"

#include <poll.h>
#include <sched.h>

#include "node/server/host/host_process.h"

#define MS_NS UINT64_C(1000000)

/* ---- policy --------------------------------------------------------------------------------------------- */

bool host_poll_is_worthwhile(const struct host_poll_rule *rule, uint64_t now_ns)
{
    return now_ns >= rule->pause_end_ns &&
           (uint32_t)__builtin_popcount(rule->shorts) >= HOST_POLL_SHORT_MIN;
}

void host_poll_waited(struct host_poll_rule *rule, uint64_t ns)
{
    rule->shorts = (rule->shorts << 1 | (ns <= rule->window_ns)) & ((1u << HOST_POLL_WAITS) - 1);
}

void host_poll_preempted(struct host_poll_rule *rule, uint64_t now_ns, uint64_t taken_ns)
{
    const bool is_repeat = now_ns < rule->pause_end_ns + HOST_POLL_REPEAT_MS * MS_NS;
    rule->pause_ms = is_repeat ? 2 * rule->pause_ms : 0;
    if (rule->pause_ms < HOST_POLL_PAUSE_MS_MIN) rule->pause_ms = HOST_POLL_PAUSE_MS_MIN;
    const uint64_t share_ms = taken_ns >= HOST_POLL_SLICE_NS
                                  ? taken_ns * HOST_POLL_PAUSE_FACTOR / MS_NS
                                  : 0;
    if (rule->pause_ms < share_ms) rule->pause_ms = share_ms;
    if (rule->pause_ms > HOST_POLL_PAUSE_MS_MAX) rule->pause_ms = HOST_POLL_PAUSE_MS_MAX;
    rule->pause_end_ns = now_ns + rule->pause_ms * MS_NS;
}

/* ---- event loop ----------------------------------------------------------------------------------------- */

/* Not epoll_wait(), which would consume an event that libuv registered to receive only once. */
static bool has_event(const uv_loop_t *loop)
{
    struct pollfd backend = {.fd = uv_backend_fd(loop), .events = POLLIN};
    return poll(&backend, 1, 0) != 0;
}

void host_poll_wait(struct host_poll *poll, uv_loop_t *loop)
{
    poll->begun_ns = 0;
    if (poll->rule.window_ns == 0 || uv_backend_timeout(loop) == 0) return;
    uint64_t now_ns = poll->begun_ns = uv_hrtime();
    if (!host_poll_is_worthwhile(&poll->rule, now_ns) || has_event(loop)) return;
    const uint64_t busy_before_ns = host_process_busy_ns();
    bool is_done = false;
    do {
        const uint64_t before_ns = now_ns;
        (void)sched_yield();
        now_ns = uv_hrtime();
        const uint64_t took_ns = now_ns - before_ns;
        if (took_ns >= HOST_POLL_PREEMPTED_NS) host_poll_preempted(&poll->rule, now_ns, took_ns);
        is_done = took_ns >= HOST_POLL_PREEMPTED_NS ||
                  now_ns - poll->begun_ns >= poll->rule.window_ns;
    } while (!is_done && !has_event(loop));
    poll->polled_ns += host_process_busy_ns() - busy_before_ns;
    poll->poll_count++;
    /* libuv computes its sleep time from its cached clock. */
    if (is_done) uv_update_time(loop);
}

void host_poll_woken(struct host_poll *poll)
{
    if (poll->begun_ns == 0) return;
    host_poll_waited(&poll->rule, uv_hrtime() - poll->begun_ns);
    poll->begun_ns = 0;
}
