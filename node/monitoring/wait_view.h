/* wait_view.h - who waits for what, for CLIENT LIST, doctor and the overview (docs/reference/waits.md). */
#ifndef KV_MONITORING_WAIT_VIEW_H
#define KV_MONITORING_WAIT_VIEW_H

#include "node/session/wait_state.h"

struct core;
struct json;

/* Returns the wait of the oldest unanswered command of @session. The blocker may be missing. */
struct wait_event wait_view_current(const struct core *core, const struct session *session);
/* The same with the blocker, which takes a search. Its address has no space or control character. */
struct wait_event wait_view_describe(const struct core *core, const struct session *session);

/* Fills @longest with up to @capacity of the clients that the server has delayed for at least @age_ms, longest first.
 * Returns the number of all such clients. */
#define WAIT_VIEW_MAX 20u
uint64_t wait_view_longest(const struct core *core, uint64_t age_ms, const struct session **longest,
                           uint32_t capacity);
/* Adds the fields "waits" and "wait_count" to a map. The list is empty unless the user @sees_clients. */
void wait_view_json(const struct core *core, bool sees_clients, struct json *json);

#endif
