#!/usr/bin/env python3
"""mutants - plants known bugs, one at a time, and expects the tests to find each.

    tests/mutants.py [OPTION...] [PART-OF-A-NAME...]    all mutants, or those selected by name
    tests/mutants.py --ci                               those of the gate, and a self-test of the verdicts
    tests/mutants.py --regressions [PART-OF-A-NAME...]  those of tests/sim/seeds.txt, without random runs
    tests/mutants.py --kvnode FOLDER PART-OF-A-NAME     only puts a kvnode with that bug there, for jepsen/run

A mutant replaces a text in one file. It counts as found if a test that it names fails with it and passes without it
(mutants_judge.py). Mutants are linked from the objects of build/release, or of build/dev with --dev. That build is
updated first. With --ci or --no-build it is only read, and must be current. The sources never change.
The mutants are those below and the MUTANTS of every tests/mutants_*.py.
tests/tidy.py checks that each mutant applies and that its tests exist.
"""
import argparse
import importlib
import os
import pathlib
import shutil
import sys
import tempfile

import mutants_build
import mutants_judge
import mutants_seeds
import recorded_seeds


def mutants_of_topics():
    """The MUTANTS of each tests/mutants_*.py that has some."""
    for path in sorted(pathlib.Path(__file__).parent.glob("mutants_*.py")):
        yield from getattr(importlib.import_module(path.stem), "MUTANTS", ())


