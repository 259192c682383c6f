/* host_notice.h - sends a POISON frame (node/replication/forwarding/poison.h) for a core that is inside a request.
 *
 * A core does not write to its peers while it executes a request. A signal handler that interrupts one can therefore
 * lend those sockets to the watchdog's thread, which unlike the handler may call OpenSSL. If the request ends
 * meanwhile, the core waits in host_peers_reclaim(). A peer whose connection is congested gets no frame. */
#ifndef KV_SERVER_HOST_HOST_NOTICE_H
#define KV_SERVER_HOST_HOST_NOTICE_H

#include "node/replication/forwarding/poison.h"
#include "node/server/host/host_net.h"
#include "raft/wire.h"

struct host_notice {
    struct host_peers *peers;
    uint8_t body[POISON_ENTRY_SIZE];
    uint32_t count;
    struct host_socket *sockets[PEERS_MAX];
    struct wire_frame frames[PEERS_MAX];
};

/* Call on the core's thread, within a request. Keeps @notice while host_peers.is_lent. Returns false if nothing will be
 * sent. Async-signal-safe. */
bool host_notice_send(struct host_notice *notice, struct host_net *net,
                      const struct fingerprint *fingerprint, bool is_suspect);

#endif
