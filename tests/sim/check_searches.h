/* check_searches.h - a client that does not search never waits for one that does.
 *
 * This check covers locks: no search executes while it has its database locked, apart from the cases in
 * docs/reference/long-reads.md. mixed_slow_search.c covers all other ways of waiting, by stopping searches. */
#ifndef KV_TESTS_SIM_CHECK_SEARCHES_H
#define KV_TESTS_SIM_CHECK_SEARCHES_H

struct sim;
struct sim_node;

/* Call it after each event loop iteration of @node. */
void check_searches_turn(struct sim *sim, const struct sim_node *node);

#endif
