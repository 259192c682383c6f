#!/usr/bin/env python3
"""A cluster is upgraded while it is used: nodes of the release before and of today run together, whoever leads, and each
may go back until the upgrade is finalized.

The release before is the commit that tests/steps.sh names. It is built from the history of this repository."""

import json
import os
import subprocess
import unittest

import blocks
import data
import golden
import harness
import long_names
import typed
from applications import Applications
from harness import EXIT_CLEAN, SMALL, TOP, Cluster, ReplyError, wait_until
from history import Load
from sharding import ShardedCluster
from test_backup import contents
from test_catchup import INSTALLED, make_leader
from test_damage import metric, sealed
from test_golden import FOLDER, unpack
from test_lease import info, lease_holder, succeed

BEFORE = harness.RELEASE_0_1
RELEASE_0_2 = os.path.join(TOP, "build/release-0.2/bin")
TODAY = None  # the programs under test


def run(*command, timeout):
    environment = harness.clean_environment()
    return subprocess.run(command, capture_output=True, text=True, timeout=timeout, env=environment, check=False)


def build_release(name):
    done = run(os.path.join(TOP, "tests/steps.sh"), "build_release_before", name, timeout=900)
    assert done.returncode == 0, f"{name} cannot be built:\n{done.stdout[-4000:]}{done.stderr}"
    if done.stdout.startswith("SKIPPED "):
        raise unittest.SkipTest(done.stdout.splitlines()[0].removeprefix("SKIPPED "))


def setUpModule():
    build_release("release-before")
    build_release("release-0.2")


def cluster_of(*programs, **options):
    """A cluster, not started, whose nodes run these programs."""
    cluster = Cluster(len(programs), start=False, **options)
    for node, program in zip(cluster.nodes, programs):
        node.bin = program
    return cluster


def start_other(node, program):
    """What docs/operating/upgrading.md calls an upgrade, of one node; or its way back."""
    code = node.terminate()
    assert code == EXIT_CLEAN, f"{node.name} ended with {code}\n{node.log_tail()}"
    node.bin = program
    return node.start()


def replace(node, program):
    start_other(node, program).wait_serving()


def start_upgraded(cluster):
    """Starts the cluster with its programs, and then all nodes at once with today's, so that it cannot know that release."""
    for node in cluster.start().nodes:
        node.kill()
        node.bin = TODAY
    return cluster.start()


def finalize(cluster, *options):
    wait_until("the upgrade is finalized", lambda: cluster.kvctl("upgrade", "finalize", "--yes", *options).returncode == 0, 60)


def kvctl(program, *arguments):
    """The kvctl of either release."""
    done = run(os.path.join(program or harness.BIN, "kvctl"), *arguments, timeout=60 * harness.SLOW)
    assert done.returncode == 0, done


def addresses(nodes):
    return ",".join(f"127.0.0.1:{node.client_port}" for node in nodes)


class RollingUpgrade(unittest.TestCase):
    """Clients of every kind notice at most that their connection ends when its node stops."""

    def expect_served(self, load, applications):
        load.wait_ok(50)
        applications.wait_turns()

    def expect_all_was_well(self, cluster, load, applications):
        load.stop()
        applications.check()
        closed = ("closed by the server", "[Errno 104]", "[Errno 32]", "release 0.1: ")
        troubled = [op for op in load.operations if op.outcome != "ok" and not op.note.startswith(closed)]
        self.assertEqual([], troubled[:5])
        load.check(cluster.nodes)

    def upgrade_in_use(self, release):
        with cluster_of(release, release, release) as cluster:
            cluster.start()
            with Load(cluster.nodes) as load, Applications(cluster.nodes) as applications:
                self.expect_served(load, applications)
                for node in cluster.nodes[:2]:
                    replace(node, TODAY)
                    for leader in cluster.nodes:
                        make_leader(cluster, leader)
                        self.expect_served(load, applications)
                replace(cluster.nodes[2], TODAY)
                self.expect_served(load, applications)
                self.expect_all_was_well(cluster, load, applications)


