"""test_snapshot_reads.py - long reads and searches see one state on any node, and take no locks."""

import concurrent.futures
import random
import threading
import unittest

import harness
from harness import wait_until
from sharding import PATIENT, ShardedCluster
from test_validated_reads import PATIENCE, counter

COUNT = 6000
SUM = ("FT.AGGREGATE", "i", "*", "GROUPBY", 0, "REDUCE", "SUM", 1, "@n", "AS", "sum", "REDUCE", "COUNT", 0, "AS", "count")
TOTAL = [1, [b"sum", b"0", b"count", b"%d" % COUNT]]


class Reads(unittest.TestCase):
    """Database 0 is split, and database 1 is whole."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(ShardedCluster(3, shards=3, split=[0], **PATIENT))
        with cls.cluster.nodes[0].client(PATIENCE) as client:
            for database in 0, 1:
                client.call("SELECT", database)
                client.call("FT.CREATE", "i", "PREFIX", 1, "doc:", "SCHEMA", "n", "NUMERIC")
                client.pipeline([("HSET", f"doc:{n}", "n", 0) for n in range(COUNT)])
                client.call("HSET", "hash", *(word for n in range(COUNT) for word in (n, 0)))

    def connect(self, node, database):
        client = self.enterContext(node.client(PATIENCE))
        client.call("SELECT", database)
        return client

    def total(self, name):
        return sum(counter(node, name) for node in self.cluster.nodes)

    def read_beside_transfers(self, database, meanwhile=lambda: None):
        stop = threading.Event()

        def write(client):
            chooser = random.Random(1)
            while not stop.is_set():
                source, target = chooser.sample(range(COUNT), 2)
                replies = client.pipeline([
                    ("MULTI",), ("HINCRBY", "hash", source, -1), ("HINCRBY", "hash", target, 1),
                    ("HINCRBY", f"doc:{source}", "n", -1), ("HINCRBY", f"doc:{target}", "n", 1), ("EXEC",)])
                self.assertIsInstance(replies[-1], list)

        def read(client):
            for _ in range(8):
                self.assertEqual(TOTAL, client.call(*SUM))
                self.assertEqual(0, sum(map(int, client.call("HVALS", "hash"))))

        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            writer = pool.submit(write, self.connect(self.cluster.nodes[0], database))
            try:
                readers = [pool.submit(read, self.connect(node, database)) for node in self.cluster.nodes]
                meanwhile()
                for reader in readers:
                    reader.result()
            finally:
                stop.set()
            writer.result()

    def test_a_whole_database_is_read_without_locks(self):
        reads, fallbacks = self.total("snapshot_reads"), self.total("snapshot_read_fallbacks")
        self.read_beside_transfers(1)
        wait_until("all reads are counted", lambda: self.total("snapshot_reads") >= reads + 48, PATIENCE)
        self.assertEqual(fallbacks, self.total("snapshot_read_fallbacks"))
        wait_until("the memory is free", lambda: self.total("snapshot_read_memory") == 0, PATIENCE)

    def test_each_node_executes_its_own_searches(self):
        for node in self.cluster.nodes:
            for database in 0, 1:
                client = self.connect(node, database)

                def is_counted_here(node=node, client=client):
                    calls = counter(node, "cmdstat_ft.aggregate:calls")
                    self.assertEqual(TOTAL, client.call(*SUM))
                    return counter(node, "cmdstat_ft.aggregate:calls") == calls + 1

                wait_until("the node does not lag", is_counted_here, PATIENCE)

    def test_split_searches_see_whole_transactions_while_slots_move(self):
        self.read_beside_transfers(0)
        self.read_beside_transfers(0, lambda: (self.cluster.run("MERGE", 0, 0), self.cluster.run("SPLIT", 0)))

    def test_searches_keep_their_place_in_a_pipeline(self):
        find = ("FT.SEARCH", "i", "@n:[5000 5000]", "NOCONTENT")
        for node in self.cluster.nodes:
            for database in 0, 1:
                replies = self.connect(node, database).pipeline(
                    [find, ("HSET", "doc:x", "n", 5000), find, ("FT.SEARCH", "none", "*"), ("DEL", "doc:x"), find])
                self.assertIn("none: no such index", str(replies.pop(3)))
                self.assertEqual([[0], 1, [1, b"doc:x"], 1, [0]], replies)


class Memory(unittest.TestCase):
    def test_split_searches_that_do_not_fit_together_take_turns(self):
        if harness.sanitizer_flags():
            self.skipTest("a sanitizer multiplies the memory of a node")
        cluster = self.enterContext(ShardedCluster(1, shards=3, split=[0], memory_limit="128mb", **PATIENT))
        clients = [self.enterContext(cluster.nodes[0].client(PATIENCE)) for _ in range(40)]
        clients[0].call("FT.CREATE", "i", "SCHEMA", "n", "NUMERIC")
        clients[0].pipeline([("HSET", n, "n", 0, "text", "x" * 1400) for n in range(COUNT)])
        with concurrent.futures.ThreadPoolExecutor(len(clients)) as pool:
            replies = list(pool.map(lambda client: client.call(*SUM[:3], "LOAD", "*", *SUM[3:]), clients))
        self.assertEqual([TOTAL] * len(clients), replies)


if __name__ == "__main__":
    harness.main()
