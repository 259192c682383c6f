#!/usr/bin/env python3
"""The results of *STORE commands are single values, which other nodes and kvctl can read."""

import os
import unittest

import harness
from harness import Cluster

NAMES = [b"member:%04d" % number for number in range(600)]


class StoredResults(unittest.TestCase):
    def verify(self, node):
        self.assertEqual(NAMES, sorted(node.call("SMEMBERS", "set")))
        self.assertEqual(NAMES, node.call("ZRANGE", "zset", 0, -1))
        self.assertEqual(b"2", node.call("ZSCORE", "zset", NAMES[300]))
        self.assertEqual(NAMES, node.call("LRANGE", "list", 0, -1))

    def test_results_reach_a_feed_an_export_and_the_next_leader(self):
        with Cluster(3, election_timeout=2000, park=30000) as cluster:
            cluster.wait_connected()
            leader, follower = cluster.leader(), cluster.followers()[0]
            leader.call("SADD", "source", *NAMES)
            cluster.wait_converged()
            feed = self.enterContext(follower.client(30))
            feed.call("KV.WATCH", "PREFIX", "")
            for command in ("SUNIONSTORE set source", "ZUNIONSTORE zset 2 set source", "SORT zset ALPHA STORE list"):
                self.assertEqual(len(NAMES), follower.call(*command.split()))
                (*_, extent, elements), = feed.read()[3]
                self.assertEqual((b"whole", len(NAMES)), (extent, len({name for name, *_ in elements})))
            self.assertIn(b"\nelements:600\r", leader.call("INFO", "everything"))  # Only the source has subkeys.

            rdb = os.path.join(cluster.directory, "dump.rdb")
            self.assertEqual(0, cluster.kvctl("export", rdb, "--format", "redis").returncode)
            leader.kill()
            leader = cluster.leader(60)
            self.verify(leader)
            leader.call("FLUSHALL")
            self.assertEqual(0, cluster.kvctl("import", rdb).returncode)
            self.verify(leader)


if __name__ == "__main__":
    harness.main()
