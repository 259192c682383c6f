/* run_ahead.h - decides which local commands may run while earlier requests of their connection are pending on another
 * node or shard. If they waited, the writes behind them could not share a commit with those ahead.
 *
 * Such a command must not depend on the pending requests, nor change how those run if they are sent again. Its reply
 * keeps its place (node/session/local_replies.h). */
#ifndef KV_SERVER_RUN_AHEAD_H
#define KV_SERVER_RUN_AHEAD_H

#include "node/commands/call.h"

struct core;

/* True if another local reply can be attached to the pending requests of @session. */
bool run_ahead_is_possible(struct core *core, struct session *session);
/* True if the valid @call may also be executed now, or queued if a transaction is open. */
bool run_ahead_admits(struct core *core, struct session *session, const struct call *call);
/* Attaches a PUBLISH to the pending requests. False: it must wait for them in the input. */
bool run_ahead_publish(struct core *core, struct session *session, const struct call *call);
/* Forwards a SELECT behind the pending requests. False: likewise. */
bool run_ahead_select(struct core *core, struct session *session, const struct call *call);
/* True, with a reason for the wait, if @call must not be sent to another node or shard yet. It has a script, whose
 * messages could overtake an attached PUBLISH, or one that other nodes do not have. */
bool run_ahead_delays_script(struct core *core, struct session *session, const struct call *call);

#endif
