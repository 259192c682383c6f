/* host_net.h - struct net on libuv: the listeners, and what all connections share. One that came in is
 * host_connection.h, those to peers are host_peer.h. */
#ifndef KV_SERVER_HOST_HOST_NET_H
#define KV_SERVER_HOST_HOST_NET_H

#include <uv.h>

#include "node/config/config.h"
#include "node/runtime/net.h"
#include "node/server/core.h"
#include "node/server/host/host_batch.h"
#include "node/server/host/host_buffers.h"
#include "node/server/host/host_certs.h"
#include "node/server/host/host_hash.h"
#include "node/server/host/host_listen.h"
#include "node/server/host/host_mailbox.h"
#include "node/server/host/host_peer.h"
#include "node/server/host/host_socket.h"
#include "node/server/host/host_tls_accept.h"
#include "node/server/host/host_unix.h"
#include "storage/base/list.h"

#define HOST_READ_SIZE (256u * KIB)       /* the shared buffer; peers use all of it */
#define HOST_READ_CLIENT_SIZE (64u * KIB) /* clients this much, so that one cannot fill a turn */
#define HOST_COPY_CLIENT_SIZE (64u * KIB) /* of what a client's socket did not take */
#define HOST_COPY_PEER_SIZE (128u * KIB)
#define HOST_LINGER_MS 1000u
#define HOST_LINGER_COUNT_MAX 30u
/* Of all clients, and of all peers, in one turn: a connection that comes after that is read once, and little of it, so
 * that each gets on. */
#define HOST_TURN_SIZE (1u * MIB)
#define HOST_READ_LATE_SIZE (4u * KIB)
/* At a time. Some clients open a thousand connections before they finish the first handshake. */
#define HOST_HANDSHAKES_CLIENT_MAX 1536u
#define HOST_HANDSHAKES_PEER_MAX 64u

enum host_port {
    HOST_PORT_CLIENT,
    HOST_PORT_CLUSTER,
    HOST_PORT_LINK,
    HOST_PORT_TLS_CLIENT,
    HOST_PORT_TLS_CLUSTER,
    HOST_PORT_UNIX, /* Follows the TCP ports. */
    HOST_PORT_COUNT
};

struct host_net {
    struct net net; /* what the core is given */
    uv_loop_t *loop;
    uint8_t shard;                  /* Only shard 0 has listeners. */
    struct host_mailbox *mailboxes; /* Indexed by shard. */
    struct host_hash hash;
    struct config *config;
    struct core *core; /* NULL until host_net_start */
    struct host_listener listeners[HOST_PORT_COUNT];
    struct host_unix unix_socket;
    struct list open;
    struct list closing;
    struct list broken;
    struct host_buffers buffers;
    uint32_t borrowed_count; /* client sockets that core 0 has lent */
    bool wants_batch;        /* the first of those opens the batch */
    uint32_t closing_count;
    uint32_t closing_max; /* beyond it connections are closed at once */
    uv_timer_t linger_timer;
    uint8_t *read_buffer;
    uint64_t turn;              /* counts them */
    uint64_t read_clients_left; /* HOST_TURN_SIZE, what of it is left in this turn */
    uint64_t read_peers_left;
    /* Clients, but for the first of a turn: between turns it has reads, during one writes. */
    struct host_batch batch;
    uint64_t batch_size; /* of the bytes to be written, which are in read_buffer */
    bool is_turning, is_first_done;
    struct host_peers peers;
    struct host_io_threads *io_threads; /* NULL: there are no workers */
    const struct host_certs *certs;
    struct host_tls_accept tls_accepts[CORE_SIDE_COUNT];
    uint64_t rules; /* by which the open connections were judged last */
};

void host_net_init(struct host_net *net, uv_loop_t *loop, uint64_t seed);
/* Opens the listeners of @config that are not open yet and writes chosen ports into it. Errors as
 * host_listener_open; with ERR_AGAIN the others are open. */
enum err host_net_listen(struct host_net *net, struct config *config, char *message);
/* Those that other machines reach: a bit for each enum config_listener. */
uint32_t host_net_public(const struct host_net *net);
/* From here on connections reach @core. Keeps it and @certs. @closing_max: handles that closing connections may hold,
 * and those in host_tls_accept.h. */
void host_net_start(struct host_net *net, struct core *core, const struct host_certs *certs,
                    uint32_t closing_max);
/* Takes the peer connection @file, which the main thread has accepted and read @input from. */
void host_net_adopt_link(struct host_net *net, int file, struct slice input);
/* When the loop has looked at its sockets: reads those that wait for a batch. */
void host_net_read(struct host_net *net);
/* Before each core_turn(). */
void host_net_begin_turn(struct host_net *net);
/* After each core_turn(). True: something was reported to the core, which wants another turn. */
bool host_net_turn(struct host_net *net);
/* Stops accepting clients: the kernel refuses new connections. */
void host_net_refuse(struct host_net *net);
/* Whether everything accepted from the core was handed to the sockets. */
bool host_net_flushed(const struct host_net *net);
/* Closes every handle without telling the core; the loop has to run until they are gone, then free. */
void host_net_close(struct host_net *net);
void host_net_free(struct host_net *net);

#endif
