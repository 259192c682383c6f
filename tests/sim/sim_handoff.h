/* sim_handoff.h - client connections that core 0 lends to another core (node/sharding/router/handoff.h). */
#ifndef KV_TESTS_SIM_SIM_HANDOFF_H
#define KV_TESTS_SIM_SIM_HANDOFF_H

#include "tests/sim/sim_net.h"

/* The borrower's descriptor of the socket. It may outlive the connection. */
struct sim_handoff {
    struct sim_handoff *next; /* Of the same borrower. */
    struct sim_node *borrower;
    struct sim_conn *conn;
    struct session *session; /* NULL until the borrower has adopted it. */
    uint64_t ticket;
    struct buf input;
    bool is_paused;
};

/* Sets the functions of @net that lend connections, or in another core than core 0, use them. */
void sim_handoff_bind(const struct sim_node *node, struct net *net);
/* Passes new and broken connections to the core of @node. */
void sim_handoff_turn(struct sim_node *node);
/* For a lent connection: true if its borrower reads now. */
bool sim_handoff_is_reading(const struct sim_conn *conn);
/* Empty @bytes are the EOF. */
void sim_handoff_receive(struct sim_conn *conn, struct slice bytes);
/* Frees the list at @first. */
void sim_handoff_close_all(struct sim_handoff **first);

#endif
