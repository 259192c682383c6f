#!/usr/bin/env python3
"""F48: copies of nodes that run beside their originals, and clusters whose addresses all change."""

import os
import shutil
import time
import unittest

import harness
from harness import Cluster, Node, wait_until
from sharding import ShardedCluster

SMALL = {"segment_size": "1mb"}
DUPLICATE = "was running as this member"
KEYS = [f"k{number}" for number in range(16)]


def listing(nodes):
    return ",".join(f"{node.name}={node.host}:{node.peer_port}" for node in nodes)


def write(node, value):
    wait_until(f"{node.name} accepts writes", lambda: all(node.call("SET", key, value) for key in KEYS), 40, 0.1)


def wait_log(node, text, count=1):
    wait_until(f"{node.name} logs '{text}'", lambda: node.log().count(text) >= count, 40, 0.1)


class Case(unittest.TestCase):
    def start(self, cluster):
        self.cluster = self.enterContext(cluster)
        cluster.wait_connected()
        write(cluster.leader(), "old")
        cluster.wait_converged()
        return cluster.leader(), *cluster.followers()

    def expect(self, node, value):
        self.assertEqual([value] * len(KEYS), wait_until("reads succeed", lambda: node.call("MGET", *KEYS), 40, 0.1))


class Copies(Case):
    def copy(self, node):
        copy = Node(node.name, os.path.join(node.directory, "copy"), node.options)
        self.addCleanup(copy.kill)
        node.pause()
        shutil.copytree(node.data, copy.data)
        node.resume()
        return copy

    def expect_unharmed(self):
        self.cluster.leader().kill()
        write(self.cluster.alive()[0], "last")
        for node in self.cluster.nodes:
            self.assertNotIn("neither votes", node.log())

    def test_copies_of_all_nodes_outlast_a_restart_of_the_cluster(self):
        nodes = self.start(ShardedCluster(3, split=[0], **SMALL))
        copies = [self.copy(node) for node in nodes]
        # With a wildcard listener, a copy announces the original's address.
        copies[1].options["advertise-peer"] = f"127.0.0.1:{nodes[1].peer_port}"
        for copy in copies:
            wait_log(copy.start(), DUPLICATE, 4)
            self.assertEqual(503, copy.http("/readyz")[0])
        self.assertIn("that is not at the address in", self.cluster.kvctl("doctor", nodes=copies[:1]).stdout)

        for node in (*nodes, *copies):
            node.kill()
        outages = nodes[0].log().count("nothing is served")
        for node in (*copies, nodes[0]):
            node.start()
        wait_log(nodes[0], "nothing is served", outages + 1)
        for node in nodes[1:]:
            node.start()
        self.expect(nodes[1], b"old")
        self.expect_unharmed()

    def test_outdated_copies_that_list_each_other(self):
        leader, *followers = self.start(Cluster(**SMALL))
        copies = [self.copy(node) for node in followers]
        write(leader, "new")
        for copy in copies:
            copy.start({"cluster": listing([leader, *copies])})
        for copy in copies:
            wait_log(copy, DUPLICATE)
        leader.kill()
        self.expect(leader.start(), b"new")
        self.expect_unharmed()

    def test_copies_with_their_own_addresses_form_their_own_cluster(self):
        nodes = self.start(ShardedCluster(3, split=[0], **SMALL))
        copies = [self.copy(node) for node in nodes]
        for token, value in (None, b"old"), ("drill", b"drill"):
            for copy in copies:
                copy.start({"cluster": listing(copies), "cluster-token": token})
            self.expect(copies[0], value)
            write(copies[0], "drill")
            for copy in copies:
                copy.kill()
        self.expect(nodes[0], b"old")
        self.expect_unharmed()

    def test_the_original_returns_after_a_copy_took_its_place(self):
        leader, original, witness = self.start(ShardedCluster(3, split=[0], **SMALL))
        original.kill()
        copy = self.copy(original).start()
        for node in leader, witness:
            wait_log(node, "if that is a copy", 2)
        witness.kill()
        write(copy, "new")
        self.expect(witness.start(), b"new")

        wait_log(original.start(), "the quarantine is over", 2)
        wait_log(copy, DUPLICATE)
        leader.kill()
        self.expect(original, b"new")
        write(original, "last")
        self.assertNotIn("Check the disk", self.cluster.kvctl("doctor").stdout)

    def displace(self, original, *witnesses):
        """Stops a node, and lets the witnesses admit a copy of it, which is then stopped too."""
        original.kill()
        copy = self.copy(original).start()
        for node in witnesses:
            wait_log(node, f"{copy.name} is at {copy.host}:{copy.peer_port}")
        copy.kill()

    def expect_no_second_copy(self, refused, last):
        """Admitting a copy of the stopped node `last` would leave two of three originals refused."""
        copy = self.copy(last).start()
        wait_log(copy, "connected to")
        time.sleep(4)  # Twice as long as an admission takes.
        copy.kill()
        self.expect(last.start(), b"old")
        wait_log(refused, "the quarantine is over")
        self.assertNotIn("neither votes", last.log())

    def test_a_refused_original_admits_no_copy(self):
        first, refused, last = self.start(Cluster(**SMALL))
        last.kill()
        self.displace(refused, first)
        wait_log(refused.start(), "neither votes")
        self.expect_no_second_copy(refused, last)

    def test_the_peer_of_a_refused_original_admits_no_copy(self):
        first, refused, last = self.start(Cluster(**SMALL))
        first.kill()
        self.displace(refused, last)
        wait_log(refused.start(), "neither votes")
        last.kill()
        first.start()
        self.expect_no_second_copy(refused, last)

    def test_two_refused_originals_do_not_wait_for_each_other(self):
        *others, second, first = self.start(Cluster(5, **SMALL))
        self.displace(first, second, *others)
        self.displace(second, *others)
        wait_log(second.start(), "neither votes")
        for node in first.start(), second:
            wait_log(node, "the quarantine is over")
        for node in others[:2]:
            node.kill()
        self.expect(first, b"old")

    def test_a_refused_copy_becomes_the_member_when_its_address_is_listed(self):
        leader, original, _ = self.start(Cluster(**SMALL))
        copy = self.copy(original).start()
        wait_log(copy, DUPLICATE, 2)
        original.kill()
        self.cluster.member("ADDRESS", copy.name, f"{copy.host}:{copy.peer_port}")
        wait_log(copy, "the quarantine is over")
        leader.kill()
        self.expect(copy, b"old")