# Name, file, old text, new text, and the tests of which at least one must fail. A test is a program with its arguments:
# parts of test names, or options of the simulator, where `--seed FIRST --seeds COUNT` overrides the default seeds.
# An optional sixth element names the C function whose CHECK must be the one that fails.
MUTANTS = [
    *mutants_of_topics(),
    (
        "encryption: all files have the same nonce",
        "storage/encrypted_file.c",
        "keyring_random(keyring, file->nonce, sizeof file->nonce);",
        "",
        ["test_encrypted_disk"],
    ),
    (
        "encryption: the keyring's second copy is not read",
        "storage/keyring.c",
        "file, size / 2, copy",
        "file, 0, copy",
        ["test_keyring"],
    ),
    (
        "config: CONFIG SET replies before the value is stored",
        "node/server/commands/cmd_config_cluster.c",
        "fanout_may_wait(eval) && !is_stored(eval)",
        "false && !is_stored(eval)",
        ["test_cmd_config"],
    ),
    (
        "tracking: a redirect from a lost node never expires",
        "node/pubsub/tracking/tracking_remote.c",
        "core->now_ms < source->until_ms",
        "source->until_ms != 0",
        ["scenarios one_server"],
    ),
    (
        "streams: a producer keeps too many deduplication records",
        "node/types/stream_dedup.c",
        "if (count < dedup->settings.record_max) return;",
        "if (count <= dedup->settings.record_max) return;",
        ["test_stream_claims"],
    ),
    (
        "streams: a copy to another shard omits the delivery indexes",
        "node/commands/data/cmd_dump_stream.c",
        "if (group.has_index) dump_index(",
        "if (false) dump_index(",
        ["scenarios twopc.renamed_stream"],
    ),
    (
        "streams: a copy from another shard is claimed in the order of its ids",
        "node/commands/data/cmd_dump_stream.c",
        "    stream_groups_assign(&to->group, &pending, pending.is);\n",
        "",
        ["scenarios twopc.renamed_stream"],
    ),
    (
        "doctor: the threshold of free space counts only shard 0",
        "node/monitoring/doctor_self.c",
        "shard_view_node_disk_size(core)",
        "store_stats(store).disk_size",
        ["scenarios capacity.the_warning_of_a_nearly_full_disk"],
    ),
    (
        "streams: readers with different CLAIM times wait as one",
        "node/engine/blocking.c",
        "eval->core->seed + request->claim",
        "eval->core->seed",
        ["test_stream_claims"],
    ),
    (
        "search: a job keeps its database across a SWAPDB in flight",
        "node/search/search_access.c",
        "if (eval->database != databases_stored(eval->shard, eval->selected)) job_abort(eval->job);",
        "",
        ["test_search swap_in_flight"],
    ),
    (
        "version: the first use of a feature needs every member",
        "node/engine/cluster_version.c",
        "if (!peer_exists(peer) || !peer->is_known || peer->level >= level) continue;",
        "if (peer_exists(peer) && !peer->is_known) return 0; if (!peer_exists(peer) || peer->level >= level) continue;",
        ["test_cluster_version"],
    ),
    (
        "version: an upgrade finalizes itself",
        "node/engine/cluster_version.c",
        "shard->config->is_redis_server && peers_others(shard->peers) == 0",
        "peers_level(shard->peers, 0, 0) == WIRE_LEVEL",
        ["test_cluster_version"],
    ),
    (
        "blocks: a write leaves the entry in its block",
        "node/types/collection_rank.c",
        "if (blocks_exist(collection)) blocks_release(collection, position);",
        "",
        ["test_blocks"],
    ),
    (
        "blocks: a rank counts removed entries",
        "node/types/blocks_rank.c",
        "live -= block_mask_count(&mask);",
        "",
        ["test_blocks"],
    ),
    (
        "blocks: the writer ignores changes in flight",
        "node/engine/gc/block_writer_build.c",
        "if (batches_find(&shard->batches, build->target->space, key).is_in_flight) continue;",
        "",
        ["test_blocks"],
    ),
    (
        "blocks: the writer ignores the locks of jobs",
        "node/engine/gc/block_writer.c",
        ".access = LOCK_WRITE,",
        ".access = LOCK_READ,",
        ["test_blocks"],
    ),
    (
        "blocks: the writer ignores a delta",
        "node/engine/gc/block_writer.c",
        ", .metadata = metadata}",
        "}",
        ["test_blocks"],
    ),
    (
        "blocks: a command ignores a block in flight",
        "node/types/blocks.c",
        "if (batch > collection->flight) collection->flight = batch;",
        "(void)batch;",
        ["test_blocks"],
    ),
    (
        "blocks: a write set ignores a block in flight",
        "node/engine/gc/block_writer.c",
        "if (batch <= write_set->batches.retired_number) return 0;",
        "if (batch < UINT64_MAX) return 0;",
        ["test_blocks"],
    ),
    (
        "blocks: a feed reports the deletes of the writer",
        "node/pubsub/feeds/chains.c",
        "*slot >= first && ",
        "(*slot >= first || *slot > 0) && ",
        ["test_blocks"],
    ),
    (
        "blocks: a roll forward hides removed entries from feeds",
        "node/engine/jobs/roll_forward.c",
        "if (!space_has_elements(effect.space) && !write_set_verify(shard, &effect, &before, false))",
        "if (!before.exists && effect.kind != EFFECT_PUT)",
        ["test_blocks"],
    ),
    (
        "blocks: a read at an old revision uses the newest blocks",
        "node/commands/ranges/query_subkeys.c",
        "subkeys->revision, element_prefix(",
        "at < 2 ? subkeys->revision : store_newest_revision(query->core->shard->store), element_prefix(",
        ["test_blocks"],
    ),
    (
        "long names: relabelling moves a member past its neighbour",
        "node/types/collection_label.c",
        "if (number < number_at(ties, rank))",
        "if (number != number_at(ties, rank))",
        ["test_long_members"],
    ),
    (
        "long names: the purge leaves the references",
        "node/engine/gc/purge.c",
        "if (!item.has_value || item.value.size > 0)",
        "if (item.has_value && item.value.size > 0)",
        ["test_long_members"],
    ),
    (
        "tombstones: a member that is added again stays deleted",
        "node/types/collection_tombstones.c",
        "if (!collection_tombstones_cover(zset)) return;",
        "if (!collection_tombstones_cover(zset) || !zset->is_fresh) return;",
        ["test_long_members"],
    ),
    (
        "tombstones: the last member of the range survives",
        "node/types/collection_tombstones.c",
        "last, ELEMENT_BOUND);\n    buf_u8(key, 0);",
        "last, ELEMENT_BOUND);",
        ["test_long_members"],
    ),
    (
        "pins: a rejection that crosses an offer releases the snapshot",
        "raft/replica_retain.c",
        "if (retained->begin_ms != retained->offer_ms) retain_end",
        "retain_end",
        ["scenarios install.a_transfer"],
    ),
    (
        "pins: a transfer loses its files although the disk has space",
        "storage/store_pins.c",
        " && store_is_space_low(store)",
        "",
        ["test_store_space"],
    ),
    (
        "rewind: a compaction keeps the markers after its files",
        "storage/store_grace.c",
        "if (next->markers[i] >= compacted_index) next",
        "if (next->markers[i] == compacted_index) next",
        ["test_rewind"],
    ),
    (
        "eviction: a read does not wait for the delete to commit",
        "node/engine/eval.c",
        "    eval_saw(eval, item.flight);\n    if (!item.exists)",
        "    if (item.exists) eval_saw(eval, item.flight);\n    eval->promises_nothing = !item.exists && item.flight != 0;\n    if (!item.exists)",
        ["scenarios eviction."],
    ),
    (
        "eviction: locks are evicted",
        "node/engine/eviction/victims.c",
        "&& pins_has(",
        "&& false && pins_has(",
        ["scenarios eviction."],
    ),
    (
        "eviction: garbage counts as live data",
        "node/engine/memory/budget_size.c",
        "if (tally.subkeys == NULL) return tally;",
        "if (tally.subkeys == NULL || database == 0) return tally;",
        ["test_eviction"],
    ),
    (
        "eviction: peers get no access reports",
        "node/engine/touches.c",
        "    send_reports(shard);",
        "    if (false) send_reports(shard);",
        ["test_touches"],
    ),
    (
        "large: a follower ignores locks",
        "node/engine/jobs/roll_forward.c",
        "    if (prewrite_applied(shard->store, &roll_forward->record) ||",
        "    if ((shard->was_ready && prewrite_applied(shard->store, &roll_forward->record)) ||",
        ["sim --large"],
    ),
    (
        "large: the sweeper expires a locked key",
        "node/engine/gc.c",
        "    if (holders == 0) replace(shard, effect);\n    return holders;\n",
        "    if ((holders & LOCK_BY_JOB) == 0) replace(shard, effect);\n    return holders & LOCK_BY_JOB;\n",
        ["sim --large"],
    ),
    (
        "large: it commits before its locks are applied",
        "node/engine/jobs/write_set_commit.c",
        "    job_await_applied(job->job);",
        "",
        ["sim --large"],
    ),
    (
        "large: the offset in the commit record does not advance",
        "node/engine/jobs/roll_forward.c",
        "    end_slice(shard, &record, first_ordinal);",
        "    if (record.offset < record.size) record.offset = begin;\n    end_slice(shard, &record, first_ordinal);",
        ["sim --large"],
    ),
    (
        "large: the garbage mark stays at the commit",
        "node/engine/jobs/write_set_commit.c",
        "    gc_change_task(job->shard,",
        "    if (false) gc_change_task(job->shard,",
        ["sim --large"],
    ),
    (
        "large: a flush does not wait",
        "node/engine/eval.c",
        "if (lock_blocks_flush(",
        "if (false && lock_blocks_flush(",
        ["sim --large"],
    ),
    (
        "large: a scan does not wait",
        "node/engine/locks/lock_manager.c",
        "(eval->command->flags & CMD_SCANS) != 0 &&",
        "false &&",
        ["sim --large"],
    ),
    (
        "large: its subkeys stay after the roll forward",
        "node/engine/jobs/roll_forward.c",
        "    gc_change_task(shard,",
        "    if (false) gc_change_task(shard,",
        ["sim --large"],
    ),
    (
        "jobs: a key may expire under a job",
        "node/engine/jobs/job_isolation.c",
        "    depend_on(job, item->expiry_ms);\n",
        "",
        ["sim --jobs"],
    ),
    (
        "jobs: a field may expire under a job",
        "node/engine/jobs/job_isolation.c",
        "    depend_on(job, metadata.dues[0]);\n",
        "",
        ["sim --jobs"],
    ),
    (
        "jobs: a key that was only listed may expire",
        "node/engine/jobs/job_isolation.c",
        "    depend_on(job, keydir_expiry_after(keys, now.log_ms));\n",
        "",
        ["sim --jobs"],
    ),
    (
        "jobs: a restart does not pause expiry",
        "node/engine/jobs/job_isolation.c",
        "    job->eval.session->head.task.pauses_expiry = true;\n",
        "",
        ["test_isolation"],
    ),
    (
        "jobs: a read deletes a key whose expiry is paused",
        "node/engine/eval_expiry.c",
        "holders = gc_remove(shard, &effect);",
        "const uint64_t paused_ms = shard->jobs.paused_ms; shard->jobs.paused_ms = 0;"
        "holders = gc_remove(shard, &effect); shard->jobs.paused_ms = paused_ms;",
        ["test_isolation stamps_stand_still"],
    ),
    (
        "jobs: the sweeper deletes a key whose expiry is paused",
        "node/engine/expiry.c",
        "shard->expired_count += gc_remove(shard, &effect) == 0;",
        "const uint64_t paused_ms = shard->jobs.paused_ms; shard->jobs.paused_ms = 0;"
        "shard->expired_count += gc_remove(shard, &effect) == 0; shard->jobs.paused_ms = paused_ms;",
        ["sim --jobs"],
    ),
    (
        "jobs: stamps pass a job that pauses expiry",
        "node/engine/run/shard_run.c",
        "jobs_stamp_ms(&shard->jobs, shard->now), now_ms, &index);",
        "shard->now.log_ms, now_ms, &index);",
        ["test_isolation stamps_stand_still", "sim --jobs"],
    ),
    (
        "jobs: its time advances after it has read the clock",
        "node/engine/jobs/job_isolation.c",
        "    if (job->is_time_fixed || job->has_read_clock) return;\n",
        "",
        ["sim --jobs"],
    ),
    (
        "jobs: it sees keys that were changed after its time",
        "node/engine/jobs/job_isolation.c",
        "    if (!job->is_time_fixed || reserved_key(key) || !is_ordered(job)) return;\n",
        "    if (key.size > 0) return;\n",
        ["sim --jobs"],
    ),
    (
        "jobs: a script with a later TIME may precede it",
        "node/engine/jobs/job_isolation.c",
        "jobs->has_called_time = jobs->count > 0;",
        "jobs->has_called_time = false;",
        ["sim --jobs"],
    ),
    (
        "jobs: it outlives a flush",
        "node/engine/jobs/job_isolation.c",
        "if (holds_some(job, i) && batches->flushes[i].change",
        "if (false && batches->flushes[i].change",
        ["sim --jobs"],
    ),
    (
        "jobs: it outlives an ACL change",
        "node/engine/jobs/job_isolation.c",
        "if (job->rules_hash != rules_hash_of(job->eval.session))",
        "if (false)",
        ["sim --jobs"],
    ),
    (
        "jobs: two of them wait for each other",
        "node/engine/jobs/job_isolation.c",
        "is_other_waiting ? holder",
        "is_other_waiting && false ? holder",
        ["sim --jobs"],
    ),
    (
        "jobs: a write follows the entry of the ACL change that forbids it",
        "node/engine/run/shard_run.c",
        "shard->acl_number = eval.batch;",
        "shard->acl_number = 0;",
        ["test_isolation"],
    ),
    (
        "jobs: trash waits for all merges",
        "node/engine/gc/gc_turn.c",
        "if (has_garbage) collect_garbage(work);",
        "if (has_garbage && merge_count == 0) collect_garbage(work);",
        ["test_job"],
    ),
    (
        "jobs: trash is emptied before its stage is merged",
        "node/engine/gc/gc_turn.c",
        "if (targets != NULL && keydir_find(",
        "if (false && keydir_find(",
        ["test_job"],
    ),
    (
        "jobs: writes outrun the sweeper",
        "node/engine/gc/gc_turn.c",
        "gc->stalls_writes = gc->debt > DEBT_MAX;",
        "gc->stalls_writes = gc->debt > DEBT_MAX * 1000;",
        ["test_job"],
    ),
    (
        "jobs: corruption splits a transaction",
        "node/transactions/cmd_txn.c",
        "const bool is_split = eval_is_split(eval);",
        "const bool is_split = false;",
        ["test_atomic"],
    ),
    (
        "jobs: corruption splits a script",
        "node/transactions/scripting/eval_script_host.c",
        "if (part->failure == EVAL_NO_FAILURE ||",
        "if (part->failure != EVAL_REJECTED ||",
        ["test_atomic"],
    ),
    (
        "scripts: a long one does not wait for a change in flight",
        "node/engine/jobs/write_set.c",
        "    wait_for(write_set, look.batch);\n",
        "",
        ["test_eval"],
    ),
    (
        "scripts: a long one does not hold its keys",
        "node/engine/eval.c",
        "        write_set_lock_key(eval, key);\n",
        "",
        ["sim"],
    ),
    (
        "scripts: effects keep the places that they had in the scratch",
        "node/engine/jobs/write_set_commit.c",
        "effect.previous_revision = before.previous;",
        "",
        ["sim --jobs"],
    ),
    (
        "scripts: messages do not wait for the entry",
        "node/engine/run/shard_run.c",
        "outbox_seal(&shard->outbox, wait.batch, wait.read);",
        "outbox_seal(&shard->outbox, 0, 0);",
        ["test_eval"],
    ),
    (
        "users: the leader believes the check of a follower",
        "node/server/core_dispatch.c",
        "&& !session->login->has_global_change) {\n",
        "&& !session_is_proxy(session)) {\n",
        ["sim"],
    ),
    (
        "feed: what one transaction did leaves in several messages",
        "node/engine/eval.c",
        "        if (at->wrote) return EFFECT_FLAG_JOINED;\n",
        "        if (at->wrote) return 0;\n",
        ["test_feed"],
    ),
    (
        "wire: the checksum of a frame is not compared",
        "raft/wire.c",
        "    if (get_u64(at + AT_CHECKSUM) != checksum_of(at, body_size)) return ERR_CORRUPT;\n",
        "",
        ["test_wire"],
    ),
    (
        "past: keys are read as they were an entry later",
        "storage/store_past.c",
        "    past_open(&past->keys, revision, from, to, is_reverse);\n",
        "    past_open(&past->keys, revision + revision_of(1, 0), from, to, is_reverse);\n",
        ["test_store_past"],
    ),
    (
        "feed: the change behind which it goes on is told again",
        "node/pubsub/feeds/feed_tell.c",
        "if (revision <= feed->told) continue;",
        "if (revision < feed->told) continue;",
        ["sim", "test_feed"],
    ),
    (
        "feed: a mark of one that lags passes what was not told",
        "node/pubsub/feeds/feed.c",
        "revision = read_revision(core->feeds, feed);",
        "revision = store_newest_revision(core->shard->store);",
        ["sim"],
    ),
    (
        "feed: messages that could not be deferred behind a large transaction are lost",
        "node/pubsub/feeds/feed_gather.c",
        "if (gather->reread != 0) move_back(feed, gather->reread);",
        "",
        ["test_large_history"],
    ),
    (
        "assembly: each value scans the log again",
        "node/pubsub/feeds/chunk_view.c",
        "revision > view->scanned ||",
        "revision != view->revision ||",
        ["test_assembly"],
    ),
    (
        "assembly: flushed chunks are not sought in the files",
        "node/pubsub/feeds/chunk_view.c",
        "has_all ? 0 : log_start(view)",
        "has_all ? log_start(view) : 0",
        ["test_assembly"],
    ),
    (
        "query: the elements of a rolled key are read before the commit record",
        "node/commands/ranges/query_subkeys.c",
        "if (info->revision > query->revision)",
        "if (false)",
        ["test_large_history"],
    ),
    (
        "feed: a client that stops reading does not stop it",
        "node/pubsub/feeds/feed_tell.c",
        "           session_end(session) - session->sent >= pause_size;\n",
        "           session_end(session) - session->sent >= pause_size + UINT32_MAX;\n",
        ["test_feed"],
    ),
    (
        "a group that is proven durable is cut as if torn",
        "storage/recover_walk.c",
        "        file->rest = REST_DAMAGED;\n",
        "        file->rest = REST_TORN;\n",
        ["sim", "test_recover"],
    ),
    (
        "a write of the log that failed is tried again",
        "storage/log.c",
        "    CHECK(log->write_pending);\n    if (op->result != OK) {\n",
        "    CHECK(log->write_pending);\n    if (op->result != OK) {\n"
        "        log->config.disk->submit(log->config.disk->context, op);\n        return;\n    }\n"
        "    if (op->result != OK) {\n",
        ["test_every_error"],
    ),
    (
        "ahead: a leader counts its memory as a disk",
        "raft/replica.c",
        "    hasten_election(replica);\n    if (",
        "    for (uint32_t i = 0; i < replica->peers->count; i++) {\n"
        "        const uint64_t match = replica_match(replica, replica->peers->list[i].identity.node_id);\n"
        "        if (match > replica->committed && replica_ready(replica) && replica->raft.configuration.n == 3)\n"
        "            replica->committed = match;\n"
        "    }\n    hasten_election(replica);\n    if (",
        ["sim", "scenarios ahead."],
    ),
    (
        "ahead: replies leave for what has a place, committed or not",
        "node/engine/run/shard_run.c",
        "batches_retire(&shard->batches, store_applied_index(shard->store))",
        "batches_retire(&shard->batches, store_placeable_index(shard->store))",
        ["sim", "scenarios ahead."],
    ),
    (
        "ahead: a group outgrows the segment in which it was placed",
        "storage/log.c",
        "last->is_placed ? placed_size_max(log) : image_size_max(log);",
        "image_size_max(log);",
        ["sim", "test_store"],
    ),
    (
        "a leader whose disk hangs goes on with its heartbeats",
        "raft/replica_send.c",
        "    if (replica->raft.state == RAFT_LEADER && replica_is_stalled(replica)) return;\n    switch",
        "    switch",
        ["sim", "scenarios disk.f13"],
    ),
    (
        "compaction drops a delete that still hides an older value",
        "storage/store_compact_job.c",
        "    return keyset_marked(&job->deletes, entry->space, entry->key);\n",
        "    return !keyset_marked(&job->deletes, entry->space, entry->key);\n",
        ["sim", "test_store_compact"],
    ),
    (
        "a table takes the place of its files before the manifest is durable",
        "storage/store_seal.c",
        "    if (seal->has_table) store_compact_edit(store, next);\n",
        "    if (seal->has_table) {\n        store_compact_edit(store, next);\n"
        "        store_compact_taken(store);\n        seal->has_table = false;\n    }\n",
        ["sim", "test_every_crash"],
    ),
    (
        "a node in quarantine votes and campaigns",
        "raft/guard.c",
        "    return !guard_on(view, GUARD_LOSS) || !view->has_lost;\n",
        "    return view != NULL;\n",
        ["sim", "scenarios damage.f06 repair.f06"],
    ),
    (
        "a rebuilt group of the log is not held against what stood there",
        "storage/log_repair.c",
        "    if (gap->has_proof) return chain.low == gap->proof;\n",
        "    if (gap->has_proof) return true;\n",
        ["sim", "test_log_repair"],
    ),
    (
        "EXEC takes the count of changes of another leader for its own",
        "node/transactions/cmd_watch.c",
        "    if (is_same_term && !batches_touched",
        "    if (!batches_touched",
        ["sim", "test_watch"],
    ),
    (
        "a watched key that does not exist again counts as unchanged",
        "node/transactions/cmd_watch.c",
        "    if (item.exists || store_may_have_deleted(shard->store, space, key, revision)) return false;\n",
        "    if (item.exists) return false;\n",
        ["test_watch"],
    ),
    (
        "half a transaction stays when it has to wait for a value",
        "node/engine/batch/batch.c",
        "    batch->record.size = mark->size;\n    batch->effect_count = mark->effect_count;\n",
        "    batch->record.size = batch->record.size > mark->size ? batch->record.size : mark->size;\n",
        ["test_batch", "test_nested"],
    ),
    (
        "once: a repeated command is carried out again",
        "node/transactions/cmd_once.c",
        "    while (at < once->count && once->entries[at].sequence != sequence) at++;\n",
        "    at = once->count;\n",
        ["sim", "test_once"],
    ),
    (
        "once: what was answered is not remembered",
        "node/transactions/cmd_once.c",
        "    remember(once, entry);\n",
        "    if (entry.sequence % 2 == 1) remember(once, entry);\n",
        ["sim", "test_once"],
    ),
    (
        "once: a time is taken although what was remembered of it is forgotten",
        "node/engine/once_timed.c",
        "    if (sequence > floor.sequence && eval->now.log_ms < until_of(eval, &floor, sequence) &&\n",
        "    if (sequence > floor.sequence &&\n",
        ["sim", "test_once"],
    ),
    (
        "lock: it is taken from its owner",
        "node/commands/data/cmd_lock.c",
        "    if (!is_own && (item.exists || !is_turn)) {\n",
        "    if (!is_own && !is_turn) {\n",
        ["sim", "test_lock"],
    ),
    (
        "lock: a token is given twice",
        "node/commands/data/cmd_lock.c",
        "        *token += 1;\n",
        "        *token += *token % 8 == 7 ? 0 : 1;\n",
        ["sim"],
    ),
    (
        "flush: the servers' own keys go, too",
        "node/engine/eval.c",
        "        eval_reserved_put_back(eval, buf_slice(&kept));\n",
        "",
        ["sim", "test_once"],
    ),
    (
        "flush: what is on its way outlives it",
        "node/engine/batch/batch.c",
        "node != NULL && node->change > flush->change;",
        "node != NULL && flush != NULL;",
        ["sim", "test_batch"],
    ),
    (
        "flush: feeds are not told",
        "node/pubsub/feeds/feed_tell.c",
        "EFFECT_FLUSH) return feed->sought_id == 0;",
        "EFFECT_FLUSH) return false;",
        ["sim", "test_feed"],
    ),
    (
        "once: what was answered is forgotten too soon",
        "node/transactions/cmd_once.c",
        "eval->now.log_ms + eval->shard->config->once_retention_ms;\n",
        "eval->now.log_ms + 1000;\n",
        ["sim"],
    ),
    (
        "lock: anybody can give it back",
        "node/commands/data/cmd_lock.c",
        "    if (is_own) eval_delete(eval, eval->args[1], &item);\n"
        "    resp_put_int(eval->out, is_own ? 1 : 0);\n",
        "    if (item.exists) eval_delete(eval, eval->args[1], &item);\n"
        "    resp_put_int(eval->out, item.exists ? 1 : 0);\n",
        ["sim", "test_lock"],
    ),
    (
        "lock: its owner is told an older token",
        "node/commands/data/cmd_lock.c",
        "    resp_put_int(eval->out, token);\n",
        "    resp_put_int(eval->out, is_own ? token - 1 : token);\n",
        ["sim", "test_lock"],
    ),
    (
        "expiry: active expiry deletes a key that was overwritten",
        "node/engine/expiry.c",
        "    if (hit.is_in_flight || hit.is_hidden) return;\n",
        "    if (hit.is_hidden) return;\n",
        ["sim"],
    ),
    (
        "expiry: a new leader begins at its wall clock",
        "raft/clock.c",
        "    if (!is_reported && log_ms < wall_ms && wall_ms < CLOCK_LOG_MAX) log_ms = wall_ms;\n",
        "    if (is_reported || wall_ms < CLOCK_LOG_MAX) log_ms = wall_ms;\n",
        ["sim", "test_clock"],
    ),
    (
        "expiry: the stamp of an old write counts as the time",
        "raft/replica_send.c",
        "    put_u64(body + 8, log_ms - 1);\n",
        "    put_u64(body + 8, store_last_stamp(replica->store) + 1);\n",
        ["sim", "test_clock"],
    ),
    (
        "expiry: a wall clock that is put back brings back what was gone",
        "node/engine/expiry.c",
        "    if (is_moved && moved_ms < 0 && !delete_wall_expired(shard)) return;\n",
        "",
        ["test_cmd_expiry"],
    ),
    (
        "expiry: compaction forgets that it was changed",
        "storage/store_compact_job.c",
        "    return info.revision == entry->revision && !in_run(job, info.place.file);\n",
        "    return info.revision == entry->revision + 1 && !in_run(job, info.place.file);\n",
        ["sim", "test_store_compact"],
    ),
    (
        "expiry: a read by the log shows what has expired",
        "node/engine/run/shard_run.c",
        "    if (is_indexed) eval.gone = store_moment(shard->store);\n",
        "    if (is_indexed) eval.gone = (struct moment){0};\n",
        ["test_forward"],
    ),
    (
        "history: a change is left out",
        "node/commands/ranges/query_history.c",
        "        query->next = has_jump ? revision_index(previous) : query->next - 1;\n",
        "        query->next = has_jump ? revision_index(previous) - 1 : query->next - 1;\n",
        ["sim", "test_query"],
    ),
    (
        "history: it does not wait for what was acknowledged",
        "node/commands/ranges/query_revision.c",
        "    if (state == READINDEX_WAITS) {\n",
        "    if (false) {\n",
        ["sim"],
    ),
    (
        "past: the time that is left is counted from now",
        "node/commands/ranges/query.c",
        "moment_left(query->past->keys.now, info->expiry_ms)",
        "moment_left(query->core->shard->now, info->expiry_ms)",
        ["sim"],
    ),
    (
        "reads: a leader answers although the majority has left it",
        "raft/readgate.c",
        "    if (agreed <= voters / 2 || applied < gate->committed) return;\n",
        "    if (agreed == 0 || applied < gate->committed) return;\n",
        ["scenarios read.an_isolated_leader", "sim", "test_readgate"],
    ),
    (
        "lease: a grant never expires",
        "raft/lease.c",
        "now_ms < granted->expiry_ms",
        "now_ms > 0",
        ["test_lease", "scenarios lease.", "sim --leases"],
    ),
    (
        "lease: a restart forgets the promise",
        "raft/lease.c",
        "if (stored_ms > 0)",
        "if (stored_ms == UINT32_MAX)",
        ["test_lease", "scenarios lease."],
    ),
    (
        "lease: the leader checks the cached time",
        "raft/lease.c",
        "now_ms = read_clock(replica);",
        "now_ms = replica->now_ms;",
        ["test_lease", "scenarios lease.", "sim --leases"],
    ),
    (
        "lease: a promise counts from the cached time",
        "raft/lease.c",
        "end_ms = read_clock(replica)",
        "end_ms = replica->now_ms",
        ["test_lease"],
    ),
    (
        "lease: a grant counts from its arrival",
        "raft/lease.c",
        "message->sent_ms + usable_ms",
        "read_clock(replica) + usable_ms",
        ["test_lease"],
    ),
    (
        "lease: there is no margin for clock drift",
        "raft/lease.c",
        "USABLE_PERCENT 80u",
        "USABLE_PERCENT 100u",
        ["test_lease", "scenarios lease."],
    ),
    (
        "lease: it outlasts a transfer",
        "raft/lease.c",
        "    if (replica->committed <= lease->transfer_index) return false;\n",
        "",
        ["test_lease", "scenarios lease.", "sim --leases"],
    ),
    (
        "lease: it resumes when a transfer times out",
        "raft/lease.c",
        "replica->committed <= lease->transfer_index",
        "replica_transferring(replica)",
        ["test_lease"],
    ),
    (
        "lease: non-voters count",
        "raft/lease.c",
        "        if (members->servers[i].role != RAFT_VOTER) continue;\n",
        "",
        ["test_lease"],
    ),
    (
        "lease: a candidate grants",
        "raft/lease.c",
        "replica_leader(replica) != peer",
        "replica->leader != peer",
        ["test_lease"],
    ),
    (
        "lease: a follower votes despite its promise",
        "raft/replica_receive.c",
        "lease_is_promised(replica) &&",
        "false &&",
        ["test_lease"],
    ),
    (
        "lease: a follower campaigns despite its promise",
        "raft/replica_step.c",
        "&& lease_is_promised(replica)",
        "&& false",
        ["test_lease"],
    ),
    (
        "members: who lost its log votes for anybody when it is one of a pair",
        "raft/guard.c",
        "(view->pair != 0 && view->pair == candidate)",
        "(view->pair != 0 && candidate != 0)",
        ["test_guard_loss"],
    ),
    (
        "members: a change is acknowledged before it is noted beside the log",
        "raft/replica_step.c",
        "    return newest.index <= persisted ? newest.index - 1 : persisted;\n",
        "    return persisted;\n",
        ["test_guard_loss"],
    ),
    (
        "members: a leader changes them before an entry of its term is committed",
        "raft/guard.c",
        "    return !guard_on(view, 7) || committed_term == view->term;\n",
        "    return view != NULL || committed_term > 0;\n",
        ["scenarios member.a_new_leader_changes"],
    ),
    (
        "members: the only voter starts again in the term that it led",
        "raft/guard.c",
        "    return (bits >> 5 & 1u) != 0 && guard_sole_voter(newest, self);\n",
        "    return (bits >> 5 & 1u) != 0 && guard_sole_voter(newest, self + 1);\n",
        ["sim"],
    ),
    (
        "members: a base has those of the base before it",
        "storage/store_seal.c",
        "    buf_append(&payload, change.data, change.size);\n",
        "    buf_append(&payload, next->change.size > 0 ? next->change.data : change.data,\n"
        "               next->change.size > 0 ? next->change.size : change.size);\n",
        ["sim --members"],
    ),
    (
        "members: the note that a node was removed is written last",
        "node/metadata/bootstrap/removal.c",
        "    err = disk->replace(disk->context, REMOVAL_FILE, buf_slice(&note));\n",
        "    err = set_aside(disk, aside);\n"
        "    if (err == OK) err = disk->replace(disk->context, REMOVAL_FILE, buf_slice(&note));\n",
        ["scenarios member.a_removed_node_that_dies"],
    ),
    (
        "members: nobody asks whether the next voters can answer",
        "node/replication/membership/member_check.c",
        "    if (healthy > voters_of(proposal->to) / 2) return MEMBER_CHECK_OK;\n",
        "    if (healthy + 1 > voters_of(proposal->to) / 2) return MEMBER_CHECK_OK;\n",
        ["test_member_check"],
    ),
    (
        "members: a learner is an heir",
        "node/replication/repair/loss.c",
        "        if ((peer->votes & PEER_VOTES_NEWEST) == 0) continue;\n",
        "",
        ["test_roster"],
    ),
    (
        "members: a place that serves again is not emptied",
        "node/replication/membership/follow.c",
        "    replica_forget(core->shard->replica, peer);\n",
        "",
        ["test_roster"],
    ),
    (
        "types, hash: a field that is set again keeps its value",
        "node/types/collection_name.c",
        "if (found.is_live && collection->type != KEY_HASH && ",
        "if (found.is_live && ",
        ["sim --types"],
    ),
    (
        "types, list: a push at the back of a large one lands at the front",
        "node/types/collection_rank.c",
        "collection_rank_push(list, rank == 0, value);",
        "collection_rank_push(list, true, value);",
        ["sim --types"],
    ),
    (
        "types, set: a member is taken for one that is as long",
        "node/types/collection_embedded.c",
        "own.size == name.size && slice_equal(own, name)",
        "own.size == name.size && (collection->type == KEY_SET || slice_equal(own, name))",
        ["sim --types"],
    ),
    (
        "types, sorted set: a member stays under its old score",
        "node/types/collection_name.c",
        "if (found->item.exists) delete_secondary(zset, found);",
        "if (found->is_long) delete_secondary(zset, found);",
        ["sim --types"],
    ),
    (
        "types, stream: a group is read without what is in flight",
        "node/types/collection_inner.h",
        "return section > ELEMENT_ENTRY &&",
        "return section > ELEMENT_OWNED &&",
        ["test_stream"],
    ),
    (
        "types, stream: a claimed entry stays with its former consumer, too",
        "node/types/stream_groups.c",
        "if (before != 0)",
        "if (before == UINT64_MAX)",
        ["sim --types"],
    ),
    (
        "types, stream: the next leader is not told what $ stood for",
        "node/replication/forwarding/relay.c",
        "if (marks->is_sure || marks->bytes.size == 0) return false;",
        "if (blocked != NULL) return false;",
        ["test_stream"],
    ),
    (
        "types, stream: $ stands for an entry that was never committed",
        "node/engine/blocking.c",
        "blocked->place_count > 0 && marks->bytes.size > 0 && shard->retired_seen >= marks->batch &&",
        "blocked->place_count > 0 ||",
        ["test_stream"],
    ),
    (
        "types, stream: a long script does not wait for deliveries in flight",
        "node/engine/jobs/write_set.c",
        ".type == KEY_STREAM && is_new)",
        ".type == KEY_TYPES && is_new)",
        ["test_job"],
    ),
    (
        "types, order: ranks leave out what is in flight",
        "node/engine/order.c",
        "    range.removed = part_of(overlay->removed, prefix);\n",
        "",
        ["sim --types"],
    ),
    (
        "types, job: writers do not wait for its keys",
        "node/engine/run/shard_run.c",
        "    if (!jobs->is_hit) return;\n",
        "    if (jobs->count < JOBS_MAX) return;\n",
        ["test_job"],
    ),
    (
        "types, sweep: a collection is read while it is merged",
        "node/engine/locks/lock_manager.c",
        "return task.exists || task.flight != 0;",
        "return task.flight != 0;",
        ["test_job"],
    ),
    (
        "types, databases: a SWAPDB in flight is not seen",
        "node/engine/databases.c",
        "    return hit.value.data;\n",
        "    return store_databases(shard->store);\n",
        ["test_databases"],
    ),
]

