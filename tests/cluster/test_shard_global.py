#!/usr/bin/env python3
"""Users, functions, scripts, options, messages and MONITOR reach every shard."""

import json
import unittest

import harness
from harness import ReplyError, wait_until
from sharding import ShardedCluster

KEYS = (b"a", b"b")  # One in each shard.
LIBRARY = "#!lua name=lib\nredis.register_function('f', function() return %d end)"


class GlobalState(unittest.TestCase):
    """One node avoids leader changes."""

    def setUp(self):
        self.cluster = self.enterContext(ShardedCluster(1, shards=1, park="20s"))
        self.client = self.connect()

    def connect(self):
        return self.enterContext(self.cluster.nodes[0].client(60))

    def split(self):
        self.cluster.add_shard()
        self.cluster.run("SPLIT", 0)

    def test_functions_and_scripts_from_before_and_after_a_shard_is_added(self):
        call = self.client.call
        call("FUNCTION", "LOAD", LIBRARY % 1)
        cached = call("EVAL", "return redis.sha1hex(ARGV[1])", 0, "return 7")
        call("EVAL", "return 7", 0)
        self.split()
        self.assertEqual([1, 1], [call("FCALL", "f", 1, key) for key in KEYS])
        call("FUNCTION", "LOAD", "REPLACE", LIBRARY % 2)
        loaded = call("SCRIPT", "LOAD", "return 8")
        call("FLUSHALL")
        for key in KEYS:
            self.assertEqual(2, call("FCALL", "f", 1, key))
            self.assertEqual([7, 8], [call("EVALSHA", sha, 1, key) for sha in (cached, loaded)])
        call("FUNCTION", "DELETE", "lib")
        call("SCRIPT", "FLUSH")
        for key in KEYS:
            self.assertRaisesRegex(ReplyError, "not found", call, "FCALL", "f", 1, key)
            for sha in (cached, loaded):
                self.assertRaisesRegex(ReplyError, "NOSCRIPT", call, "EVALSHA", sha, 1, key)

    def test_kv_txn_and_kv_once_change_functions_with_keys_in_any_shard(self):
        call = self.client.call
        self.split()
        call("ACL", "SETUSER", "app", "on", ">secret", "allkeys", "+@all", "-multi", "-exec")
        call("AUTH", "app", "secret")
        version = 0
        for key in KEYS:
            for wrap in (lambda *words: [words], lambda *words: [("KV.ONCE", "c", version, *words)] * 2):
                version += 1
                load = ("FUNCTION", "LOAD", "REPLACE", LIBRARY % version)
                count = int(call("GET", key) or 0) + 1
                for reply in self.client.pipeline(wrap("KV.TXN", "THEN", 2, 2, "INCR", key, 4, *load)):
                    self.assertEqual(reply, [1, [count, b"lib"]])
                self.assertEqual([version] * 2, [call("FCALL", "f", 1, key) for key in KEYS])

        # A repetition gets the first reply, although the library no longer exists, also inside a transaction.
        delete = ("KV.ONCE", "d", 1, "FUNCTION", "DELETE", "lib")
        self.assertEqual(["OK", "OK"], self.client.pipeline([delete, delete]))
        for key in KEYS:
            self.assertRaisesRegex(ReplyError, "not found", call, "FCALL", "f", 1, key)
        call("ACL", "SETUSER", "app", "+@all")
        for key in KEYS:
            self.assertEqual("OK", self.client.pipeline([("MULTI",), ("INCR", key), delete, ("EXEC",)])[-1][1])
            _, (sha, _) = call("KV.TXN", "IF", 1, "EXISTS", key, "THEN", 2, 3, "SCRIPT", "LOAD", "return 8", 2, "SCRIPT", "FLUSH")
            for other in KEYS:
                self.assertRaisesRegex(ReplyError, "NOSCRIPT", call, "EVALSHA", sha, 1, other)
            _, (_, sha) = call("KV.TXN", "IF", 1, "EXISTS", key, "THEN", 2, 2, "SCRIPT", "FLUSH", 3, "SCRIPT", "LOAD", "return 9")
            self.assertEqual([9, 9], [call("EVALSHA", sha, 1, other) for other in KEYS])

    def test_a_revocation_applies_inside_scripts(self):
        self.split()
        self.client.call("ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all")
        user = self.connect()
        user.call("AUTH", "app", "secret")
        script = "return redis.call('incr', KEYS[1])"
        self.assertEqual([1, 1], [user.call("EVAL", script, 1, key) for key in KEYS])
        self.assertEqual("OK", user.call("ACL", "SETUSER", "app", "-incr", "-acl"))
        for key in KEYS:
            self.assertRaisesRegex(ReplyError, "permissions|can't run", user.call, "EVAL", script, 1, key)

    def test_messages_of_scripts_beyond_the_window_and_keyspace_notifications(self):
        self.split()
        self.client.call("CONFIG", "SET", "notify-keyspace-events", "E$")
        subscriber = self.connect()
        subscriber.call("PSUBSCRIBE", "*")
        for key in KEYS * 5:
            self.client.call("EVAL", "redis.call('publish', 'c', string.rep(KEYS[1], 400000))", 1, key)
            self.assertEqual([b"c", key * 400000], subscriber.read()[2:])
            self.client.call("SET", key, 1)
            self.assertEqual([b"__keyevent@0__:set", key], subscriber.read()[2:])

    def test_monitor_shows_each_command_once_and_options_reach_the_shards(self):
        self.split()
        self.client.call("CONFIG", "SET", "slowlog-max-len", 77)
        with self.cluster.route(1) as shard:
            self.assertEqual(b"77", shard.call("CONFIG", "GET", "slowlog-max-len")[1])
        monitor = self.connect()
        monitor.call("MONITOR")
        for key in KEYS * 2:
            self.client.call("GET", key)
            self.assertRegex(monitor.read(), f'"GET" "{key.decode()}"$')


class NewShard(unittest.TestCase):
    def test_a_shard_that_waits_for_nodes_affects_no_client_and_gets_all_changes(self):
        with ShardedCluster(3, park="20s") as cluster:
            leader, _, paused = cluster.nodes
            cluster.lead(leader, leader)

            def add_before_the_pause_is_noticed():
                paused.pause()
                try:
                    return json.loads(leader.call("KV.SHARD", "ADD", timeout=30))
                except ReplyError:
                    paused.resume()
                    raise
            added = wait_until("the operation is accepted", add_before_the_pause_is_noticed, 60, 1)
            wait_until("it waits for nodes", lambda: "too few nodes" in cluster.listing()["operation"]["step"], 60)

            with leader.client(60) as client:
                self.assertEqual("OK", client.call("ACL", "SETUSER", "late", "on", ">secret", "allkeys", "+@all"))
                self.assertEqual(b"lib", client.call("FUNCTION", "LOAD", LIBRARY % 1))
                self.assertIn(b"connected_slaves:1", client.call("INFO", "replication"))
                self.assertEqual(["OK", 1], client.pipeline([("SET", "a", 1), ("WAIT", 1, 0)]))

            paused.resume()
            cluster.wait(added)
            cluster.run("MOVE", 0, 2)
            with leader.client(60) as client:
                client.call("AUTH", "late", "secret")
                self.assertEqual([1, b"1"], [client.call("FCALL", "f", 1, "a"), client.call("GET", "a")])


if __name__ == "__main__":
    harness.main()
