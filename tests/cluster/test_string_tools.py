#!/usr/bin/env python3
"""Chunked strings in everything that copies data: DUMP, commands across shards, backups, import, export and undo."""

import os
import pathlib
import random
import re
import shutil
import unittest

import harness
from archiving import Archive, kvctl
from harness import Client, Cluster, ReplyError
from importing import LATER, REFUSED, Redis, run
from mirroring import MARKER, Background
from sharding import PATIENT, ShardedCluster
from test_cross_shard import spread
from test_shard_backup import restored
from undoing import UndoTest, now

LAST_BIT = 3_000_000_000  # A bitmap of 375 MB.
BITS = [7, 8191, 8192, *range(100_003, LAST_BIT, 299_999_999)]
PAGE_SIZE = 2 ** 18
OPTIONS = {"memory_limit": "128mb", "output_limit": "8mb", **PATIENT}  # The default of max-value is then 4 MiB.
needs_redis = unittest.skipUnless(shutil.which("redis-server"), "redis-server is not installed")


def setUpModule():
    os.environ["ASAN_OPTIONS"] = harness.small_asan_options(4)


def bitmap(key):
    """It ends with a hole."""
    return [("SETBIT", key, LAST_BIT, 0), *(("SETBIT", key, bit, 1) for bit in BITS)]


def fill(client):
    """Sparse and dense strings, above and below max-value."""
    rng = random.Random(1)
    run(client, [*bitmap("huge"), ("PEXPIREAT", "huge", LATER), ("SETRANGE", "sparse", 900_000, "end"), ("SETBIT", "zeros", 40_000_000, 0),
                 *(("APPEND", "dense", rng.randbytes(1_500_001)) for _ in range(3)),
                 *(("APPEND", "text", "line\n" * 900) for _ in range(2))])


def random_writes(rng, count):
    for _ in range(count):
        key, other = (f"random{rng.randrange(4)}" for _ in range(2))
        data = rng.choice([bytes, rng.randbytes])(rng.choice([1, 9, 60, 60, 3000]))
        offset = rng.randrange(rng.choice([50, 5000]))
        yield rng.choice([("SETRANGE", key, offset, data), ("APPEND", key, data), ("SETBIT", key, 8 * offset, rng.randrange(2))] * 6
                         + [("SET", key, data), ("DEL", key), ("RENAME", key, other), ("PEXPIREAT", key, LATER + offset)])


