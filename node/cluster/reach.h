/* reach.h - who is connected to whom, as a leader knows it.
 *
 * Each node dials all others, and only it knows which of them it reaches. It tells the leader, in a frame REACH, when
 * that or the leader has changed: whoever gets a vote must be within reach of all who have one (member_check.h).
 *
 *   REACH   0 u32 flags: 1, the sender leaves the cluster and has let its clients go   4 u32 count
 *           8 the u64 ids of the nodes to which the sender's own connection is up */
#ifndef KV_CLUSTER_REACH_H
#define KV_CLUSTER_REACH_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/base/err.h"
#include "storage/base/limits.h"

struct core;
struct wire_frame;

struct reach_row {
    uint64_t id; /* of the peer that told it; 0: none did, or another leader was told */
    bool has_left;
    uint32_t count;
    uint64_t ids[PEERS_MAX];
};

struct reach {
    uint64_t told;                    /* a hash of what the leader was told; 0: nothing */
    uint64_t look_ms;                 /* the next look at what has changed */
    struct reach_row rows[PEERS_MAX]; /* leader: as in peers */
};

/* Once in each turn; cheap. */
void reach_turn(struct core *core);
/* ERR_CORRUPT: close the link. */
enum err reach_receive(struct core *core, const struct wire_frame *frame);
/* Leader: what the peer at @place told last; NULL: nothing. */
const struct reach_row *reach_told(const struct core *core, uint32_t place);
/* Leader: @id is to leave, and no client needs it any more. */
bool reach_has_left(const struct core *core, uint64_t id);
bool reach_has(const struct reach_row *row, uint64_t id);

#endif
