#!/usr/bin/env python3
"""Payloads, values, replies and pipelines of the size that a backlog produces."""

import contextlib
import os
import unittest

import harness
from harness import Client, Cluster, ReplyError

MIB = 1 << 20
TIMEOUT = 120 * harness.SLOW


class Payloads(unittest.TestCase):
    """A collection is one argument of RESTORE, however small max-value is."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(max_value="1kb", output_limit="1mb", max_inflight="1mb"))

    def setUp(self):
        self.client = self.enterContext(self.cluster.followers()[0].client(TIMEOUT))
        self.client.call("FLUSHALL")
        self.items = [os.urandom(500) for _ in range(1000)]

    def test_every_type_is_restored_through_a_follower(self):
        numbered = [word for pair in enumerate(self.items) for word in pair]
        self.client.pipeline([("HSET", "hash", *numbered), ("ZADD", "zset", *numbered), ("SADD", "set", *self.items),
                              ("RPUSH", "list", *self.items), *(("XADD", "stream", "*", "f", item) for item in self.items)])
        for key in ("hash", "zset", "set", "list", "stream"):
            with self.subTest(key):
                payload = self.client.call("DUMP", key)
                self.assertGreater(len(payload), 500_000)
                self.assertEqual("OK", self.client.call("RESTORE", "copy", 0, payload, "REPLACE"))
                self.assertTrue(payload == self.client.call("DUMP", "copy"))

    def test_a_payload_may_be_passed_to_a_transaction_or_script(self):
        self.client.call("RPUSH", "list", *self.items)
        payload = self.client.call("DUMP", "list")
        self.assertEqual(["OK"], self.client.pipeline([("MULTI",), ("RESTORE", "a", 0, payload), ("EXEC",)])[-1])
        self.assertEqual("OK", self.client.call("EVAL", "return redis.call('restore', KEYS[1], 0, ARGV[1])", 1, "b", payload))
        for key in ("a", "b"):
            self.assertTrue(self.items == self.client.call("LRANGE", key, 0, -1))

    def test_max_value_still_limits_what_is_stored(self):
        value = b"v" * 200_000
        self.client.call("RPUSH", "list", "a")
        for command in (("SET", "k", value), ("SETNX", "k", value), ("SETEX", "k", 9, value), ("GETSET", "k", value),
                        ("MSET", "k", value), ("MSETNX", "k", value), ("APPEND", "k", value), ("SETRANGE", "k", 0, value),
                        ("HSET", "k", "f", value), ("HSETNX", "k", "f", value), ("RPUSH", "k", value),
                        ("HSETEX", "k", "FIELDS", 1, "f", value), ("LSET", "list", 0, value),
                        ("LINSERT", "list", "AFTER", "a", value), ("XADD", "k", "*", "f", value), ("SADD", "k", value),
                        ("ZADD", "k", 1, value), ("EVAL", "return redis.call('set', 'k', ARGV[1])", 0, value)):
            with self.subTest(command[0]), self.assertRaisesRegex(ReplyError, "TOOBIG"):
                self.client.call(*command)
        self.assertEqual([1, [b"a"]], self.client.pipeline([("DBSIZE",), ("LRANGE", "list", 0, -1)]))

    def test_a_script_may_read_more_than_output_limit(self):
        self.client.pipeline([("RPUSH", "list", *self.items)] * 40)
        script = ("EVAL", "return #redis.call('lrange', KEYS[1], 0, -1)", 1, "list")
        self.assertEqual(40_000, self.client.call(*script))
        with self.assertRaisesRegex(ReplyError, "TOOBIG .*output-limit"):
            self.client.call("LRANGE", "list", 0, -1)
        leader = self.cluster.leader()
        before = leader.call("CONFIG", "GET", "script-memory-limit")
        self.addCleanup(leader.call, "CONFIG", "SET", *before)
        leader.call("CONFIG", "SET", "script-memory-limit", "2mb")
        with self.assertRaisesRegex(ReplyError, "TOOBIG .*script-memory-limit"):
            self.client.call(*script)


class Defaults(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(election_timeout=3000))

    def setUp(self):
        self.client = self.enterContext(self.cluster.followers()[0].client(TIMEOUT))
        self.client.call("FLUSHALL")

    def test_large_job_arguments_are_stored(self):
        value = os.urandom(1000) * 20_000
        self.assertEqual(["OK", 1, 1], self.client.pipeline([("SET", "result", value), ("LPUSH", "queue", value),
                                                             ("HSET", "job", "data", value)]))
        self.assertTrue([value] * 3 == self.client.pipeline([("GET", "result"), ("RPOP", "queue"), ("HGET", "job", "data")]))

    def test_a_reply_of_100_mib_is_forwarded(self):
        value = os.urandom(1024) * 1024
        self.client.pipeline([("RPUSH", "list", value)] * 100)
        self.assertTrue([[value] * 100, "PONG"] == self.client.pipeline([("LRANGE", "list", 0, -1), ("PING",)]))

    def test_a_script_does_not_retain_the_values_that_it_fetched(self):
        # Compressed values above 1 MiB are always fetched in the background. Together they exceed output-limit.
        self.client.pipeline([("RPUSH", "list", os.urandom(1024) * 1100) for _ in range(130)])
        self.assertEqual(130, self.client.call("EVAL", "return #redis.call('lrange', KEYS[1], 0, -1)", 1, "list"))

    def test_the_largest_dump_is_restored(self):
        self.client.pipeline([("RPUSH", "list", b"v" * MIB)] * 64 + [("RPUSH", "list", b"v" * 100_000)])
        rest = 65 * MIB - len(self.client.call("DUMP", "list"))
        self.client.call("LSET", "list", -1, b"v" * (100_000 + rest))
        payload = self.client.call("DUMP", "list")
        self.assertEqual(65 * MIB, len(payload))
        self.assertEqual("OK", self.client.call("RESTORE", "copy", 0, payload))
        self.assertTrue(payload == self.client.call("DUMP", "copy"))
        self.client.call("LSET", "list", -1, b"v" * (100_001 + rest))
        with self.assertRaisesRegex(ReplyError, "TOOBIG a DUMP"):
            self.client.call("DUMP", "list")


class Connections(unittest.TestCase):
    def test_a_pipeline_is_written_first_although_its_replies_exceed_output_limit(self):
        key, value = b"k" * 10_000, b"v" * 10_000
        with Cluster(output_limit="2mb") as cluster:
            for node in (cluster.leader(), cluster.followers()[0]):
                with node.client(TIMEOUT) as client:
                    client.call("SET", key, value)
                    self.assertTrue([value] * 3000 == client.pipeline([("GET", key)] * 3000))

    def test_a_reconnect_storm_from_one_address_is_not_throttled(self):
        with Cluster(1) as cluster, contextlib.ExitStack() as stack:
            node = cluster.nodes[0]
            node.call("ACL", "SETUSER", "app", "on", ">secret", "+@all", "~*")
            node.terminate()
            node.start().wait_serving()  # The first AUTH now has to hash the password.
            clients = [stack.enter_context(Client(node.client_port, TIMEOUT)) for _ in range(500)]
            for client in clients:
                client.send("AUTH", "app", "secret")
            self.assertEqual(["OK"] * 500, [client.read() for client in clients])


if __name__ == "__main__":
    harness.main()
