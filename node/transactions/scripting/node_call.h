/* node_call.h - executes a script's calls about the node, such as INFO, in core 0.
 *
 * Only core 0 knows the node's clients, its slow log, the topology and the totals of all shards. In another core, the
 * call is sent there and the script waits. A script that is rolled back for this finds the reply when it runs again.
 * The messages are of the type BUS_NODE_CALL, and never leave the node:
 *
 *   request   u64 session, u64 ticket, u8 protocol, u8 client mode, u8 database, u8 TLS, u8 internal address,
 *             sized login, then each argument, sized
 *   reply     u64 session, u64 ticket, the reply */
#ifndef KV_TRANSACTIONS_SCRIPTING_NODE_CALL_H
#define KV_TRANSACTIONS_SCRIPTING_NODE_CALL_H

#include "node/replication/bus/bus.h"

struct eval;

/* True if this core cannot execute the local command @part itself. */
bool node_call_is_needed(const struct eval *part);
/* Writes the reply to @part, which is the script's call with this @number. Returns false if it has not arrived yet; an
 * iteration follows when it does. Unless the script @may_restart, the reply is then forgotten. */
bool node_call_run(struct eval *part, uint32_t number, bool may_restart);
/* True if the script has restarted several times with other arguments for this call, and may do so forever. */
bool node_call_diverges(const struct eval *part, uint32_t number);

void node_call_receive(struct core *core, const struct bus_message *message);
/* Frees the replies of commands that have ended. Call in each iteration. */
void node_call_turn(struct core *core);
void node_call_close(struct core *core);

#endif