class InUse(RollingUpgrade):
    def test_every_node_leads_while_one_after_the_other_is_upgraded(self):
        self.upgrade_in_use(BEFORE)

    def test_every_node_leads_while_a_cluster_of_0_2_is_upgraded(self):
        self.upgrade_in_use(RELEASE_0_2)

    def test_users_scripts_and_both_tools_work_beside_nodes_of_0_2_whoever_leads(self):
        with cluster_of(RELEASE_0_2, TODAY, TODAY) as cluster:
            cluster.start()
            sha = cluster.nodes[0].call("SCRIPT", "LOAD", "return redis.call('incr', KEYS[1])")
            for leader in cluster.nodes[:2]:
                make_leader(cluster, leader)
                for node in cluster.nodes:
                    name = f"{leader.name}-{node.name}"
                    self.assertEqual("OK", node.call("ACL", "SETUSER", name, "on", ">secret", "allkeys", "+@all"))
                    with node.client() as client:
                        self.assertEqual("OK", client.call("AUTH", name, "secret"))
                        self.assertEqual(1, client.call("EVALSHA", sha, 1, name))
                for program in (RELEASE_0_2, TODAY):
                    for command in (("member", "list"), ("user", "list"), ("leader",), ("status",), ("check",)):
                        kvctl(program, "--nodes", addresses(cluster.nodes), *command)

    def test_backup_age_history_and_watch_work_beside_a_node_of_0_2(self):
        with cluster_of(RELEASE_0_2, TODAY, TODAY) as cluster:
            cluster.start()
            old, new, _ = cluster.nodes

            def as_leader(node, *command):
                make_leader(cluster, node)
                return node.call(*command)

            wait_until("a backup is recorded", lambda: as_leader(new, "KV.BACKUPDONE", "SAVE", 1), 60)
            wait_until("0.2 flushes", lambda: as_leader(old, "FLUSHALL"), 60)
            wait_until("a write", lambda: old.call("SET", "k", "v"), 60)
            cluster.wait_converged()
            self.assertIn(b"backup_save_index:1\r\n", new.call("INFO", "persistence"))
        with cluster_of(RELEASE_0_2) as cluster:
            cluster.start()
            wait_until("a write", lambda: cluster.nodes[0].call("SET", "k", "v"), 60)
            self.assertRegex(cluster.kvctl("history", "k").stdout, r"^\d+\tput\tv\n")
            self.assertRegex(cluster.kvctl("watch", "--from", "0", "--limit", "1").stdout, r"^\d+\tput\tk\tv\n")

    def test_leases_start_after_the_last_upgrade_and_0_2_cannot_break_a_promise(self):
        with cluster_of(RELEASE_0_2, TODAY, TODAY) as cluster:
            old, *new = cluster.start().nodes
            for node in new:
                node.call("CONFIG", "SET", "reads", "lease")
            make_leader(cluster, new[0])
            for node in cluster.nodes * 100:
                succeed(node, "GET", "k")
            self.assertEqual([0, 0], [info(node, "raft_lease_reads") for node in new])
            replace(old, TODAY)
            finalize(cluster)
            old.call("CONFIG", "SET", "reads", "lease")
            lease_holder(cluster)

        # Without finalizing, only the vote file stops the old release.
        with cluster_of(*[RELEASE_0_2] * 3) as cluster:
            for node in start_upgraded(cluster).nodes:
                node.call("CONFIG", "SET", "reads", "lease")
            lease_holder(cluster)

            def has_promised(node):
                with open(os.path.join(node.data, "shard-0000", "vote"), "rb") as vote:
                    return vote.read(16)[12:] != bytes(4)

            follower = wait_until("a stored promise", lambda: next(filter(has_promised, cluster.followers()), None), 60)
            follower.kill()
            follower.bin = RELEASE_0_2
            self.assertNotEqual(EXIT_CLEAN, follower.start().wait_exit())
            self.assertIn("vote: written by a newer version", follower.log())
            follower.bin = TODAY
            follower.start().wait_serving(60)

    def test_top_names_who_is_of_the_release_before_and_says_why_it_cannot_ask_those(self):
        with cluster_of(BEFORE, TODAY) as cluster:
            old, new = cluster.start().nodes

            def states():
                done = cluster.kvctl("-o", "json", "top", nodes=[old])
                return done.stdout and [member["state"] for member in json.loads(done.stdout)["members"]]
            wait_until("it finds the node that has an overview", lambda: states() == ["old", "up"], 30)
            new.kill()
            wait_until("it says why not", lambda: "upgrade it" in cluster.kvctl("top", nodes=[old]).stderr, 30)
            self.assertNotIn("frame of type", old.log())

    def test_each_node_may_go_back_until_the_last_is_upgraded(self):
        with cluster_of(TODAY, TODAY, BEFORE) as cluster:
            cluster.start()
            with Load(cluster.nodes) as load, Applications(cluster.nodes) as applications:
                self.expect_served(load, applications)
                for node in cluster.nodes[:2]:
                    make_leader(cluster, node)
                    replace(node, BEFORE)
                    self.expect_served(load, applications)
                self.expect_all_was_well(cluster, load, applications)


