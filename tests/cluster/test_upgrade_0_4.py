#!/usr/bin/env python3
"""Nodes of release 0.4 run in one cluster with today's, and either release may coordinate a transaction."""

import os
import unittest

import harness
import test_upgrade_0_3
from sharding import PATIENT, ShardedCluster
from test_cross_shard import ACQUIRE, RELEASE, spread
from test_upgrade import TODAY, RollingUpgrade, build_release, replace

RELEASE_0_4 = os.path.join(harness.TOP, "build/release-0.4/bin")
UNLOCK = "if redis.call('get',KEYS[1]) == ARGV[1] then return redis.call('del',KEYS[1]) else return 0 end"
LOCKS = spread("lock")


def setUpModule():
    build_release("release-0.4")


class Unsharded(RollingUpgrade):
    def test_every_node_leads_while_one_after_the_other_is_upgraded(self):
        self.upgrade_in_use(RELEASE_0_4)


class Sharded(unittest.TestCase):
    lead = test_upgrade_0_3.Sharded.lead

    def expect_locks(self, client, unlock):
        for keys in LOCKS, LOCKS[::-1]:  # The shard of the first key coordinates.
            self.assertEqual(3, client.call("EVALSHA", ACQUIRE, 3, *keys, "me", 600000))
            self.assertEqual([b"me", 1], client.pipeline(
                [("MULTI",), ("GET", keys[0]), ("EVALSHA", unlock, 1, keys[2], "me"), ("EXEC",)])[-1])
            self.assertEqual(0, client.call("EVALSHA", ACQUIRE, 3, *keys, "other", 600000))
            self.assertEqual([b"me", b"me", None], client.call("MGET", *keys))
            self.assertEqual(2, client.call("EVALSHA", RELEASE, 3, *keys, "me"))
            self.assertEqual(0, client.call("EXISTS", *keys))

    def test_lock_scripts_and_restricted_searches_cross_both_releases(self):
        self.cluster = self.enterContext(ShardedCluster(3, shards=2, split=[0], start=False, **PATIENT))
        for node in self.cluster.nodes:
            node.bin = RELEASE_0_4
        new, old, _ = self.cluster.start().nodes
        with old.client(60) as admin:
            unlock = admin.call("SCRIPT", "LOAD", UNLOCK)
            admin.call(*"ACL SETUSER app on nopass ~app:* ~lock* +@all".split())
            admin.call(*"FT.CREATE all SCHEMA x TAG".split())
            admin.pipeline([("HSET", key, "x", 1) for key in spread("app:") + spread("private:")])
        replace(new, TODAY)
        for leaders in (new, old), (old, new):
            self.lead(*leaders)
            for node in leaders:
                with node.client(60) as client:
                    client.call("AUTH", "app", "any")
                    self.assertEqual([3, *sorted(spread("app:"))], client.call("FT.SEARCH", "all", "*", "NOCONTENT"))
                    self.expect_locks(client, unlock)


if __name__ == "__main__":
    harness.main()
