/* check_lease.h - no node holds a lease once a later term has a leader, whether or not a client reads just then. */
#ifndef KV_TESTS_SIM_CHECK_LEASE_H
#define KV_TESTS_SIM_CHECK_LEASE_H

struct sim;
struct sim_node;

/* Call it after each event loop iteration of @node. */
void check_lease_turn(struct sim *sim, const struct sim_node *node);

#endif
