/* mixed_cause.h - observes the faults, limits and leader changes that could have affected an operation.
 *
 * Faults are taken from the simulated machines and network, not from what the server reports. A cluster that loses its
 * leader without a fault therefore has no excuse. */
#ifndef KV_TESTS_SIM_MIXED_MIXED_CAUSE_H
#define KV_TESTS_SIM_MIXED_MIXED_CAUSE_H

#include <stdbool.h>
#include <stdint.h>

struct mixed;
struct mixed_op;

/* What happened during an operation, or so shortly before that the cluster may not have recovered. */
struct mixed_causes {
    /* A fault has hit the client's node, or the leader or the quorum of a shard that the operation needs, or a link
     * between these. A fault of one follower is no outage. */
    bool has_outage;
    bool has_any_outage;   /* Likewise for any shard. */
    bool is_reset;         /* A fault has reset a client connection of its node. */
    bool has_full_disk;    /* Of a shard that the operation needs. */
    bool has_full_index;   /* max-index-memory was reached. */
    uint32_t full_budgets; /* A bit for each database that has reached its budget. */
    /* The watched keys whose slot has moved since WATCH, and those whose shard has got a new leader. */
    uint64_t moved, failed_over;
    /* Of a Cluster client: why the masters may have no record of its topology. */
    bool is_topology_undelivered, is_topology_forgotten;
};

void mixed_cause_start(struct mixed *mixed);
/* Sets op->causes, for the time from its request until now. */
void mixed_cause_collect(struct mixed *mixed, struct mixed_op *op);
/* Returns true if the link between two nodes has had a fault since @since_ms. */
bool mixed_cause_was_cut(const struct mixed *mixed, uint32_t from, uint32_t to, uint64_t since_ms);
/* Returns for how long in this run some disk was reading a value for a client. */
uint64_t mixed_cause_reading_ms(const struct mixed *mixed);
void mixed_cause_close(struct mixed *mixed);

#endif