def read(client, key):
    """The size, the expiry, and hashes of the pages that are not all zeros."""
    pages, offset = {}, 0
    while (bit := client.call("BITPOS", key, 1, offset)) >= 0:
        offset = bit // 8 + PAGE_SIZE
        pages[bit] = hash(client.call("GETRANGE", key, bit // 8, offset - 1))
    return client.call("STRLEN", key), client.call("PEXPIRETIME", key), pages


def content(client):
    return {key: read(client, key) for key in client.call("KEYS", "*") if not key.startswith(MARKER)}


class ToolsTest(UndoTest):
    def setUp(self):
        self.file = pathlib.Path(harness.work_directory("string-tools"), "dump.rdb")
        self.source, self.ours = self.connect(self.make_source())

    def make_source(self):
        return Cluster(1, **OPTIONS)

    def connect(self, cluster):
        self.enterContext(cluster)
        return cluster, self.enterContext(cluster.nodes[0].client(60))

    def make_target(self, **options):
        self.target, self.theirs = self.connect(Cluster(1, cluster_token="target", **OPTIONS, **options))

    def serve(self, *options):
        self.redis = self.enterContext(Redis(None, options))
        self.theirs = self.enterContext(Client(self.redis.port, 60))
        return f"redis://127.0.0.1:{self.redis.port}"

    def assert_sparse(self, client, key):
        self.assertLess(client.call("MEMORY", "USAGE", key, "SAMPLES", 0), 100_000, key)

    def assert_copy(self, client, expected):
        self.assertEqual(expected, content(client))
        for key in "huge", "zeros":
            self.assert_sparse(client, key)
        self.assertLess(len(client.call("DUMP", "sparse")), 20_000, "a plain string is not compressed")

    def follow_changes(self, follower):
        def received():
            return int(re.search(rb"total_net_input_bytes:(\d+)", self.theirs.call("INFO", "stats"))[1])

        follower.wait_for("following changes")
        before = received()
        run(self.ours, [("SETBIT", "huge", 9, 1), ("SETBIT", "huge", BITS[-1], 0), ("SETBIT", "zeros", 50_000_000, 0),
                        ("APPEND", "dense", "more"), ("SETRANGE", "dense", 1000, bytes(100))])
        self.catch_up(follower, self.ours, self.theirs)
        self.assertLess(received() - before, 300_000, "only the changed chunks are sent")
        self.assertEqual(content(self.ours), content(self.theirs))
        if not harness.sanitizer_flags():
            status = pathlib.Path(f"/proc/{follower.process.pid}/status").read_text()
            self.assertLess(int(re.search(r"VmHWM:\s*(\d+)", status)[1]), 150_000, "kB of memory in kvctl")

        rng = random.Random(os.environ.get("SEED", "1"))
        run(self.ours, [("DEL", "huge", "dense"), ("CONFIG", "SET", "string-chunk-size", 7)])
        for _ in range(6):
            self.ours.pipeline([*random_writes(rng, 12), ("MULTI",), *random_writes(rng, 6), ("EXEC",)])
            self.catch_up(follower, self.ours, self.theirs)
            self.assertEqual(content(self.ours), content(self.theirs))
        follower.finish()


class Scenarios:
    """These run on a whole and on a split database."""

    def test_a_backup_is_restored_and_imported(self):
        fill(self.ours)
        self.ours.call("CONFIG", "SET", "string-chunk-size", 7)
        self.ours.pipeline(list(random_writes(random.Random(os.environ.get("SEED", "1")), 100)))
        expected = content(self.ours)
        self.kvctl(self.source, "check")
        self.kvctl(self.source, "backup", "save", self.file)
        kvctl("backup", "verify", self.file)
        with restored(self.file) as cluster, cluster.nodes[0].client(60) as client:
            self.assert_copy(client, expected)
        self.make_target()
        self.theirs.call("KV.BUDGET", 0, "MAXBYTES", "6mb", "POLICY", "noeviction")
        self.assertEqual(len(expected), kvctl("import", self.file, cluster=self.target)["verified"])
        self.assert_copy(self.theirs, expected)
        self.assertEqual(len(expected), self.theirs.call("DBSIZE"))

    def test_a_standby_receives_patches(self):
        fill(self.ours)
        self.make_target()
        archive = self.enterContext(Archive())
        archive.stream(self.source).wait_for()
        self.follow_changes(Background(self, self.target, "import", "--follow", archive.url))

    def test_undo(self):
        fill(self.ours)
        self.ours.call("SET", "plain", "x" * 1_000_000)
        before = content(self.ours)
        for mistake in ("SETBIT", "huge", BITS[-1], 0), ("SETBIT", "plain", 0, 1), ("SETRANGE", "dense", 5, "y" * 1_000_000), ("DEL", "zeros"):
            self.ours.call(*mistake)
            self.assertEqual(1, self.undo(self.source, "key", mistake[1])["restored"])
        self.assert_copy(self.ours, before)
        time = now(self.ours)
        run(self.ours, [("RENAME", "sparse", "zeros"), ("APPEND", "text", "\0"), ("BITOP", "OR", "new", "dense")])
        self.undo(self.source, "since", time, *(word for prefix in "sztn" for word in ("--prefix", prefix)))
        self.assert_copy(self.ours, before)
        self.ours.call("FLUSHALL")
        self.assertEqual(len(before), self.undo(self.source, "flush")["restored"])
        self.assert_copy(self.ours, before)


class Split(Scenarios, ToolsTest):
    def make_source(self):
        return ShardedCluster(1, 2, split=[0], **PATIENT)

    def test_holes_stay_free_between_shards(self):
        first, _, last = spread("bitmap")
        run(self.ours, [*bitmap(first), ("PEXPIREAT", first, LATER)])
        expected = read(self.ours, first)
        for commands, key in (([("RENAME", first, last)], last), ([("COPY", last, first)], first),
                              ([("BITOP", "AND", last, first, last), ("PEXPIREAT", last, LATER)], last),
                              ([("MOVE", first, 1), ("MOVE", last, 1), ("SWAPDB", 0, 1)], last)):
            run(self.ours, commands)
            self.assertGreater(self.source.cross_shard_writes(), 0)
            self.assertEqual(expected, read(self.ours, key), commands)
            self.assert_sparse(self.ours, key)
        self.kvctl(self.source, "check")

    def test_undo_distinguishes_a_split_from_a_long_command(self):
        """Both give a string new chunks."""
        run(self.ours, [("SELECT", 1), ("CONFIG", "SET", "string-chunk-size", 16), ("SET", "long", "x" * 200_000), *bitmap("old"),
                        ("RENAME", "old", "renamed"), ("APPEND", "other", "y" * 200_000), *bitmap("result")])
        before = content(self.ours)
        commits = []
        for key, mistake in (("renamed", ("SETBIT", "renamed", 1, 1)), ("long", ("APPEND", "long", "y")),
                             ("result", ("BITOP", "OR", "result", "result", "other"))):
            self.ours.call(*mistake)
            commits.append(self.commit(self.source, key, "--db", 1))
        self.source.run("SPLIT", 1)
        for commit in commits:
            self.assertEqual(1, self.undo(self.source, "commit", commit)["restored"])
        self.assertEqual(before, content(self.ours))

    def test_commands_read_chunks_of_another_shard(self):
        first, _, last = spread("key")
        commands = [("FLUSHALL",), ("APPEND", first, "12"), ("APPEND", first, "345"), ("SETRANGE", last, 3, "2345" * 400), ("LCS", first, last),
                    ("RPUSH", "list", first, last), ("SORT", "list", "ALPHA", "GET", "*"), ("DEL", first, last),
                    *(("PFADD", key, *range(start, start + 3000)) for key, start in ((first, 0), (first, 900), (last, 5000), (last, 6000))),
                    ("PFCOUNT", first, last), ("PFMERGE", first, last), ("PFCOUNT", first)]
        self.assertEqual(*(run(self.ours, [("CONFIG", "SET", "string-chunk-size", size), *commands]) for size in (0, 2)))


class Whole(Scenarios, ToolsTest):
    @needs_redis
    def test_payloads_go_to_redis_and_back(self):
        fill(self.ours)
        self.serve()
        expected = content(self.ours)
        for source, target in (self.ours, self.theirs), (self.theirs, self.ours):
            for key, (_, expiry, _) in expected.items():
                payload = source.call("DUMP", key)
                self.assertLess(len(payload), 4_600_000)
                target.call("RESTORE", key, max(0, expiry), payload, "REPLACE", "ABSTTL")
        self.assertEqual(expected, content(self.theirs))
        self.assert_copy(self.ours, expected)

    @needs_redis
    def test_redis_receives_patches(self):
        fill(self.ours)
        self.follow_changes(Background(self, self.source, "export", self.serve(), "--follow"))

    @needs_redis
    def test_an_export_is_loaded_by_redis_and_imported_again(self):
        fill(self.ours)
        expected = content(self.ours)
        self.kvctl(self.source, "export", self.file)
        self.assertLess(self.file.stat().st_size, 9_000_000)
        url = self.serve("--dir", str(self.file.parent))
        self.assertEqual(expected, harness.wait_until("Redis has loaded", lambda: content(self.theirs), 60))
        self.theirs.call("SAVE")
        for source in (url, "--no-follow"), (self.file,):
            self.ours.call("FLUSHALL")
            self.kvctl(self.source, "import", *source)
            self.assert_copy(self.ours, expected)

    def test_a_bit_field_beyond_512_mib_is_copied(self):
        run(self.ours, [("BITFIELD", "wide", "SET", "i64", 2 ** 32 - 1, -3), ("BITFIELD", "narrow", "SET", "u16", 2 ** 32 - 4, 0xA5A5)])
        self.kvctl(self.source, "export", self.file)
        self.make_target()
        self.kvctl(self.target, "import", self.file)
        self.assertEqual(content(self.ours), content(self.theirs))

    def test_a_restricted_target_rejects_only_the_long_strings(self):
        fill(self.ours)
        self.kvctl(self.source, "export", self.file)
        for options in {"string_chunk_size": 0}, {"max_value": "1mb"}:
            self.make_target(**options)
            self.assertEqual(3, self.kvctl(self.target, "import", self.file, code=REFUSED).count("max-value"))
            self.assertRaisesRegex(ReplyError, "TOOBIG", self.theirs.call, "RESTORE", "huge", 0, self.ours.call("DUMP", "huge"))
            self.assertEqual({key: read(self.ours, key) for key in (b"sparse", b"text")}, content(self.theirs))

    def test_an_archive_has_each_point_in_time(self):
        archive = self.enterContext(Archive())
        archive.stream(self.source).wait_for()
        fill(self.ours)
        before, revision = content(self.ours), self.ours.call("KV.GET", "text")[1]
        self.ours.call("SETBIT", "huge", BITS[-1], 0)
        archive.wait_shipped(self.source.nodes[0])
        with restored(archive.url, "--rev", revision) as cluster, cluster.nodes[0].client(60) as client:
            self.assert_copy(client, before)
        self.undo(self.source, "key", "huge", "--source", archive.url)
        self.assert_copy(self.ours, before)

    def test_a_later_partial_write_is_a_conflict(self):
        run(self.ours, bitmap("huge"))
        before = read(self.ours, "huge")
        self.ours.call("SETBIT", "huge", 1, 1)
        commit = self.commit(self.source, "huge")
        self.ours.call("SETBIT", "huge", LAST_BIT, 1)
        newer = read(self.ours, "huge")
        self.assertTrue(self.undo(self.source, "commit", commit, code=REFUSED)["conflicts"])
        self.undo(self.source, "commit", commit, "--overwrite", "--save-conflicts", "saved:")
        self.assertEqual({b"huge": before, b"saved:huge": newer}, content(self.ours))

    def test_kvctl_dump_shows_the_metadata(self):
        self.ours.call("SETBIT", "huge", LAST_BIT, 1)
        self.source.nodes[0].terminate()
        files = pathlib.Path(self.source.nodes[0].data, "shard-0000").glob("*.log")
        self.assertRegex(self.kvctl(self.source, "dump", *files), "huge.* type=string .* string_bytes=375000001 chunk_bytes=512 bits_set=1")


if __name__ == "__main__":
    harness.main()
