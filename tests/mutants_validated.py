"""Bugs that each omit one rule of docs/internals/validated-reads.md, in the format of mutants.py."""

FLOOR = "node/transactions/validation/floor.c"
KEYS = "node/transactions/validation/validated_keys.c"
CUT = "node/transactions/planner/planner_cut.c"
CHANGES = "scenarios validated.a_read_that_follows"

MUTANTS = [
    ("validated reads, slots: a snapshot shows the keys that have moved", "node/search/search.c",
     "snapshot->has_foreign_keys", "false", ["scenarios search.a_cut_omits"]),
    ("validated reads, fallback: a snapshot ignores an unlogged expiry", "node/engine/jobs/job_snapshot.c",
     "if (job->held_all != 0 && has_unlogged", "if (false && has_unlogged", ["scenarios fallback.expired"]),
    ("validated reads, fallback: the locks stay", "node/engine/jobs/job_snapshot.c",
     "job_release_locks(job);", "", ["scenarios fallback.a_write"]),
    ("validated reads, fallback: snapshots open without locks", "node/transactions/planner/planner_read.c",
     'planner_call_owners(planner, "exists");', "if (replace_locks(planner)) return;", ["scenarios fallback.no_snapshot"]),
    ("validated reads, floor: a newer revision is no change", FLOOR,
     "return item.revision > floor->revision;", "return false;", [CHANGES]),
    ("validated reads, floor: an effect in flight is no change", FLOOR,
     "if (item.flight != 0) return true;", "", ["scenarios validated.a_write_in_flight"]),
    ("validated reads, old versions: a delete is no change", FLOOR,
     "return store_may_have_deleted(eval->shard->store, space, key, floor->revision);", "return false;", [CHANGES]),
    ("validated reads, expiry: it is no change", FLOOR,
     "if (has_expired(&item, eval->gone)) return true;", "(void)has_expired;", [CHANGES]),
    ("validated reads, streams: an acknowledgement is no change", FLOOR,
     "traits_has(command, TRAIT_READS_GROUPS)", "traits_has(command, 0)", [CHANGES]),
    ("validated reads, slots: their arrival is no change", FLOOR,
     "shard->ownership->slots_revisions[eval->selected] > floor->revision", "false", ["scenarios validated.a_delete_in_another"]),
    ("validated reads, intents: a check does not wait for them", KEYS,
     "if (!is_readable(request, key)) return;", "(void)is_readable;", ["scenarios validated.the_check_after"]),
    ("validated reads, ReadIndex: the leader skips its quorum check", KEYS,
     "floor_begin_reply(eval, request.verdict);", "floor_begin_reply(eval, request.verdict); eval->promises_nothing = true;",
     ["scenarios validated.a_deposed"]),
    ("validated reads, anchor: the other shards are not checked again", "node/sharding/router/router_reads.c",
     "reads->stale = reads->shards & ~reads->anchor;", "", [CHANGES]),
    ("validated reads, cuts: a reader shares one that began earlier", CUT,
     "restart->cut_number = cuts->begun_count + 1;", "restart->cut_number = cuts->begun_count + !cuts->is_running;",
     ["scenarios cuts.waiting_readers"]),
    ("validated reads, cuts: they are not paced", CUT,
     "#define PAUSE_FACTOR 9u", "#define PAUSE_FACTOR 0u", ["scenarios cuts.are_paced"]),
    ("validated reads, cuts: the deadline ends before the release", "node/transactions/planner/planner_keyspace.c",
     "timeout_ms);\n    planner->coordinator.lock_deadline_ms = planner->job->core->now_ms + timeout_ms;", "timeout_ms);",
     ["scenarios cuts.a_stalled"]),
    ("validated reads, cuts: a participant waits for a stalled coordinator", "node/transactions/twopc/participant.c",
     "participant->release_ms != 0 &&", "false &&", ["scenarios cuts.a_stalled"]),
]
