/* skew.h - is the clock of this machine right? A node that does not lead compares its wall clock with the one that the
 * cluster goes by, which is that of whoever leads, and tells people when they differ for long: one of the two machines
 * ends keys with a time of day too early or too late as long as it leads. */
#ifndef KV_CLUSTER_SKEW_H
#define KV_CLUSTER_SKEW_H

#include <stdbool.h>
#include <stdint.h>

#include "node/cluster/log_backoff.h"

struct core;

struct skew {
    uint64_t apart_ms; /* from the leader's clock; 0 on a leader, and while nobody leads */
    bool is_behind;
    uint64_t since_ms; /* monotonic; 0: they agree, but for what the way between nodes takes */
    uint64_t look_ms;  /* the next look */
    bool is_told;
    struct log_backoff log_backoff;
};

/* Once in each turn; cheap. It needs a turn each second, which outage.h sees to. */
void skew_turn(struct core *core);
/* "its clock is 3600 s ahead of node2's, which leads", or an empty text: they agree, or it is too early to tell. */
void skew_describe(const struct core *core, char *text, uint64_t size);

#endif
