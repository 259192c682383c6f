#!/usr/bin/env python3
"""A small hash that changes often can be stored as subkeys, and every node still serves it like a small one."""

import unittest

import harness
from harness import Cluster, wait_until

FIELDS = [b"field:%02d" % (n * 37 % 100) for n in range(22)]


class BusyCollections(unittest.TestCase):
    def test_by_default_every_change_has_the_whole_hash_in_order(self):
        with Cluster(1) as cluster, cluster.leader().client(30) as client:
            client.call("HSET", "h", *(word for field in FIELDS for word in (field, "v" * 30)), "hits", 0)
            client.pipeline([("HINCRBY", "h", "hits", 1)] * 20)
            history = client.call("KV.HISTORY", "h")
            self.assertEqual([b"whole"] * 21, [row[7] for row in history])
            for elements in (history[0][8], client.call("KV.GET", "h")[4]):
                self.assertEqual([*FIELDS, b"hits"], [element[0] for element in elements])

    def test_a_busy_hash_keeps_its_order_after_a_failover(self):
        with Cluster(subkeys_after_changes=8) as cluster:
            leader = cluster.leader()
            leader.call("HSET", "h", *(word for field in FIELDS for word in (field, "v" * 30)))

            def is_converted():
                with leader.client(30) as client:
                    client.pipeline([("HINCRBY", "h", "hits", 1)] * 10)
                return b"\nelements:24\r" in leader.call("INFO")

            wait_until("the hash is stored as subkeys", is_converted, 60)
            leader.kill()
            others = [node for node in cluster.nodes if node is not leader]
            leader = cluster.leader(60, among=others)
            self.assertEqual(1, leader.call("HDEL", "h", FIELDS[0], timeout=30))
            self.assertEqual(1, leader.call("HSET", "h", FIELDS[0], "again", timeout=30))
            for node in others:
                self.assertEqual([*FIELDS[1:], b"hits", FIELDS[0]], node.call("HKEYS", "h", timeout=30))
                self.assertEqual(b"listpack", node.call("OBJECT", "ENCODING", "h", timeout=30))


if __name__ == "__main__":
    harness.main()
