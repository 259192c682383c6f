/* role.h - the replication role that ROLE, INFO and HELLO report to a connection.
 *
 * On the standalone port every node accepts writes, so every node is a master: many clients do not write to a replica.
 * On the cluster port only the leader is, or the masters of node/replication/bus/topology.h.
 *
 * Valkey GLIDE in standalone mode connects to all its addresses at once, sends INFO to each, and requires exactly one
 * master. A follower must be a replica if the client also has the leader's address, and a master if it does not. Before
 * the first INFO of a GLIDE connection, a follower therefore forwards a probe:
 *
 *   "\r\nPROBE" host    1 if a GLIDE client on that host has just connected to the leader and has sent no command
 *                       after INFO, because it still waits for its other nodes; otherwise 0 */
#ifndef KV_REPLICATION_ROLE_H
#define KV_REPLICATION_ROLE_H

#include "node/session/session.h"

/* Returns the node that a replica names as its master, or 0 if there is none. */
uint64_t role_master(const struct core *core, const struct session *session);
bool role_is_replica(const struct core *core, const struct session *session);
/* Returns the peers that INFO and ROLE list as replicas, with a bit for each place. Applications WAIT for that many, so
 * every node lists as many as the shard with the fewest live followers has. @session may be NULL. */
uint32_t role_replicas(struct core *core, const struct session *session);
/* The log index of such a peer. A follower does not know it, and returns its own. */
uint64_t role_replica_offset(const struct core *core, uint64_t node);

/* True if the INFO at the head of @session must wait for role_probe(). */
bool role_needs_probe(struct core *core, const struct session *session);
/* Sends the probe once the earlier commands of @session are answered. */
void role_probe(struct core *core, struct session *session);
bool role_is_probe(const struct session *session, const struct slice *args, uint32_t count);
/* Replies to a probe about @host. @sessions are the clients of this node, oldest first. False: the client may
 * still connect; call again later. */
bool role_answer_probe(struct core *core, const struct list *sessions, struct session *proxy,
                       struct slice host);

#endif
