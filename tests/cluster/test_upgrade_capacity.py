#!/usr/bin/env python3
"""Data that fills 95 % of a limit on an older release fits after the upgrade, before and after it is finalized."""

import os
import random
import shutil
import struct
import time
import unittest

import harness
from harness import Cluster, Mount, wait_until
from sharding import ShardedCluster
from test_upgrade import TODAY, build_release, kvctl, replace

MIB = 1 << 20
LOG = "".join(f'{{"ts":{1770000000 + n},"event":"page_view","path":"/products/{n * n % 97}"}}\n' for n in range(400))
NOISE = random.Random(1).randbytes(20_000)
COUNT = "FT.SEARCH i * LIMIT 0 0".split()


def setUpModule():
    build_release("release-0.4")
    build_release("release-0.5")


def values(n):
    """Values that a later write could convert."""
    return [("SET", f"{{{n}}}log", LOG), ("SET", f"{{{n}}}bits", NOISE[:2000]), ("SADD", f"{{{n}}}set", *range(130)),
            ("SUNIONSTORE", f"{{{n}}}result", f"{{{n}}}set"), ("DEL", f"{{{n}}}set")]


def changes(n):
    return [("APPEND", f"{{{n}}}log", "x\n"), ("SETBIT", f"{{{n}}}bits", 7, 1), ("SADD", f"{{{n}}}result", "one more")]


def vector(n):
    return struct.pack("768f", n, *range(767))


class Upgrade(unittest.TestCase):
    release = ""

    def start(self, cluster=None, uses_chunks=True, **options):
        self.old = os.path.join(harness.TOP, f"build/release-{self.release}/bin")
        self.cluster = self.enterContext(cluster or Cluster(1, start=False, memory_limit="128mb", **options))
        for node in self.cluster.nodes:
            node.bin = self.old
        self.node = self.cluster.start().nodes[0]
        if self.release == "0.5" and uses_chunks:  # A single node shows its release only by the formats that it has used.
            wait_until("chunks are in use", lambda: self.node.call("SETBIT", "far", 1 << 31, 1) in (0, 1))

    def send(self, commands):
        with self.node.client(60) as client:
            for first in range(0, len(commands), 200):
                replies = client.pipeline(commands[first:first + 200])
                self.assertEqual([], [reply for reply in replies if isinstance(reply, Exception)][:1])

    def send_each(self, commands_of, numbers):
        self.send([command for n in numbers for command in commands_of(n)])

    def info(self, field):
        return int(self.node.call("INFO", "everything").decode().split(f"\n{field}:")[1].split()[0])

    def stored_size(self):
        time.sleep(1.2 if len(self.cluster.nodes) > 1 else 0)  # Shards report once per second.
        row = self.node.call("KV.DATABASES")[1][0]
        return row[row.index(b"bytes") + 1]

    def fill_index(self, commands_of, share, barrier=("PING",)):
        """Returns the number of items that take this share of the index."""
        goal, count, step = share * self.info("max_memory_index"), 0, 100
        while step > 0:
            self.send_each(commands_of, range(count, count + step))
            self.send([barrier])
            count += step
            step = int(count * (goal / self.info("used_memory_index") - 1) * 0.7)
        return count

    def restart(self, program):
        for node in self.cluster.nodes:
            replace(node, program)

    def finalize(self):
        wait_until("the upgrade is finalized", lambda: self.cluster.kvctl("upgrade", "finalize", "--yes").returncode == 0)

    def upgrade(self, application):
        """The application adds no keys, and must lose none."""
        self.send([("SET", "probe", 1)])
        count = self.node.call("DBSIZE")
        for step in lambda: self.restart(TODAY), self.finalize:
            step()
            application()
            time.sleep(0.2)  # Eviction follows the writes.
            self.send([("DEL", "probe"), ("SET", "probe", 1)])
            self.assertEqual(count, self.node.call("DBSIZE"))


