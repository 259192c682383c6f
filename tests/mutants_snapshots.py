"""Bugs in read snapshots and in the validation of searches. The format is that of mutants.py."""

UNIT = ["test_read_snapshot"]
SCENARIOS = ["scenarios search."]

MUTANTS = [
    (
        "snapshot: a search opens it during a pause of expiry",
        "node/engine/jobs/job_snapshot.c",
        "    open_scope(job, scope, false);\n",
        "    open_scope(job, scope, true);\n",
        UNIT,
    ),
    (
        "snapshot: it opens at an entry from a pause of expiry that has ended",
        "node/engine/jobs/job_isolation.c",
        "        jobs->resumed_ms = job->eval.shard->now.log_ms;\n",
        "",
        UNIT,
    ),
    (
        "snapshot: ranks include later elements",
        "node/engine/order.c",
        "    range->removed = part_of(past->newer, prefix);\n",
        "",
        UNIT,
    ),
    (
        "snapshot: it opens before the connection's writes are applied",
        "node/engine/jobs/job_snapshot.c",
        "expiry_batch != 0 || (eval->command->flags & CMD_APPLIED) == 0",
        "expiry_batch != 0",
        UNIT,
    ),
    (
        "snapshot: the index skips a key that exists only in a later snapshot",
        "node/search/indexer_snapshots.c",
        "changes = revision != revision_of_entry(read_snapshot_find(snapshot, space, key));",
        "changes = false;",
        UNIT,
    ),
    (
        "snapshot: a search finds later documents",
        "node/search/search_match_window.c",
        " || search_match_is_changed(match, slot)",
        "",
        UNIT,
    ),
    (
        "validated search: the old version of a document is not tested",
        "node/search/search_match.c",
        "        if (may_have_passed(match, change.removed)) return true;\n",
        "",
        SCENARIOS,
    ),
    (
        "validated search: a version that was never indexed is no conflict",
        "node/search/search.c",
        " || revision < index->skipped_revision",
        "",
        SCENARIOS,
    ),
    (
        "validated search: it ignores earlier intents",
        "node/engine/slots/ownership_guard.c",
        "access_whole(eval, state->database) && access_earlier_intents(eval)",
        "access_whole(eval, state->database)",
        SCENARIOS,
    ),
]
