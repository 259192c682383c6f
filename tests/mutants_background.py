"""Mutants of partial resynchronization, the pace of expiry, and the scrubber. See mutants.py."""

MUTANTS = [
    (
        "resync: compaction drops what a member needs",
        "storage/store_compact.c",
        "store->resync.held_index != 0 && file->last_index",
        "false && file->last_index",
        ["scenarios resync.compaction"],
    ),
    (
        "resync: an older release gets the resync log",
        "raft/resync.c",
        " || peer->level < WIRE_LEVEL_FINALIZE",
        "",
        ["scenarios resync.a_member_of_an_older"],
    ),
    (
        "resync: a restart forgets an absent member",
        "storage/store_resync.c",
        "if (resync->unknown_index >= first_index)",
        "if (false)",
        ["scenarios resync.the_other"],
    ),
    (
        "resync: the log fills the disk",
        "storage/store_resync.c",
        " && !store_is_space_low(store)",
        "",
        ["scenarios resync.the_log_gives_way"],
    ),
    (
        "resync: a conflict is retried forever",
        "raft/resync.c",
        "state->conflict_index = result->rejected;",
        "",
        ["scenarios resync.a_former"],
    ),
    (
        "resync: truncated entries are sent",
        "storage/hint_build.c",
        "is_visited(stream, record.index, offset)",
        "stream->has_all_cuts",
        ["test_store_scrub store_replay"],
    ),
    (
        "resync: ship-rate is ignored",
        "raft/resync.c",
        "is_limited = begin.index <",
        "is_limited = false && begin.index <",
        ["scenarios resync.the_ship_rate"],
    ),
    (
        "resync: the receiver serves its outdated state",
        "raft/resync.c",
        "return replica->committed < replica->resync.target_index",
        "return false",
        ["scenarios resync.the_receiver"],
    ),
    (
        "expiry: insertions outrun it",
        "node/engine/expiry.c",
        "if (expiry->inserted_count != 0)",
        "if (false)",
        ["scenarios memory.expiry"],
    ),
    (
        "scrub: a hint with other entries passes",
        "storage/store_scrub.c",
        " && scrub->hint_digest == scrub->file_digest",
        "",
        ["test_store_scrub"],
    ),
]
