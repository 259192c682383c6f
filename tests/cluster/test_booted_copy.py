#!/usr/bin/env python3
"""F48: copies of nodes that run beside their originals, and clusters whose addresses all change."""

import json
import os
import shutil
import unittest

import harness
from harness import Cluster, Node, wait_until
from sharding import ShardedCluster

SMALL = {"segment_size": "1mb"}
DUPLICATE = "was running as this member"
HELD = "does not admit it"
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

    def expect_held(self, moved, why, *views):
        """Doctor names the cause and the remedy, whichever node it asks first."""
        def explains(node):
            findings = json.loads(self.cluster.kvctl("-o", "json", "doctor", nodes=[node]).stdout)["findings"]
            own = [one for one in findings if one["member"] == moved.name or one["code"] == "no_majority"]
            return "member_held" in str(own) and "network" not in str(own) and str(own)

        for node in views:
            text = wait_until("doctor explains the hold", lambda: explains(node), 30, 0.3)
            for part in why, f"kvctl member address {moved.name} {moved.host}:{moved.peer_port}":
                self.assertIn(part, text)
                self.assertIn(part, views[0].log())

    def move(self, node):
        node.kill()
        node.peer_port = harness.free_port()
        wait_until("it has started", node.start().status, 30)
        return node

    def set_address(self, node, via):
        done = self.cluster.kvctl("--timeout", "20000", "member", "address", node.name, f"{node.host}:{node.peer_port}",
                                  nodes=[via], timeout=60)
        self.assertEqual(0, done.returncode, done.stderr)

    def copy(self, node):
        copy = Node(node.name, os.path.join(node.directory, "copy"), node.options)
        self.addCleanup(copy.kill)
        node.pause()
        shutil.copytree(node.data, copy.data)
        node.resume()
        return copy


class Copies(Case):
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

    def test_a_refused_original_is_shown_and_no_second_copy_is_admitted(self):
        first, refused, last = self.start(Cluster(**SMALL))
        self.displace(refused, first, last)
        last.kill()
        wait_log(refused.start(), "neither votes")
        self.assertRegex(self.cluster.kvctl("status", nodes=[first]).stdout, f"(?m)^{refused.name} .*refused by")

        copy = self.copy(last).start()
        wait_log(first, f"{last.host}:{last.peer_port}. It may be a copy")
        copy.kill()
        self.expect(last.start(), b"old")
        wait_log(refused, "the quarantine is over")
        self.assertNotIn("neither votes", last.log())

    def test_a_refused_node_admits_no_copy(self):
        # A learner's copy needs no confirmation, so only the refusal stands in its way.
        first, refused, last = self.start(Cluster(**SMALL))
        learner = self.cluster.joiner("learner").start()
        self.cluster.member("ADD", learner.name, f"{learner.host}:{learner.peer_port}", "LEARNER")
        self.expect(learner, b"old")
        self.cluster.wait_connected()
        self.cluster.wait_converged()
        learner.kill()
        self.displace(refused, first, last)
        wait_log(refused.start(), "neither votes")

        self.copy(learner).start()
        wait_log(refused, "this node is refused itself")
        self.assertNotIn("if that is a copy", refused.log())

    def test_a_copy_does_not_complete_a_quorum(self):
        first, original, last = self.start(ShardedCluster(3, split=[0], **SMALL))
        for node in original, last:
            node.kill()
        copy = self.copy(original).start()
        wait_log(first, HELD, 2)
        with self.assertRaisesRegex(Exception, "CLUSTERDOWN|NOLEADER"):
            first.call("SET", KEYS[0], "lost")
        copy.kill()
        self.expect(original.start(), b"old")
        self.expect(last.start(), b"old")
        self.expect_unharmed()

    def test_two_refused_originals_do_not_wait_for_each_other(self):
        *others, second, first = self.start(Cluster(5, **SMALL))
        first.kill()
        # The first copy must confirm the second one, so the two have to find each other.
        copies = [self.copy(first).start()]
        for node in second, *others:
            wait_log(node, "if that is a copy")
        second.kill()
        copies.append(self.copy(second))
        copies[1].start({"cluster": listing([*others, second, copies[0]])})
        for node in others:
            wait_log(node, f"{second.name} is at {second.host}:{copies[1].peer_port}")
        for copy in copies:
            copy.kill()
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
    def test_the_command_restores_the_quorum_after_a_move(self):
        first, moved, last = self.start(Cluster(**SMALL))
        last.kill()
        self.move(moved)
        wait_log(first, HELD)
        with self.assertRaisesRegex(Exception, "CLUSTERDOWN"):
            first.call("KV.MEMBER", "ADDRESS", moved.name, f"{moved.host}:{moved.peer_port}", "DRYRUN")
        self.assertEqual(3, self.cluster.kvctl("member", "list", nodes=[first]).returncode)
        self.set_address(moved, moved)
        self.expect(moved, b"old")

    def test_the_option_restores_the_quorum_after_a_move(self):
        first, moved, last = self.start(Cluster(**SMALL))
        last.kill()
        self.expect_held(self.move(moved), "too few other voters", first, moved)
        for node in first, moved:
            node.kill()
            node.start({"cluster": listing(self.cluster.nodes)})
        self.expect(moved, b"old")

    def test_a_second_move_needs_the_command(self):
        first, second, third = self.start(Cluster(**SMALL))
        self.expect(self.move(second), b"old")
        self.expect_held(self.move(third), "not at its address", first, third)
        self.cluster.kvctl("member", "address", third.name, f"{third.host}:{third.peer_port}", nodes=[first])
        self.expect(third, b"old")

    def test_one_of_a_pair_moves(self):
        first, moved = self.start(Cluster(2, **SMALL))
        self.set_address(self.move(moved), first)
        self.expect(moved, b"old")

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
