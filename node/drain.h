/* drain.h - how a stopping node closes client connections without losing a request.
 *
 * A request that crosses the FIN on the wire gets no reply, and a client that does not retry reports an error. There is
 * one moment at which a client that waits for its replies has no request in flight: when it is sent the last of them.
 * So after `drain` the listeners are closed, commands are still served (CORE_DISMISSING), and each connection is closed
 * with its next reply, the FIN in the same TCP segment. A pool that checks a connection before use then finds it
 * closed. Connections that stay silent for DRAIN_MS are closed without a reply (CORE_CLOSING). */
#ifndef KV_NODE_DRAIN_H
#define KV_NODE_DRAIN_H

#include <stdbool.h>

#define DRAIN_MS 500u

struct core;

/* Before replies are sent: marks the sessions that are closed with theirs. */
void drain_with_replies(struct core *core);
/* Some client was active within DRAIN_MS, so its next request is worth waiting for. */
bool drain_expects_requests(const struct core *core);
/* No command is served any more: closes the sessions that are owed nothing, before they send one in vain. */
void drain_idle(struct core *core);

#endif
