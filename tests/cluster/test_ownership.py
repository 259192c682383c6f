#!/usr/bin/env python3
"""What clients see of slot ownership: revisions, watches and feeds across migrations, commands across shards, and follower reads."""

import os
import unittest
from typing import Any

import harness
from harness import Node, ReplyError, wait_until
from sharding import ShardedCluster

KEYS = ("a", "b")  # One in each half of the slots.


def ask(node: Node, *command: Any) -> Any:
    """The reply to an idempotent command, which is repeated after a leader change. An error becomes its code."""
    def attempt() -> list[Any]:
        try:
            return [node.call(*command, timeout=20)]
        except ReplyError as error:
            if error.code in ("CLUSTERDOWN", "TRYAGAIN", "LOADING", "UNCERTAIN"):
                raise
            return [error.code]
    return wait_until(f"a reply to {command[0]}", attempt, 60)[0]


class Ownership(unittest.TestCase):
    def test_a_move_raises_revisions_and_ends_history_watches_and_feeds(self) -> None:
        with ShardedCluster(1) as cluster:
            node = cluster.nodes[0]
            for target in (1, 0):
                for value in range(50):
                    ask(node, "SET", "a", value)
                before = ask(node, "KV.GET", "a")[1]
                with node.client(60) as watcher, node.client(60) as feed:
                    watcher.call("WATCH", "absent")
                    feed.call("KV.WATCH", "PREFIX", "a")
                    ask(node, "SET", "absent", 1)
                    ask(node, "DEL", "absent")
                    self.assertEqual([b"put", b"delete"], [feed.read()[3][0][0] for _ in range(2)])
                    cluster.run("MOVE", 0, target)
                    self.assertEqual([b"kv.closed", 1, b"COMPACTED"], feed.read()[:3])
                    self.assertEqual(["OK", "QUEUED", None], watcher.pipeline([["MULTI"], ["DEL", "a"], ["EXEC"]]))
                after = ask(node, "KV.GET", "a")[1]
                self.assertGreater(after, before)
                self.assertEqual([[after, b"put", b"49", -1]], ask(node, "KV.HISTORY", "a"))
                self.assertEqual("COMPACTED", ask(node, "KV.GET", "a", "AT", before))
                self.assertIsNone(ask(node, "SET", "a", "x", "IFREV", before))
                self.assertEqual("OK", ask(node, "SET", "a", "x", "IFREV", after))

    def test_a_split_keeps_renamed_collections_and_commands_across_slots(self) -> None:
        with ShardedCluster(1) as cluster:
            node = cluster.nodes[0]
            for key, other in (KEYS, KEYS[::-1]):
                ask(node, "SADD", f"{{{other}}}old", *range(3000))
                ask(node, "RENAME", f"{{{other}}}old", key)
            cluster.run("SPLIT", 0)
            script = "return {redis.call(ARGV[2], KEYS[1], 0), redis.pcall(ARGV[2], ARGV[1], 0)}"
            for key, other in (KEYS, KEYS[::-1]):
                for command in ("SREM", "SADD"):
                    self.assertEqual([1, 1], ask(node, "EVAL", script, 1, key, other, command))
                ask(node, "MSET", "w7", -2, "w5", -1)
                self.assertEqual([b"7", b"5"], ask(node, "SORT", key, "BY", "w*", "LIMIT", 0, 2))
                self.assertEqual(2, ask(node, "DEL", "w7", "w5"))
                with node.client(60) as client:
                    self.assertEqual([1, 0, "OK", 1], client.pipeline([
                        ("MOVE", key, 1), ("EXISTS", key), ("SELECT", 1), ("MOVE", key, 0)]))
                self.assertEqual(list(range(3000)), sorted(map(int, ask(node, "SMEMBERS", key))))
            self.assertEqual([b"a", b"b"], ask(node, "KV.RANGE", "a", "z", "KEYS"))
            cluster.run("MERGE", 0, 1)
            self.assertEqual(3000, ask(node, "SINTERCARD", 2, *KEYS))
            self.assertEqual([b"a", b"b"], ask(node, "KV.RANGE", "a", "z", "KEYS"))

    def test_a_node_that_missed_a_split_reads_each_key_from_its_owner(self) -> None:
        with ShardedCluster(3, **harness.SMALL) as cluster:
            node, away = cluster.nodes[0], cluster.nodes[2]
            ask(node, "MSET", "a", "old", "b", "old")
            operation = cluster.submit("SPLIT", 0)
            away.kill()
            cluster.wait(operation)
            for key in KEYS:
                for _ in range(100):  # More than the retention, so each replica needs a snapshot.
                    self.assertEqual("OK", ask(node, "SET", key, os.urandom(60_000)))
                ask(node, "SET", key, "new")
            away.start().wait_serving(60)
            for key in KEYS:
                self.assertEqual([b"new", ask(node, "KV.GET", key)[1], -1], ask(away, "KV.GET", key))
            self.assertEqual([b"a", b"b"], sorted(ask(away, "KEYS", "*")))
            self.assertEqual(2, ask(away, "DBSIZE"))


if __name__ == "__main__":
    harness.main()
