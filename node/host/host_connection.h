/* host_connection.h - a client or a peer that came in, from its accept to its close.
 *
 * What arrives is read into one shared buffer and given to the core at once, so an idle connection costs no
 * buffer. Core functions that end a connection are never called from within a call of the core: what
 * breaks while the core sends is reported in host_net_turn().
 *
 * Small reads and writes of plain clients go through host_batch.h. A write that waits there counts as sent: whatever
 * else concerns its connection runs the batch first.
 *
 * Closing is gentle, so that the last reply (an error, usually) arrives even when the client has sent more
 * than we read: everything accepted is sent, then the end, then what still comes is thrown away until the
 * client closes too. All of that ends after HOST_LINGER_MS. A client that has sent its end gets that time up to
 * HOST_LINGER_COUNT_MAX times more, until the system has all its replies. */
#ifndef KV_HOST_HOST_CONNECTION_H
#define KV_HOST_HOST_CONNECTION_H

#include "node/host/host_io_threads.h"
#include "node/host/host_net.h"

struct host_connection {
    struct host_socket socket; /* first */
    struct host_net *net;
    enum host_face face;
    struct host_caller caller; /* While it waits at a door the core does not know of it. */
    void *session;  /* struct session or struct link of the core; NULL: the core is done with it */
    bool is_paused; /* the core wants no more bytes for now */
    bool is_lingering;    /* we have sent the end */
    bool is_eof;          /* the client has sent its end */
    uint8_t linger_count; /* times that it got more time */
    uint64_t linger_ms;   /* when it is closed */
    struct list all;      /* of net->open, then of net->closing, which is ordered by linger_ms */
    struct list broken;   /* of net->broken */
    uint64_t read_turn;   /* in which it was read last */
    struct host_remote remote; /* With a worker, socket is closed and says nothing. */
    bool is_batched;           /* It is in net->batch. */
    bool is_bulky;             /* Its last read was too much for a batch. */
    uint8_t read_count;        /* goes round */
    bool is_dropped;
    uint8_t holder_count; /* its handle, and a worker */
};

/* Sets the functions of @net for clients and links. */
void host_connection_bind(struct net *net);
/* Takes who waits at the listener of @face, which is of this @kind. @tls_accept: NULL without TLS. */
void host_connection_accept(struct host_net *net, enum host_face face, enum config_listener kind,
                            struct host_tls_accept *tls_accept);
/* Both run net->batch and empty it: the first gives the core what was read, the second calls no function of it. */
void host_connection_read_batch(struct host_net *net);
void host_connection_write_batch(struct host_net *net);
/* As struct host_tls_accept_setup says. */
void host_connection_expel(struct host_socket *socket, bool is_plain);
/* Both close it at once. The first tells the core, unless that knows. */
void host_connection_lose(struct host_connection *connection);
void host_connection_drop(struct host_connection *connection);
/* Tells the core that it is gone, and closes it gently. */
void host_connection_fail(struct host_connection *connection);

/* Its handle is closed, and its TLS is the caller's, who holds it from now on until host_connection_release(). */
void host_connection_give_up(struct host_connection *connection);
void host_connection_release(struct host_connection *connection);

#endif
