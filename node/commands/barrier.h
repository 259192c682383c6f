/* barrier.h - a session waits until its node has applied the ACL changes that were acknowledged.
 *
 * A follower applies a change later than the leader, but decides log-ins, MONITOR, subscriptions and HTTP requests by
 * itself. So it holds back the leader's reply to a change until it has applied it, and takes a read index
 * (node/cluster/readindex.h) before a log-in.
 *
 * Where no client command can do the waiting, the request BARRIER_NAME is put into the session's input. It has no reply
 * of its own, and is an unknown command when a client sends it. */
#ifndef KV_COMMANDS_BARRIER_H
#define KV_COMMANDS_BARRIER_H

#include "storage/base/bytes.h"

#define BARRIER_NAME "\r\nBARRIER"

struct core;
struct session;

/* Before the head command logs in. False: call again in a later turn. The wait is bounded, and there is none without a
 * leader: log-ins must work during an outage. */
bool barrier_login(struct core *core, struct session *session);
/* Before the first command of a session whose certificate names a user: delays that log-in in the same way. */
void barrier_delay_certificate(struct core *core, struct session *session);

/* Appends the barrier that follows an ACL change to @requests. */
void barrier_add(struct session *session, struct buf *requests);
/* The `take` of struct session_forward for such a change. */
bool barrier_hold_reply(struct core *core, struct session *session, struct slice request,
                        struct slice reply, struct buf *out);
/* Sends the held reply, if there is one. */
void barrier_release(struct session *session);

/* @name is that of a barrier which this node has put into the input of @session. */
bool barrier_is_next(const struct session *session, struct slice name);
/* Executes it. False: call again in a later turn. */
bool barrier_run(struct core *core, struct session *session);

#endif
