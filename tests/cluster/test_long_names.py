#!/usr/bin/env python3
"""Long fields and members, and range tombstones, with every feature that reads or moves stored data."""

import os
import pathlib
import random
import re
import shutil
import unittest

import data
import golden
import harness
import typed
from harness import Client, Cluster, Mount, ReplyError, wait_until
from importing import run
from long_names import name, rows, trimmed_rows
from mirroring import Background, MirrorTest
from reference import Redis
from test_catchup import INSTALLED, make_leader
from test_damage import flip, metric, sealed
from test_disk_full import fill_disk
from test_golden import FOLDER, unpack
from test_members_like_redis import FORMS, RARE_FORMS, command, converging
from test_mirror import SEED, Mirror, plain, rows_to_mark

MIB = 1 << 20
SEGMENTS = {"segment_size": "256kb", "retention": "256kb"}


def fill(node):
    typed.fill(node, 1, MIB, rows)
    typed.fill(node, 2, None, trimmed_rows)


def verify(node):
    typed.verify(node, 1, MIB, rows)
    typed.verify(node, 2, None, trimmed_rows)


def random_rounds(client, forms):
    """Changes collections in which both forms of names occur, and yields after each pipeline."""
    rng = random.Random(SEED)
    for number in range(100 if harness.LONG else 8):
        client.call("CONFIG", "SET", "name-on-disk-above", ("63kb", 8, 128)[number % 3])
        run(client, [command(rng, head + tail * 150) for head, tail in
                     (("ZADD z", " n m"), ("ZADD l", " 0 m"), ("HSET h", " m n"), ("SADD s", " m"))])
        run(client, [("ZADD", "ties", number, name(at)) for at in converging(120)])
        for _ in range(4):
            yield
            commands = [command(rng, rng.choice(RARE_FORMS if rng.random() < 0.02 else forms)) for _ in range(40)]
            client.pipeline([*commands[:20], ("MULTI",), *commands[20:], ("EXEC",)])


