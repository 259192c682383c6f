#!/usr/bin/env python3
"""Partial changes of long strings on real nodes: failovers, shards, budgets and small nodes."""

import random
import unittest

import harness
from harness import Cluster, ReplyError, wait_until
from sharding import PATIENT, ShardedCluster

MIB = 1 << 20
ADD = "for i = 1, #ARGV do redis.call('SETBIT', KEYS[1], ARGV[i], 1) end return #ARGV"


class Bitmaps(unittest.TestCase):
    def connect(self, node):
        client = node.client(timeout=60)
        self.addCleanup(client.close)
        return client

    def change(self, client, rng, model):
        """Applies the same changes to the key `k` and to `model`, and compares them."""
        bits = [rng.randrange(8 * len(model)) for _ in range(70)]
        offset, patch = rng.randrange(len(model)), rng.randbytes(3 * MIB)
        for bit in bits:
            model[bit // 8] |= 0x80 >> bit % 8
        model[offset:offset + len(patch)] = patch
        model += b"tail"
        replies = client.pipeline([*(("EVAL", ADD, 1, "k", *bits[at:at + 7]) for at in range(0, 70, 7)),
                                   ("SETRANGE", "k", offset, patch), ("APPEND", "k", "tail"), ("BITCOUNT", "k")])
        self.assertEqual([7] * 10 + [len(model) - 4, len(model), int.from_bytes(model, "big").bit_count()], replies)
        self.assertTrue(client.call("GET", "k") == model)

    def test_changes_survive_failovers_and_are_read_on_followers(self):
        rng = random.Random(1)
        model = bytearray(rng.randbytes(5 * MIB))
        with Cluster(**PATIENT) as cluster:
            cluster.leader().call("SET", "k", bytes(model), "EX", 5000, timeout=60)
            for _ in range(2):
                leader = cluster.leader()
                self.change(self.connect(cluster.followers()[0]), rng, model)
                leader.kill()
                leader.start().wait_serving()
            for node in cluster.nodes:
                replies = self.connect(node).pipeline([("READONLY",), ("GET", "k"), ("MGET", "k"), ("GETRANGE", "k", -4, -1)])
                self.assertTrue(replies[1:] == [model, [model], b"tail"])
            self.assertGreater(cluster.leader().call("TTL", "k"), 4000)

    def test_strings_follow_a_split_and_a_merge(self):
        rng = random.Random(2)
        model = bytearray(MIB)
        with ShardedCluster(1, shards=2, **PATIENT) as cluster:
            client = self.connect(cluster.nodes[0])
            client.pipeline([("SETBIT", "renamed", 8 * MIB - 1, 0), ("RENAME", "renamed", "k")])
            client.pipeline([("SETBIT", f"ids{number}", 2**32 - 1 - number, 1) for number in range(8)])
            for step in (("split", "0"), ("merge", "0", "1")):
                done = cluster.kvctl("database", *step, timeout=90)
                self.assertEqual(0, done.returncode, done.stderr)
                self.change(client, rng, model)
                self.assertEqual(512 * MIB, client.call("BITOP", "OR", "all", *(f"ids{number}" for number in range(8))))
                self.assertEqual([8, b"\xff"], client.pipeline([("BITCOUNT", "all"), ("GETRANGE", "all", -1, -1)]))
                self.assertLess(client.call("MEMORY", "USAGE", "all"), 4096)

    def test_a_budget_counts_chunks_but_not_holes(self):
        with Cluster(1, memory_limit="128mb") as cluster:
            client = self.connect(cluster.leader())
            client.call("CONFIG", "SET", "maxmemory", "1mb")
            self.assertEqual([0] * 100, client.pipeline([("SETBIT", "ids", number * 40_000_000, 1) for number in range(100)]))
            with self.assertRaisesRegex(ReplyError, "^OOM"):
                for _ in range(1000):
                    client.call("APPEND", "log", b"x" * 10_000)
            self.assertGreater(client.call("STRLEN", "log"), MIB // 2)
            client.call("CONFIG", "SET", "maxmemory", "512kb", "maxmemory-policy", "allkeys-lru")
            wait_until("the string is evicted", lambda: client.call("EXISTS", "log") == 0, 60)

    def test_notifications_and_watch_see_a_string(self):
        with Cluster(1, notify_keyspace_events="KA") as cluster:
            listener, client, watcher = (self.connect(cluster.leader()) for _ in range(3))
            client.call("SETBIT", "k", 100_000, 1)
            watcher.call("WATCH", "k")
            client.call("SETBIT", "k", 5, 1)
            self.assertIsNone(watcher.pipeline([("MULTI",), ("GET", "k"), ("EXEC",)])[2])
            self.assertEqual([b"k"], client.call("SCAN", 0, "TYPE", "string", "COUNT", 1000)[1])
            listener.call("SUBSCRIBE", "__keyspace@0__:other")
            client.pipeline([("RENAME", "k", "other"), ("APPEND", "other", "x"), ("RENAME", "other", "k")])
            self.assertEqual([b"rename_to", b"append", b"rename_from"], [listener.read()[2] for _ in range(3)])


if __name__ == "__main__":
    harness.main()
