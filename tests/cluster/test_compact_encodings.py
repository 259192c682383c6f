#!/usr/bin/env python3
"""Replies that depend on Redis' default encodings and on COUNT are the same here, on every node and in every copy."""

import os
import random
import re
import tempfile
import unittest

import harness
from harness import wait_until
from sharding import PATIENT, ShardedCluster

SPLIT = 1


def woven(fields):
    return [word for field in fields for word in (field, "v" * 30)]


class CompactEncodings(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(ShardedCluster(3, shards=3, split=[SPLIT], block_after=200, **PATIENT))

    def clients(self):
        for database in 0, SPLIT:
            for node in self.cluster.nodes:
                with node.client(60) as client:
                    client.call("SELECT", database)
                    client.call("FLUSHDB")
                    yield client

    def run_kvctl(self, *arguments):
        result = self.cluster.kvctl(*arguments, timeout=120)
        self.assertEqual(0, result.returncode, result.stderr)

    def test_one_scan_call_with_a_large_count_returns_every_match(self):
        keys = [b"%s:%d" % (b"other" if n % 100 else b"price", n) for n in range(12_000)]
        scan = ["SCAN", 0, "MATCH", "price:*", "COUNT", 1_000_000]
        for client in self.clients():
            client.call("MSET", *(word for key in keys for word in (key, 1)))
            in_script = client.call("EVAL", "return redis.call(unpack(ARGV))", 0, *scan)
            in_multi = client.pipeline([["MULTI"], ["DEL", "missing"], scan, ["EXEC"]])[-1][1]
            for cursor, found in client.call(*scan), in_script, in_multi:
                self.assertEqual(b"0", cursor)
                self.assertCountEqual(keys[::100], found)

    def test_a_transaction_lists_the_keys_that_it_writes(self):
        for client in self.clients():
            client.call("SET", "old", 1)
            replies = client.pipeline([["MULTI"], ["DBSIZE"], ["MSET", "a", 1, "b", 1, "c", 1], ["DEL", "old"],
                                       ["KEYS", "*"], ["DBSIZE"], ["RANDOMKEY"], ["EXEC"]])[-1]
            self.assertEqual((1, [b"a", b"b", b"c"], 3), (replies[0], sorted(replies[3]), replies[4]))
            self.assertIn(replies[5], replies[3])

    def test_a_script_does_not_block_on_streams(self):
        read = "return redis.call('XREAD', 'BLOCK', 0, 'STREAMS', KEYS[1], KEYS[2], 0, 0)"
        for client in self.clients():
            self.assertIsNone(client.call("EVAL", read, 2, "a", "b"))
            client.call("XADD", "b", "1-1", "f", "v")
            self.assertEqual([[b"b", [[b"1-1", [b"f", b"v"]]]]], client.call("EVAL", read, 2, "a", "b"))

    def test_a_hash_keeps_its_order_when_it_moves_between_shards(self):
        fields = [b"field:%d" % n for n in random.sample(range(10_000), 512)]
        for client in self.clients():
            client.pipeline([["HSET", "h0", *woven(fields[at:at + 8])] for at in range(0, len(fields), 8)])
            for n in range(4):
                client.call("RENAME", f"h{n}", f"h{n + 1}")
                self.assertEqual([b"0", fields], client.call("HSCAN", f"h{n + 1}", 0, "NOVALUES"))

    def test_packing_and_an_rdb_file_keep_the_order(self):
        fields = [b"field:%d" % n for n in random.sample(range(10_000), 300)]
        members = [b"member-with-a-long-name:%d" % n for n in random.sample(range(10_000), 100)]
        node = self.cluster.nodes[0]
        node.call("FLUSHALL", timeout=60)
        with node.client(60) as client, tempfile.TemporaryDirectory() as folder:
            client.call("HSET", "hash", *woven(fields))
            client.call("SADD", "set", *members)
            wait_until("both are packed", lambda: re.search(rb"\nelements:\d\d?\r", client.call("INFO")), 60)
            client.call("HDEL", "hash", fields[0])
            client.call("HSET", "hash", *woven(fields[:1]))
            expected = [[*fields[1:], fields[0]], members]
            self.assertEqual(expected, client.pipeline([["HKEYS", "hash"], ["SMEMBERS", "set"]]))

            path = os.path.join(folder, "dump.rdb")
            self.run_kvctl("export", path)
            client.call("FLUSHALL")
            self.run_kvctl("import", path)
            self.assertEqual(expected, client.pipeline([["HKEYS", "hash"], ["SMEMBERS", "set"]]))


if __name__ == "__main__":
    harness.main()
