/* sessions.h - the clients of this node, and those among them that have something to do. */
#ifndef KV_SESSION_SESSIONS_H
#define KV_SESSION_SESSIONS_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/base/limits.h"

#define SESSIONS_CROWDED_SIZE (16u * KIB)

struct core;
struct session;

/* NULL: it has gone. */
struct session *sessions_find(struct core *core, uint64_t id);
/* It has input to look at. */
void sessions_mark_ready(struct core *core, struct session *session);
/* It has replies that may leave. */
void sessions_mark_dirty(struct core *core, struct session *session);
/* It has replies that may not leave yet, if it does. */
void sessions_mark_waiting(struct core *core, struct session *session);
/* The commands of the others take so much memory that @session gets no further ahead than SESSIONS_CROWDED_SIZE, in
 * what is read and in what is forwarded. */
bool sessions_crowd(const struct core *core, const struct session *session);
/* How many there may be. */
uint64_t sessions_max(const struct core *core);

#endif
