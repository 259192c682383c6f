#include "node/server/host/host_tls_accept.h"

#include "node/server/host/host_log.h"
#include "raft/handshake.h"
#include "storage/base/check.h"

#define TICK_MS 100u
#define LOG_PERIOD_MS 60000u
#define LOG_LINES_MAX 20u /* lines per LOG_PERIOD_MS; further lines are logged at level debug */

static void reject(struct host_tls_pending *caller, const char *why)
{
    struct host_tls_accept *tls_accept = caller->tls_accept;
    const uint64_t now = uv_now(tls_accept->timer.loop);
    char address[HOST_SOCKET_NAME_SIZE];
    if (now - tls_accept->logged_ms >= LOG_PERIOD_MS) {
        tls_accept->logged_ms = now;
        tls_accept->logged_count = 0;
    }
    tls_accept->logged_count++;
    tls_accept->setup.stats->refused_total++;
    host_socket_name(caller->socket, address);
    host_log_printf(
        tls_accept->logged_count <= LOG_LINES_MAX ? 2 : 0, "connection_refused",
        "%s: connection from %s refused: %s%s", config_listener_name(caller->listener), address,
        why,
        tls_accept->logged_count == LOG_LINES_MAX ? " (no more of these for up to a minute)" : "");
    host_tls_accept_remove(caller);
}

static void evict(struct host_tls_pending *caller, const char *why)
{
    const struct host_tls_accept_setup *setup = &caller->tls_accept->setup;
    const bool is_plain = caller->socket->tls == NULL &&
                          config_takes_plain(setup->config, caller->listener);
    if (!is_plain) reject(caller, why);
    host_tls_accept_remove(caller);
    setup->expel(caller->socket, is_plain);
}

static void on_tick(uv_timer_t *timer)
{
    struct host_tls_accept *tls_accept = timer->data;
    if (tls_accept->count == 0) (void)uv_timer_stop(timer);
    LIST_EACH(struct host_tls_pending, caller, &tls_accept->pending, all) {
        if (uv_now(timer->loop) - caller->since_ms < tls_accept->setup.config->handshake_timeout_ms)
            break;
        evict(caller, "no TLS handshake within handshake-timeout");
    }
}

static void evict_one(struct host_tls_accept *tls_accept)
{
    struct host_tls_pending *chosen = LIST_ITEM(tls_accept->pending.next, struct host_tls_pending,
                                                all);
    LIST_EACH(struct host_tls_pending, caller, &tls_accept->pending, all) {
        if (tls_accept->origins[caller->origin] > tls_accept->origins[chosen->origin])
            chosen = caller;
    }
    evict(chosen, "too many TLS handshakes at once, and most from its address");
}

void host_tls_accept_init(struct host_tls_accept *tls_accept, uv_loop_t *loop)
{
    *tls_accept = (struct host_tls_accept){.count = 0};
    list_init(&tls_accept->pending);
    CHECK(uv_timer_init(loop, &tls_accept->timer) == 0);
    tls_accept->timer.data = tls_accept;
}

void host_tls_accept_turn(struct host_tls_accept *tls_accept)
{
    const uint64_t now = uv_now(tls_accept->timer.loop);
    const bool is_busy = tls_accept->spent_ns >= HOST_TLS_ACCEPT_TURN_NS;
    /* Two listeners may each accept a quarter of the limit in one event loop iteration. */
    const bool is_overloaded = tls_accept->setup.defers_accept &&
                               tls_accept->count > tls_accept->setup.count_max / 2;
    if (tls_accept->is_stalled) tls_accept->held_ms += now - tls_accept->turn_ms;
    if (now - tls_accept->period_ms >= HOST_TLS_ACCEPT_PERIOD_MS) {
        tls_accept->period_ms = now;
        tls_accept->held_ms = 0;
    }
    tls_accept->is_holding = is_overloaded &&
                             (is_busy || tls_accept->held_ms < HOST_TLS_ACCEPT_HOLD_MS);
    tls_accept->is_stalled = tls_accept->is_holding && !is_busy;
    tls_accept->previous_ms = tls_accept->turn_ms;
    tls_accept->turn_ms = now;
    tls_accept->spent_ns = tls_accept->queued_ns = 0;
}

