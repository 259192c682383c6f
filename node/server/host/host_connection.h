/* host_connection.h - an incoming client or peer connection, from accept to close.
 *
 * Input is read into one shared buffer and passed to the core at once, so an idle connection needs no buffer. Core
 * functions that end a connection are never called from inside a core call: a failure during a send is reported in
 * host_net_turn().
 *
 * Small reads and writes of clients go through host_batch.h. A write queued there counts as sent, so any
 * other operation on that connection runs the batch first.
 *
 * Closing is graceful, so that the last reply (usually an error) arrives even if the client has sent unread data.
 * The node sends all accepted output and a FIN, then discards input until the client closes. This lingering ends
 * after HOST_LINGER_MS. A client that has sent its own FIN gets up to HOST_LINGER_COUNT_MAX extensions of that time,
 * until the kernel has all its replies. A client that is closed because of its buffers is reset instead. */
#ifndef KV_SERVER_HOST_HOST_CONNECTION_H
#define KV_SERVER_HOST_HOST_CONNECTION_H

#include "node/server/host/host_io_threads.h"
#include "node/server/host/host_loan.h"
#include "node/server/host/host_net.h"
#include "raft/preamble.h"

struct host_connection {
    struct host_socket socket; /* must be the first field */
    struct host_net *net;
    enum host_port port_kind;
    /* State in host_tls_accept.h; the core does not know the connection while it waits there. */
    struct host_tls_pending caller;
    void *session;  /* the core's struct session or struct link; NULL: the core has released it */
    bool is_paused; /* the core accepts no input for now */
    bool is_lingering;    /* this node has sent its FIN */
    bool is_eof;          /* the client has sent its FIN */
    uint8_t linger_count; /* extensions of the linger time so far */
    uint64_t linger_ms;   /* deadline for closing */
    struct list all;      /* in net->open, later in net->closing, which is ordered by linger_ms */
    struct list broken;   /* in net->broken */
    uint64_t read_turn;   /* event loop iteration of the last read */
    /* Used when an I/O thread serves the client; the field socket is then closed and meaningless. */
    struct host_remote remote;
    bool is_batched;       /* the connection is in net->batch */
    bool skips_batch;      /* the last read was too large for a batch */
    uint8_t read_count;    /* wraps around */
    bool expects_preamble; /* a peer connection whose shard is not known yet */
    struct preamble preamble;
    /* During a handoff (node/sharding/router/handoff.h), two threads each have a descriptor of the socket. */
    bool is_lent, is_borrowed;
    struct host_loan *loan; /* owns the TLS state meanwhile; NULL: plaintext */
    /* These remain available while another thread has the TLS state. */
    bool is_tls;
    STACK_OF(X509) * chain; /* a client's verified certificate chain; NULL: none presented */
    bool is_helper;         /* see host_connection_adopt_helper() */
    bool is_dropped;
    bool is_held;      /* see host_connection_hold() */
    bool is_discarded; /* closing resets the connection */
    struct host_buffers_entry buffers;
    uint8_t ref_count; /* references: the libuv handle and an I/O thread */
};

/* Sets the callbacks of @net for clients and links. */
void host_connection_bind(struct net *net);
/* Accepts a pending connection on the listener of type @kind for @port_kind. @tls_accept is NULL without TLS. */
void host_connection_accept(struct host_net *net, enum host_port port_kind,
                            enum config_listener kind, struct host_tls_accept *tls_accept);
/* Implements host_net_adopt_link(). */
void host_connection_adopt(struct host_net *net, int file, struct slice input,
                           struct host_tls_accept *tls_accept);
/* Takes @file, a socket of the helper process (host_helper.h), which needs no authentication. */
void host_connection_adopt_helper(struct host_net *net, int file);
/* Takes @file and a reference to @loan, and passes the socket to core_client_adopt(). */
void host_connection_borrow(struct host_net *net, int file, struct host_loan *loan, uint64_t ticket,
                            struct slice input);
/* Both functions run and empty net->batch. The read passes the input to the core; the write never calls the core. */
void host_connection_read_batch(struct host_net *net);
void host_connection_write_batch(struct host_net *net);
/* The descriptor of the socket, which may belong to an I/O thread. */
int host_connection_file(const struct host_connection *connection);
/* Keeps the socket open until the process exits, even after the connection is closed. */
void host_connection_hold(struct host_connection *connection);
/* The expel callback of struct host_tls_accept_setup. */
void host_connection_evict(struct host_socket *socket, bool is_plain);
/* Both functions close the connection at once. The first also notifies the core, unless the core already knows. */
void host_connection_abort(struct host_connection *connection);
void host_connection_drop(struct host_connection *connection);
/* Notifies the core that the connection is gone, and closes it gracefully. */
void host_connection_fail(struct host_connection *connection);

/* Closes the libuv handle and passes the TLS state to the caller. The caller holds a reference to the connection
 * until host_connection_release(). */
void host_connection_detach(struct host_connection *connection);
void host_connection_release(struct host_connection *connection);
/* Reverses host_connection_detach(). Takes @file, @tls and the caller's reference. */
void host_connection_attach(struct host_connection *connection, int file, struct host_tls *tls);

#endif
