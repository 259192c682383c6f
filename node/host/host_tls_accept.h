/* host_tls_accept.h - where connections to a listener with TLS wait until their handshake is done, or their first byte
 * shows that they are plain. Clients, nodes and HTTP have a door each, so that none keeps the others out.
 *
 * Time: a caller has HOST_TLS_HANDSHAKE_MS. Handshakes get HOST_TLS_ACCEPT_TURN_NS of a turn, and the step that is
 * under way; the others are not read until the next turn, so a burst of them holds up no heartbeat.
 *
 * Number: when the door is full, the oldest caller of the address that has the most makes room. A pool that opens many
 * connections at once should lose none, so a patient door first leaves newcomers with the kernel: for
 * HOST_TLS_ACCEPT_HOLD_MS in HOST_TLS_ACCEPT_PERIOD_MS, or one address could keep all others waiting. */
#ifndef KV_HOST_HOST_TLS_ACCEPT_H
#define KV_HOST_HOST_TLS_ACCEPT_H

#include "node/core.h"
#include "node/host/host_listen.h"
#include "node/host/host_socket.h"
#include "storage/base/list.h"

#define HOST_TLS_ACCEPT_TURN_NS 1000000u
#define HOST_TLS_ACCEPT_READ_SIZE (4u * KIB) /* of a caller at a time */
#define HOST_TLS_ACCEPT_HOLD_MS 2000u
#define HOST_TLS_ACCEPT_PERIOD_MS 30000u
#define HOST_TLS_ACCEPT_ORIGINS 1024u

enum host_tls_accept_verdict {
    HOST_TLS_ACCEPT_WAIT,
    HOST_TLS_ACCEPT_ENTER,   /* with TLS if its socket has that */
    HOST_TLS_ACCEPT_PLAIN,   /* Tell it in its own protocol that TLS is needed, and close. */
    HOST_TLS_ACCEPT_REFUSED, /* Close. */
};

/* Part of its owner's connection. */
struct host_caller {
    struct host_tls_accept *tls_accept; /* NULL: it does not wait */
    struct host_socket *socket;
    struct list all;
    uint64_t since_ms;
    uint32_t origin; /* its address, or its network of IPv6, hashed */
    enum config_listener listener;
};

struct host_tls_accept_setup {
    const struct config *config;
    const struct host_trust *trust;
    struct core_tls *told;
    enum config_certify certify;
    uint32_t count_max;
    bool is_patient;
    /* Its wait is over: close it, unless @is_plain. That is who has said nothing where plain ones are taken. */
    void (*expel)(struct host_socket *socket, bool is_plain);
};

struct host_tls_accept {
    struct host_tls_accept_setup setup; /* by the owner, before anybody comes */
    struct list callers;                /* oldest first */
    uint32_t count;
    uint16_t origins[HOST_TLS_ACCEPT_ORIGINS]; /* callers of each */
    uv_timer_t timer;
    uint64_t spent_ns;  /* in this turn */
    bool is_holding;    /* Nobody is accepted in this turn, */
    bool is_stalled;    /* though we have time for it. */
    uint64_t turn_ms;   /* when this turn began */
    uint64_t held_ms;   /* stalled in this period, */
    uint64_t period_ms; /* which began then */
    uint64_t said_ms;   /* when the count of logged refusals began anew */
    uint32_t said_count;
};

void host_tls_accept_init(struct host_tls_accept *tls_accept, uv_loop_t *loop);
/* False: host_tls_accept_turn() may be left out. */
static inline bool host_tls_accept_is_due(const struct host_tls_accept *tls_accept)
{
    return tls_accept->count > 0 || tls_accept->spent_ns > 0 || tls_accept->is_holding;
}
/* After each turn. Then host_tls_accept_listen() in place of host_listener_turn(); @tls_accept is NULL without TLS. */
void host_tls_accept_turn(struct host_tls_accept *tls_accept);
void host_tls_accept_listen(const struct host_tls_accept *tls_accept,
                            struct host_listener *listener);

/* @caller has its socket and listener. Another one may be expelled for it. */
void host_tls_accept_come(struct host_tls_accept *tls_accept, struct host_caller *caller);
/* How much of it may be read now. */
unsigned host_tls_accept_read_size(const struct host_caller *caller);
/* Takes *@bytes, which are not empty. With HOST_TLS_ACCEPT_ENTER they become its first plain ones, as
 * host_socket_receive() gives them. With any verdict but HOST_TLS_ACCEPT_WAIT it has left, and a refusal was logged. */
enum host_tls_accept_verdict host_tls_accept_read(struct host_caller *caller, struct slice *bytes);
void host_tls_accept_leave(struct host_caller *caller); /* if it waits */
void host_tls_accept_close(struct host_tls_accept *tls_accept);

#endif
