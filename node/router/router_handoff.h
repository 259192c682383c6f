/* router_handoff.h - the router's side of connection handoff (handoff.h). */
#ifndef KV_ROUTER_ROUTER_HANDOFF_H
#define KV_ROUTER_ROUTER_HANDOFF_H

#include "node/commands/call.h"

struct router_client;

enum router_handoff_state {
    HANDOFF_NONE,
    HANDOFF_OFFERED, /* The session keeps its input, in case the shard declines. */
    HANDOFF_ACTIVE,
    HANDOFF_RETURNED, /* The input and output that the shard returns are still arriving. */
};

struct router_handoff {
    enum router_handoff_state state;
    /* The run of simple commands for one shard, by session.command_count. */
    uint64_t run_begin, run_last;
    uint8_t shard;
    uint8_t backoff; /* The run must be 2^backoff times as long as the option handoff-after. */
    uint64_t input_size, output_size; /* Still to arrive. */
};

/* Call before a command is routed to @shard. True if it must wait for a handoff, or is part of one. */
bool router_handoff_takes(struct router_client *client, const struct call *call, uint8_t shard);
/* These require a state other than HANDOFF_NONE. */
void router_handoff_serve(struct router_client *client);
void router_handoff_tick(struct router_client *client);

#endif