class Addresses(Case):
    def test_all_addresses_change_after_members_have_joined(self):
        cluster = self.enterContext(ShardedCluster(1, shards=1, **SMALL))
        for name in "second", "third":
            node = cluster.joiner(name).start()
            cluster.member("ADD", name, f"{node.host}:{node.peer_port}", "CONFIRM")
        cluster.wait_members(node1="voter", second="voter", third="voter")
        nodes = first, second, third = cluster.nodes
        cluster.run("MOVE", 0, cluster.add_shard(*nodes))
        write(first, "old")

        for node in nodes:
            node.kill()
            node.peer_port = harness.free_port()
        for node in nodes:
            node.start()
        wait_until("doctor names the remedy", lambda: "--cluster" in cluster.kvctl("doctor").stdout, 30)
        for node in nodes:
            node.kill()
        for node in nodes:
            node.options["cluster"] = listing(nodes)
            node.start()
        for node in nodes:
            self.expect(node, b"old")

        # A later change takes precedence over the option, also after a restart.
        third.kill()
        third.peer_port = harness.free_port()
        third.start()
        cluster.member("ADDRESS", "third", f"{third.host}:{third.peer_port}")
        write(third, "new")
        cluster.wait_converged()
        for node in nodes:
            node.kill()
        second.start()
        self.expect(third.start(), b"new")

    def test_members_that_cannot_tell_that_they_have_moved(self):
        cluster = self.enterContext(Cluster(1, **SMALL))
        first, second = cluster.nodes[0], cluster.joiner("second").start()
        cluster.member("ADD", "second", f"{second.host}:{second.peer_port}", "CONFIRM")
        cluster.wait_members(node1="voter", second="voter")
        write(first, "old")
        for node in first, second:
            node.kill()
            node.options["advertise-peer"] = f"{node.host}:{node.peer_port}"  # As with a wildcard listener.
            node.peer_port = harness.free_port()
        for node in first, second:
            node.start({"cluster": listing(cluster.nodes)})
        self.expect(second, b"old")
        self.assertNotIn("if that is a copy", first.log() + second.log())


if __name__ == "__main__":
    harness.main()
