#!/usr/bin/env python3
"""A node that has missed more than `retention` gets what it missed, not the whole database."""

import re
import time
import unittest

import data
import harness
from harness import Cluster, wait_until
from sharding import ShardedCluster

SIZE = 20_000
PATIENCE = 60
OPTIONS = {"segment_size": "1mb", "retention": "1mb", "memory_limit": "256mb"}


def setUpModule():
    if harness.sanitizer_flags():  # Its memory counts too, including up to 256 MiB that have been freed.
        OPTIONS["memory_limit"] = "640mb"


def counter(node, name):
    return int(re.search(rf"\n{name}:(\d+)", node.call("INFO", "everything", timeout=PATIENCE).decode())[1])


def held_size(node):
    words = node.call("KV.DISK")
    return words[words.index(b"resync_held") + 1]


def leave(node):
    """A replica reports its progress once per second, less often when idle. These tests write the whole database
    in less time, so that a snapshot would seem cheaper than the log since the last report."""
    time.sleep(5 * harness.SLOW)
    node.terminate()


def overwrite(node, rounds):
    """Returns the bytes written. A pipeline across shards would log some values twice."""
    with node.client(PATIENCE) as client:
        for n in list(range(50)) * rounds:
            client.call("SET", data.key("hot", n), data.value("hot", n, SIZE))
    return rounds * 50 * SIZE


class Resync(unittest.TestCase):
    def expect_return(self, cluster, away, missed_size):
        others = cluster.alive()
        data.fill(others[0], "last", 30, 10)
        away.start({"reads": "local"}).wait_serving(PATIENCE)
        reads = [("EXISTS", data.key("last", n)) for n in range(30)]
        with away.client(PATIENCE) as client:
            wait_until("the node has caught up", lambda: client.pipeline(reads) == [1] * 30, PATIENCE)
        data.verify(away, "hot", 50, SIZE)
        self.assertNotIn("state reopened from the disk", away.log())

        def sent_size():
            return sum(counter(node, "raft_resync_sent_bytes") for node in others)
        wait_until("the bytes are counted", lambda: sent_size() > missed_size * 0.8, PATIENCE)
        self.assertLess(sent_size(), missed_size * 1.5)

    def test_encrypted_shards_whose_other_replicas_restart(self):
        with ShardedCluster(3, shards=3, split=[0], encryption_key_file=harness.TEST_KEY_FILE, **OPTIONS) as cluster:
            away, *others = cluster.nodes
            data.fill(away, "cold", 3000, SIZE)
            leave(away)
            missed_size = 0
            for node in others:
                missed_size += overwrite(node, 12)
                node.kill()
                node.start().wait_serving(PATIENCE)
                wait_until("all shards serve", lambda node=node: self.serves(node), PATIENCE)
            self.expect_return(cluster, away, missed_size)

    @staticmethod
    def serves(node):
        with node.client(PATIENCE) as client:
            return isinstance(client.pipeline([("DBSIZE",)])[0], int)

    def test_large_entries_from_a_new_leader(self):
        with Cluster(**OPTIONS) as cluster:
            leader, (away, successor) = cluster.leader(), cluster.followers()
            data.fill(leader, "cold", 2000, SIZE)
            cluster.wait_converged()
            leave(away)
            data.fill(leader, "large", 2, 5_000_000)
            missed_size = 10_000_000 + overwrite(leader, 10)
            leader.call("KV.TRANSFER", successor.name)
            wait_until("the leader has changed", lambda: cluster.leader() is successor)
            self.expect_return(cluster, away, missed_size)
            data.verify(away, "large", 2, 5_000_000)

    def test_membership_changes_among_the_missed_entries(self):
        with Cluster(4, **OPTIONS) as cluster:
            leader, (away, removed, _) = cluster.leader(), cluster.followers()
            data.fill(leader, "cold", 1500, SIZE)
            cluster.wait_converged()
            leave(away)
            missed_size = overwrite(leader, 3)
            done = cluster.kvctl("member", "remove", removed.name, "--yes", timeout=PATIENCE)
            self.assertEqual(done.returncode, 0, done)
            wait_until("the removed node has stopped", lambda: not removed.alive(), PATIENCE)
            self.expect_return(cluster, away, missed_size + overwrite(leader, 7))

            # Two nodes are a quorum only in the new configuration.
            leader.kill()
            wait_until("there is a new leader", lambda: cluster.leader(among=cluster.alive()), PATIENCE)

    def test_nothing_is_kept_for_a_removed_member(self):
        with Cluster(**OPTIONS) as cluster:
            leader, away = cluster.leader(), cluster.followers()[0]
            data.fill(leader, "cold", 1500, SIZE)
            cluster.wait_converged()
            leave(away)
            overwrite(leader, 10)
            wait_until("the log is kept", lambda: all(held_size(node) > 5_000_000 for node in cluster.alive()), PATIENCE)
            done = cluster.kvctl("member", "remove", away.name, "--yes", timeout=PATIENCE)
            self.assertEqual(done.returncode, 0, done)
            wait_until("it is released", lambda: not any(map(held_size, cluster.alive())), PATIENCE)


if __name__ == "__main__":
    harness.main()
