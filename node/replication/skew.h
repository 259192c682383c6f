/* skew.h - detects clock skew between this node and the leader.
 *
 * A follower compares its wall clock with the cluster clock, which is the leader's, and logs a warning if they
 * differ for long. While the node with the wrong clock leads, keys with an absolute expiry time expire too early or
 * too late. */
#ifndef KV_REPLICATION_SKEW_H
#define KV_REPLICATION_SKEW_H

#include <stdbool.h>
#include <stdint.h>

#include "node/replication/log_backoff.h"

struct core;

struct skew {
    uint64_t apart_ms; /* distance from the leader's clock; 0 on the leader or without one */
    bool is_behind;
    uint64_t since_ms; /* skewed since (monotonic); 0: the clocks agree within the network delay */
    uint64_t look_ms;  /* time of the next check */
    bool is_logged;
    struct log_backoff log_backoff;
};

/* Call once per event loop iteration; cheap. Needs one iteration per second, which outage.h ensures. */
void skew_turn(struct core *core);
/* Writes a description such as "its clock is 3600 s ahead of that of the leader, node2". The text is empty if the
 * clocks agree or the skew has not lasted long enough. */
void skew_describe(const struct core *core, char *text, uint64_t size);

#endif
