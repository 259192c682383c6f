/* router_cursor.h - passes FT.CURSOR to the core that has the cursor (node/search/search_cursor.h).
 *
 * Each command has an upstream session of its own, and is never sent again: a second read would skip rows. */
#ifndef KV_SHARDING_ROUTER_ROUTER_CURSOR_H
#define KV_SHARDING_ROUTER_ROUTER_CURSOR_H

#include "node/sharding/router/router.h"

struct router;

/* Returns ROUTER_DIRECT unless the id names another core. */
enum router_result router_cursor_dispatch(struct router *router, struct session *session,
                                          const struct call *call);
/* Abandons the command of @session, if there is one. */
void router_cursor_end(struct session *session);

#endif
