/* router_export.h - loads the next batch of an export (node/search/search_export.h) from the shards that own its keys.
 *
 * It runs in the core that has the cursor, which need not have a router: the database may have moved or been split
 * since the cursor was opened. Each request has an upstream session of its own, as the client's user. Nothing is
 * consumed until the client gets its reply, so a request can be sent again. */
#ifndef KV_SHARDING_ROUTER_ROUTER_EXPORT_H
#define KV_SHARDING_ROUTER_ROUTER_EXPORT_H

#include "storage/base/bytes.h"

struct eval;

/* Replies to the local command FT.CURSOR READ after search_cursor_read() has declined, or defers it. */
void router_export_read(struct eval *eval, uint64_t id);

#endif
