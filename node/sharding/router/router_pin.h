/* router_pin.h - KV.ROUTE, which pins a client to one replica of a shard.
 *
 * A pin only replaces the routing table. Core 0 still parses and authorizes every command, and executes those that
 * concern the connection, its user, the node or the scripts of all shards. The others go through the router's queue to
 * the replica. */
#ifndef KV_SHARDING_ROUTER_ROUTER_PIN_H
#define KV_SHARDING_ROUTER_ROUTER_PIN_H

#include "node/sharding/router/target.h"

struct core;
struct router_client;

/* Pins a new session to the replica of @shard that clients use. Returns false if there is none. */
bool router_pin_set(struct core *core, struct session *session, uint8_t shard);
bool router_pin_is_set(const struct session *session);
/* Returns the error for a command of a pinned client that would act on the wrong shards, or NULL. */
const char *router_pin_refusal(const struct router_client *client, const struct call *call);
/* True if the replica executes the command, and false if core 0 does. */
bool router_pin_takes(const struct call *call);
/* Like router_queue_add(). */
bool router_pin_send(struct router_client *client, const struct call *call, struct target target);
/* Call for EXEC. Core 0 executes the local commands of a transaction first, but diagnostics must report on the replica.
 * This sends them there, one at a time, and returns false until the transaction has all their replies. */
bool router_pin_collect_diagnostics(struct router_client *client);
void router_pin_receive_diagnostic(struct router_client *client, struct slice reply);
/* Ends the first request, which the replica has returned because it belongs to the shard @hint. */
void router_pin_reject(struct router_client *client, uint8_t hint);
/* Disconnects the client, whose replica has stopped or is unreachable. */
void router_pin_lose(struct router_client *client);
/* Detects that loss while no request is pending. */
void router_pin_watch(struct router_client *client);

/* These return the pin if there is one, and otherwise the entry of the routing table. */
uint8_t router_pin_shard(const struct router_client *client, uint8_t database, uint16_t slot);
uint64_t router_pin_replica(const struct router_client *client, uint64_t shard);

#endif
