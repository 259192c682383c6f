"""Mutants of the reopening of a running replica's store. See mutants.py."""

MUTANTS = [
    (
        "reopen: the event loop loads the store",
        "node/replication/repair/reopen.c",
        "err = reopen_call(shard, load_store, &loading);",
        "err = load_store(&loading);",
        ["scenarios reopen.the_node_serves"],
    ),
    (
        "reopen: local reads see the placeholder",
        "raft/replica_suspend.c",
        "replica->is_suspended = replica->is_installing = true;",
        "replica->is_suspended = true;",
        ["scenarios reopen.a_local_read"],
    ),
    (
        "reopen: the node forgets the leader",
        "raft/replica_suspend.c",
        "    replica->contact_ms = replica->now_ms;\n",
        "",
        ["scenarios reopen.the_node_serves"],
    ),
    (
        "reopen: the event loop ends a quarantine",
        "node/replication/repair/loss.c",
        "    if (loss->removal.is_pending) return;\n",
        "    disk_call_wait(&loss->removal);\n",
        ["scenarios reopen.the_end_of"],
    ),
    (
        "reopen: the placeholder releases an unsaved vote",
        "storage/store_reopen.c",
        "store->ballot.is_saving && !is_closing;",
        "false;",
        ["scenarios ballot.a_reopen"],
    ),
    (
        "reopen: a stop forgets the quarantine",
        "node/replication/repair/loss.c",
        "    loss->is_unsaved = true;\n",
        "",
        ["scenarios reopen.a_crash_or_a_stop"],
    ),
]
