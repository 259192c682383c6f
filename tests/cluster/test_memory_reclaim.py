#!/usr/bin/env python3
"""Expired data makes room before a write is rejected or a live key is evicted."""

import re
import time
import unittest

import faultio
import harness
from clockio import Clock
from harness import Cluster, ReplyError, wait_until
from sharding import ShardedCluster

PATIENCE = 60
HOUR = 3600
NAME = "{:0100}".format


def counter(client, name):
    return int(re.search(rf"\n{name}:(\d+)", client.call("INFO", "everything").decode())[1])


class Reclaim(unittest.TestCase):
    def start(self, kind=Cluster, **options):
        self.cluster = self.enterContext(kind(1, start=False, memory_limit="128mb", segment_size=None, election_timeout=3000, **options))
        (node,) = self.cluster.nodes
        self.clock = Clock(node)
        self.faults = faultio.Faults(node)
        node.environment = {**self.clock.environment, **self.faults.environment,
                            "LD_PRELOAD": f"{faultio.library('clockio')} {faultio.library()}"}
        self.client = self.enterContext(self.cluster.start().nodes[0].client(PATIENCE))
        self.deadline = int(time.time()) + HOUR
        self.client.call("SET", "witness", 1, "EXAT", self.deadline)

    def fill(self, lua):
        """Runs the statement for one `name` after another, until the node rejects it."""
        script = f"for n = ARGV[1], ARGV[1] + 199 do local name, at = string.rep('0', 90) .. n, ARGV[2] {lua} end"
        with self.assertRaisesRegex(ReplyError, "OOM"):
            for first in range(0, 1_000_000, 200):
                self.client.call("EVAL", script, 0, first, self.deadline)

    def fill_strings(self):
        self.fill("redis.call('SET', name, 1, 'EXAT', at)")

    def first_reply_after_expiry(self, *command):
        """The server paces the attempts, so that a delay of the test cannot give it time to delete the keys."""
        attempt = ("BLPOP", "pause", "0.01"), ("EXISTS", "witness"), command
        self.client.send_raw(b"".join(map(self.client.encode, attempt)) * 500)
        self.clock.set_ahead(HOUR + 1)
        attempts = ([self.client.read() for _ in attempt] for _ in range(500))
        return next(str(reply) for _, exists, reply in attempts if not exists)

    def expect_room(self, option):
        self.client.call("CONFIG", "SET", option, "1mb")
        self.assertEqual(self.first_reply_after_expiry("SET", "new", 1), "OK")

    def test_strings(self):
        self.start(max_index_memory="12mb")
        self.fill_strings()
        self.expect_room("max-index-memory")

    def test_one_large_collection(self):
        self.start(max_index_memory="12mb")
        self.fill("redis.call('SADD', 'set', name)")
        self.client.call("EXPIREAT", "set", self.deadline)
        self.expect_room("max-index-memory")

    def test_hash_fields(self):
        self.start(max_index_memory="8mb")
        self.fill("redis.call('HSETEX', 'hash', 'EXAT', at, 'FIELDS', 1, name, 1)")
        self.expect_room("max-index-memory")

    def test_a_budget(self):
        self.start(max_index_memory="12mb")
        self.fill_strings()
        self.client.call("CONFIG", "SET", "max-index-memory", 0)
        self.expect_room("maxmemory")

    def test_a_large_script_in_a_fragmented_index(self):
        self.start()
        self.fill("redis.call('SET', name, 1, 'EXAT', n % 8 == 0 and at + 100000 or at)")
        script = ("if redis.call('EXISTS', 'witness') == 1 then return end "
                  "for n = 1, 8000 do redis.call('SET', string.rep('x', 1000) .. n, 1) end return 1")
        self.assertEqual(self.first_reply_after_expiry("EVAL", script, 0), "1")

    def test_keys_of_another_shard(self):
        self.start(ShardedCluster, shards=3)
        self.cluster.run("MOVE", 1, 1)
        self.client.call("SELECT", 1)
        self.fill_strings()
        self.client.call("CONFIG", "SET", "max-index-memory", "4mb")
        self.clock.set_ahead(HOUR + 1)
        wait_until("the keys have expired", lambda: not self.client.call("EXISTS", "0" * 91), PATIENCE, 0.001)
        # Shards report their expired keys to each other every 50 ms. The deletion takes much longer.
        self.assertEqual(self.client.pipeline([("BLPOP", "pause", "0.15"), ("SELECT", 0), ("SET", "new", 1)])[-1], "OK")

    def test_the_budget_of_a_split_database(self):
        self.start(ShardedCluster, shards=2, split=[0])
        # The tags a and b are in different halves of the slots.
        script = "for n = ARGV[1], ARGV[1] + 499 do redis.call('SET', KEYS[1] .. n, 1, 'EXAT', ARGV[2]) end"
        for first in range(0, 100_000, 500):
            self.client.call("EVAL", script, 1, "{a}", first, self.deadline)
        self.client.call("SET", "{b}live", "x" * 100)
        self.client.call("KV.BUDGET", 0, "MAXBYTES", 10_000)
        wait_until("the budget applies", lambda: "OOM" in str(self.client.pipeline([("APPEND", "{b}", 1)])), PATIENCE)
        self.faults.delay(200)  # The deletion takes several fsyncs, and so outlasts the report to the other shard.
        self.clock.set_ahead(HOUR + 1)
        wait_until("the keys have expired", lambda: int(self.client.call("TIME")[0]) >= self.deadline, PATIENCE, 0.001)
        self.assertEqual(self.client.pipeline([("BLPOP", "{b}pause", "0.3"), ("SET", "{b}new", 1)])[-1], "OK")

    def test_no_live_key_is_evicted(self):
        self.start(max_index_memory="20mb")
        self.client.call("SELECT", 1)
        self.client.call("MSET", *(word for n in range(1000) for word in (NAME(n), 1)))
        self.client.call("SELECT", 0)
        self.fill_strings()
        self.client.call("CONFIG", "SET", "max-index-memory", 0)
        self.client.call("KV.BUDGET", 1, "POLICY", "allkeys-lru")
        self.clock.set_ahead(HOUR + 1)
        wait_until("the keys have expired", lambda: not self.client.call("EXISTS", "witness"), PATIENCE, 0.001)
        self.client.call("CONFIG", "SET", "maxmemory", "1mb")
        self.assertEqual(self.client.call("SET", "new", 1), "OK")
        self.assertEqual(counter(self.client, "evicted_keys"), 0)


if __name__ == "__main__":
    harness.main()
