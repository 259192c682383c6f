/* router_reads.h - runs the reads at the head of a client's queue on several shards, without locks
 * (docs/internals/validated-reads.md).
 *
 * The requests stay in the queue as unsent, and leave it as their results become valid. So an attempt can end at any
 * point, and the others are then sent again, in this or another way. */
#ifndef KV_SHARDING_ROUTER_ROUTER_READS_H
#define KV_SHARDING_ROUTER_ROUTER_READS_H

#include "node/commands/call.h"
#include "node/sharding/router/target.h"

struct router_client;

/* True for a read of which each shard can execute the part for its own keys. */
static inline bool router_reads_is_divisible(const struct command *command)
{
    return (command->plan == PLAN_MGET || command->plan == PLAN_SUM) &&
           (command->flags & CMD_READ) != 0;
}
/* True if such a @call has keys in several shards, and the cluster supports validation. */
bool router_reads_divides(const struct router *router, const struct call *call,
                          struct target target);

/* Creates client.reads. Returns false if the first request must be sent in another way. */
bool router_reads_begin(struct router_client *client);
/* Returns false if the first request must wait. May end the attempt. */
bool router_reads_advance(struct router_client *client);
void router_reads_end(struct router_client *client);

#endif
