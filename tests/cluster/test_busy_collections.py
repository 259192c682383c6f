#!/usr/bin/env python3
"""A small hash that changes often is stored as subkeys, and every node still serves it like a small one."""

import unittest

import harness
from harness import Cluster, wait_until

FIELDS = [b"field:%02d" % (n * 37 % 100) for n in range(22)]


class BusyCollections(unittest.TestCase):
    def test_a_busy_hash_keeps_its_order_after_a_failover(self):
        with Cluster() as cluster:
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
