#!/usr/bin/env python3
"""Bloom filters with the other features: shards, transactions, feeds, budgets, backups, standby clusters and undo."""

import json
import pathlib

import harness
from archiving import Archive, kvctl
from harness import Cluster, ReplyError, wait_until
from importing import LATER, REFUSED, content, filter_of, run
from mirroring import MARKER, Background
from packed import wait_packed
from sharding import PATIENT, ShardedCluster
from test_import_verify import Proxy
from test_json_tools import module_id, rdb_string
from test_shard_backup import restored
from test_undo import UndoTest, now

TYPE = "MBbloom--"
# The large one is copied in pieces, and verified with BF.SCANDUMP. A job creates it.
FILTERS = [("BF.RESERVE", "empty", "0.01", 50), ("BF.MADD", "grown", *range(500)), ("PEXPIREAT", "grown", LATER),
           ("BF.INSERT", "full", "CAPACITY", 2, "NONSCALING", "ITEMS", 1, 2), ("SETRANGE", "string", 9000, "chunked"),
           ("BF.INSERT", "large", "CAPACITY", 4_000_000, "ITEMS", *range(6000))]


def keys_of(client):
    return {name: value for name, value in content(client).items() if not name[1].startswith(MARKER)}


class BloomTest(UndoTest):
    def setUp(self):
        self.file = pathlib.Path(harness.work_directory("bloom"), "file")
        self.source, self.ours = self.connect(self.make_source())

    def make_source(self):
        return Cluster(1)

    def connect(self, cluster):
        self.enterContext(cluster)
        return cluster, self.enterContext(cluster.nodes[0].client(60))

    def fill(self):
        run(self.ours, FILTERS)
        return keys_of(self.ours)

    def report(self, cluster, *arguments):
        return kvctl("--timeout", f"{30 * harness.SLOW}s", *arguments, cluster=cluster)

    def restore(self, location, *options):
        cluster = self.enterContext(restored(location, *options))
        return self.enterContext(cluster.nodes[0].client(60))

    def assert_keys(self, expected, client):
        actual = keys_of(client)
        self.assertEqual([], [name for name in expected | actual if expected.get(name) != actual.get(name)])


class Scenarios:
    """These run on a whole and on a split database."""

    def test_a_filter_stays_one_under_every_name(self):
        run(self.ours, FILTERS[:3])
        expected = filter_of(self.ours, "grown")
        names = "grown", "a", "b", "c", "d"
        for old, new in zip(names, names[1:], strict=False):
            run(self.ours, [("COPY", old, "copy", "REPLACE"), ("MULTI",), ("RENAME", old, new), ("EXEC",),
                            ("EVAL", "return redis.call('RENAME', KEYS[1], KEYS[2])", 2, "copy", old)])
        run(self.ours, [("COPY", "a", "a", "DB", 1), ("MOVE", "b", 1)])
        for database, keys in (1, "ab"), (0, "acd"):
            self.ours.call("SELECT", database)
            for key in keys:
                self.assertEqual([TYPE, LATER], run(self.ours, [("TYPE", key), ("PEXPIRETIME", key)]))
                self.assertEqual(expected, filter_of(self.ours, key))
        self.assertRaisesRegex(ReplyError, "WRONGTYPE", self.ours.call, "BITOP", "OR", "x", "a", "c", "d")
        self.assertEqual([None] * 3, self.ours.call("MGET", "a", "c", "d"))

    def test_a_backup_is_restored_imported_and_exported(self):
        expected = self.fill()
        self.report(self.source, "backup", "save", self.file)
        self.assert_keys(expected, self.restore(self.file))
        target, theirs = self.connect(Cluster(1, cluster_token="target"))
        run(theirs, [("SET", "grown", "another type"), ("BF.ADD", "string", 1), ("BF.ADD", "large", 1)])
        self.assertEqual(len(expected), self.report(target, "import", self.file)["verified"])
        self.assert_keys(expected, theirs)

        theirs.call("FLUSHALL")
        self.report(self.source, "export", self.file.with_name("dump.rdb"))
        self.assertEqual(len(expected), self.report(target, "import", self.file.with_name("dump.rdb"))["verified"])
        self.assert_keys(expected, theirs)

    def test_a_standby_receives_only_the_changed_chunks(self):
        self.fill()
        target, theirs = self.connect(Cluster(1, cluster_token="target"))
        archive = self.enterContext(Archive())
        archive.stream(self.source).wait_for()
        follower = Background(self, target, "import", "--follow", archive.url).wait_for("following changes")
        theirs.call("CONFIG", "RESETSTAT")
        run(self.ours, [("BF.ADD", "large", "new"), ("BF.MADD", "grown", *range(500, 900)), ("RENAME", "full", "string")])
        self.catch_up(follower, self.ours, theirs)
        self.assertNotIn(b"cmdstat_rename", theirs.call("INFO", "commandstats"))  # That would end a whole copy.
        follower.finish()
        self.assert_keys(keys_of(self.ours), theirs)

    def test_undo(self):
        before = self.fill()
        self.ours.call("BF.MADD", "grown", *range(500, 900))
        self.assertEqual(1, self.undo(self.source, "key", "grown")["restored"])
        self.assert_keys(before, self.ours)
        self.ours.call("FLUSHALL")
        self.assertEqual(len(before), self.undo(self.source, "flush")["restored"])
        self.assert_keys(before, self.ours)

        time = now(self.ours)
        run(self.ours, [("SET", "grown", "x"), ("BF.MADD", "made", *range(20_000))])
        self.undo(self.source, "since", time)
        self.assert_keys(before, self.ours)


