#!/usr/bin/env python3
"""Real processes: scripts whose changes span many log entries, under crashes, snapshots, corruption (F07) and a full
disk (F11)."""

import contextlib
import os
import unittest

import harness
import test_isolation
from harness import SMALL, Cluster, Mount, ReplyError, wait_until
from test_catchup import INSTALLED, make_leader
from test_isolation import info

PATIENCE = 120  # seconds
OPTIONS = {"park": 30000}
COUNT = 100000
FILL = "for i = 1, ARGV[1] do redis.call('set', 'k' .. i, ARGV[2]) end return tonumber(ARGV[1])"


def wait_clean(cluster):
    """Neither chunks nor locks are left on any node, and all nodes have the same keys."""
    wait_until("the subkeys are reclaimed", lambda: not any(info(node, "elements") for node in cluster.alive()),
               PATIENCE)
    done = cluster.kvctl("check", nodes=cluster.alive(), timeout=PATIENCE)
    assert done.returncode == 0, done


def commit(test, node, *command):
    """Sends a large transaction to a cluster without keys. Returns once the node has begun to roll it forward."""
    test.enterContext(node.client(PATIENCE)).send(*command)
    wait_until("the first keys are applied", lambda: node.status()["keys"] > 0, PATIENCE, 0.001)


class Backlog(unittest.TestCase):
    def test_a_script_moves_a_backlog_of_due_jobs_through_a_follower(self):
        move = """local jobs = redis.call('zrangebyscore', KEYS[1], '-inf', ARGV[1])
                  redis.call('zremrangebyrank', KEYS[1], 0, #jobs - 1)
                  for i = 1, #jobs, 100 do redis.call('rpush', KEYS[2], unpack(jobs, i, math.min(i + 99, #jobs))) end
                  return #jobs"""
        with Cluster(**OPTIONS) as cluster, cluster.followers()[0].client(PATIENCE) as client:
            for first in range(0, 30000, 1000):
                client.call("ZADD", "delayed", *(word for n in range(first, first + 1000) for word in (n, f"job {n}")))
            self.assertEqual(29990, client.call("EVAL", move, 2, "delayed", "ready", 29989))
            self.assertEqual([f"job {n}".encode() for n in range(29990)], client.call("LRANGE", "ready", 0, -1))
            self.assertEqual(10, client.call("ZCARD", "delayed"))
            self.assertEqual(1, sum(info(node, "large_transactions") for node in cluster.nodes))

    def test_the_stated_sizes(self):
        """Two million changes and 512 MiB with --long, and a sixteenth of each otherwise."""
        share = 1 if harness.LONG else 16
        with Cluster(**OPTIONS) as cluster, cluster.followers()[0].client(5 * PATIENCE) as client:
            count, value = 2_000_000 // share, os.urandom(270)
            self.assertEqual(count, client.call("EVAL", FILL, 0, count, value))
            self.assertEqual([count, value], client.pipeline([("DBSIZE",), ("GET", f"k{count}")]))


class Faults(unittest.TestCase):
    def commit(self, node, value="v", count=COUNT):
        commit(self, node, "EVAL", FILL, 0, count, value)

    def expect_whole(self, node, count=COUNT):
        self.assertEqual(count, node.call("DBSIZE", timeout=PATIENCE))

    def test_a_leader_that_dies_during_the_prewrite_leaves_all_or_nothing(self):
        with Cluster(**OPTIONS) as cluster, cluster.leader().client(PATIENCE) as client:
            leader, follower = cluster.leader(), cluster.followers()[0]
            client.send("EVAL", FILL, 0, COUNT, "v")
            # The chunks are temporary: a poll that is delayed finds only the keys.
            wait_until("the prewrite has begun", lambda: info(follower, "elements") or follower.status()["keys"],
                       PATIENCE, 0.001)
            leader.kill()
            self.assertIn(follower.call("DBSIZE", timeout=PATIENCE), (0, COUNT))
            leader.start().wait_serving()
            wait_clean(cluster)

    def test_the_next_leader_completes_a_committed_transaction(self):
        with Cluster(**OPTIONS) as cluster:
            leader, follower = cluster.leader(), cluster.followers()[0]
            self.commit(leader)
            leader.kill()
            self.assertEqual(2, follower.call("EXISTS", "k1", f"k{COUNT}", timeout=PATIENCE))
            self.expect_whole(follower)
            leader.start().wait_serving()
            wait_clean(cluster)

    def test_a_cluster_that_is_killed_completes_it_after_the_restart(self):
        with Cluster(**OPTIONS, **SMALL) as cluster:
            self.commit(cluster.leader())
            for node in cluster.nodes:
                node.kill()
            cluster.start()
            self.expect_whole(cluster.nodes[0])
            wait_clean(cluster)

    def test_a_node_that_missed_it_installs_a_snapshot(self):
        with Cluster(**OPTIONS, **SMALL) as cluster:
            away = cluster.followers()[0]
            away.kill()
            self.commit(cluster.leader())
            away.start().wait_serving(PATIENCE)
            wait_until("it has a snapshot", lambda: INSTALLED in away.log(), PATIENCE)
            cluster.wait_converged(PATIENCE)
            make_leader(cluster, away)
            self.expect_whole(away)
            wait_clean(cluster)

    def test_f07_a_corrupt_chunk_on_the_leader_is_repaired(self):
        script = "for i = 1, 400 do redis.call('set', 'k' .. i, ARGV[1] .. i .. ' is here') end return 400"
        with Cluster(**OPTIONS, **SMALL, scrub_rate=0, compress_above=0) as cluster:
            leader = cluster.leader()
            commit(self, leader, "EVAL", script, 0, "x" * 50000)
            leader.pause()
            self.assertGreater(test_isolation.Corruption.corrupt(leader, b"x300 is here"), 0)
            leader.resume()

            def value():
                with contextlib.suppress(ReplyError):
                    return cluster.leader().call("GET", "k300", timeout=PATIENCE)

            self.assertEqual(b"x" * 50000 + b"300 is here", wait_until("it is complete", value, PATIENCE))
            self.expect_whole(cluster.leader(), 400)

    @unittest.skipUnless(harness.is_root(), "needs root to mount a file system")
    def test_f11_a_full_disk_rejects_it_before_the_commit(self):
        with Mount(harness.work_directory("-mount"), "ext4", 96 << 20) as mount, \
                Cluster(1, data_root=[mount.path], **OPTIONS, **SMALL) as cluster:
            node, value = cluster.nodes[0], os.urandom(50000)
            with self.assertRaisesRegex(ReplyError, "^NOSPACE not enough disk space for this transaction"):
                node.call("EVAL", FILL, 0, 1200, value, timeout=PATIENCE)
            self.expect_whole(node, 0)
            self.commit(node, value, 400)
            self.expect_whole(node, 400)


if __name__ == "__main__":
    harness.main()
