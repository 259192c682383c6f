/* router_scripts.h - stores the text of an EVAL in all shards, so that EVALSHA works for any key. */
#ifndef KV_SHARDING_ROUTER_ROUTER_SCRIPTS_H
#define KV_SHARDING_ROUTER_ROUTER_SCRIPTS_H

#include "node/sharding/router/target.h"

struct router;
struct router_client;

/* Returns false while the text of an EVAL is being stored in the shards. */
bool router_scripts_share(struct router_client *client, const struct call *call);
/* Returns false while shard 0 is being told that @call flushes a database with search indexes. */
bool router_scripts_announce_flush(struct router *router, struct session *session,
                                   const struct call *call);
void router_scripts_forget(struct router *router);
/* Like router_queue_add(), for a script without keys on the Cluster port while the database is split. Its commands on
 * all keys cover this node's share (node/replication/discovery/slot_share.h). */
bool router_scripts_send_keyless(struct router_client *client, const struct call *call,
                                 struct target target);
void router_scripts_turn(struct router *router);
void router_scripts_close(struct router *router);
/* Part of router_check(). */
void router_scripts_check(const struct router *router);

#endif
