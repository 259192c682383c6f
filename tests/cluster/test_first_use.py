#!/usr/bin/env python3
"""The first use of a feature needs only a quorum."""

import unittest

import harness
from harness import wait_until
from sharding import PATIENT, ShardedCluster
from test_cross_shard import spread
from test_upgrade import kvctl


class FirstUse(unittest.TestCase):
    def expect_features(self, node):
        for key in spread("k"):
            wait_until("the shard has a leader", lambda key=key: node.call("SET", key, 1, timeout=60), 90)
        with node.client(60) as client:
            for hash_key, list_key, document in zip(spread("h"), spread("l"), spread("j")):
                self.assertEqual(1, client.call("HSET", hash_key, "f", 1))
                self.assertEqual(1, client.call("RPUSH", list_key, 1))
                self.assertEqual("OK", client.call("JSON.SET", document, "$", "{}"))
            for command in "FT.CREATE i SCHEMA f TAG", "ACL SETUSER u on db=1", "KV.BUDGET 1 MAXBYTES 1000000":
                self.assertEqual("OK", client.call(*command.split()))

    def test_a_member_has_never_started(self):
        with harness.Cluster(3, start=False, **PATIENT) as cluster:
            first, second, last = cluster.nodes
            first.start()
            second.start()
            self.expect_features(first)
            last.start().wait_serving(60)
            self.assertEqual(b"{}", last.call("JSON.GET", spread("j")[0], timeout=60))

    def test_a_member_of_a_restored_cluster_has_never_started(self):
        with harness.Cluster(1) as source, harness.Cluster(3, start=False, **PATIENT) as cluster:
            backup = f"{source.directory}/backup"
            source.leader().call("SET", "a", 1, timeout=60)
            self.assertEqual(0, source.kvctl("backup", "save", backup, timeout=60).returncode)
            for node in cluster.nodes[:2]:
                kvctl(None, "backup", "restore", backup, "--data", node.data, "--name", node.name,
                      "--cluster", node.options["cluster"])
                node.start()
            self.expect_features(cluster.nodes[0])

    def test_a_member_stays_down_after_a_restart_of_all_shards(self):
        with ShardedCluster(3, shards=3, split=[0], **PATIENT) as cluster:
            for node in cluster.nodes:
                node.kill()
            for node in cluster.nodes[:2]:
                node.start()
            self.expect_features(cluster.nodes[0])


if __name__ == "__main__":
    harness.main()
