/* client_eviction.h - disconnects the clients with the largest buffers at memory-limit, as Redis does
 * at maxmemory-clients. This is the last resort: backpressure and the limits of each buffer act first. */
#ifndef KV_SERVER_CLIENT_EVICTION_H
#define KV_SERVER_CLIENT_EVICTION_H

#include "storage/base/list.h"

struct core;
struct session;

/* Call at the end of an event loop iteration if mem_used() exceeds config.heap_size_max. */
void client_eviction_run(struct core *core, struct list *sessions, struct list *proxies);

/* Closes a client because of its buffers, and discards what the kernel holds for it. */
void client_eviction_close(struct core *core, struct session *session);

#endif
