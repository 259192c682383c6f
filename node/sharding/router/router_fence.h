/* router_fence.h - holds the reply to a write across shards until this node has queued its invalidations.
 *
 * The coordinator's shard holds the reply only for its own keys (node/pubsub/tracking/tracking.h). The other keys have
 * committed intents by then, and a replica invalidates a key when it applies its write lock. So core 0 holds the reply
 * until the replicas that its clients use have processed their logs up to a read index. If one does not do so in time,
 * all keys are invalidated instead.
 *
 * After a migration, the source's replica may lag, and a pending write may use other shards than expected. So all
 * writes wait for the shards of a migration until those have caught up.
 *
 * While a session has such a write pending, its reply queue gives each new reply the hold REPLY_FENCE. Push messages
 * get none, because each invalidation of all keys would otherwise cause another. */
#ifndef KV_SHARDING_ROUTER_ROUTER_FENCE_H
#define KV_SHARDING_ROUTER_ROUTER_FENCE_H

#include "node/commands/call.h"

struct core;
struct router;
struct session;

/* Call before a client's command is routed, while the node has tracking clients. */
void router_fence_command(struct core *core, struct session *session, const struct call *call);
/* A pending command of @session may write in the @shards as a transaction. */
void router_fence_pending(struct router *router, struct session *session, uint64_t shards);
/* A tracking client is about to use @shard. */
void router_fence_note_cached(struct router *router, uint64_t shard);
/* Slots may have moved among the @shards. */
void router_fence_note_moved(struct router *router, uint64_t shards);
/* Call after tracking_turn(). */
void router_fence_turn(struct core *core);
void router_fence_close(struct router *router);

#endif
