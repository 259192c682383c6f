/* local_replies.h - the replies of local commands that wait behind pending requests (pending.h).
 *
 * A local command such as MULTI or PING may run while earlier requests are still on their way
 * (node/server/run_ahead.h). Its reply is attached to the last of those, and follows that request's reply. A PUBLISH is
 * attached unexecuted, so that a subscriber never gets a message before the writes ahead of it have run. */
#ifndef KV_SESSION_LOCAL_REPLIES_H
#define KV_SESSION_LOCAL_REPLIES_H

#include "node/session/session_route.h"

/* When requests are put back into the input, the first stands for the reply in its argument. The second follows them
 * if a later MULTI was open, and opens it again. */
#define LOCAL_REPLIES_PLACEHOLDER "\r\nREPLY"
#define LOCAL_REPLIES_RESUME "\r\nRESUME"

/* The queue to which the local replies of @session are attached. */
static inline struct pending_queue *local_replies_queue(struct session *session)
{
    return session_is_routing(session) ? &session->route->queue : &session->forward.queue;
}

/* Moves the output from position @begin on, which is not released and may be empty, behind the last request. */
void local_replies_hold(struct session *session, uint64_t begin);
/* Attaches a PUBLISH, which is a RESP array. In its turn, @publish executes it and writes the reply. */
void local_replies_hold_publish(struct session *session, struct slice request,
                                void (*publish)(struct core *core, struct session *session,
                                                struct slice request));

/* One of these must be called before @first is popped from its queue. They send its local replies after its own, append
 * the requests that stand for them to @input, or discard them. */
void local_replies_release(struct core *core, struct session *session,
                           struct pending_request *first);
void local_replies_return(struct session *session, struct pending_request *first,
                          struct buf *input);
void local_replies_drop(struct session *session, struct pending_request *first);

/* Verifies that each local reply belongs to a pending request. */
void local_replies_check(const struct session *session);

#endif
