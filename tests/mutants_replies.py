"""mutants_replies.py - mutants of the reply queue and of the tracking of forwarded scripts. See mutants.py."""
RELEASE = "node/session/replies_release.c"
TRACKING = "node/pubsub/tracking/tracking.c"

MUTANTS = [
    ("replies: a long reply keeps the cache", RELEASE,
     "insert_invalidations(session, slice_text(INVALIDATE_ALL));", "", ["scenarios twopc_tracking.routed_reply"]),
    ("replies: an invalidation waits in a full channel", "node/replication/bus/channel.c",
     "merge_invalidation(channel, payload);", "", ["scenarios twopc_tracking.invalidation_overtakes_a_complete"]),
    ("replies: a reply follows a lost report of a read", "node/pubsub/tracking/tracking_remote.c",
     "state->has_lost_report = true;", "state->has_lost_report = false;", ["test_tracking"]),
    ("replies: a message continues a truncated reply", "node/commands/ranges/query.c",
     "(is_done && !session->closing)", "is_done", ["test_query"]),
    ("replies: an invalidation is not repeated", RELEASE,
     "if (entry->end > session->released) replies->copied_count = 0;", "", ["test_replies"]),
    ("replies: a reset connection keeps its messages", RELEASE,
     "if (session->departure.is_reset) replies_drop_messages(core, session);", "", ["test_replies"]),
    ("replies: a dropped reply loses its holds", "node/session/session.c",
     " && session_last_wait(session)->holds == 0", "", ["test_replies"]),
    ("replies: small replies that await a quorum are not counted", "node/server/output_stall.c",
     "if (session->wait_count > 0) output_limit_count(core, session, 0);", "", ["test_replies"]),
    ("replies: the reads of a forwarded script are ignored", TRACKING,
     "if (last < first) return;", "return;", ["test_tracking", "sim --seed 1 --seeds 28 --races"]),
    ("replies: a large forwarded reply holds up the other clients", "node/server/core_client.c",
     "return is_bulky || size >=", "return true || size >=", ["test_forward"]),
    ("replies: a late report of a read is trusted", TRACKING,
     "seen_index > index ||", "seen_index > index + 1 ||", ["test_tracking"]),
]
