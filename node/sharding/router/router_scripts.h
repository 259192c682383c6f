/* router_scripts.h - stores the text of an EVAL in all shards, so that EVALSHA works for any key. */
#ifndef KV_SHARDING_ROUTER_ROUTER_SCRIPTS_H
#define KV_SHARDING_ROUTER_ROUTER_SCRIPTS_H

#include "node/sharding/router/target.h"

struct router;
struct router_client;

/* A client's head command. */
struct router_scripts_wait {
    uint64_t ticket;           /* The distribution that it waits for; 0: none. */
    uint64_t gathering_number; /* Of the last command that gathered flushes, counted from 1. */
    uint32_t gathering_rounds; /* Those that this command has begun. */
};

/* Returns false while the scripts of @call are being stored in the shards: that of an EVAL, those within KV.ONCE or
 * KV.TXN, or those that an EXEC loads. Shard 0 copies those of a global_is_transaction() itself. */
bool router_scripts_share(struct router *router, struct session *session, const struct call *call);
/* Returns false while shard 0 is told of the flushes that precede an FT.CREATE (node/commands/index_flushes.h). */
bool router_scripts_gather_flushes(struct router *router, struct session *session);
void router_scripts_forget(struct router *router);
/* Returns false while this node cannot tell if the client's topology is current, and schedules another attempt. */
bool router_scripts_knows_share(struct router_client *client);
/* Like router_queue_add(), for a script or transaction without keys for which slot_share_needs_limit() holds.
 * Its commands on all keys cover this node's share (node/replication/discovery/slot_share.h). */
bool router_scripts_send_keyless(struct router_client *client, const struct call *call,
                                 struct target target);
void router_scripts_turn(struct router *router);
void router_scripts_close(struct router *router);
/* Part of router_check(). */
void router_scripts_check(const struct router *router);

#endif
