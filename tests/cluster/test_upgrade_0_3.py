#!/usr/bin/env python3
"""Nodes of release 0.3 run in one cluster with today's, with and without shards, whichever of them leads."""

import itertools
import os
import unittest

import harness
import typed
from harness import ReplyError, wait_until
from history import Load
from sharding import PATIENT, ShardedCluster
from test_catchup import make_leader
from test_cross_shard import spread
from test_upgrade import TODAY, RollingUpgrade, addresses, build_release, cluster_of, finalize, kvctl, replace, start_other

RELEASE_0_3 = os.path.join(harness.TOP, "build/release-0.3/bin")
KEYS = spread("k")  # The first and the last belong to different shards.
INCREMENT_ALL = "for _, key in ipairs(KEYS) do redis.call('incr', key) end return redis.call('get', KEYS[1])"


def setUpModule():
    build_release("release-0.3")


class Unsharded(RollingUpgrade):
    def test_every_node_leads_while_one_after_the_other_is_upgraded(self):
        self.upgrade_in_use(RELEASE_0_3)

    def test_json_and_search_wait_for_the_last_upgrade_and_prevent_a_downgrade(self):
        commands = [("JSON.SET", "doc:1", "$", '{"tag":"a"}'),
                    "FT.CREATE idx VERSION 1 ON JSON PREFIX 1 doc: SCHEMA $.tag AS tag TAG".split()]
        with cluster_of(TODAY, TODAY, RELEASE_0_3, **PATIENT) as cluster:
            leader, follower, last = cluster.start().nodes
            make_leader(cluster, leader)
            for command in commands:
                self.assertRaisesRegex(ReplyError, "require that all members", follower.call, *command, timeout=60)
            self.assertEqual(0, last.call("DBSIZE", timeout=60))
            replace(last, TODAY)
            finalize(cluster)
            for command in commands:
                wait_until("it is accepted", lambda command=command: follower.call(*command, timeout=60), 60)
            self.assertEqual([1, b"doc:1"], last.call("FT.SEARCH", "idx", "@tag:{a}", "NOCONTENT", timeout=60))
            cluster.wait_converged()
            self.assertEqual(harness.EXIT_DATA, start_other(last, RELEASE_0_3).wait_exit())
            self.assertIn("start the newer program", last.log())
            last.bin = TODAY
            last.start().wait_serving()
            make_leader(cluster, last)
            self.assertEqual([1, b"doc:1"], last.call("FT.SEARCH", "idx", "@tag:{a}", "NOCONTENT", timeout=60))


