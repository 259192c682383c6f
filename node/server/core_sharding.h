/* core_sharding.h - the parts of an event loop iteration that run only in a cluster with several shards. */
#ifndef KV_SERVER_CORE_SHARDING_H
#define KV_SERVER_CORE_SHARDING_H

struct core;

/* Before commands: delivers messages from the bus, and runs the sharding modules. */
void core_sharding_turn(struct core *core);
/* Replaces that while the core has no store: relays messages for other cores, and rejects its own. */
void core_sharding_relay(struct core *core);
/* Sends the output of channels and the bus. */
void core_sharding_flush(struct core *core);
/* Call after the sessions are closed. */
void core_sharding_close(struct core *core);
/* The core has failed alone: tells the other ends of its channels. */
void core_sharding_abort(struct core *core);
/* The part of core_check() for slot ownership, migration and the router. The core must have a store. */
void core_sharding_check(const struct core *core);

#endif
