/* host_tls_accept.h - holds new connections to a TLS listener until the handshake completes, or the first byte shows
 * that they are plaintext.
 *
 * Clients, peers and HTTP each have their own instance, so that one kind cannot starve the others.
 *
 * Time limits. A connection has `handshake-timeout`. Handshakes get HOST_TLS_ACCEPT_TURN_NS per event loop
 * iteration, plus the step in progress. The rest are not read until the next iteration, so a burst of handshakes
 * delays no heartbeat.
 *
 * Overload. If clients reconnect faster than that, the oldest connection is always about to time out. So handshakes
 * that have begun, and connections that were just accepted, have a second such budget.
 *
 * Count limit. At the limit, the oldest connection of the address with the most connections is evicted. A connection
 * pool that opens many connections at once should lose none, so with defers_accept an instance first leaves new
 * connections in the kernel's backlog. It does so for at most HOST_TLS_ACCEPT_HOLD_MS per HOST_TLS_ACCEPT_PERIOD_MS;
 * otherwise one address could keep all others waiting. */
#ifndef KV_SERVER_HOST_HOST_TLS_ACCEPT_H
#define KV_SERVER_HOST_HOST_TLS_ACCEPT_H

#include "node/server/core.h"
#include "node/server/host/host_listen.h"
#include "node/server/host/host_socket.h"
#include "storage/base/list.h"

#define HOST_TLS_ACCEPT_TURN_NS 1000000u
#define HOST_TLS_ACCEPT_READ_SIZE (4u * KIB) /* bytes per read of a connection */
#define HOST_TLS_ACCEPT_FRESH_MS 50u /* before the previous iteration, which may have been long */
#define HOST_TLS_ACCEPT_HOLD_MS 2000u
#define HOST_TLS_ACCEPT_PERIOD_MS 30000u
#define HOST_TLS_ACCEPT_ORIGINS 1024u

enum host_tls_accept_verdict {
    HOST_TLS_ACCEPT_WAIT,
    HOST_TLS_ACCEPT_ENTER, /* admit the connection, with TLS if its socket has TLS state */
    /* Reply in the connection's own protocol that TLS is required, then close. */
    HOST_TLS_ACCEPT_PLAIN,
    HOST_TLS_ACCEPT_REFUSED, /* close the connection */
};

/* A pending connection; embedded in its owner's connection struct. */
struct host_tls_pending {
    struct host_tls_accept *tls_accept; /* NULL: not pending */
    struct host_socket *socket;
    struct list all;
    uint64_t since_ms;
    uint32_t origin; /* hash of the address or IPv6 network */
    enum config_listener listener;
};

struct host_tls_accept_setup {
    const struct config *config;
    const struct host_trust *trust;
    struct core_tls *stats;
    enum config_certify certify;
    uint32_t count_max;
    bool defers_accept;
    /* Called when a connection's wait ends. The owner closes it unless @is_plain, which marks a silent connection on
     * a listener that also accepts plaintext. */
    void (*expel)(struct host_socket *socket, bool is_plain);
};

struct host_tls_accept {
    struct host_tls_accept_setup setup; /* set by the owner before the first connection */
    struct list pending;                /* oldest first */
    uint32_t count;
    uint16_t origins[HOST_TLS_ACCEPT_ORIGINS]; /* pending connections per origin */
    uv_timer_t timer;
    uint64_t spent_ns;    /* handshake time in this event loop iteration */
    uint64_t queued_ns;   /* the part of it that went to older connections' first steps */
    bool is_holding;      /* no connection is accepted in this iteration */
    bool is_stalled;      /* holding although handshake time is left */
    uint64_t turn_ms;     /* start of this iteration */
    uint64_t previous_ms; /* start of the previous one */
    uint64_t held_ms;     /* time stalled in this period */
    uint64_t period_ms;   /* start of this period */
    uint64_t logged_ms; /* time at which logged_count, the number of logged rejections, was reset */
    uint32_t logged_count;
};

void host_tls_accept_init(struct host_tls_accept *tls_accept, uv_loop_t *loop);
/* False if host_tls_accept_turn() can be skipped. */
static inline bool host_tls_accept_is_due(const struct host_tls_accept *tls_accept)
{
    return tls_accept->count > 0 || tls_accept->spent_ns > 0 || tls_accept->is_holding;
}
/* Call after each event loop iteration. Then call host_tls_accept_listen() instead of host_listener_turn(); its
 * @tls_accept is NULL without TLS. */
void host_tls_accept_turn(struct host_tls_accept *tls_accept);
void host_tls_accept_listen(const struct host_tls_accept *tls_accept,
                            struct host_listener *listener);

/* Adds @caller, whose socket and listener must be set. May evict another pending connection. */
void host_tls_accept_add(struct host_tls_accept *tls_accept, struct host_tls_pending *caller);
/* Returns how many bytes may be read from @caller now. */
unsigned host_tls_accept_read_size(const struct host_tls_pending *caller);
/* Consumes *@bytes, which must not be empty. With HOST_TLS_ACCEPT_ENTER, *@bytes becomes the first plaintext, as
 * from host_socket_receive(). With any verdict except HOST_TLS_ACCEPT_WAIT, @caller is no longer pending, and a
 * rejection has been logged. */
enum host_tls_accept_verdict host_tls_accept_read(struct host_tls_pending *caller,
                                                  struct slice *bytes);
void host_tls_accept_remove(struct host_tls_pending *caller); /* does nothing if not pending */
void host_tls_accept_close(struct host_tls_accept *tls_accept);

#endif