class Split(Scenarios, BloomTest):
    def make_source(self):
        return ShardedCluster(1, 2, split=[0], **PATIENT)

    def test_filters_migrate_with_their_slots(self):
        expected = self.fill()
        self.source.run("MERGE", 0, 1)
        self.assert_keys(expected, self.ours)
        self.source.run("SPLIT", 0)
        self.assert_keys(expected, self.ours)
        self.kvctl(self.source, "check")


class Whole(Scenarios, BloomTest):
    def test_a_point_in_time_has_its_items(self):
        archive = self.enterContext(Archive())
        archive.stream(self.source).wait_for()
        run(self.ours, FILTERS[:3])
        before, revision = keys_of(self.ours), self.ours.call("KV.GET", "grown")[1]
        self.ours.call("BF.MADD", "grown", *range(500, 900))
        archive.wait_shipped(self.source.nodes[0])
        self.assert_keys(before, self.restore(archive.url, "--rev", revision))

    def test_a_running_server_is_imported_and_exported_to(self):
        def as_redis(cluster):
            return self.enterContext(Proxy(cluster.nodes[0].client_port,
                                           edit=lambda data: data.replace(b"flashkv_version", b"another_version"))).url

        expected = self.fill()
        target, theirs = self.connect(Cluster(1, cluster_token="target"))
        self.kvctl(target, "import", as_redis(self.source), "--no-follow")
        self.assert_keys(expected, theirs)
        theirs.call("FLUSHALL")
        follower = Background(self, self.source, "export", as_redis(target), "--follow").wait_for("following changes")
        self.ours.call("BF.MADD", "grown", *range(500, 900))
        self.catch_up(follower, self.ours, theirs)
        follower.finish()
        self.assert_keys(keys_of(self.ours), theirs)

    def test_the_import_names_the_filters_and_modules_that_it_skips(self):
        values = {"a Bloom filter of Valkey (bloomfltr)": module_id("bloomfltr", 1),
                  "a time series (TSDB-TYPE)": module_id("TSDB-TYPE", 7),
                  "a Bloom filter in encoding version 3": module_id(TYPE, 3),
                  "a Bloom filter in a format of RedisBloom 1": module_id(TYPE, 4) + b"\2\0\2\1\2\0\2\2",
                  "a value of the type graphdata": module_id("graphdata", 14), "malformed": module_id(TYPE, 4)}
        self.file.write_bytes(b"REDIS0011" + b"".join(b"\7" + rdb_string(b"%d" % at) + value + b"\0"
                                                      for at, value in enumerate(values.values())) + b"\xff" + bytes(8))
        output = self.kvctl(self.source, "import", self.file, code=REFUSED)
        self.assertEqual([], [name for name in values if name not in output], output)

    def test_only_a_lowered_max_value_keeps_a_filter_out(self):
        expected = self.fill()
        self.report(self.source, "export", self.file)
        target, theirs = self.connect(Cluster(1, max_value="1mb"))
        self.assertIn("Bloom filter that exceeds", self.kvctl(target, "import", self.file, code=REFUSED))
        self.assert_keys({name: value for name, value in expected.items() if name[1] != b"large"}, theirs)
        target, theirs = self.connect(Cluster(1, string_chunk_size=0))
        self.kvctl(target, "import", self.file)
        self.assert_keys(expected, theirs)

    def test_feeds_history_and_ranges_show_the_type_and_never_the_bytes(self):
        def rows(*arguments):
            return [json.loads(line) for line in self.kvctl(self.source, "-o", "json", *arguments).splitlines()]

        self.ours.call("SET", "first", 1)
        start = self.ours.call("KV.GET", "first")[1]
        run(self.ours, [("BF.ADD", "k", "a"), ("BF.ADD", "k", "a"), ("BF.MADD", "k", "b", "c")])
        value, revision, ttl, kind = self.ours.call("KV.GET", "k")
        self.assertEqual((b"", -1, TYPE.encode()), (value, ttl, kind))
        self.assertEqual([value, revision, ttl, kind], self.ours.call("KV.GET", "k", "AT", revision))
        tags = [[b"string", count, kind] for count in (3, 1)]
        self.assertEqual([[b"put", b"", -1, *tag] for tag in tags], [row[1:] for row in self.ours.call("KV.HISTORY", "k")])
        expected = [b"k", b"", revision, *tags[0]]
        self.assertEqual(expected, self.ours.call("KV.RANGE", "k", "l")[-1])
        self.assertEqual(expected, run(self.ours, [("MULTI",), ("KV.RANGE", "k", "l"), ("EXEC",)])[-1][0][-1])
        self.assertEqual([b"0", [b"k"]], self.ours.call("SCAN", 0, "TYPE", TYPE))
        self.assertEqual([b"0", [b"first"]], self.ours.call("SCAN", 0, "TYPE", "string"))

        for arguments in ("get", "k"), ("scan", "--prefix", "k", "--elements"), ("history", "k", "--count", 1):
            self.assertEqual([(TYPE, None)], [(row["type"], row.get("value")) for row in rows(*arguments)], arguments)
        self.assertIn("holds a Bloom filter", self.kvctl(self.source, "get", "k", "--raw", code=REFUSED))
        self.ours.call("SET", "k", "v")
        changes = [row for row in rows("watch", "k", "--from", start, "--prev", "--limit", 3) if "event" in row]
        self.assertEqual([(TYPE, None), (TYPE, None), (None, None)], [(row.get("type"), row.get("previous")) for row in changes])

    def test_clients_find_the_module(self):
        self.assertIn(b"bf", [module[1] for module in self.ours.call("MODULE", "LIST")])
        self.assertIn(b"module:name=bf,", self.ours.call("INFO", "modules"))
        self.assertIn(b"bf.scandump", self.ours.call("ACL", "CAT", "bloom"))
        self.ours.call("ACL", "SETUSER", "u", "on", ">p", "~*", "+@bloom", "-@write")
        self.ours.call("AUTH", "u", "p")
        self.assertEqual(0, self.ours.call("BF.EXISTS", "k", "a"))
        for command in ("BF.ADD", "k", "a"), ("GET", "k"):
            self.assertRaisesRegex(ReplyError, "NOPERM", self.ours.call, *command)

    def test_a_budget_rejects_adds_or_evicts_whole_filters(self):
        run(self.ours, [("CONFIG", "SET", "maxmemory", 200_000), ("BF.RESERVE", "k", "0.01", 1_000_000)])
        self.assertEqual(2000, sum(self.ours.call("BF.MADD", "k", *range(2000))))  # As in Redis, one write may exceed it.
        self.assertRaisesRegex(ReplyError, "OOM", self.ours.call, "BF.MADD", "k", "a", "b")
        self.assertEqual([2000, 0], run(self.ours, [("BF.CARD", "k"), ("BF.EXISTS", "k", "a")]))
        self.ours.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        for key in range(20):
            wait_until("eviction makes room", lambda key=key: self.ours.call("BF.INSERT", key, "CAPACITY", 20_000, "ITEMS", *range(300)))
        kept = self.ours.call("KEYS", "[0-9]*")
        self.assertLess(len(kept), 15)
        self.assertTrue(all(all(self.ours.call("BF.MEXISTS", key, *range(300))) for key in kept[-1:]))


