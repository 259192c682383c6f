/* The loop under the engine: that of the program (libuv's), or none. Then it runs with poll(), inside the call that
 * waits for a result or for the next change. */
#include "client/kv_engine_inner.h"

#include <poll.h>
#include <unistd.h>

#include "client/kv_slots.h"

#define WATCHED_MAX (17u + KV_SLOTS_LEADERS_MAX)

void kv_loop_wake(struct kv_async *async)
{
    async->turn_is_due = true;
    if (async->loop != NULL) kv_uv_wake(async);
}

void kv_loop_timer(struct kv_async *async, int64_t at_ms)
{
    async->timer_ms = at_ms;
    if (async->loop != NULL) kv_uv_timer(async, at_ms);
}

bool kv_loop_watch(struct kv_conn *conn, bool readable, bool writable)
{
    if (conn->async->loop != NULL) return kv_uv_watch(conn, readable, writable);
    conn->events = (short)((readable ? POLLIN : 0) | (writable ? POLLOUT : 0));
    return true;
}

void kv_loop_unwatch(struct kv_conn *conn)
{
    if (conn->async->loop != NULL) kv_uv_unwatch(conn);
    conn->events = 0;
}

bool kv_loop_resolve(struct kv_conn *conn, const char *host, const char *port)
{
    const struct addrinfo hints = {
        .ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV};
    struct addrinfo *found = NULL;
    if (conn->async->loop != NULL) return kv_uv_resolve(conn, host, port);
    const int missed = getaddrinfo(host, port, &hints, &found);
    kv_conn_resolved(conn, found, missed != 0 ? gai_strerror(missed) : NULL);
    return true;
}

void kv_loop_unresolve(struct kv_conn *conn)
{
    if (conn->async->loop != NULL) kv_uv_unresolve(conn);
}

void kv_loop_resolved_free(struct kv_async *async, struct addrinfo *found)
{
    if (async->loop != NULL) {
        kv_uv_resolved_free(found);
    } else {
        freeaddrinfo(found);
    }
}

void kv_loop_close(struct kv_async *async)
{
    async->is_over = true; /* Without a loop its owner frees it. */
    if (async->loop != NULL) kv_uv_close(async);
}

/* Waits for one of the connections, the waker or the time. */
static void wait_once(struct kv_async *async, int64_t until_ms)
{
    struct pollfd slots[WATCHED_MAX];
    struct kv_conn *conns[WATCHED_MAX]; /* NULL: the waker */
    nfds_t count = 0;
    uint64_t wakes = 0;
    const int64_t left = until_ms - kv_now_ms();
    if (async->waker >= 0) {
        slots[count] = (struct pollfd){.fd = async->waker, .events = POLLIN};
        conns[count++] = NULL;
    }
    for (struct kv_conn *conn = async->conns; conn != NULL; conn = conn->next) {
        if (conn->fd < 0 || conn->events == 0 || count == WATCHED_MAX) continue;
        slots[count] = (struct pollfd){.fd = conn->fd, .events = conn->events};
        conns[count++] = conn;
    }
    if (poll(slots, count, left > 1000000 ? 1000000 : left > 0 ? (int)left : 0) <= 0) return;
    /* They are freed in the next turn at the earliest. */
    for (nfds_t i = 0; i < count; i++) {
        const short got = slots[i].revents;
        if (got == 0) continue;
        if (conns[i] == NULL) {
            async->is_woken = read(async->waker, &wakes, sizeof wakes) > 0;
        } else {
            kv_conn_event(conns[i], (got & POLLIN) != 0, (got & POLLOUT) != 0,
                          (got & (POLLERR | POLLHUP | POLLNVAL)) != 0);
        }
    }
}

void kv_loop_run(struct kv_async *async, int64_t until_ms, const bool *stop)
{
    while (!async->is_over && !async->is_woken) {
        const int64_t at = async->timer_ms < until_ms ? async->timer_ms : until_ms;
        if (!async->turn_is_due) wait_once(async, at);
        if (*stop) return;
        async->turn_is_due = false;
        kv_turn(async);
        if (*stop) return;
        if (until_ms != KV_NEVER && !async->turn_is_due && kv_now_ms() >= until_ms) return;
    }
}
