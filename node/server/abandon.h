/* abandon.h - sheds the commands of clients that have given up (node/session/departure.h).
 *
 * Queues are served oldest first. Once a wait exceeds the clients' timeout, a node would otherwise work only for
 * clients that are gone, while each of their retries joins the queue.
 *
 * A write is shed only while it waits in a queue, or after it has lost a lock conflict. However its client has left, it
 * otherwise finishes as in Redis: one that takes longer than the client's timeout could never succeed.
 *
 * Only the client's node sheds, and only if it holds the connection's first unexecuted command. It replies with one
 * error and closes the connection, so no later command runs. While that command is at a leader or in a shard, the node
 * sends a cancellation on every tick. The receiver returns the command and all later ones unexecuted, as if it had lost
 * its leadership, or does nothing if the command is running or decided. A late or lost cancellation is thus harmless.
 *
 * Blocking commands have their own rule (node/engine/blocking.h). */
#ifndef KV_SERVER_ABANDON_H
#define KV_SERVER_ABANDON_H

#include "node/session/departure.h"
#include "storage/base/err.h"

#define ABANDON_TEXT                                                                               \
    "ABANDONED the client closed the connection while this command waited: neither it nor a "      \
    "later one was executed; keep the connection open to wait longer"
#define ABANDON_UNCERTAIN_TEXT                                                                     \
    "UNCERTAIN the client closed the connection while this command waited: unanswered writes may " \
    "or may not have happened; keep the connection open to wait longer"

struct core;
struct wire_frame;

void abandon_tick(struct core *core);
/* Call when the socket of @session has broken. True if the session must continue, because a write may be running. */
bool abandon_outlives_reset(struct core *core, struct session *session);
/* Handles a router's cancellation for the upstream @session. */
void abandon_cancel_upstream(struct core *core, struct session *session, enum departure_kind kind);
/* Handles a FORWARD_CANCEL. ERR_CORRUPT: the frame is malformed. */
enum err abandon_receive(struct core *core, const struct wire_frame *frame);

#endif
