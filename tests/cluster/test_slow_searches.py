#!/usr/bin/env python3
"""test_slow_searches.py - slow searches end in time, and delay no client that does not search."""

import os
import random
import select
import time
import unittest
from unittest import mock

import harness
from harness import Cluster, wait_until
from sharding import ShardedCluster

PATIENCE = 60
# A loaded machine must not cause an election, and the machine's memory must not change the limits.
OPTIONS = {"election_timeout": 3000, "memory_limit": "512mb", "search_timeout": 60_000}
COUNT = 3000
# About a megabyte of work for each document, which no index saves.
COSTLY = ["LOAD", 1, "@body", "FILTER", " || ".join(f"contains(lower(@body), 'none{n}')" for n in range(40))]


def has_input(client, seconds):
    return bool(client.buffer or select.select([client.socket], [], [], seconds)[0])


def snapshot_reads(node):
    return int(node.call("INFO", "everything").split(b"snapshot_reads:")[1].split()[0])


def aggregation(timeout_ms):
    return ["FT.AGGREGATE", "docs", "*", "TIMEOUT", timeout_ms, *COSTLY]


class OneShard(unittest.TestCase):
    @classmethod
    def start(cls):
        return Cluster(1, **OPTIONS)

    @classmethod
    def setUpClass(cls):
        cls.node = cls.enterClassContext(cls.start()).nodes[0]
        with cls.node.client(PATIENCE) as client:
            client.call("FT.CREATE", "docs", "PREFIX", 1, "doc:", "SCHEMA", "kind", "TAG")
            for first in range(0, COUNT, 250):
                client.pipeline([("HSET", f"doc:{n}", "kind", "page", "body", f"Text {n:5}" * 1000) for n in range(first, first + 250)])
            client.call("RPUSH", "list", *range(30_000))
            assert client.call("FT.SEARCH", "docs", "*", "LIMIT", 0, 0) == [COUNT]

    def connect(self):
        return self.enterContext(self.node.client(PATIENCE))

    def test_many_searches_end_in_time_and_leave_room_for_other_reads(self):
        reader, searchers = self.connect(), [self.connect() for _ in range(40)]
        reads, begun = snapshot_reads(self.node), time.monotonic()
        for searcher in searchers:
            searcher.send(*aggregation(5000))
        wait_until("the searches execute", lambda: snapshot_reads(self.node) >= reads + 16, PATIENCE)

        self.assertEqual(30_000, len(reader.call("LRANGE", "list", 0, -1)))
        self.assertEqual(30_000, reader.call("EVAL_RO", "return #redis.call('lrange', KEYS[1], 0, -1)", 1, "list"))
        self.assertFalse(any(has_input(searcher, 0) for searcher in searchers))
        for searcher in searchers:
            self.assertIn("Timeout limit was reached", str(searcher.read()))
        self.assertLess(time.monotonic() - begun, 9)

    def test_writes_continue_beside_a_search_in_a_watched_transaction(self):
        searcher, writer = self.connect(), self.connect()
        searcher.pipeline([("WATCH", "watched"), ("MULTI",), *[aggregation(0)] * 200])
        reads = snapshot_reads(self.node)
        searcher.send("EXEC")
        wait_until("the search executes", lambda: snapshot_reads(self.node) > reads, PATIENCE)
        for number in range(20):
            self.assertEqual(1, writer.call("HINCRBY", f"doc:{number}", "visits", 1))
        self.assertFalse(has_input(searcher, 0))


class Split(OneShard):
    @classmethod
    def start(cls):
        return ShardedCluster(1, shards=3, split=[0], **OPTIONS)


class LittleMemory(unittest.TestCase):
    def test_transactions_across_shards_that_do_not_fit_together_take_turns(self):
        search = "FT.AGGREGATE i * LOAD 1 @text GROUPBY 1 @text REDUCE COUNT 0 AS c GROUPBY 0 REDUCE SUM 1 @c AS s TIMEOUT 0"
        limit = "160mb"
        if harness.sanitizer_flags():  # Its memory counts too, including what has been freed.
            limit = "400mb"
            self.enterContext(mock.patch.dict(os.environ, ASAN_OPTIONS=harness.small_asan_options(8)))
        node = self.enterContext(ShardedCluster(1, shards=2, split=[0], **{**OPTIONS, "memory_limit": limit})).nodes[0]
        clients, chooser = [self.enterContext(node.client(PATIENCE * 2)) for _ in range(8)], random.Random(1)
        clients[0].call(*"FT.CREATE i SCHEMA text TEXT".split())
        for first in range(0, 29_000, 500):
            clients[0].pipeline([("HSET", key, "text", chooser.randbytes(66).hex(" ", 6)) for key in range(first, first + 500)])
        expected = clients[0].call(*search.split())
        self.assertEqual([1, [b"s", b"29000"]], expected)
        for client in clients:
            client.send_raw(f"MULTI\r\n{search}\r\nEXEC\r\n".encode())
        for client in clients:
            self.assertEqual(["OK", "QUEUED", [expected]], [client.read() for _ in range(3)])


class FilteredNeighbors(unittest.TestCase):
    """A client pipelines KNN queries with a costly filter, while another one adds documents."""

    TEXT = " ".join(f"word{n}" for n in range(500))
    # Every document has these words, but none in this order.
    FILTER = "|".join(f'"word{n + 1} word{n}"' for n in range(200))

    def document(self, number):
        return "HSET", f"doc:{number}", "id", number, "text", self.TEXT, "v", bytes(4)

    def setUp(self):
        (self.node,) = self.enterContext(Cluster(1, **OPTIONS)).nodes
        self.client, self.loader, self.searcher = (self.enterContext(self.node.client(PATIENCE)) for _ in range(3))
        self.client.call(*"FT.CREATE docs PREFIX 1 doc: SCHEMA id TAG text TEXT v VECTOR FLAT 6 DIM 1 TYPE FLOAT32 DISTANCE_METRIC L2".split())
        for first in range(0, 8000, 100):
            self.client.pipeline([self.document(first + n) for n in range(100)])
        self.assertEqual([8000], self.client.call("FT.SEARCH", "docs", "*", "LIMIT", 0, 0))

        search = "FT.SEARCH", "docs", f"({self.FILTER})=>[KNN 1 @v $v]", "NOCONTENT", "PARAMS", 2, "v", bytes(4), "DIALECT", 2
        reads = snapshot_reads(self.node)
        self.searcher.send_raw(self.searcher.encode(search) * 60)
        wait_until("the search executes", lambda: snapshot_reads(self.node) > reads, PATIENCE)

    def add_documents(self, seconds):
        """Adds 4 MB. Returns False once a write has waited for `seconds`."""
        for number in range(8000, 9000):
            self.loader.send(*self.document(number))
            if not has_input(self.loader, seconds):
                return False
            self.assertEqual(3, self.loader.read())
        return True

    def test_a_write_outside_the_index_does_not_wait(self):
        self.add_documents(0.5)
        self.client.send("SET", "unrelated", 1)
        self.assertTrue(has_input(self.client, 3))

    def test_documents_are_written_and_indexed_meanwhile(self):
        self.assertTrue(self.add_documents(3))
        self.client.send("FT.SEARCH", "docs", "@id:{8999}", "NOCONTENT")
        self.assertTrue(has_input(self.client, 3))
        self.assertEqual([1, b"doc:8999"], self.client.read())


if __name__ == "__main__":
    harness.main()
