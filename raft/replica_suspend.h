/* replica_suspend.h - a replica that has ended, while its store is reopened (storage/store_reopen.h).
 *
 * It sends nothing, so it neither votes nor acknowledges. It counts as installing a snapshot, and keeps its term, its
 * members and its commit index. It still learns who leads, so that the node can forward commands. */
#ifndef KV_RAFT_REPLICA_SUSPEND_H
#define KV_RAFT_REPLICA_SUSPEND_H

#include "raft/replica.h"

/* Call after replica_turn() has failed. Keeps @placeholder as the store. replica_turn() then returns ERR_AGAIN. */
void replica_suspend(struct replica *replica, struct store *placeholder);
/* True if it has ended with a complete snapshot. The owner calls store_install_finish(), and passes on the @result. */
bool replica_has_snapshot(const struct replica *replica);
void replica_count_install(struct replica *replica, enum err result);
/* For replica_receive(): a @frame for a replica that has ended. */
void replica_note_leader(struct replica *replica, const struct wire_frame *frame, uint64_t now_ms);
/* Like replica_term(), but includes a later term that a suspended replica has heard of. It promises nothing. */
uint64_t replica_leader_term(const struct replica *replica);
/* Leader: true if @peer has stopped answering heartbeats, as a suspended one does while it sends other frames. */
bool replica_is_ignored_by(const struct replica *replica, const struct peer *peer);

#endif
