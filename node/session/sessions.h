/* sessions.h - the client sessions of this node, and the lists of sessions with pending work. */
#ifndef KV_SESSION_SESSIONS_H
#define KV_SESSION_SESSIONS_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/base/limits.h"

#define SESSIONS_CROWDED_SIZE (16u * KIB)

struct core;
struct list;
struct session;

/* NULL if the session is gone. */
struct session *sessions_find(struct core *core, uint64_t id);
/* The session has input to process. */
void sessions_mark_ready(struct core *core, struct session *session);
/* The session waits in @list, and costs no time until it is marked as ready again. */
void sessions_park(struct list *list, struct session *session);
/* The session has replies that can be sent. */
void sessions_mark_dirty(struct core *core, struct session *session);
/* Marks the session if it has replies that cannot be sent yet. */
void sessions_mark_waiting(struct core *core, struct session *session);
/* Backpressure: true if other sessions' commands use so much memory that @session may read and forward only
 * SESSIONS_CROWDED_SIZE bytes ahead. */
bool sessions_crowd(const struct core *core, const struct session *session);
/* The maximum number of sessions. */
uint64_t sessions_max(const struct core *core);

#endif