class LongNames(MirrorTest):
    def start(self, **options):
        self.cluster = self.enterContext(Cluster(1, **options))
        self.node = self.cluster.nodes[0]
        return self.enterContext(self.node.client(60))

    def test_a_name_takes_at_most_200_bytes_of_memory(self):
        for form in ("HSET name number", "SADD name", "ZADD number name", "ZADD zero name"):
            verb, *words = form.split()
            with Cluster(1) as cluster, cluster.nodes[0].client(60) as client:
                # The index allocates large chunks, so its size is accurate only when the last one is almost full.
                for count in range(500, 100_000, 500):
                    items = [{"name": name(at * 7919 % 100_000), "number": at, "zero": 0} for at in range(count - 500, count)]
                    self.assertEqual(500, client.call(verb, "key", *(item[word] for item in items for word in words)))
                    size = metric(cluster.nodes[0], "index_memory_bytes") / count
                    if count >= 20_000 and size <= 200:
                        break
                self.assertTrue(60 < size <= 200, (form, size))

    def test_names_may_be_as_large_as_max_value(self):
        client = self.start(max_value="16mb")  # This exceeds the size of an ordinary transaction.
        stem = os.urandom(16 * MIB - 1)
        low, high = stem + b"a", stem + b"b"
        self.assertEqual(1, client.call("ZADD", "z", 0, high))
        self.assertEqual(1, client.call("ZADD", "z", 0, low))
        self.assertRaisesRegex(ReplyError, "TOOBIG.*max-value", client.call, "SADD", "s", low + b"x")
        self.assertTrue([low, b"0"] == client.call("ZPOPMIN", "z"))
        client.call("RESTORE", "copy", 0, client.call("DUMP", "z"))
        self.assertEqual(1, client.call("EVAL", "return redis.call('ZREM', 'copy', ARGV[1])", 0, high))

    def test_a_transaction_removes_more_names_than_it_may_keep_in_memory(self):
        client = self.start(transaction_memory_limit="8mb")
        run(client, [("ZADD", "dead", at, name(at, MIB)) for at in range(20)])
        self.assertEqual([19], client.pipeline([("MULTI",), ("ZREMRANGEBYRANK", "dead", 0, -2), ("EXEC",)])[-1])

    def test_a_feed_keeps_an_exact_copy(self):
        client = self.start(range_tombstone_above=3)
        feed, mirror = self.enterContext(self.node.client(60)), Mirror(client)
        feed.call("KV.WATCH", "PREFIX", "")
        for _ in random_rounds(client, FORMS):
            client.call("SET", "~mark", 1)
            for row in rows_to_mark(feed):
                mirror.apply(*row)
            for key in client.call("KEYS", "*"):
                self.assertTrue(plain(client, key) == mirror.plain(key), (SEED, key))
        self.assertLessEqual({(b"zset", b"untold"), (b"zset", b"changes"), (b"set", b"changes"), (b"hash", b"changes")}, mirror.extents)

    def test_a_long_field_expires(self):
        client = self.start()
        run(client, [("HSET", "h", name(1), 1, name(2), 2), ("HPEXPIRE", "h", 50, "FIELDS", 1, name(1))])
        wait_until("its subkeys are deleted", lambda: metric(self.node, "elements") == 1, 60)
        self.assertEqual([name(2), b"2"], client.call("HGETALL", "h"))

    @unittest.skipUnless(shutil.which("redis-server"), "redis-server is not installed")
    def test_an_export_follows_the_changes(self):
        client = self.start(range_tombstone_above=3)
        redis = self.enterContext(Redis())
        theirs = self.enterContext(Client(redis.port, 60))
        client.call("ZADD", "z", 1, name(0, MIB))
        export = Background(self, self.cluster, "export", f"redis://127.0.0.1:{redis.port}", "--follow").wait_for("all keys are copied")
        for _ in random_rounds(client, [form for form in FORMS if "HEXPIREAT" not in form]):
            self.catch_up(export, client, theirs)
        self.catch_up(export, client, theirs)
        export.finish()
        self.assert_same(client, theirs)

    def test_backup_restore_export_and_import_at_an_unpurged_tombstone(self):
        client = self.start()
        fill(self.node)
        revision = client.pipeline([("SELECT", 2), ("KV.GET", "trimmed")])[1][1]
        backup, rdb = (os.path.join(self.cluster.directory, file) for file in ("backup", "dump.rdb"))
        self.kvctl(self.cluster, "backup", "save", backup)
        self.kvctl(self.cluster, "export", rdb, "--format", "redis")
        with Cluster(1, start=False) as other:
            node = other.nodes[0]
            self.kvctl(other, "backup", "restore", backup, "--rev", revision, "--data", node.data, "--name", node.name,
                       "--peer", f"127.0.0.1:{node.peer_port}")
            verify(node.start().wait_serving(60))
            for source in ((rdb,), (backup, "--rev", revision)):
                node.call("FLUSHALL", timeout=60)
                self.kvctl(other, "import", *source)
                verify(node)

    def test_a_node_joins_and_then_repairs_a_corrupt_name(self):
        client = self.start(**SEGMENTS, scrub_rate="100mb", election_timeout=3000, park=30000)
        fill(self.node)
        data.fill(self.node, "k", 100, 8000)
        client.call("KV.COMPACT")
        wait_until("the log is truncated", lambda: int(re.search(rb"log_first_index:(\d+)", client.call("INFO"))[1]) > 2, 60)
        new = self.cluster.joiner("node2").start()
        self.cluster.member("ADD", new.name, f"{new.host}:{new.peer_port}")
        self.cluster.wait_members(90, node1="voter", node2="voter")
        self.assertIn(INSTALLED, new.log())
        new.kill()
        for path in sealed(new, (".log", ".tab")):
            if (offset := pathlib.Path(path).read_bytes().find(name(7, MIB)[-32:])) >= 0:
                flip(path, offset)
        new.start().wait_serving(60)
        wait_until("the name is repaired", lambda: metric(new, "damage_repaired_total") > 0 == metric(new, "damaged_ranges"), 90)
        make_leader(self.cluster, new)
        wait_until("it serves the names", lambda: verify(new) is None, 60)

    def test_f11_removals_work_on_a_full_disk(self):
        mount = self.enterContext(Mount(harness.work_directory("-mount"), "tmpfs", 96 * MIB))
        client = self.start(data_root=[mount.path], segment_size="1mb", compaction_rate=0, range_tombstone_above=3)
        large = [name(at, MIB) for at in range(100, 108)]
        run(client, [("ZADD", "z", 1, one) for one in [*map(name, range(100)), *large]])
        fill_disk(self.node, mount)
        self.assertRaisesRegex(ReplyError, "NOSPACE", client.call, "ZADD", "z", 2, large[0])
        self.assertEqual([1] * 8, [client.call("ZREM", "z", one) for one in large])
        self.assertEqual(99, client.call("ZREMRANGEBYRANK", "z", 1, -1))
        self.assertEqual([b"0", [name(0), b"1"]], client.call("ZSCAN", "z", 0))

    def test_u8_a_directory_with_long_names_and_an_unpurged_tombstone(self):
        with Cluster(1, start=False, **golden.OPTIONS) as cluster:
            node = cluster.nodes[0]
            unpack(os.path.join(FOLDER, "long-names.tar.gz"), node.data)
            dump = "".join(self.kvctl(cluster, "dump", path) for path in pathlib.Path(node.data).glob("*/*.log"))
            self.assertEqual((True, 1), ("digest=" in dump, dump.count("chore=purge")))
            typed.verify(node.start().wait_serving(), 1, None, trimmed_rows)
            typed.verify(node, 0, 2000, rows)
            node.call("FLUSHDB", timeout=60)
            wait_until("the purge completes", lambda: metric(node, "elements") == 4, 60)


if __name__ == "__main__":
    harness.main()
