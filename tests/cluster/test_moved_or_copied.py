#!/usr/bin/env python3
"""F48: release 0.5's procedures for changed addresses, and the copies that look like such a change."""

import os
import subprocess

import harness
from harness import Cluster, wait_until
from names import Names
from sharding import ShardedCluster
from test_booted_copy import HELD, SMALL, Case, wait_log, write
from test_upgrade import build_release, cluster_of

OLD = os.path.join(harness.TOP, "build/release-0.5/bin")


def setUpModule():
    build_release("release-0.5")


class Procedures(Case):
    def test_the_kvctl_of_0_5_moves_a_voter_while_another_is_down(self):
        first, moved, last = self.start(ShardedCluster(3, split=[0], **SMALL))
        last.kill()
        self.move(moved)
        subprocess.run([f"{OLD}/kvctl", "--nodes", f"{first.host}:{first.client_port}", "--timeout", "20000", "member",
                        "address", moved.name, f"{moved.host}:{moved.peer_port}"], check=True, stdout=subprocess.DEVNULL, timeout=60)
        self.expect(moved, b"old")
        write(first, "new")

    def test_the_quorum_needs_a_voter_that_missed_the_move(self):
        first, moved, last = self.start(ShardedCluster(3, split=[0], **SMALL))
        last.kill()
        self.set_address(self.move(moved), first)
        write(first, "new")
        first.kill()
        self.expect(last.start(), b"new")

    def test_two_voters_move_at_once(self):
        first, *others = self.start(Cluster(**SMALL))
        for node in others:
            node.kill()
        for node in others:
            self.move(node)
        for node in others:
            self.set_address(node, others[1])
        self.cluster.wait_connected()
        first.kill()
        self.expect(others[0], b"old")

    def test_one_of_five_moves_while_two_are_down(self):
        first, _, moved, *down = self.start(Cluster(5, **SMALL))
        for node in down:
            node.kill()
        moved.options["advertise-peer"] = f"{moved.host}:{moved.peer_port}"  # As with a wildcard listener.
        self.set_address(self.move(moved), first)
        self.expect(moved, b"old")

    def test_all_names_get_new_addresses(self):
        cluster = Cluster(start=False, **SMALL)
        names = Names(cluster.directory)
        for node in cluster.nodes:
            names.set(**{node.name: [node.host]})
            node.environment = names.environment
            node.options["cluster"] = ",".join(f"{one.name}={one.name}:{one.peer_port}" for one in cluster.nodes)
            node.options["advertise-peer"] = f"{node.name}:{node.peer_port}"
        nodes = self.start(cluster.start())
        for node in nodes:
            node.kill()
        for node in nodes:
            wait_log(node.start({"peer": f"127.0.0.2:{node.peer_port}"}), "listening", 2)
        names.set(**{node.name: ["127.0.0.2"] for node in nodes})
        for node in nodes:
            self.expect(node, b"old")

    def mixed(self):
        self.start(cluster_of(OLD, harness.BIN, harness.BIN, **SMALL).start())
        return self.cluster.nodes

    def test_a_voter_of_0_5_confirms_a_move(self):
        _, moved, last = self.mixed()
        self.move(moved)
        wait_log(last, "if that is a copy")

    def test_a_voter_of_0_5_confirms_no_copy_that_it_has_not_met(self):
        old, original, last = self.mixed()
        original.kill()
        astray = original.options["cluster"].replace(f":{old.peer_port}", f":{harness.free_port()}")
        copy = self.copy(original).start({"cluster": astray})
        wait_log(last, HELD)
        copy.kill()
        original.start()
        self.cluster.wait_connected()
        self.assertNotIn("neither votes", original.log())


class SecondQuorum(Case):
    def stopped(self, *programs):
        self.start(cluster_of(*programs, **SMALL).start())
        for node in self.cluster.nodes:
            node.kill()
        return self.cluster.nodes

    def test_neither_voter_of_a_pair_admits_a_copy(self):
        nodes = self.stopped(harness.BIN, harness.BIN)
        for node, copy in zip(nodes, [self.copy(node) for node in reversed(nodes)]):
            copy.start()
            wait_log(node.start(), HELD)
            with self.assertRaisesRegex(Exception, "CLUSTERDOWN"):
                node.call("SET", "key", "lost")
            node.kill()
            copy.kill()

    def test_a_copy_of_a_start_that_no_peer_has_met_excludes_its_original(self):
        first, second, third = self.stopped(*[harness.BIN] * 3)
        wait_until("it has started", second.start().status, 30)
        second.kill()
        copy = self.copy(second).start()
        for node in first.start(), third.start():
            wait_log(node, "if that is a copy")
        third.kill()
        write(first, "new")
        first.kill()
        copy.kill()
        third.start()
        wait_log(second.start(), "neither votes")
        self.expect(first.start(), b"new")

    def expect_reported(self, first, copy, original, last):
        copy.start()
        write(first.start(), "one side")
        first.kill()
        copy.kill()
        last.start()
        write(original.start(), "other side")
        first.start()
        wait_log(original, "another copy was started")
        wait_until("doctor reports it", lambda: f"CRITICAL {original.name}: refused" in self.cluster.kvctl("doctor").stdout, 30)

    def test_a_split_by_a_copy_at_the_listed_address_is_reported(self):
        first, second, third = self.stopped(*[harness.BIN] * 3)
        copy = self.copy(second)
        copy.peer_port = second.peer_port
        self.expect_reported(first, copy, second, third)

    def test_a_refused_leader_steps_down(self):
        first, original, last = self.stopped(*[harness.BIN] * 3)
        copy = self.copy(original)
        copy.peer_port = original.peer_port
        copy.start()
        self.expect(first.start(), b"old")
        first.kill()
        copy.kill()
        last.start()
        write(original.start(), "other side")
        self.cluster.kvctl("leader", "transfer", original.name, nodes=[last])
        self.assertIs(original, self.cluster.leader())
        first.start()
        wait_log(original, "neither votes")
        self.assertEqual("follower", original.status()["role"])

    def test_a_split_by_a_voter_of_0_5_is_reported(self):
        first, second, third = self.stopped(OLD, harness.BIN, harness.BIN)
        self.expect_reported(first, self.copy(second), second, third)


if __name__ == "__main__":
    harness.main()
