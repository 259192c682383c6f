/* check_layout.h - the state in which resharding must leave a healthy cluster.
 *
 * All nodes have the same shard map, and it agrees with each shard's log about slots and replicas. No replica has a key
 * of another shard, and no node has the directory of a replica that was removed. */
#ifndef KV_TESTS_SIM_CHECK_LAYOUT_H
#define KV_TESTS_SIM_CHECK_LAYOUT_H

struct sim;

/* Waits for that state, and fails the run if it is not reached. */
void check_layout(struct sim *sim);

#endif
