#include "raft/replica_suspend.h"

#include "raft/replica_inner.h"

COLD void replica_suspend(struct replica *replica, struct store *placeholder)
{
    CHECK(replica->ended != OK);
    snapshot_send_close(&replica->snapshot_out);
    resync_close(replica);
    for (uint32_t i = 0; i < PEERS_MAX; i++) replica_backlog_close(&replica->backlogs[i]);
    replica_drop_bigs(replica);

    replica->store = placeholder;
    replica->ended = ERR_AGAIN;
    replica->is_suspended = replica->is_installing = true;
    replica->is_writing = false;
}

bool replica_has_snapshot(const struct replica *replica)
{
    return replica->has_snapshot;
}

void replica_count_install(struct replica *replica, enum err result)
{
    CHECK(replica->has_snapshot);
    replica->stats.snapshots_installed += result == OK;
    replica->stats.snapshots_abandoned += result != OK;
}

/* A later term cannot be saved, so its leader is recorded under the current one. */
COLD void replica_note_leader(struct replica *replica, const struct wire_frame *frame,
                              uint64_t now_ms)
{
    const bool is_leaders = frame->type == WIRE_APPEND || frame->type == WIRE_INSTALL;
    if (!replica->is_suspended || !is_leaders || frame->body.size < sizeof(uint64_t)) return;
    if (get_u64(frame->body.data) < replica_leader_term(replica)) return;
    if (now_ms > replica->now_ms) replica->now_ms = now_ms;
    replica->contact_ms = replica->now_ms;
    replica->leader = frame->from;
    replica->leader_term = replica->raft.current_term;
    replica->heard_term = get_u64(frame->body.data);
}

bool replica_is_ignored_by(const struct replica *replica, const struct peer *peer)
{
    return peer->answered_ms + replica->config.election_timeout_ms < replica->now_ms;
}

uint64_t replica_leader_term(const struct replica *replica)
{
    return replica->heard_term != 0 ? replica->heard_term : replica_term(replica);
}
