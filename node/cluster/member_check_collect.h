/* member_check_collect.h - what a leader knows of the members, for member_check.h.
 *
 * Who keeps up with the log shows only over time, and begins anew with each leader. So a leader notes a few times in an
 * election timeout how far its log is, and who is near its end. */
#ifndef KV_CLUSTER_MEMBER_CHECK_COLLECT_H
#define KV_CLUSTER_MEMBER_CHECK_COLLECT_H

#include <stdint.h>

#include "raft/replica.h"
#include "storage/base/limits.h"

#define MEMBER_CHECK_LOOKS 8u           /* that are remembered, */
#define MEMBER_CHECK_LOOKS_A_TIMEOUT 4u /* and how many there are in an election timeout */

struct core;
struct member_check_view;
struct guard_configuration;

struct member_check_follower {
    uint64_t id;      /* of the peer at this place; another one begins anew */
    uint64_t near_ms; /* since when it has been near the end of the log; 0: it does not */
    uint64_t rate_ms; /* when its lag was compared last, */
    uint64_t behind;  /* what it was then, */
    uint64_t left_ms; /* and how long it would take to end; 0: it did not shrink */
};

struct member_check_watch {
    uint64_t term;    /* that we led last; 0: none */
    uint64_t look_ms; /* the next look */
    uint32_t looks;   /* in this term */
    struct {
        uint64_t ms;
        uint64_t last;
    } past[MEMBER_CHECK_LOOKS];                        /* look n is at n % MEMBER_CHECK_LOOKS */
    struct member_check_follower followers[PEERS_MAX]; /* as in peers */
};

/* A leader looks now and then. Who is alone may have no other turn for long, so a new one begins in the turn in which
 * it is ready. */
static inline bool member_check_is_due(const struct member_check_watch *watch,
                                       const struct replica *replica, uint64_t now_ms)
{
    return replica_role(replica) == REPLICA_LEADER &&
           (watch->term != replica_term(replica) || now_ms >= watch->look_ms);
}
/* When it is due. */
void member_check_turn(struct core *core);
/* Fills in @members as the newest configuration has them, and what this node knows of them: everything on a leader; on
 * others enough to say why there is none. No members: this node repairs its log. Both borrow until the next turn. */
void member_check_collect(const struct core *core, struct guard_configuration *members,
                          struct member_check_view *view);

#endif
