/* backlog.h - input that is pipelined behind a blocked command.
 *
 * A client's FIN arrives behind all of its data. If backpressure stopped the reads, a client that disconnected would
 * stay blocked and be given an element or a lock. So such a session is read on. What it buffers beyond
 * SESSIONS_CROWDED_SIZE is its backlog, until that input has been executed.
 *
 * Backlogs are not part of core.request_size: they may stay for hours, and must not slow down other clients. They have
 * a budget of their own, max-inflight for all sessions together. Above it the largest are disconnected.
 *
 * On a follower every blocking command looks blocked for one round trip. A bulk pipeline of them must meet backpressure
 * and not the limit, so a wait uses more than a quarter of the budget only after BACKLOG_SHORT_WAIT_MS. */
#ifndef KV_NODE_BACKLOG_H
#define KV_NODE_BACKLOG_H

#include <stdbool.h>

#define BACKLOG_SHORT_WAIT_MS 200u

struct core;
struct session;

/* Updates the backlog of @session. True: it is blocked and must be read, however much input it has. */
bool backlog_update(struct core *core, struct session *session);
/* Disconnects clients while the budget is exceeded. */
void backlog_tick(struct core *core);

#endif
