/* router_handoff.h - the router's side of connection handoff (handoff.h). */
#ifndef KV_SHARDING_ROUTER_ROUTER_HANDOFF_H
#define KV_SHARDING_ROUTER_ROUTER_HANDOFF_H

#include "node/sharding/router/handoff.h"

struct router_client;

enum router_handoff_state {
    HANDOFF_NONE,
    HANDOFF_OFFERED, /* The session keeps its input, in case the shard declines. */
    HANDOFF_ACTIVE,
    HANDOFF_RETURNED, /* The input and output that the shard returns are still arriving. */
};

struct router_handoff {
    enum router_handoff_state state;
    uint64_t run_count; /* Recent commands for the shard. */
    uint64_t run_end;   /* session.command_count after the last of them. */
    uint8_t shard;
    uint8_t backoff;   /* The run must be 2^backoff times as long as the option handoff-after. */
    bool has_paid_off; /* The last handoff to the shard was long, so the next one needs no run. */
    bool was_declined; /* By the host, at the last attempt. */
    struct handoff_report last;
    uint64_t input_size,
        output_size; /* Still to arrive. The input includes the open transaction. */
};

/* Call before MULTI, and before routing a command to @shard. True if it must wait for a handoff, or is part of one. */
bool router_handoff_takes(struct router_client *client, const struct call *call, uint8_t shard);
/* These require a state other than HANDOFF_NONE. */
void router_handoff_serve(struct router_client *client);
void router_handoff_tick(struct router_client *client);

#endif
