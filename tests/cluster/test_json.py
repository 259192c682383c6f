#!/usr/bin/env python3
"""JSON keys work wherever the other types do. tests/node/test_json_key.c has the cases for a single node."""

import json
import random
import unittest

import harness
from harness import Cluster, ReplyError, wait_until
from sharding import PATIENT, ShardedCluster
from test_cross_shard import spread
from test_damage import sealed

PATIENCE = 60.0
A, _, B = spread("k")  # They belong to different shards.
TAG = [b"string", 0, b"ReJSON-RL"]
STRING = b'"abcdef"'  # This text is also valid as the metadata of a collection.


def canonical(value):
    return json.dumps(value, separators=(",", ":")).encode()


def incompressible(size):
    return canonical([random.Random(size).randbytes(size // 2).hex()])


class Sharded(unittest.TestCase):
    """Database 0 is split over two shards. Each test uses the node that does not lead shard 0."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(ShardedCluster(2, shards=2, split=[0], notify_keyspace_events="Edg",
                                                           **{**PATIENT, "segment_size": "8mb"}))

    def setUp(self):
        leader = self.cluster.shard_leader(0)
        self.node = next(node for node in self.cluster.nodes if node is not leader)
        self.client = self.connect()
        self.call = self.client.call
        self.call("FLUSHALL")

    def connect(self):
        return self.enterContext(self.node.client(PATIENCE))

    def execute(self, *commands):
        return self.client.pipeline([("MULTI",), *commands, ("EXEC",)])[-1]

    def test_transactions_and_scripts_write_documents_in_both_shards(self):
        self.assertEqual(["OK", "OK", b"[2]", b'{"n":2}'], self.execute(
            ("JSON.SET", A, "$", '{"n":1}'), ("JSON.SET", B, "$", "[]"), ("JSON.NUMINCRBY", A, "$.n", 1),
            ("JSON.GET", A)))
        script = "return redis.call('JSON.ARRAPPEND', KEYS[2], '.', redis.call('JSON.GET', KEYS[1]))"
        self.assertEqual(1, self.call("EVAL", script, 2, A, B))
        self.assertEqual(b'[{"n":2}]', self.call("JSON.GET", B))

    def test_a_changed_document_fails_a_watch_and_a_revision_condition(self):
        self.call("JSON.SET", A, "$", "[]")
        revision = self.call("KV.GET", A)[1]
        conditional = ("KV.TXN", "IF", 1, "REVISION", A, "=", revision, "THEN", 1, 4, "JSON.ARRAPPEND", A, ".", 1)
        self.call("WATCH", A)
        self.assertEqual([1, [1]], self.connect().call(*conditional))
        self.assertIsNone(self.execute(("JSON.SET", B, "$", 1)))
        self.assertEqual([0, []], self.call(*conditional))

    def test_a_document_keeps_its_type_and_ttl_under_another_name(self):
        self.call("JSON.SET", A, "$", STRING)
        self.call("PEXPIREAT", A, 4_000_000_000_000)
        self.call("HSET", B, "f", "v")
        self.assertEqual("OK", self.call("RENAME", A, B))
        self.assertEqual(1, self.call("COPY", B, A))
        self.assertEqual(1, self.call("MOVE", B, 1))
        self.assertEqual("OK", self.call("RESTORE", "restored", 4_000_000_000_000, self.call("DUMP", A), "ABSTTL"))
        self.assertEqual(2, self.call("DBSIZE"))
        for database, key in (0, A), (0, "restored"), (1, B):
            self.call("SELECT", database)
            self.assertEqual([STRING, 4_000_000_000_000], [self.call("JSON.GET", key), self.call("PEXPIRETIME", key)])

    def test_a_change_keeps_the_ttl_and_an_expired_document_is_gone(self):
        self.call("JSON.SET", A, "$", "[]")
        self.call("EXPIRE", A, 1000)
        self.call("JSON.ARRAPPEND", A, "$", 1)
        self.assertGreater(self.call("TTL", A), 0)
        self.call("PEXPIRE", A, 1)
        wait_until("it expires", lambda: self.call("JSON.GET", A) is None, PATIENCE)
        self.call("JSON.SET", A, "$", 1)
        self.assertEqual(-1, self.call("TTL", A))

    def test_documents_of_any_size_migrate(self):
        documents = {"small": STRING, "compressed": canonical(["text"] * 5000), "large": incompressible(300_000)}
        self.call("SELECT", 2)
        for key, text in documents.items():
            self.call("JSON.SET", key, "$", text)
        self.cluster.run("MOVE", 2, 1)
        self.assertEqual(documents, {key: self.call("JSON.GET", key) for key in documents})

    def test_a_budget_evicts_documents(self):
        self.call("SELECT", 3)
        self.client.pipeline([("JSON.SET", number, "$", incompressible(1000)) for number in range(100)])
        self.assertEqual(100, self.call("DBSIZE"))
        self.call("KV.BUDGET", 3, "MAXBYTES", "50kb", "POLICY", "allkeys-lru")
        wait_until("half of them are evicted", lambda: self.call("DBSIZE") <= 50, PATIENCE)

    def test_key_patterns_and_categories_of_a_user_apply(self):
        self.call("JSON.SET", "public", "$", 1)
        self.call("ACL", "SETUSER", "reader", "on", ">secret", "~public", "+@json", "-@write")
        replies = self.connect().pipeline([
            ("AUTH", "reader", "secret"), ("JSON.GET", "public"), ("JSON.GET", "private"),
            ("JSON.MGET", "public", "private", "$"), ("JSON.SET", "public", "$", 2), ("TYPE", "public")])
        self.assertEqual(["OK", b"1", *["NOPERM"] * 4], [getattr(reply, "code", reply) for reply in replies])

    def test_notifications_have_the_class_of_modules(self):
        listener = self.connect()
        listener.call("PSUBSCRIBE", "__keyevent@4__:*")
        self.call("SELECT", 4)
        self.call("SET", "string", 1)  # Its class is off.
        for command in ("JSON.SET", "k", "$", STRING), ("JSON.STRAPPEND", "k", "$", '"g"'), ("JSON.DEL", "k"):
            self.call(*command)
        self.assertEqual([[b"__keyevent@4__:" + name, b"k"] for name in (b"json.set", b"json.strappend", b"json.del")],
                         [listener.read()[2:] for _ in range(3)])

    def test_a_change_invalidates_a_cached_document(self):
        listener = self.connect()
        self.call("JSON.SET", B, "$", "[]")
        self.call("CLIENT", "TRACKING", "ON", "REDIRECT", listener.call("CLIENT", "ID"))
        listener.call("SUBSCRIBE", "__redis__:invalidate")
        self.call("JSON.GET", B)
        self.connect().call("JSON.ARRAPPEND", B, "$", 1)
        while (keys := listener.read()[2]) is None:  # The flush of setUp() may be applied late.
            self.call("JSON.GET", B)
            self.connect().call("JSON.ARRAPPEND", B, "$", 1)
        self.assertEqual([B], keys)

    def test_reads_history_and_feeds_have_the_text_and_the_type(self):
        feed = self.connect()
        feed.call("KV.WATCH", "PREFIX", "k", "PREV")
        self.call("JSON.SET", B, "$", STRING)
        first = self.call("KV.GET", B)[1]
        self.call("JSON.SET", B, "$", "[]")
        second = self.call("KV.GET", B)[1]
        self.assertEqual([[b"[]", second, -1, b"ReJSON-RL"]], self.execute(("KV.GET", B)))
        self.assertEqual([[B, b"[]", second, *TAG]], self.call("KV.RANGE", "", ""))
        self.assertEqual([[second, b"put", b"[]", -1, *TAG], [first, b"put", STRING, -1, *TAG]],
                         self.call("KV.HISTORY", B, "COUNT", 2))
        self.call("DEL", B)
        rows = []
        while not rows or rows[-1][0] != b"delete":
            message = feed.read()
            rows += message[3] if message[0] == b"kv.watch" else []
        self.assertEqual([[b"put", B, STRING, first, None, -1, *TAG], [b"put", B, b"[]", second, STRING, -1, *TAG],
                          [b"delete", B, None, rows[-1][3], b"[]", -1]], rows[-3:])

    def test_a_whole_database_is_read_at_a_revision_and_in_a_transaction(self):
        self.call("SELECT", 5)
        self.call("JSON.SET", "k", "$", STRING)
        revision = self.call("KV.GET", "k")[1]
        self.assertEqual([[[b"k", STRING, revision, *TAG]]], self.execute(("KV.RANGE", "", "")))
        self.call("JSON.SET", "k", "$", 1)
        self.assertEqual([STRING, revision, -1, b"ReJSON-RL"], self.call("KV.GET", "k", "AT", revision))
        self.assertRaisesRegex(ReplyError, "WRONGTYPE", self.call, "KV.TXN", "IF", 1, "VALUE", "k", "=", 1, "THEN", 0)

    def test_a_document_of_several_mib_is_changed_and_renamed_across_shards(self):
        text = incompressible(5 << 20)
        self.call("JSON.SET", A, "$", text)
        self.assertEqual([2], self.call("JSON.ARRAPPEND", A, "$", 1))
        self.call("RENAME", A, B)
        self.assertTrue(self.call("JSON.GET", B) == text[:-1] + b",1]")


class Restart(unittest.TestCase):
    def test_documents_survive_kill_9_before_and_after_compaction(self):
        documents = {"small": STRING, "plain": incompressible(900), "compressed": canonical(["text"] * 250)}
        with Cluster(1, segment_size="64kb", max_value="2kb", retention="64kb") as cluster:
            node = cluster.nodes[0]

            def expect_documents_after_a_kill():
                node.kill()
                node.start().wait_serving(PATIENCE)
                with node.client(PATIENCE) as client:
                    self.assertEqual(documents, {key: client.call("JSON.GET", key) for key in documents})

            with node.client(PATIENCE) as client:
                client.pipeline([("JSON.SET", key, "$", text) for key, text in documents.items()])
            expect_documents_after_a_kill()
            first = None

            def is_compacted():
                nonlocal first
                with node.client(PATIENCE) as client:
                    client.pipeline([("JSON.SET", "garbage", "$", documents["plain"])] * 50 + [("KV.COMPACT",)])
                first = first or next(iter(sealed(node)), None)
                return first and first not in sealed(node)
            wait_until("the first segment is compacted", is_compacted, PATIENCE, 0.2)
            expect_documents_after_a_kill()


if __name__ == "__main__":
    harness.main()
