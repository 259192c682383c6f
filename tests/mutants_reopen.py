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
    (
        "reopen: a query continues on the placeholder",
        "node/commands/ranges/query.c",
        "!has_reader && !query->has_begun)",
        "!has_reader && false)",
        ["scenarios reopen.a_history"],
    ),
    (
        "reopen: relayed commands carry an old term",
        "raft/replica_suspend.c",
        "replica->heard_term = get_u64(frame->body.data);",
        "",
        ["scenarios reopen.a_blocking_pop"],
    ),
    (
        "reopen: a suspended voter counts for the quorum",
        "node/replication/membership/member_check.c",
        " || node->ignores_appends",
        "",
        ["scenarios reopen.the_quorum"],
    ),
    (
        "reopen: a quarantine cannot use the reserve",
        "node/replication/repair/reopen.c",
        "(void)store_spend_reserve(closing.store);",
        "{}",
        ["scenarios reopen.a_quarantine_is_noted"],
    ),
]
