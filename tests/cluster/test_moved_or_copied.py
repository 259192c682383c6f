#!/usr/bin/env python3
"""F48: release 0.5's procedures for changed addresses, and the copies that look like such a change."""

import json
import os
import shutil
import subprocess

import harness
from harness import Cluster, Node, wait_until
from names import Names
from sharding import ShardedCluster
from test_booted_copy import HELD, SMALL, Case, listing, wait_log, write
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

    def test_a_learner_follows_the_move_of_the_only_voter(self):
        (voter,) = self.start(Cluster(1, **SMALL))
        learner = Node("learner", os.path.join(self.cluster.directory, "learner"),
                       voter.options | {"cluster": None, "join": f"{voter.host}:{voter.client_port}"})
        self.addCleanup(learner.kill)
        done = self.cluster.kvctl("member", "add", "--learner", learner.name, f"{learner.host}:{learner.peer_port}")
        self.assertEqual(0, done.returncode, done.stderr)
        self.expect(learner.start(), b"old")
        self.move(voter)
        wait_log(learner, HELD)
        self.set_address(voter, voter)
        write(voter, "new")
        self.expect(learner, b"new")
        # Otherwise the learner would have waited until it gave up the held connection.
        self.assertNotIn(f"{voter.name} does not answer at", learner.log())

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

    def test_a_command_that_restores_no_quorum_reports_its_effect(self):
        cluster = Cluster(4, start=False, **SMALL)
        first, moved, *down = cluster.nodes
        first.options["audit"] = os.path.join(cluster.directory, "audit")
        self.start(cluster.start())
        for node in down:
            node.kill()
        command = ["KV.MEMBER", "ADDRESS", moved.name, f"{moved.host}:{self.move(moved).peer_port}"]
        wait_log(first, HELD)
        with self.assertRaisesRegex(Exception, "CLUSTERDOWN.*not executed"):
            first.call(*command, "DRYRUN")
        with self.assertRaisesRegex(Exception, "CLUSTERDOWN.*may have admitted"):
            first.call(*command)
        with open(first.options["audit"], encoding="ascii") as file:
            self.assertEqual([command], [one["command"] for one in map(json.loads, file) if one["outcome"] == "announced"])

        address = f"{moved.host}:{self.move(moved).peer_port}"
        wait_until("it is held", lambda: first.call("KV.MEMBER", "LIST"), 30)
        done = cluster.kvctl("member", "address", moved.name, address, nodes=[first])
        self.assertEqual(4, done.returncode, done.stderr)
        self.assertIn(f"may have admitted {moved.name} at {address}", done.stderr)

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

    def test_a_voter_of_0_5_moves_a_voter_while_another_is_down(self):
        # The moved node never sees this command, so it cannot wait for it before it votes.
        old, moved, last = self.mixed()
        last.kill()
        self.cluster.member("ADDRESS", moved.name, f"{moved.host}:{self.move(moved).peer_port}")
        write(old, "new")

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