void host_tls_accept_listen(const struct host_tls_accept *tls_accept,
                            struct host_listener *listener)
{
    uint32_t room = HOST_ACCEPT_MAX;
    if (tls_accept != NULL) room = tls_accept->is_holding ? 0 : tls_accept->setup.count_max / 4;
    if (room > 0) host_listener_turn(listener);
    if (listener->budget > room) listener->budget = room;
}

void host_tls_accept_add(struct host_tls_accept *tls_accept, struct host_tls_pending *caller)
{
    if (tls_accept->count >= tls_accept->setup.count_max) evict_one(tls_accept);
    if (tls_accept->count++ == 0)
        (void)uv_timer_start(&tls_accept->timer, on_tick, TICK_MS, TICK_MS);
    caller->tls_accept = tls_accept;
    caller->since_ms = uv_now(tls_accept->timer.loop);
    caller->origin = (uint32_t)(host_socket_origin(caller->socket) % HOST_TLS_ACCEPT_ORIGINS);
    tls_accept->origins[caller->origin]++;
    list_append(&tls_accept->pending, &caller->all);
}

static bool is_queued(const struct host_tls_pending *caller)
{
    return caller->socket->tls == NULL &&
           caller->since_ms + HOST_TLS_ACCEPT_FRESH_MS < caller->tls_accept->previous_ms;
}

unsigned host_tls_accept_read_size(const struct host_tls_pending *caller)
{
    const struct host_tls_accept *tls_accept = caller->tls_accept;
    const uint64_t spent_ns = is_queued(caller) ? tls_accept->queued_ns
                                                : tls_accept->spent_ns - tls_accept->queued_ns;
    return spent_ns < HOST_TLS_ACCEPT_TURN_NS ? HOST_TLS_ACCEPT_READ_SIZE : 0;
}

static enum host_tls_accept_verdict check_plaintext(struct host_tls_pending *caller)
{
    if (config_takes_plain(caller->tls_accept->setup.config, caller->listener)) {
        host_tls_accept_remove(caller);
        return HOST_TLS_ACCEPT_ENTER;
    }
    reject(caller, caller->listener == CONFIG_PEER
                       ? "it does not use TLS: set peer-cert-file on that node, or set "
                         "allow-plain-peers here while the cluster moves to TLS"
                       : "it does not use TLS");
    return HOST_TLS_ACCEPT_PLAIN;
}

enum host_tls_accept_verdict host_tls_accept_read(struct host_tls_pending *caller,
                                                  struct slice *bytes)
{
    struct host_tls_accept *tls_accept = caller->tls_accept;
    struct host_socket *socket = caller->socket;
    const bool was_queued = is_queued(caller);
    const uint64_t begin_ns = uv_hrtime();
    if (socket->tls == NULL) {
        if (bytes->data[0] != HANDSHAKE_TLS_BYTE) return check_plaintext(caller);
        /* It could not complete the handshake, whose signature would delay the clients that still wait. */
        if (host_socket_has_hung_up(host_socket_handle(socket))) {
            reject(caller, "it closed the connection before its TLS handshake was answered");
            return HOST_TLS_ACCEPT_REFUSED;
        }
        socket->tls = host_tls_create(tls_accept->setup.trust, tls_accept->setup.certify, false);
    }
    const enum host_tls_state state = host_socket_receive(socket, bytes);
    const uint64_t spent_ns = uv_hrtime() - begin_ns;
    tls_accept->spent_ns += spent_ns;
    if (was_queued) tls_accept->queued_ns += spent_ns;
    if (state == HOST_TLS_HANDSHAKE) return HOST_TLS_ACCEPT_WAIT;
    if (state == HOST_TLS_FAILED) {
        reject(caller, socket->tls->why);
        return HOST_TLS_ACCEPT_REFUSED;
    }
    tls_accept->setup.stats->handshakes_total++;
    host_tls_accept_remove(caller);
    return HOST_TLS_ACCEPT_ENTER;
}

void host_tls_accept_remove(struct host_tls_pending *caller)
{
    struct host_tls_accept *tls_accept = caller->tls_accept;
    if (tls_accept == NULL) return;
    caller->tls_accept = NULL;
    tls_accept->count--;
    tls_accept->origins[caller->origin]--;
    list_remove(&caller->all);
}

void host_tls_accept_close(struct host_tls_accept *tls_accept)
{
    uv_close((uv_handle_t *)&tls_accept->timer, NULL);
}