class Sharded(unittest.TestCase):
    """Database 0 is split over two shards."""

    def start(self, *programs):
        self.cluster = self.enterContext(ShardedCluster(3, shards=2, split=[0], start=False, park=20000))
        for node, program in zip(self.cluster.nodes, programs):
            node.bin = program
        self.sequences = itertools.count(1)
        return self.cluster.start().nodes

    def lead(self, *nodes):
        """Makes the first node the leader of shard 0, and the second that of shard 1."""
        for shard, node in enumerate(nodes):
            def leads(shard=shard, node=node):
                with self.cluster.route(shard, node) as client:
                    status = client.call("KV.STATUS")
                if status[status.index(b"role") + 1] == b"leader":
                    return True
                with self.cluster.route(shard) as client:
                    client.call("KV.TRANSFER", node.name)
                return False
            wait_until(f"{node.name} leads shard {shard}", leads, 60, 0.1)

    def test_a_cluster_client_gets_each_new_topology_beside_an_old_node(self):
        new, other, old = self.start(TODAY, TODAY, RELEASE_0_3)
        with harness.Client(new.cluster_client_port, 60) as client:
            for leaders in (new, old), (old, other):
                self.lead(*leaders)
                ports = {node.cluster_client_port for node in leaders}
                wait_until("the topology lists the leaders",
                           lambda ports=ports: {row[2][1] for row in client.call("CLUSTER", "SLOTS")} == ports, 60)

    def expect_transactions(self):
        """Through each node, a script writes to both shards exactly once, and every node reads the result."""
        for node in self.cluster.nodes:
            sequence = next(self.sequences)
            command = ("KV.ONCE", "upgrade", sequence, "EVAL", INCREMENT_ALL, len(KEYS), *KEYS)
            count = b"%d" % sequence
            self.assertEqual(count, wait_until("the script commits", lambda: node.call(*command, timeout=30), 60))
            for reader in self.cluster.nodes:
                self.assertEqual([count] * len(KEYS), reader.call("MGET", *KEYS, timeout=30))

    def test_placement_rules_wait_for_the_last_upgrade(self):
        first, _, last = self.start(TODAY, TODAY, RELEASE_0_3)
        self.lead(first)
        with self.assertRaisesRegex(AssertionError, f"too_old {last.name} .* placement rules"):
            self.cluster.run("GROUP", 1, 1, "k")

    def test_transactions_cross_both_releases_during_an_upgrade_and_a_rollback(self):
        first, second, last = nodes = self.start(RELEASE_0_3, RELEASE_0_3, RELEASE_0_3)
        with Load(nodes) as load:
            self.expect_transactions()
            for node, program in ((first, TODAY), (second, TODAY), (second, RELEASE_0_3)):
                replace(node, program)
                for leaders in ((first, last), (last, first)):
                    self.lead(*leaders)
                    writes = self.cluster.cross_shard_writes()
                    self.expect_transactions()
                    self.assertGreater(self.cluster.cross_shard_writes(), writes)
                    load.wait_ok(50)
            for node in (second, last):
                replace(node, TODAY)
            self.expect_transactions()
            load.check(nodes)

    def test_the_autopilot_waits_for_the_upgrade(self):
        old, new, other = self.start(RELEASE_0_3, TODAY, TODAY)
        for node in (new, other):
            node.call("CONFIG", "SET", "autopilot", "on")
        self.lead(new, new)
        wait_until("it waits", lambda: f"{old.name} runs another version" in self.cluster.listing(other)["autopilot"]["status"], 60)
        for verb in ("PAUSE", "RESUME"):
            self.assertEqual("OK", new.call("KV.SHARD", verb, timeout=30))
        self.expect_transactions()
        replace(old, TODAY)
        old.call("CONFIG", "SET", "autopilot", "on")
        wait_until("the leaders part", lambda: len({row["leader"] for row in self.cluster.shards(other).values()} - {None}) == 2, 90)

    def test_databases_users_and_scripts_pass_between_the_releases(self):
        old, new, _ = nodes = self.start(RELEASE_0_3, TODAY, TODAY)
        for database, leaders in enumerate(((old, new), (new, old)), 1):
            self.lead(*leaders)
            typed.fill(leaders[0], database, "moved")
            for shard in (1, 0):
                self.cluster.run("MOVE", database, shard)
                for node in (old, new):
                    typed.verify(node, database, "moved")
            user = f"user{database}"
            self.assertEqual("OK", leaders[1].call("ACL", "SETUSER", user, "on", ">secret", "~k*", "+@all", timeout=30))
            sha = leaders[1].call("SCRIPT", "LOAD", f"return {database}", timeout=30)
            for node in nodes:
                with node.client(30) as client:
                    self.assertEqual("OK", client.call("AUTH", user, "secret"))
                    self.assertEqual([database] * len(KEYS), [client.call("EVALSHA", sha, 1, key) for key in KEYS])
                    self.assertRaisesRegex(harness.ReplyError, "NOPERM", client.call, "GET", "other")
            for program in (RELEASE_0_3, TODAY):
                for command in (("status",), ("shard", "list"), ("check",)):
                    kvctl(program, "--nodes", addresses(nodes), *command)


if __name__ == "__main__":
    harness.main()