class Packed(BloomTest):
    def make_source(self):
        return Cluster(1, block_entries=16, block_after=0)

    def test_a_packed_filter_is_read_changed_and_exported(self):
        run(self.ours, [("CONFIG", "SET", "data-layout", "compact"), ("BF.INSERT", "k", "CAPACITY", 50_000, "ITEMS", *range(3000))])
        wait_packed(self.source.nodes[0], 1500)
        self.assertEqual([1] * 20, self.ours.call("BF.MADD", "k", *range(3000, 3020)))
        self.report(self.source, "export", self.file)
        run(self.ours, [("COPY", "k", "copy", "DB", 1), ("DEL", "k")])
        self.report(self.source, "import", self.file)
        for database, key in (0, "k"), (1, "copy"):
            self.ours.call("SELECT", database)
            self.assertEqual([1] * 3020 + [0] * 80, self.ours.call("BF.MEXISTS", key, *range(3100)))
        self.kvctl(self.source, "check")


class Replicated(BloomTest):
    def make_source(self):
        return Cluster(3)

    def test_acknowledged_items_survive_the_leader(self):
        expected = self.fill()
        self.assertGreater(self.ours.call("MEMORY", "USAGE", "large"), 1_000_000)
        self.source.leader().kill()
        with self.source.leader().client(60) as client:
            wait_until("the new leader serves", lambda: client.call("BF.CARD", "large"))
            self.assert_keys(expected, client)


if __name__ == "__main__":
    harness.main()
