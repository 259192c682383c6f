/* routed.h - the protocol between the router and its upstream sessions, and the shard's side of it.
 *
 * Besides its client's commands, the router sends:
 *
 *   "\r\nROUTER" message             u8 enum routed_op, then its fields. Most have no reply.
 *   "\r\nRELAY" order command...     a blocking command that has waited elsewhere (node/replication/forwarding/relay.h)
 *   "\r\nGATHER" slots command...    a command on all keys. Unless it fails, the reply is [owned slots, reply], or
 *                                    an empty array if the shard owns none of `slots` (coverage.h). With empty
 *                                    `slots`, the reply is plain. SCRIPT KILL has this form, so that only the router
 *                                    counts it.
 *   "\r\nGATHER" limit script...     a script without keys, whose commands on all keys cover only a node's share
 *                                    (slot_share_put_limit()). The reply is plain. From WIRE_LEVEL_FINALIZE on, a
 *                                    transaction without keys has this form too.
 *
 * The session replies to WATCH, and returns the marks of XREAD, as a proxy does. Invalidations are RESP3 pushes in both
 * protocols. A session that cannot execute a command returns it, along with all later ones, and closes. It does so
 * with a bulk error, which no script can produce: u8 enum routed_reason, u8 probable owner.
 *
 * A session that has been sent no state is a pipe. It serves an RPC (node/replication/bus/rpc.h), or the unparsed bytes
 * of a client that has sent KV.ROUTE to a node of release 0.3. */
#ifndef KV_SHARDING_ROUTER_ROUTED_H
#define KV_SHARDING_ROUTER_ROUTED_H

#include "node/commands/call.h"

#define ROUTED_MESSAGE_NAME "\r\nROUTER"
#define ROUTED_WRAP_COUNT 2u /* Arguments that precede a wrapped command. */

struct core;
struct session;

enum routed_op {
    ROUTED_STATE, /* See routed_put_state(). */
    ROUTED_FEED, /* u8 database, u64 the id for the next KV.WATCH; optionally u8 1: the router counts the command */
    ROUTED_CACHING,    /* CLIENT CACHING applies to the next command. */
    ROUTED_INVALIDATE, /* Invalidates all keys, because changes were missed until now. */
    ROUTED_SYNC,       /* Replies OK. */
    ROUTED_SLOTS,      /* Replies with a string: u64 ownership version, owned slots (coverage.h). */
    /* Replies OK behind the invalidations for all that is committed. Release 0.4 closes the session. */
    ROUTED_FENCE,
};

enum routed_reason { ROUTED_WRONG_SHARD, ROUTED_STOPPING, ROUTED_CANCELLED };

/* ---- the router ------------------------------------------------------------------------------- */

void routed_put_message(struct slice message, struct buf *out);
/* Appends the ROUTED_STATE message for @client. */
void routed_put_state(const struct session *client, struct buf *out);
/* The same without its tracking, so that the session sends no invalidations. */
void routed_put_login_state(const struct session *client, struct buf *out);
void routed_put_gather(struct slice slots, const struct call *call, struct buf *out);

/* ---- the shard -------------------------------------------------------------------------------- */

bool routed_is_message(const struct session *session, const struct call *call);
/* A malformed message closes the session. */
void routed_receive(struct core *core, struct session *session, struct slice message);
/* Replies that neither the head command of an upstream or proxy session nor any later one is executed. */
void routed_return(struct session *session, enum routed_reason reason);

/* True if the request at the head of the input is a GATHER. */
bool routed_is_gather(const struct session *session);
/* Call before each attempt to execute a script. Copies what a GATHER says about it to head.slots. */
void routed_limit_script(struct session *session);
/* True if @session has addressed this shard itself. */
bool routed_is_pipe(const struct session *session);
/* Returns the error if only the client's own session may execute @call, and not the upstream or proxy session @session.
 * Sets *@closes if the command would have changed the user, because later commands must not run as the previous one. */
const char *routed_refusal(struct core *core, const struct session *session,
                           const struct call *call, bool *closes);

/* Call before each attempt to execute a command in an upstream or proxy session. Notes in core.outcome whether it is
 * one of several copies, so that the statistics count it once. */
void routed_note_copy(struct core *core, const struct session *session, const struct call *call);

enum routed_step { ROUTED_RUNS, ROUTED_PROVES, ROUTED_ANSWERED };
/* Call before each attempt to execute a command on all keys. Sets head.is_wrong_shard if its sender wrongly assumes
 * that this shard has all the keys. */
enum routed_step routed_admit(struct core *core, struct session *session,
                              const struct command *command);
/* After ROUTED_PROVES and the attempt: inserts the owned slots if a reply has begun at output position @begin. */
void routed_prove(struct core *core, struct session *session, uint64_t begin);

#endif
