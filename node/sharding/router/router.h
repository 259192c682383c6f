/* router.h - routes the commands of clients to the shards that own their keys. It runs in core 0.
 *
 * A client has one upstream session for each shard that it uses (routed.h). Replies are read from the channels in the
 * order of the requests, so the others wait under flow control. A command that core 0 executes directly waits until all
 * routed ones are answered, and vice versa.
 *
 * With pipeline-order = connection, a command for another shard is held until the earlier ones are answered, and held
 * commands run as one transaction where possible (router_batch.c). With key, and on the Cluster port, commands for
 * different shards run in parallel, unless one of them may use several.
 *
 * All pending commands on one slot are in the same upstream session. This keeps their order: a shard returns a command
 * together with all later ones, and a client uses a new routing table only when it has nothing pending. The loss of an
 * upstream session is handled like the loss of a leader (node/session/pending.h). */
#ifndef KV_SHARDING_ROUTER_ROUTER_H
#define KV_SHARDING_ROUTER_ROUTER_H

#include "node/commands/call.h"
#include "node/engine/blocking.h"
#include "node/session/session_route.h"

/* Runs in every event loop iteration of a sharded cluster, before commands. Returns the next deadline. */
uint64_t router_turn(struct core *core);
/* True if no client waits for a routed command. */
bool router_is_idle(const struct core *core);
/* Ends all connection handoffs (handoff.h). No command that arrives after the next bus_flush() bypasses core 0. */
void router_recall(struct core *core);
void router_close(struct core *core);
/* Verifies the routing table and all clients. Call between event loop iterations. */
void router_check(const struct core *core);

enum router_result {
    ROUTER_DIRECT, /* Core 0 executes the command. Nothing routed is pending. */
    ROUTER_DONE,   /* The command is sent or answered. */
    ROUTER_LATER,
    ROUTER_BEHIND, /* Core 0 would execute the command, but routed ones are pending. */
};

/* Takes the head command of a client, which has passed the ACL check. With head.is_wrong_shard, the result is
 * ROUTER_DIRECT only while this node has no shard map. */
enum router_result router_dispatch(struct core *core, struct session *session,
                                   const struct call *call);
/* Call after a local command, whose reply starts at output position @begin. */
void router_note_local(struct core *core, struct session *session, const struct call *call,
                       uint64_t begin);
/* True if @database is whole in shard 0, as in a cluster without shards. */
bool router_is_home(const struct core *core, uint32_t database);
/* Returns the node whose replica of @shard gets the commands of this node's clients, or 0. */
uint64_t router_node_of(const struct core *core, uint32_t shard);
/* True if the large transaction of @session must be uploaded to another shard. */
bool router_takes_large(struct core *core, const struct session *session);

/* The time that Cluster clients get to poll for a new topology. */
#define ROUTER_GRACE_MS 8000u
/* False if the client might fail on a redirection to @leader, the node that leads @shard. */
bool router_may_redirect(const struct core *core, const struct session *session, uint32_t shard,
                         uint64_t leader);
/* True if a connected client may not have polled since the last change. */
bool router_has_stale_clients(struct core *core);

/* ---- sessions with a route -------------------------------------------------------------------- */

/* Passes replies and push messages on, and resends what is due. Call whenever the session is ready. */
void router_serve(struct session *session);
/* Queues an error reply behind the pending commands. */
void router_refuse(struct session *session, enum session_answer answer);
/* Cancels a pending pop, as blocking_cancel() does. */
bool router_cancel(struct session *session, enum blocking_cancel how);
/* Returns true if the first pending command can be shed (node/server/abandon.h). Otherwise asks its shard to return
 * it if it only waits. */
bool router_withdraw(struct session *session, enum departure_kind kind);
/* Replaces router_serve() while the node is closing: ends all that may wait for long. */
void router_drain(struct session *session);
void router_drop(struct session *session);

#endif
