/* sim_copy.h - F48: a copy of a running node boots elsewhere, introduces itself to all members, and is stopped.
 * If a member accepts it, the original is refused later, which fails the run. */
#ifndef KV_TESTS_SIM_SIM_COPY_H
#define KV_TESTS_SIM_SIM_COPY_H

struct link;
struct sim;
struct sim_node;

/* Sends @to the HELLO of a current copy of @original that announces @address. The copy ignores all replies. Returns its
 * connection for core_link_closed(), or NULL if @to has closed it. */
struct link *sim_copy_greet(struct sim_node *original, struct sim_node *to, const char *address);
/* The fault, for all shards of a random node. */
void sim_copy_boot(struct sim *sim);

#endif