# The names of the mutants that --ci runs. The first is also the subject of the self-test.
CI = [
    "wire: the checksum of a frame is not compared",
    "lease: a grant never expires",
    "version: the first use of a feature needs every member",
    "members: nobody asks whether the next voters can answer",
    "shards, order: a pipeline switches to the new owner at once",
    "shards, two-phase commit: an intent is dropped after a timeout",
    "reads: a leader answers although the majority has left it",
    "expiry, intents: a read deletes a key whose wide lock is in flight",
    "expiry, intents: active expiry deletes a key whose wide lock is in flight",
]
# The gate also proves that each of its ranges of seeds still finds planted bugs. It runs these mutants with only that
# range, instead of the tests that they name.
CI_SEEDS = {
    **{mutant[0]: mutant[4] for mutant in MUTANTS if mutant[4] in (mutants_seeds.MIXED, mutants_seeds.RACES)},
    "lock: a token is given twice": mutants_seeds.of_gate("plain"),
    "large: a follower ignores locks": mutants_seeds.of_gate("plain"),
    "members: a base has those of the base before it": mutants_seeds.of_gate("members"),
    "shards, revisions: the target adds no offset": mutants_seeds.of_gate("shards"),
    "shards, complete copy: a batch in flight is left out": mutants_seeds.of_gate("shards-members"),
}


