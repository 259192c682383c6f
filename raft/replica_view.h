/* replica_view.h - the state of a replica as the checks of guard.h see it, for replica*.c. */
#ifndef KV_RAFT_REPLICA_VIEW_H
#define KV_RAFT_REPLICA_VIEW_H

#include "raft/replica_inner.h"

/* Most callers read two or three fields, and inlining lets the compiler drop the others. */
static inline __attribute__((always_inline)) struct guard_view
replica_view(const struct replica *replica)
{
    const struct raft *raft = &replica->raft;
    return (struct guard_view){
        .bits = replica->config.guards,
        .self = replica->config.id,
        .term = raft->current_term,
        .leader = raft->state == RAFT_FOLLOWER ? replica_last_leader(replica) : 0,
        .committed = replica->committed,
        .last = store_last_index(replica->store),
        .is_leader = raft->state == RAFT_LEADER,
        .is_candidate = raft->state == RAFT_CANDIDATE,
        .is_installing = replica->is_installing,
        .is_sole_voter = replica->is_sole_voter,
        .has_lost = replica->config.has_lost,
        .pair = replica->config.has_lost ? peers_pair(replica->peers) : 0,
        .is_refused = replica->peers->self_refused,
    };
}

#endif
