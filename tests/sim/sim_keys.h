/* sim_keys.h - rotates and drops the data keys of running nodes, as node/server/host/host_keys.c does. Checks that no
 * later entry has a retired key, and that no file has a dropped one. */
#ifndef KV_TESTS_SIM_KEYS_H
#define KV_TESTS_SIM_KEYS_H

struct sim;
struct sim_node;

/* Call after each event loop iteration of a @node that has a store. */
void sim_keys_turn(struct sim *sim, struct sim_node *node);

#endif
