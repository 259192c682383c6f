/* barrier.h - makes a session wait until its node has applied all acknowledged ACL changes.
 *
 * A follower applies a change later than the leader, but authorizes logins, MONITOR, subscriptions and HTTP requests
 * locally. So the follower holds the leader's reply to a change until it has applied and saved it, and it obtains a
 * read index (node/replication/readindex.h) before a login.
 *
 * If no client command can do the waiting, the node inserts the request BARRIER_NAME into the session's input. This
 * request has no reply of its own. If a client sends it, it is an unknown command. */
#ifndef KV_COMMANDS_BARRIER_H
#define KV_COMMANDS_BARRIER_H

#include "storage/base/bytes.h"

#define BARRIER_NAME "\r\nBARRIER"

struct core;
struct session;

/* Call before the head command authenticates. False: call again in a later event loop iteration. The wait is bounded,
 * and is skipped without a leader, because authentication must work during an outage. */
bool barrier_login(struct core *core, struct session *session);
/* Delays certificate authentication in the same way. Call before the first command of a session whose certificate names
 * a user. */
void barrier_delay_certificate(struct core *core, struct session *session);

/* Appends the barrier that follows an ACL change to @requests. */
void barrier_add(struct session *session, struct buf *requests);
/* The `take` callback of struct pending_request for an ACL change. */
bool barrier_hold_reply(struct core *core, struct session *session, struct slice request,
                        struct slice reply, struct buf *out);
/* Sends the held reply, if there is one. */
void barrier_release(struct session *session);

/* Returns whether @name is a barrier that this node inserted into the input of @session. */
bool barrier_is_next(const struct session *session, struct slice name);
/* Executes the barrier. False: call again in a later event loop iteration. */
bool barrier_run(struct core *core, struct session *session);

#endif
