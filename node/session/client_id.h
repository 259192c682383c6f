/* client_id.h - the IDs by which clients name connections.
 *
 * Behind a load balancer, a client uses an ID on another node, or after a restart, where it must not name another
 * connection. A node assigns IDs without a leader and without a disk write. From the highest bit down, an ID has:
 *
 *   45 bits  a sequence number that increases, and is at least 8 times the Unix time in milliseconds
 *    2 bits  of the node's count of starts, in case a restart finds the clock behind that number
 *    6 bits  the node's tag, which differs from those of the other members
 *
 * So it is below 2^53, and exact in JavaScript and Lua. */
#ifndef KV_SESSION_CLIENT_ID_H
#define KV_SESSION_CLIENT_ID_H

#include <stdint.h>

struct core;
struct session;

uint64_t client_id_next(struct core *core);
/* Every SESSION_CLIENT is registered while it is open. */
void client_id_register(struct core *core, struct session *session, uint64_t id);
void client_id_unregister(struct core *core, struct session *session);
/* Returns NULL unless this node has that client. */
struct session *client_id_find(const struct core *core, uint64_t id);

#endif
