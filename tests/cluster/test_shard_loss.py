#!/usr/bin/env python3
"""Real processes: giving up a shard that has lost all replicas."""

import json
import os
import shutil
import unittest

import harness
from harness import ReplyError, wait_until
from sharding import ShardedCluster
from test_backup import WORDS, recover
from test_shard_control import FAST, KEYS, change_member, fill, folder, verify


def eventually(what, condition):
    return wait_until(what, condition, 90, 0.1)


def present(node):
    """The KEYS that exist, according to the first reply that is not an error."""
    with eventually("a connection", lambda: node.client(60)) as client:
        return {key for key in KEYS if eventually(key, lambda key=key: [client.call("GET", key)]) != [None]}


def keys_in(cluster, shard):
    def read():
        with cluster.route(shard) as client:
            return {key.decode() for key in client.call("KEYS", "*")}
    return eventually(f"the keys of shard {shard}", read)


def says(cluster, line, text, stdin=""):
    """Repeats a kvctl command until it prints `text`, and returns its exit code."""
    def attempt():
        done = cluster.kvctl(*line.split(), nodes=cluster.alive(), stdin=stdin, timeout=120)
        return text in done.stdout + done.stderr and done
    return eventually(f"{line}: {text}", attempt).returncode


def give_up(cluster, shard):
    def is_removed():
        cluster.kvctl("shard", "remove", str(shard), "--force", nodes=cluster.alive(), timeout=120,
                      stdin=f"the keys of shard {shard} are lost \r\n")
        return all(shard not in cluster.shards(node) for node in cluster.alive())
    eventually(f"shard {shard} is removed", is_removed)


class Loss(unittest.TestCase):
    def test_slots_come_back_empty_and_returning_replicas_do_not_serve(self):
        with ShardedCluster(3, shards=1, **FAST) as cluster:
            first, _, third = cluster.nodes
            cluster.add_shard(third)
            cluster.add_shard(third)
            cluster.run("SPLIT", 0)
            fill(first)
            kept = keys_in(cluster, 0)
            self.assertEqual(1, says(cluster, "shard remove 1 --force", "has a leader"))
            third.kill()
            self.assertEqual(0, says(cluster, "shard remove 1 --force --dry-run", "without the keys"))
            self.assertEqual(1, says(cluster, "shard remove 1 --force", "does not match", "yes\n"))
            self.assertEqual("active", cluster.shards()[1]["state"])
            cluster.submit("MERGE", 0, 0)
            says(cluster, "shard list", "kvctl shard remove --force")
            give_up(cluster, 1)
            give_up(cluster, 2)
            self.assertEqual(kept, present(first))
            # The node must reach its peers before it trusts its old map, however slow the machine is.
            third.start({"election_timeout": 10000})
            self.assertEqual(kept, present(third))
            eventually("the replicas are deleted", lambda: not any(os.path.exists(folder(third, n)) for n in (1, 2)))
            fill(third)
            verify(first)

    def test_members_and_backups_are_unblocked(self):
        with ShardedCluster(3, shards=1, **FAST) as cluster:
            first, second, third = cluster.nodes
            cluster.run("MOVE", 0, cluster.add_shard(second, third))
            fill(first)
            says(cluster, "-o json doctor", "shard_under_replicated")
            third.kill()

            def findings():
                report = json.loads(cluster.kvctl("-o", "json", "doctor", timeout=120).stdout or "{}")
                return {finding["code"] for finding in report.get("findings", [])}
            eventually("the warning stays", lambda: findings() >= {"shard_no_leader", "shard_under_replicated"})
            says(cluster, "member remove node3 --dry-run", "kvnode recover --shard")
            self.assertEqual(1, says(cluster, "shard remove 1 --force", "node2 still has a replica"))
            second.kill()
            shutil.rmtree(folder(second, 1))
            second.start()

            def cut_names_the_remedy():
                with self.assertRaises(ReplyError) as raised:
                    first.call("KV.BACKUP", "CUT", timeout=30)
                return "shard remove --force" in str(raised.exception)
            eventually("the error of a backup", cut_names_the_remedy)
            give_up(cluster, 1)
            self.assertEqual(set(), present(first))
            change_member(cluster, "REMOVE", "node3")
            cluster.wait_members(90, node1="voter", node2="voter")
            path = os.path.join(first.directory, "backup")
            eventually("a backup", lambda: cluster.kvctl("backup", "save", path, timeout=120).returncode == 0)

    def test_a_cluster_is_recovered_without_a_shard(self):
        with ShardedCluster(2, shards=1, **FAST) as cluster:
            first, second = cluster.nodes
            cluster.add_shard(first, second)
            cluster.add_shard(second)
            cluster.run("SPLIT", 0)
            fill(first)
            kept = set(KEYS) - keys_in(cluster, 2)
            first.kill()
            second.kill()
            copy = shutil.copytree(folder(first, 1), os.path.join(first.directory, "copy"))
            for data, options, text in ((folder(first, 1) + "/", "", "--shard 1"),
                                        (copy, "", "whole data directory"),
                                        (first.data, "", "--lost-shard 2"),
                                        (first.data, "--lost-shard 0", "takes an id"),
                                        (first.data, "--lost-shard 1", "has a replica of shard 1"),
                                        (first.data, "--lost-shard 3", "no shard 3"),
                                        (first.data, "--lost-shard 2 --shard 1", "excludes")):
                done = recover(data, "--force", *options.split(), words=WORDS.format("node1") + "\n")
                self.assertNotEqual(0, done.returncode)
                self.assertIn(text, done.stderr)
            done = recover(first.data, "--force", "--lost-shard=2", words=WORDS.format("node1") + "\n")
            self.assertEqual(0, done.returncode, done)
            self.assertIn("All keys of shard 2 are lost", done.stdout)
            first.start()
            cluster.wait({"operation": 1})
            self.assertEqual(kept, present(first))
            fill(first)


if __name__ == "__main__":
    harness.main()