class Drills(Case):
    def change(self, copy, *words):
        done = self.cluster.kvctl("--timeout", "40s", "member", *words, "--yes", nodes=[copy], timeout=90)
        self.assertEqual(0, done.returncode, done.stderr)
        return done.stdout

    def boot(self, cluster, count):
        """The copies keep the cluster-token. The originals stop, except one, which has no leader to rely on."""
        self.start(cluster)
        copies = [self.copy(node) for node in cluster.nodes]
        for node in cluster.nodes[:2]:
            node.kill()
        self.log_size = len(cluster.nodes[-1].log())
        for copy in copies[:count]:
            copy.start({"cluster": listing(copies)})
        write(copies[0], "drill")
        wait_log(cluster.nodes[-1], "nothing is served")
        return copies

    def joiner(self, name, copy):
        node = Node(name, os.path.join(self.cluster.directory, "joiner"),
                    copy.options | {"cluster": None, "join": f"{copy.host}:{copy.client_port}"})
        self.addCleanup(node.kill)
        return node

    def expect_undisturbed(self):
        first, _, last = self.cluster.nodes
        self.assertNotRegex(last.log()[self.log_size:], "refuses|membership has changed")
        self.expect(first.start(), b"old")
        write(last, "new")

    def test_members_are_moved_added_and_removed(self):
        first, second, _ = self.boot(ShardedCluster(3, split=[0], **SMALL), 3)
        self.set_address(first, first)
        extra = self.joiner("extra", first).start()
        self.change(first, "add", extra.name, f"{extra.host}:{extra.peer_port}", "--wait")
        self.change(first, "remove", second.name)
        self.expect(extra, b"drill")
        self.expect_undisturbed()

    def test_a_member_without_a_copy_is_replaced(self):
        first, _, absent = self.boot(Cluster(**SMALL), 2)
        self.assertIn(f"--peer {absent.host}:{absent.peer_port}", self.change(first, "replace", absent.name))
        successor = self.joiner(absent.name, first)
        successor.peer_port = absent.peer_port
        self.expect(successor.start(), b"drill")
        self.expect_undisturbed()

    def test_a_node_joins_that_the_snapshots_expect(self):
        cluster, port = Cluster(start=False, **SMALL).start(), harness.free_port()
        cluster.member("ADD", "extra", f"127.0.0.1:{port}", "LEARNER")
        extra = self.joiner("extra", self.boot(cluster, 3)[0])
        extra.peer_port = port
        self.expect(extra.start(), b"drill")
        self.expect_undisturbed()

    def test_an_original_that_the_drill_dials_survives_a_restart(self):
        leader, second, last = self.start(Cluster(**SMALL))
        copies = [self.copy(leader), self.copy(second)]
        last.kill()  # It would tell the copies to stop voting.
        for copy in copies:
            copy.start({"cluster": listing([*copies, last])})
        extra = self.joiner("extra", copies[0].wait_serving()).start()
        self.change(copies[0], "add", extra.name, f"{extra.host}:{extra.peer_port}", "--learner", "--wait")

        for node in leader, second:
            node.pause()
        wait_log(last.start(), "refuses extra")
        for node in leader, second:
            node.resume()
        write(last, "new")
        self.assertNotIn("membership has changed", last.log())


class Options(Case):
    """A node joins while the option `cluster` differs from the member list."""

    def addresses(self):
        rows = wait_until("a list", lambda: self.cluster.leader().call("KV.MEMBER", "LIST"), 30)
        return {row[0].decode(): row[2].decode() for row in rows if row[0] != b"extra"}

    def join(self):
        write(self.cluster.leader(), "new")
        leader, extra = self.cluster.leader(), self.cluster.joiner("extra")
        leader.call("KV.MEMBER", "ADD", extra.name, f"{extra.host}:{extra.peer_port}", "LEARNER")
        self.expect(extra.start(), b"new")

    def test_an_outdated_entry_of_a_stopped_member_is_not_listed(self):
        *others, last = self.start(Cluster(**SMALL))
        outdated = listing([last])
        self.set_address(self.move(last), others[0])
        for node in self.cluster.nodes:
            node.kill()
        for node in others:
            node.peer_port = harness.free_port()
        for node in others:
            node.start({"cluster": f"{listing(others)},{outdated}"})
        self.join()
        self.assertEqual({node.name: f"{node.host}:{node.peer_port}" for node in (*others, last)}, self.addresses())

    def test_a_nodes_own_name_for_itself_is_not_listed(self):
        nodes = self.start(Cluster(**SMALL))
        before = self.addresses()
        for node in nodes:
            node.kill()
            node.start({"cluster": listing(nodes).replace(f"{node.name}={node.host}", f"{node.name}=localhost")})
        self.join()
        self.assertEqual(before, self.addresses())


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

    def test_a_split_by_a_copy_at_the_listed_address_is_reported_and_recovered(self):
        first, second, third = self.stopped(*[harness.BIN] * 3)
        copy = self.copy(second)
        copy.peer_port = second.peer_port
        self.expect_reported(first, copy, second, third)
        wait_until("it has lasted", lambda: f"{second.name} is missing for" in first.log() or not first.alive(), 30)
        findings = self.cluster.kvctl("-o", "json", "doctor").stdout
        self.assertIn("After a split", findings)
        self.assertNotIn("link_down", findings)

        for node in self.cluster.nodes:
            node.kill()
        for node, value in (copy, b"one side"), (second, b"other side"):
            copy.kill()
            subprocess.run([f"{harness.BIN}/kvnode", "recover", "--force", "--data", node.data], text=True, check=True,
                           input=f"writes that {node.name} does not have are lost\n", capture_output=True, timeout=60)
            self.expect(node.start(), value)
        for node in first, third:
            shutil.rmtree(node.data)
            self.cluster.member("ADD", node.name, f"{node.host}:{node.peer_port}", "CONFIRM")
            self.expect(node.start({"cluster": None, "join": f"{second.host}:{second.client_port}"}), b"other side")
        self.cluster.wait_members(node1="voter", node2="voter", node3="voter")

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