class Data(unittest.TestCase):
    """What one program wrote the other reads."""

    def expect_same_state(self, cluster):
        cluster.wait_converged()
        for program in (BEFORE, TODAY):
            kvctl(program, "--nodes", addresses(cluster.nodes), "check")

    def expect_files_given_and_all_flushed(self, cluster, leader, away):
        make_leader(cluster, leader)
        data.fill(leader, "k", 200, 8000)
        self.assertEqual(EXIT_CLEAN, away.terminate())
        data.fill(leader, "k", 400, 8000, 100)
        leader.call("KV.COMPACT")
        away.start().wait_serving()
        wait_until("it has taken over the leader's files", lambda: INSTALLED in away.log(), 30)
        self.expect_same_state(cluster)
        make_leader(cluster, away)
        data.verify(away, "k", 500, 8000)
        make_leader(cluster, leader)
        self.assertEqual("OK", leader.call("FLUSHALL"))
        self.assertEqual([0, 0, 0], [node.call("DBSIZE") for node in cluster.nodes])
        data.fill(leader, "k", 20, 8000)
        self.expect_same_state(cluster)

    def test_a_leader_of_the_release_before_gives_its_files_and_flushes_all(self):
        with cluster_of(BEFORE, TODAY, TODAY, **SMALL) as cluster:
            cluster.start()
            self.expect_files_given_and_all_flushed(cluster, cluster.nodes[0], cluster.nodes[2])

    def test_a_leader_of_today_gives_its_files_and_flushes_all(self):
        with cluster_of(TODAY, BEFORE, BEFORE, **SMALL) as cluster:
            cluster.start()
            self.expect_files_given_and_all_flushed(cluster, cluster.nodes[0], cluster.nodes[2])

    def expect_restored(self, node, saving, restoring):
        """A backup of what this node has, in a new cluster of one node."""
        with cluster_of(restoring, **SMALL) as new:
            alone = new.nodes[0]
            path = os.path.join(new.directory, "backup")
            place = ["--data", alone.data, "--name", alone.name, "--peer", f"127.0.0.1:{alone.peer_port}"]
            kvctl(saving, "--nodes", addresses([node]), "backup", "save", path, "--node", node.name)
            kvctl(restoring, "backup", "restore", path, *place)
            new.start()
            self.assertEqual(contents(node), contents(alone))

    def test_a_flush_by_a_leader_of_0_2_is_undone_from_a_node_of_today(self):
        with cluster_of(RELEASE_0_2, RELEASE_0_2, TODAY, **SMALL) as cluster, cluster_of(TODAY, **SMALL) as new:
            cluster.start()
            old, node, alone = cluster.nodes[0], cluster.nodes[2], new.nodes[0]
            make_leader(cluster, old)

            def write(prefix):
                for _ in range(8):  # A follower that falls behind would install the leader's files.
                    data.fill(old, prefix, 40, 8000)
                    cluster.wait_converged()

            write("k")
            old.call("FLUSHALL")
            flush = int(cluster.kvctl("history", data.key("k", 0)).stdout.split()[0])
            write("later")
            path = os.path.join(new.directory, "backup")
            kvctl(TODAY, "--nodes", addresses([node]), "backup", "save", path, "--node", node.name)
            kvctl(RELEASE_0_2, "backup", "verify", path)
            kvctl(TODAY, "backup", "restore", path, "--rev", str(flush - 1), "--data", alone.data, "--name", alone.name,
                  "--peer", f"127.0.0.1:{alone.peer_port}")
            new.start()
            data.verify(alone, "k", 40, 8000)
            replace(node, RELEASE_0_2)
            self.expect_same_state(cluster)

    def test_scripts_run_while_a_node_of_today_leads_and_a_leader_of_the_release_before_keeps_them(self):
        with cluster_of(TODAY, BEFORE, BEFORE, election_timeout=500) as cluster:
            cluster.start()
            new, old = cluster.nodes[:2]
            make_leader(cluster, new)
            sha = new.call("SCRIPT", "LOAD", "return redis.call('incr', 'n')" + " " * 5000)
            self.assertEqual(1, old.call("EVALSHA", sha, 0))
            make_leader(cluster, old)
            with self.assertRaisesRegex(ReplyError, "NOSCRIPT"):
                new.call("EVALSHA", sha, 0)
            self.assertEqual("OK", old.call("FLUSHALL"))
            make_leader(cluster, new)
            self.assertEqual(1, old.call("EVALSHA", sha, 0))
            self.expect_same_state(cluster)

    def test_a_backup_by_one_program_is_restored_by_the_other(self):
        with cluster_of(BEFORE, TODAY, TODAY, **SMALL) as cluster:
            cluster.start()
            data.fill(cluster.nodes[0], "k", 200, 8000)
            with cluster.nodes[0].client() as client:
                client.pipeline([("SET", f"life:{n}", "x", "PX", 100_000_000) for n in range(50)])
                client.pipeline([("SET", f"day:{n}", "x", "PXAT", 4_000_000_000_000) for n in range(50)])
            self.expect_restored(cluster.nodes[0], saving=BEFORE, restoring=TODAY)
            self.expect_restored(cluster.nodes[1], saving=TODAY, restoring=BEFORE)


