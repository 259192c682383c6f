/* outage.h - which members this node does not reach, since when and why; and telling people so while it matters.
 *
 * A member is in reach while both connections between it and us are up and welcomed, and it answers us if we lead.
 * When there is no leader for some seconds, or a member is missing, the log has a line that says who, since when,
 * why, and how many are needed; then ever more rarely, and one when it is over. */
#ifndef KV_CLUSTER_OUTAGE_H
#define KV_CLUSTER_OUTAGE_H

#include <stdbool.h>
#include <stdint.h>

#include "node/cluster/log_backoff.h"
#include "storage/base/bytes.h"
#include "storage/base/limits.h"

#define OUTAGE_WHY_SIZE 256u

struct core;

enum outage_state { OUTAGE_NONE, OUTAGE_MEMBER, OUTAGE_LEADER };

struct outage_member {
    uint64_t since_ms;         /* monotonic; 0: it is in reach */
    char why[OUTAGE_WHY_SIZE]; /* what the last attempt to reach it ended with; empty: none did */
};

struct outage {
    enum outage_state state;
    uint64_t since_ms;    /* of the state */
    uint64_t look_ms;     /* the next look */
    uint64_t followed_ms; /* the last look at which this node did not lead */
    bool is_told;
    /* Of each state: what comes back at once is the same trouble, and said no more often. */
    struct log_backoff paces[OUTAGE_LEADER + 1];
    uint64_t ended_ms[OUTAGE_LEADER + 1];
    struct outage_member members[PEERS_MAX]; /* as in peers */
};

/* Why @node_id could not be reached just now. */
void outage_note(struct core *core, uint64_t node_id, const char *why);
/* Once in each turn; cheap. */
void outage_turn(struct core *core);
uint64_t outage_deadline(const struct core *core);

/* Members in reach, this node too, and how many of all are needed. */
uint32_t outage_in_reach(const struct core *core, uint32_t *needed);
/* "1 of 3 nodes in reach, 2 needed" and, for each that is missing, who, since when and why. */
void outage_describe(const struct core *core, struct buf *text);
/* The same as fields of a JSON object, each after a comma. */
void outage_json(const struct core *core, struct buf *text);

#endif
