/* workers.h - recognizes the connections of job queue workers, which wait out a loss of quorum.
 *
 * Workers written for Redis expect an outage to delay a reply or to close the connection. Many of them exit on an
 * error reply, so they never get CLUSTERDOWN or UNCERTAIN for a command that needs the leader. Other clients keep
 * those errors: they fail fast, and a closed connection would make many libraries resend a write silently.
 *
 * A worker's connection is one that has sent a blocking pop or stream read to the standalone port. Heartbeats and
 * acknowledgements use other connections, and so does a worker that reconnects. The node therefore remembers the
 * worker's host and library (CLIENT SETINFO LIB-NAME), and treats all connections with that pair alike.
 *
 * A load balancer sends those connections to other nodes, so each node periodically announces the pairs of its
 * connected workers. The body of FANOUT_WORKERS is a list of their u64 hashes. */
#ifndef KV_REPLICATION_FORWARDING_WORKERS_H
#define KV_REPLICATION_FORWARDING_WORKERS_H

#include "node/session/session.h"

#define WORKERS_SET_COUNT 512u
#define WORKERS_SET_SIZE 8u

/* Hashes of host and library, in a set-associative cache. Each set begins with its most recent one; 0: unused. */
struct workers {
    uint64_t sets[WORKERS_SET_COUNT][WORKERS_SET_SIZE];
    uint64_t version;     /* Number of hashes added so far. */
    uint64_t announce_ms; /* When the next announcement is due. */
};

/* Returns the client's address without the port. */
struct slice workers_host(const struct session *session);
/* Marks @session as a worker's, unless its client handles the errors of a cluster. */
void workers_add(struct workers *workers, struct session *session);
/* Call after a command that may have changed the name or library of @session. */
void workers_note_names(struct workers *workers, struct session *session);
/* True if @session belongs to a worker. */
bool workers_include(const struct workers *workers, struct session *session);
/* Like pending_timeout_ms(), but also after a half-close: for the outcome of a command that may have run. */
uint64_t workers_park_ms(const struct core *core, const struct workers *workers,
                         struct session *session);

void workers_tick(struct core *core, struct workers *workers);
/* Handles another node's announcement. */
void workers_receive(struct workers *workers, struct reader *body);

#endif
