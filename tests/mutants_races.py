"""Bugs that `sim --races` must find, in the format of mutants.py. Most omit a rule of docs/internals/validated-reads.md.

Scenarios find most of them too. These rows show that random seeds do, so that new seeds can find unknown bugs of the kind.
A race that seeds reach too rarely names a deterministic test instead.
"""
from mutants_seeds import RACES as SEEDS

MORE_SEEDS = ["sim --races --seeds 100"]  # The gate omits these mutants.
FLOOR = "node/transactions/validation/floor.c"
SEARCH = "node/transactions/validation/validated_search.c"

MUTANTS = [
    ("races, keys, floor: a newer revision is no change", FLOOR,
     "return item.revision > floor->revision;", "return false;", MORE_SEEDS),
    ("races, keys, old versions: a delete is no change", FLOOR,
     "return store_may_have_deleted(eval->shard->store, space, key, floor->revision);", "return false;", MORE_SEEDS),
    ("races, keys, expiry: it is no change", FLOOR,
     "if (has_expired(&item, eval->gone)) return true;", "", MORE_SEEDS),
    ("races, keys, anchor: the other shards are not checked again", "node/sharding/router/router_reads.c",
     "reads->stale = reads->shards & ~reads->anchor;", "", MORE_SEEDS),
    ("races, keys, fallback: many keys are read without a database lock", "node/transactions/planner/planner_read.c",
     "planner_lock_briefly(planner, 0);\n    if (planner->shards", "if (planner->shards",
     ["scenarios fallback.no_snapshot_of_many_keys"]),
    ("races, search, floor: no document is a change", SEARCH,
     "search_has_changed(search, floor->revision, floor->stamp))",
     "search_has_changed(search, floor->revision, floor->stamp) && false)", SEEDS),
    ("races, search, ReadIndex: a replica does not wait for the leader's index", "node/replication/readindex.c",
     "store_applied_index(core->shard->store) >= wait->index;", "true;", MORE_SEEDS),
    ("races, search, intents: it does not wait for earlier ones", "node/engine/slots/ownership_guard.c",
     "access_whole(eval, state->database) && access_earlier_intents(eval)", "access_whole(eval, state->database)", SEEDS),
    ("races, search, expiry: it is no change", SEARCH,
     "if (search->has_expired_match) return false;", "", SEEDS),
    ("races, search, old versions: they are not tested", "node/search/search_match.c",
     "if (may_have_passed(match, change.removed)) return true;", "", SEEDS),
    ("races, search, slot coverage: the replies need not have every slot", "node/sharding/router/router_round.c",
     " && slot_count == SLOT_COUNT", "", SEEDS),
    ("races, snapshot: ranks include later elements", "node/engine/order.c",
     "range->removed = part_of(past->newer, prefix);", "", MORE_SEEDS),
    ("races, outage: a key that was only read gets a write lock", "node/engine/jobs/write_set_commit.c",
     "return !may_be_changed(write_set, database, key) ||", "return false &&", MORE_SEEDS),
    ("races, cache: a write lock invalidates nothing", "node/pubsub/tracking/tracking_log.c",
     "tracking_changed(core, key, 0);", "(void)key;", MORE_SEEDS),
    ("races, cache: an invalidation waits for a scan that has no output yet", "node/commands/ranges/query.c",
     "if (session_end(session) != before || result == QUERY_DONE)",
     "replies_add_part(core, session, false, 0);\n    if (session_end(session) != before || result == QUERY_DONE)", ["test_tracking"]),
    ("races, cache: an invalidation waits for a short reply in slices", "node/commands/ranges/query.c",
     "tracking_is_listening(session)", "false", ["scenarios twopc_tracking.invalidation_overtakes_a_short"]),
    ("races, cache: a stopping node dismisses a client whose reply is held", "node/server/drain.c",
     "if (session->released < session_end(session)) continue;", "", ["test_tracking"]),
    ("races, cache: a closing connection gets no invalidation", "node/pubsub/push.c",
     " && !overtakes) return;", ") return;",
     ["scenarios twopc_tracking.invalidation_overtakes_the_last"]),
    ("races, overload: nothing is shed", "node/server/abandon.c",
     "if (stalled_count == 0) return;", "return;", MORE_SEEDS),
]
