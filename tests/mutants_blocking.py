"""Mutants of the asynchronous disk access of event loops. tests/mutants.py describes the fields."""

MUTANTS: list[tuple[str, str, str, str, list[str]]] = [
    (
        "blocking: a replica waits for the entries that it applies",
        "storage/store_apply.c",
        "        if (err == ERR_AGAIN) return OK;\n",
        "        if (err == ERR_AGAIN) store_stream_wait(store, &store->unapplied);\n        if (err == ERR_AGAIN) return OK;\n",
        ["scenarios slow_reads"],
    ),
    (
        "blocking: reads keep their window while the event loop lags",
        "node/server/host/host_lanes.c",
        "op->lane == DISK_LANE_READ) host_scheduler_note_lag",
        "op->lane == DISK_LANE_LOG) host_scheduler_note_lag",
        ["test_host_scheduler a_loop_that"],
    ),
    (
        "blocking: a peer is welcomed before its start is recorded",
        "node/server/core_peer.c",
        "link->awaits_save = err == ERR_AGAIN;",
        "",
        ["scenarios slow_metadata"],
    ),
    (
        "blocking: a follower gets no heartbeats while its entries are read",
        "raft/replica_backlog.c",
        "    replica_send_heartbeat(replica, peer, &heartbeat);",
        "    (void)heartbeat;",
        ["test_big backlog"],
    ),
    (
        "blocking: heartbeats wait for a read within a big entry",
        "raft/replica_backlog.c",
        "if (lane->is_paused) keep_alive",
        "if (false) keep_alive",
        ["test_big backlog"],
    ),
    (
        "blocking: a paused frame is dropped without notice to the peer",
        "raft/peer.c",
        "lane->is_paused = false;",
        "",
        ["test_big backlog"],
    ),
    (
        "blocking: a forwarded reply precedes its audit record",
        "node/replication/forwarding/proxy.c",
        "if (proxy->write_blocked) return;",
        "",
        ["test_flushes reply_waits"],
    ),
    (
        "blocking: a membership change is appended without log space",
        "raft/replica.c",
        "if (store_nospace(store) && store_room(store) < replica->scratch.size",
        "if (false && store_room(store) < replica->scratch.size",
        ["test_change a_leader_without"],
    ),
]
