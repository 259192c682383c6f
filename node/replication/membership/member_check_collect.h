/* member_check_collect.h - collects the leader's view of the members for member_check.h.
 *
 * Whether a follower keeps up shows only over time, and each new leader must measure it again. The leader therefore
 * samples its last log index, and which followers are caught up, several times per election timeout. */
#ifndef KV_REPLICATION_MEMBERSHIP_MEMBER_CHECK_COLLECT_H
#define KV_REPLICATION_MEMBERSHIP_MEMBER_CHECK_COLLECT_H

#include <stdint.h>

#include "raft/replica.h"
#include "storage/base/limits.h"

#define MEMBER_CHECK_SAMPLES 8u             /* samples that are kept */
#define MEMBER_CHECK_SAMPLES_PER_TIMEOUT 4u /* samples per election timeout */

struct core;
struct member_check_view;
struct guard_configuration;

struct member_check_follower {
    uint64_t id;      /* peer in this slot; a different peer resets the fields */
    uint64_t near_ms; /* time since which the peer has been caught up; 0: it lags */
    uint64_t rate_ms; /* time of the last lag measurement */
    uint64_t behind;  /* lag at rate_ms */
    uint64_t left_ms; /* estimated time to catch up; 0: the lag did not shrink */
};

struct member_check_watch {
    uint64_t term;    /* last term in which this node led; 0: none */
    uint64_t look_ms; /* time of the next sample */
    uint32_t looks;   /* samples taken in this term */
    struct {
        uint64_t ms;
        uint64_t last;
    } past[MEMBER_CHECK_SAMPLES];                      /* sample n is at n % MEMBER_CHECK_SAMPLES */
    struct member_check_follower followers[PEERS_MAX]; /* indexed like struct peers */
    uint64_t joined_id, joined_ms; /* the node that was last admitted by KV.JOIN, and when */
};

/* True if the leader should take a sample. A single node may stay idle for a long time, so a new leader takes its
 * first sample in the event loop iteration in which it becomes ready. */
static inline bool member_check_is_due(const struct member_check_watch *watch,
                                       const struct replica *replica, uint64_t now_ms)
{
    return replica_role(replica) == REPLICA_LEADER &&
           (watch->term != replica_term(replica) || now_ms >= watch->look_ms);
}
/* Takes a sample. Call when member_check_is_due(). */
void member_check_turn(struct core *core);
/* Fills @members with the newest configuration and @view with the known state of each member. The view is complete
 * on a leader. On other nodes it is enough to explain why there is no leader. @members is empty while this node
 * repairs its log. Both borrow until the next event loop iteration. */
void member_check_collect(const struct core *core, struct guard_configuration *members,
                          struct member_check_view *view);

#endif
