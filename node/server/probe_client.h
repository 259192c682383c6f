/* probe_client.h - core 0 sends a command to each shard's leader, as a client would (node/monitoring/health.h).
 *
 * Each probe is a new session of the system user. Its command passes the parser, the dispatcher, the router, a channel
 * and forwarding, and the leader executes it. It has no keys and writes nothing, so no lock or limit delays it.
 *
 * The session has no socket and is not in sessions.all, so nothing that lists, counts or evicts clients finds it. */
#ifndef KV_SERVER_PROBE_CLIENT_H
#define KV_SERVER_PROBE_CLIENT_H

#include <stdint.h>

struct core;

struct probe_client_usage {
    uint64_t request_size, output_size;
};

/* Call after health_tick(). */
void probe_client_tick(struct core *core);
void probe_client_close(struct core *core);
/* Returns the probes' share of the totals in struct sessions. */
struct probe_client_usage probe_client_usage(const struct core *core);

#endif