class Afterwards(unittest.TestCase):
    """All members had today's level once (node/engine/cluster_version.h): the log may hold what the release before does not know.
    Each level has a test here that says what becomes of a node that goes back."""

    def test_a_node_that_goes_back_serves_but_does_not_end_keys_at_a_time_of_day(self):
        with cluster_of(BEFORE, BEFORE, BEFORE) as cluster:
            start_upgraded(cluster)
            node = cluster.nodes[0]
            make_leader(cluster, node)
            soon = int(node.call("TIME")[0]) * 1000 + 4000
            self.assertEqual("OK", node.call("SET", "day", "x", "PXAT", soon))
            replace(node, BEFORE)
            make_leader(cluster, node)
            self.assertEqual("OK", node.call("SET", "life", "x", "PXAT", soon))
            wait_until("keys that it wrote end", lambda: node.call("GET", "life") is None)
            self.assertEqual(b"x", node.call("GET", "day"))
            make_leader(cluster, cluster.nodes[1])
            wait_until("a leader of today ends the others", lambda: node.call("GET", "day") is None)

    def refusal(self, leader, *member):
        with self.assertRaises(ReplyError) as refused:
            leader.call("KV.MEMBER", "ADD", *member)
        return str(refused.exception)

    def test_members_change_when_all_are_upgraded_and_a_node_that_goes_back_then_is_refused(self):
        with cluster_of(TODAY, TODAY, BEFORE) as cluster:
            cluster.start()
            leader, node = cluster.nodes[0], cluster.nodes[2]
            make_leader(cluster, leader)
            new = ("node4", f"127.0.0.1:{harness.free_port()}")
            wait_until("node3 is too old", lambda: self.refusal(leader, *new).startswith("REFUSED too_old node3"))
            replace(node, TODAY)
            wait_until("only finalizing is missing", lambda: "kvctl upgrade finalize" in self.refusal(leader, *new))
            node.terminate()
            finalize(cluster, "--force")
            node.bin = BEFORE
            node.start()
            wait_until("it is refused", lambda: "is too old for this cluster" in leader.log())
            self.assertEqual("OK", leader.call("SET", "k", "v"))
            replace(node, TODAY)
            self.assertEqual(b"v", node.call("GET", "k"))
            cluster.member("ADD", *new)

    def test_databases_and_collections_are_written_when_all_are_upgraded(self):
        with cluster_of(TODAY, TODAY, BEFORE, election_timeout=500) as cluster:
            cluster.start()
            leader, follower, old = cluster.nodes
            for node in (old, leader):
                make_leader(cluster, node)
                for commands in ("HSET h f v", "SWAPDB 0 1", "SELECT 1;SET k v", "MULTI;SELECT 1;SET k v;EXEC"):
                    with follower.client() as client:
                        reply = client.pipeline([command.split() for command in commands.split(";")])[-1]
                    # A leader of today discards the whole transaction.
                    code = "EXECABORT" if "EXEC" in commands and node is leader else "ERR"
                    self.assertEqual(code, (reply[-1] if isinstance(reply, list) else reply).code, commands)
                self.assertEqual(0, old.call("DBSIZE"))
            replace(old, TODAY)
            finalize(cluster)
            typed.fill(old, 1, "new")
            typed.verify(follower, 1, "new")

    def test_the_release_before_refuses_databases_and_collections_as_newer(self):
        for commands in ("HSET h f v", "SWAPDB 0 1", "SELECT 1;SET k v"):
            with self.subTest(commands), cluster_of(BEFORE, **SMALL) as cluster:
                node = start_upgraded(cluster).nodes[0]
                with node.client() as client:
                    client.pipeline([command.split() for command in commands.split(";")])
                self.expect_newer(node)
                node.call("KV.COMPACT")
                wait_until("it has a hint", lambda node=node: sealed(node))
                self.expect_newer(node)

    def test_release_0_2_rejects_an_interrupted_roll_forward_as_newer(self):
        with Cluster(1, start=False, **golden.OPTIONS) as cluster:
            node = cluster.nodes[0]
            unpack(os.path.join(FOLDER, "v7.tar.gz"), node.data)
            node.bin = RELEASE_0_2
            self.assertNotEqual(EXIT_CLEAN, node.start().wait_exit())
            self.assertIn("newer version", node.log())
            node.bin = TODAY
            node.start().wait_serving()
            self.assertEqual(golden.TRANSACTION_CONTENT, golden.read_transaction(node))

    def test_long_names_and_range_tombstones_wait_for_the_last_node_of_0_2(self):
        with cluster_of(RELEASE_0_2, TODAY, election_timeout=3000, park=30000) as cluster:
            old, new = cluster.start().nodes
            huge = long_names.name(20, 70_000)
            for database, writer, reader in ((0, old, new), (2, new, old)):
                make_leader(cluster, writer)
                typed.fill(writer, database, 60_000, long_names.rows)
                typed.fill(writer, database + 1, None, long_names.trimmed_rows)
                self.assertRaisesRegex(ReplyError, "TOOBIG", writer.call, "ZADD", "zset", 1, huge, timeout=60)
                make_leader(cluster, reader)
                typed.verify(reader, database, 60_000, long_names.rows)
                typed.verify(reader, database + 1, None, long_names.trimmed_rows)
            members = old.call("ZRANGE", "zset", 0, -1, timeout=60)
            start_other(old, TODAY)
            finalize(cluster)
            wait_until("the member is accepted", lambda: new.call("ZADD", "zset", 1, huge) >= 0, 60)
            self.assertEqual(sorted([*members, huge]), new.call("ZRANGE", "zset", 0, -1, timeout=60))

    def test_release_0_2_rejects_long_names_and_range_tombstones_as_newer(self):
        for line in ("SADD s " + "m" * 5000, "ZREMRANGEBYRANK z 0 9"):
            with cluster_of(RELEASE_0_2) as cluster:
                node = cluster.start().nodes[0]
                node.options["range-tombstone-above"] = 0
                replace(node, TODAY)
                node.call("ZADD", "z", *range(400), timeout=60)
                node.call(*line.split(), timeout=60)
                del node.options["range-tombstone-above"]
                self.assertNotEqual(EXIT_CLEAN, start_other(node, RELEASE_0_2).wait_exit())
                self.assertIn("newer version", node.log())

    def test_blocks_wait_for_the_last_node_of_0_2(self):
        with cluster_of(RELEASE_0_2, TODAY, election_timeout=3000, park=30000) as cluster:
            old, new = cluster.start().nodes
            new.call("CONFIG", "SET", "block-entries", 3, "block-after", 0)
            for database, writer in enumerate((old, new)):
                make_leader(cluster, writer)
                typed.fill(writer, database, None, blocks.rows)
            make_leader(cluster, old)
            typed.verify(old, 1, None, blocks.rows)
            self.assertEqual(0, metric(new, "blocks_written_total"))
            start_other(old, TODAY).wait_serving(60)
            finalize(cluster)
            old.call("CONFIG", "SET", "block-entries", 3, "block-after", 0)
            for node in (new, old):
                blocks.wait_moved(node, 4 * blocks.COUNT)
                wait_until("it serves the entries", lambda node=node: typed.verify(node, 0, None, blocks.rows) is None, 60)

    def test_nodes_can_go_back_to_0_2_until_shards_are_enabled(self):
        with ShardedCluster(3, start=False) as cluster:
            first, second, last = cluster.nodes
            for node in cluster.nodes:
                node.bin = RELEASE_0_2
                node.start()
            wait_until("a write", lambda: first.call("SET", "k", "v"), 60)
            replace(first, TODAY)
            replace(second, TODAY)

            def is_too_old():
                make_leader(cluster, first)
                with self.assertRaises(ReplyError) as refused:
                    first.call("KV.SHARD", "ADD")
                return str(refused.exception).startswith("REFUSED too_old node3 runs a version")
            wait_until("node3 is too old", is_too_old, 60)
            for program in (TODAY, RELEASE_0_2, TODAY):
                replace(last, program)
                if program is TODAY:
                    wait_until("a refusal", lambda: "upgrade finalize" in cluster.kvctl("shard", "add").stderr, 60)
                    self.assertEqual([0], list(cluster.shards(last)))

            # This node never sees the map, so only its peers can reject it.
            last.kill()
            finalize(cluster, "--force")
            wait_until("the shard is accepted", lambda: first.call("KV.SHARD", "ADD", "REPLICAS", "node1,node2"), 60)
            cluster.wait({"operation": 1})
            last.bin = RELEASE_0_2
            last.start()
            wait_until("it is rejected", lambda: "is too old for this cluster" in last.log(), 60)
            replace(last, TODAY)
            cluster.run("MOVE", 0, 1)
            self.assertNotEqual(EXIT_CLEAN, start_other(second, RELEASE_0_2).wait_exit())
            self.assertIn("start the newer program", second.log())
            second.bin = TODAY
            second.start()
            self.assertEqual(b"v", wait_until("a read", lambda: last.call("GET", "k"), 60))

    def test_release_0_2_rejects_blocks_as_newer(self):
        with cluster_of(RELEASE_0_2, **golden.OPTIONS) as cluster:
            node = cluster.nodes[0]
            unpack(os.path.join(FOLDER, "blocks.tar.gz"), node.data)
            self.assertNotEqual(EXIT_CLEAN, node.start().wait_exit())
            self.assertIn("newer version", node.log())

    def test_a_lock_granted_by_release_0_2_is_not_evicted(self):
        with cluster_of(RELEASE_0_2) as cluster:
            node = cluster.start().nodes[0]
            self.assertEqual(1, node.call("KV.LOCK", "lock", 3_600_000, "owner"))
            replace(node, TODAY)
            node.call("SET", "cached", "value")
            node.call("KV.BUDGET", 0, "MAXBYTES", 1, "POLICY", "allkeys-lru")
            wait_until("the newer key is evicted", lambda: node.call("EXISTS", "cached") == 0, 60)
            self.assertEqual(1, node.call("KV.UNLOCK", "lock", "owner"))

    def expect_newer(self, node):
        said = len(node.log())
        self.assertNotEqual(EXIT_CLEAN, start_other(node, BEFORE).wait_exit())
        self.assertIn("newer version", node.log()[said:])
        node.bin = TODAY
        node.start().wait_serving()


if __name__ == "__main__":
    harness.main()
