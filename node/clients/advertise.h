/* advertise.h - which address of a member a client is told depends on where the client stands.
 *
 * Behind a mapped port, as in containers, one address of a member cannot do for everybody. Clients from the networks of
 * the option internal-clients reach members where these reach each other: at the host of the peer address. The port is
 * that of this node's own listener, since members of such a network listen alike. Everybody else is told what a member
 * advertises. */
#ifndef KV_CLIENTS_ADVERTISE_H
#define KV_CLIENTS_ADVERTISE_H

#include <stdbool.h>

#include "node/setup/config.h"
#include "raft/peer.h"

struct core;
struct session;

struct advertise {
    bool is_internal; /* It comes from such a network, */
    bool is_cluster;  /* and wants listeners for Redis Cluster clients. */
    bool is_tls;      /* It speaks TLS. */
};

/* Of a client that has just come from @address, host:port. */
bool advertise_is_internal(const struct core *core, const char *address);
struct advertise advertise_of(const struct session *session, bool is_cluster);
/* False: the member has no such listener, or has not introduced itself yet. */
bool advertise_find(const struct core *core, struct advertise advertise,
                    const struct peer_identity *member, struct config_address *address);
/* The same as host:port for who wants any listener for ordinary clients; empty: there is none. Gives @text, which has
 * ADDRESS_SIZE_MAX + 1 bytes. */
const char *advertise_client_address(const struct core *core, const struct session *session,
                                     const struct peer_identity *member, char *text);

#endif
