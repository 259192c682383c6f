/* mixed_cause.h - observes the faults, limits and leader changes that could have affected an operation.
 *
 * Faults are taken from the simulated machines and network, not from what the server reports. A cluster that loses its
 * leader without a fault therefore has no excuse. */
#ifndef KV_TESTS_SIM_MIXED_MIXED_CAUSE_H
#define KV_TESTS_SIM_MIXED_MIXED_CAUSE_H

#include <stdint.h>

#include "tests/sim/sim_net.h"

struct mixed;
struct mixed_op;

/* What happened during an operation, or so shortly before that the cluster may not have recovered. */
struct mixed_causes {
    /* A fault has hit the client's node, or the leader or the quorum of a shard that the operation needs, or a link
     * between these. A fault of one follower is no outage. */
    bool has_outage;
    bool has_any_outage; /* Likewise for any shard. */
    uint32_t shards;     /* A bit for each that the operation needs; 0: not yet collected. */
    /* By shard: the shards together with which it would have had an outage. */
    uint8_t outages[SIM_SHARDS_MAX];
    bool is_reset;       /* A fault has reset a client connection of its node. */
    bool is_node_faulty; /* A fault has hit that node itself, or delayed all traffic. */
    bool has_slow_reads; /* On any node. */
    bool has_full_disk;  /* Of a shard that the operation needs. */
    /* At the reply, a shard with a full disk had too few healthy replicas for a quorum. */
    bool lacks_quorum_with_space;
    uint64_t paced_ms;     /* When cuts were last paced in such a shard; 0: never. */
    uint64_t cut_ms;       /* When the search or range first waited for a cut; 0: never. */
    bool has_full_index;   /* max-index-memory was reached. */
    uint32_t full_budgets; /* A bit for each database that has reached its budget. */
    /* The watched keys whose slot has moved since WATCH, and those whose shard has got a new leader. */
    uint64_t moved, failed_over;
    /* Those of the latter whose leader has restarted or installed a snapshot, and compacted its log since WATCH. */
    uint64_t forgotten;
};

void mixed_cause_start(struct mixed *mixed);
/* Sets op->causes, for the time from its request until now. */
void mixed_cause_collect(struct mixed *mixed, struct mixed_op *op);
/* Returns a bit for each shard that @op needs. */
uint32_t mixed_cause_shards(const struct mixed *mixed, const struct mixed_op *op);
/* Returns true if @op would have had an outage if it had needed @shards. */
bool mixed_cause_has_outage(const struct mixed_op *op, uint32_t shards);
/* Returns true if the simulator has injected a fault between the two times. */
bool mixed_cause_fault_began(const struct mixed *mixed, uint64_t from_ms, uint64_t to_ms);
/* Returns the keys that @shard owns. */
uint64_t mixed_cause_keys_of(const struct mixed *mixed, uint32_t shard);
/* Returns for how long since @since_ms a disk of one of the @shards was reading a value for a client. */
uint64_t mixed_cause_reading_ms(const struct mixed *mixed, uint32_t shards, uint64_t since_ms);
/* Returns the most that a wall clock has been ahead in this run, plus the most that one has been behind. */
int64_t mixed_cause_clock_error_ms(const struct mixed *mixed);
/* Returns true if the links or disks of this run can make a cut take 100 ms without a fault. */
bool mixed_cause_has_slow_cuts(const struct mixed *mixed);
void mixed_cause_close(struct mixed *mixed);

#endif