class Limits:
    def expect_budget_holds(self, command):
        self.send_each(values, range(150))
        self.node.call(*command.format(self.stored_size() * 100 // 95).split())
        self.upgrade(lambda: self.send_each(changes, range(150)))

    def test_maxmemory_evicts_nothing(self):
        self.start()
        self.expect_budget_holds("CONFIG SET maxmemory {} maxmemory-policy allkeys-lru")

    def test_a_budget_rejects_nothing(self):
        self.start()
        self.expect_budget_holds("KV.BUDGET 0 MAXBYTES {} POLICY noeviction")

    def test_the_budget_of_a_split_database_evicts_nothing(self):
        self.start(ShardedCluster(3, shards=2, split=[0], start=False))
        self.expect_budget_holds("KV.BUDGET 0 MAXBYTES {} POLICY allkeys-lru")

    def test_the_index_evicts_nothing(self):
        self.start()
        self.node.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        self.send_each(lambda n: [("SET", n, LOG * 10)], range(200))
        self.fill_index(lambda n: [("SET", f"{n:01000}", 1)], 0.95 * 15 / 16)
        self.upgrade(lambda: self.send_each(lambda n: [("APPEND", n, "x\n")], range(200)))

    def test_an_index_of_short_keys_does_not_grow(self):
        """These entries end on a multiple of 8 bytes, so any additional byte would cost 8."""
        self.start()
        self.send_each(lambda n: [("SET", f"{n:09}", 1)], range(30_000))
        self.node.options["max-index-memory"] = self.info("used_memory_index") * 100 // 97
        self.upgrade(lambda: None)

    def test_max_index_memory_rejects_nothing(self):
        self.start()
        self.send_each(values, range(300))
        self.node.options["max-index-memory"] = self.info("used_memory_index") * 100 // 95
        self.upgrade(lambda: self.send_each(changes, range(300)))

    def test_the_disk_rejects_nothing(self):
        mount = self.enterContext(Mount(harness.work_directory("-mount"), "tmpfs", 160 * MIB))
        self.start(data_root=[mount.path], segment_size="1mb", retention="1mb")
        self.send_each(lambda n: [("SET", n, LOG * 10)], range(200))
        mount.balloon(8 * MIB)
        self.upgrade(lambda: self.send_each(lambda n: [("APPEND", n, "x\n")], range(200)))

    def expect_searchable(self, schema, fields_of, query, share=0.95):
        self.node.call("FT.CREATE", "i", "SCHEMA", *schema.split())
        count = self.fill_index(lambda n: [("HSET", n, *fields_of(n))], share, COUNT)
        search = ("FT.SEARCH", "i", *query, "NOCONTENT", "DIALECT", 2)

        def application():
            self.assertEqual([count], self.node.call(*COUNT, timeout=60))
            self.assertEqual([1, b"7"], self.node.call(*search, timeout=60))
            self.assertLess(self.info("used_memory_index"), (share + 0.02) * self.info("max_memory_index"))
        self.upgrade(application)
        return count

    def expect_vectors(self, share=0.95):
        return self.expect_searchable("v VECTOR HNSW 6 TYPE FLOAT32 DIM 768 DISTANCE_METRIC L2", lambda n: ("v", vector(n)),
                                      ("*=>[KNN 1 @v $v]", "PARAMS", 2, "v", vector(7)), share)

    def test_vectors_stay_searchable(self):
        self.start()
        count = self.expect_vectors()
        self.assertEqual(self.release == "0.4", "quantized vectors to make room" in self.node.log())
        if self.release == "0.4":
            self.node.call("DEL", *range(count // 2, count))
            wait_until("the accelerator is back", lambda: "quantized vectors again" in self.node.log())

    def test_a_cache_of_vectors_evicts_nothing(self):
        self.start()
        self.node.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        self.expect_vectors(0.95 * 15 / 16)

    def test_documents_with_many_fields_stay_searchable(self):
        self.start()
        self.expect_searchable(" ".join(f"f{field} NUMERIC" for field in range(100)), lambda n: ("f0", n), ("@f0:[7 7]",))

    def test_texts_with_many_stop_words_stay_searchable(self):
        self.start()
        self.expect_searchable("t TEXT", lambda n: ("t", f"w{n} " + "the cat is on a red mat " * 60), ("w7",))


class From04(Limits, Upgrade):
    release = "0.4"

    def test_later_writes_find_the_space_that_they_had(self):
        """Strings begin small while there is much room, and then grow or are copied."""
        def application():
            for part in LOG[:1100], LOG[1100:5000], LOG[5000:]:
                self.send([("APPEND", n, part) for n in range(200)])
                self.send([("COPY", 0, f"copy{len(part)}:{n}") for n in range(200)])

        self.start()
        application()
        self.node.call("CONFIG", "SET", "maxmemory", self.stored_size() * 100 // 95, "maxmemory-policy", "allkeys-lru")
        self.node.call("FLUSHALL")
        self.upgrade(lambda: None)
        self.assertEqual([b"data-layout", b"compact"], self.node.call("CONFIG", "GET", "data-layout"))
        application()
        time.sleep(0.2)
        self.assertEqual(801, self.node.call("DBSIZE"))

    def rewrite_logs(self):
        self.send_each(lambda n: [("DEL", n), ("APPEND", n, LOG[:1000]), ("APPEND", n, LOG[1000:])], range(100))

    def start_with_logs(self, cluster=None):
        self.start(cluster)
        self.rewrite_logs()
        time.sleep(1.2)
        self.node.call("KV.BUDGET", 0, "MAXBYTES", self.stored_size() * 3 // 2, "POLICY", "noeviction")

    def test_a_new_search_index_does_not_change_the_layout(self):
        self.start_with_logs(ShardedCluster(1, shards=2, split=[0], start=False))
        self.restart(TODAY)
        self.send([("FT.CREATE", "i", "SCHEMA", "t", "TEXT"), ("SETBIT", "{a}", 1 << 31, 1), ("SETBIT", "{b}", 1 << 31, 1)])
        self.upgrade(self.rewrite_logs)

    def test_a_new_member_does_not_change_the_layout(self):
        self.start_with_logs()
        self.restart(TODAY)
        new = self.cluster.joiner("node2")
        self.cluster.member("ADD", new.name, f"{new.host}:{new.peer_port}", "LEARNER")
        new.start().wait_serving(60)
        self.upgrade(self.rewrite_logs)

    def test_a_restore_on_several_nodes_does_not_change_the_layout(self):
        self.start_with_logs(Cluster(3, start=False))
        backup = os.path.join(self.cluster.directory, "backup")
        kvctl(self.old, "--nodes", f"{self.node.host}:{self.node.client_port}", "backup", "save", backup)
        for node in self.cluster.nodes:
            node.kill()
            node.bin = TODAY
            shutil.rmtree(node.data)
            kvctl(TODAY, "backup", "restore", backup, "--data", node.data, "--name", node.name,
                  "--cluster", node.options["cluster"])
        self.cluster.start()
        self.upgrade(self.rewrite_logs)


class From05(Limits, Upgrade):
    release = "0.5"

    def test_sparse_bitmaps_outside_shard_0_keep_their_chunks(self):
        def application():
            self.send_each(lambda n: [("DEL", f"{{far}}{n}"), ("SETBIT", f"{{far}}{n}", 20_000_000, 1)], range(40))

        self.start(ShardedCluster(1, shards=2, start=False), uses_chunks=False)
        self.cluster.run("MOVE", 0, 1)
        application()
        self.node.call("KV.BUDGET", 0, "MAXBYTES", "20kb", "POLICY", "noeviction")
        self.upgrade(application)

    def test_an_index_that_was_created_before_finalizing_fits_after_a_rollback(self):
        self.start(uses_chunks=False)
        self.node.call("SET", "old", 1)
        self.restart(TODAY)
        self.node.call(*"FT.CREATE i SCHEMA v VECTOR HNSW 6 TYPE FLOAT32 DIM 768 DISTANCE_METRIC L2".split())
        count = self.fill_index(lambda n: [("HSET", n, "v", vector(n))], 0.98, COUNT)
        self.restart(self.old)
        self.assertEqual([count], self.node.call(*COUNT, timeout=60))

    def test_vectors_that_were_added_before_finalizing_fit_after_a_rollback(self):
        self.start()
        self.node.call(*"FT.CREATE i SCHEMA v VECTOR HNSW 6 TYPE FLOAT32 DIM 768 DISTANCE_METRIC L2".split())
        self.restart(TODAY)
        count = self.fill_index(lambda n: [("HSET", n, "v", vector(n))], 0.98, COUNT)
        self.restart(self.old)
        self.assertEqual([count], self.node.call(*COUNT, timeout=60))


if __name__ == "__main__":
    harness.main()