def regressions(by_name):
    """The mutants of the recorded seeds by name, with only their directed tests."""
    text = pathlib.Path(mutants_build.ROOT, recorded_seeds.PATH).read_text(encoding="utf-8")
    for line, problem in recorded_seeds.problems(text, {name: mutant[4] for name, mutant in by_name.items()}):
        sys.exit(f"{recorded_seeds.PATH}:{line}: {problem}")
    return {name: (*by_name[name][:4], recorded_seeds.directed(by_name[name][4]), *by_name[name][5:])
            for _, name in recorded_seeds.rows(text)}


def make_kvnode(folder, chosen, directory):
    """A kvnode with the one bug that was chosen."""
    if len(chosen) != 1:
        print("choose one mutant:", *(mutant[0] for mutant in chosen), sep="\n    ", file=sys.stderr)
        return 2
    mutants_build.update(["kvnode"])
    program = mutants_build.build("kvnode", directory, chosen[0][1], mutants_judge.mutated_text(chosen[0]))
    os.makedirs(folder, exist_ok=True)
    shutil.copy(program, os.path.join(folder, "new"))
    os.replace(os.path.join(folder, "new"), os.path.join(folder, "kvnode"))  # another one may still run
    print(f"planted: {chosen[0][0]}")
    return 0


def run(arguments, chosen, directory):
    results = []
    if arguments.ci:
        for name, is_right, details in mutants_judge.self_test(directory, chosen[0]):
            print(f"ok      {name}" if is_right else f"FAILED  {name}: {details}", flush=True)
            results.append(is_right)
    elif not arguments.no_build:
        mutants_build.update(sorted({test.split()[0] for mutant in chosen for test in mutant[4]}))
    judge = mutants_judge.Judge(directory, arguments.seeds)
    for mutant in chosen:
        before = sum(os.times()[:4])
        verdict, details = judge.verdict(mutant, arguments.first or arguments.ci or arguments.regressions)
        print(f"{verdict:6}  {mutant[0]} ({sum(os.times()[:4]) - before:.1f} s of CPU): {details}", flush=True)
        results.append(verdict == "found")
    print(f"{sum(results)} passed, {results.count(False)} failed")
    return 0 if all(results) else 1


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=int, default=200, help="seeds that the simulator may try (default: 200)")
    parser.add_argument("--first", action="store_true", help="skip a mutant's other tests once one has found it")
    parser.add_argument("--without", metavar="PART-OF-A-NAME", help="omit these mutants")
    parser.add_argument("--dev", action="store_true", help="use build/dev, which compiles faster and runs slower")
    parser.add_argument("--no-build", action="store_true")
    parser.add_argument("--ci", action="store_true")
    parser.add_argument("--regressions", action="store_true")
    parser.add_argument("--kvnode", metavar="FOLDER")
    parser.add_argument("names", nargs="*", metavar="PART-OF-A-NAME")
    arguments = parser.parse_args()
    if arguments.ci and (arguments.names or arguments.kvnode or arguments.regressions):
        parser.error("--ci excludes names, --kvnode and --regressions")
    if arguments.dev:
        mutants_build.preset = "dev"
    by_name = {mutant[0]: mutant for mutant in MUTANTS}
    if arguments.regressions:
        by_name = regressions(by_name)
    for part in arguments.names:
        if not any(part in name for name in by_name):
            parser.error(f"no mutant has '{part}' in its name")
    names = CI if arguments.ci else [name for name in by_name if any(part in name for part in arguments.names or [""])]
    chosen = [by_name[name] for name in names if not arguments.without or arguments.without not in name]
    if arguments.ci:
        chosen += [(*by_name[name][:4], tests, *by_name[name][5:]) for name, tests in CI_SEEDS.items()]
    scratch = os.path.join(mutants_build.ROOT, "build")
    os.makedirs(scratch, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="mutants-", dir=scratch) as directory:
        try:
            if arguments.kvnode:
                return make_kvnode(arguments.kvnode, chosen, directory)
            return run(arguments, chosen, directory)
        except mutants_build.BuildError as error:
            print(f"mutants: the build failed: {error}", file=sys.stderr)
            return 1


if __name__ == "__main__":
    sys.exit(main())
