/* check_log.h - one log, one leader per term: what Raft promises, compared over all nodes and all time.
 *
 * The first node that shows an entry as committed fixes what everybody must have at that index for ever. */
#ifndef KV_TESTS_SIM_CHECK_LOG_H
#define KV_TESTS_SIM_CHECK_LOG_H

#include <stdint.h>

#include "storage/base/bytes.h"
#include "tests/sim/sim_net.h"
#include "tests/sim/check_chunks.h"

struct effect;
struct sim;
struct sim_node;
struct sim_shard;

struct check_log_entry {
    uint64_t checksum; /* of the whole record; 0: not seen, because everybody had it in a base */
    uint64_t term;
    uint32_t
        synced_terms[SIM_NODES_MAX]; /* by node: of the entry that it had on its disk here last */
};

struct check_log {
    struct check_chunks chunks;
    struct check_log_entry *entries; /* by index */
    uint64_t capacity;
    uint64_t last;     /* highest index that anybody showed as committed */
    uint64_t applied;  /* and that anybody applied */
    uint64_t *leaders; /* by term: life of the node that led, times SIM_NODES_MAX, and its number */
    uint64_t leaders_capacity;
    uint64_t leader_count; /* terms that had a leader */
    uint64_t term_last;    /* highest term with a leader */
};

void check_log_close(struct check_log *log);
/* Made when it is not there; valid until the next call. */
struct check_log_entry *check_log_entry(struct check_log *log, uint64_t index);
/* Adds @effect to the logical log (check_owner.h) at @position, if @shard owns its key. */
void check_log_logical(struct sim *sim, const struct sim_shard *shard, uint64_t position,
                       const struct effect *effect);
/* Tells the clients that the log of @shard has @effect. */
void check_log_written(struct sim *sim, struct sim_shard *shard, const struct effect *effect);
/* After each turn of @node: its role, its committed entries. Fails the run on a contradiction. */
void check_log_turn(struct sim *sim, struct sim_node *node);
/* At the start of a life: what the node has applied or in its base must fit what was committed. */
void check_log_started(struct sim *sim, struct sim_node *node);

#endif
