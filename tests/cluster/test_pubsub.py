#!/usr/bin/env python3
"""Pub/sub across nodes: large messages, subscriber counts and shard channels."""

import threading
import unittest

import harness
from harness import Client, Cluster, ReplyError, wait_until

MIB = 1024 * 1024
PATIENCE = 30 * harness.SLOW
LIBRARY = "#!lua name=news\nredis.register_function('tell', function(_, a) return redis.call('publish', a[1], a[2]) end)"


def delivered(node):
    return int(node.call("INFO", "stats", timeout=PATIENCE).split(b"pubsub_delivered:")[1].split()[0])


class PubSub(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(max_value="64mb", election_timeout=2000).__enter__()
        cls.addClassCleanup(cls.cluster.__exit__, None, None, None)
        cls.nodes = [cls.cluster.leader(), *cls.cluster.followers()]
        cls.cluster.wait_connected()

    def connect(self, port, *first):
        client = Client(port, PATIENCE)
        self.addCleanup(client.close)
        if first:
            client.call(*first)
        return client

    def everywhere(self, *first):
        return [self.connect(node.client_port, *first) for node in self.nodes]

    def expect(self, listeners, *message):
        for listener in listeners:
            self.assertTrue(list(message) == listener.read(), f"not the message of {len(message[-1])} bytes")

    def test_large_messages_reach_all_nodes_however_they_are_published(self):
        listeners, client = self.everywhere("SUBSCRIBE", "large"), self.everywhere()[1]
        text = bytes(range(251)) * 20_000
        client.call("FUNCTION", "LOAD", LIBRARY)
        self.assertEqual(3, client.call("PUBLISH", "large", text))
        self.expect(listeners, b"message", b"large", text)
        replies = client.pipeline([("MULTI",), ("SET", "result", text), ("PUBLISH", "large", text), ("EXEC",)])
        self.assertEqual(["OK", 3], replies[-1])
        self.expect(listeners, b"message", b"large", text)
        self.assertEqual(3, client.call("FCALL", "tell", 0, "large", text))
        self.expect(listeners, b"message", b"large", text)
        client.call("EVAL", "for i = 1, 3 do redis.call('publish', 'large', ARGV[1] .. i) end", 0, text)
        for number in b"123":
            self.expect(listeners, b"message", b"large", text + bytes([number]))

    def test_a_message_may_be_as_large_as_the_largest_value(self):
        listener = self.connect(self.nodes[2].client_port, "SUBSCRIBE", "largest")
        text = b"m" * (64 * MIB)
        self.assertEqual(1, self.nodes[1].call("PUBLISH", "largest", text, timeout=PATIENCE))
        self.expect([listener], b"message", b"largest", text)

    def test_a_burst_of_large_and_small_messages_arrives_in_order(self):
        listeners = self.everywhere("SUBSCRIBE", "burst")
        texts = [b"%02d" % number * (1 if number % 2 else 2_500_000) for number in range(20)]
        replies = self.everywhere()[2].pipeline([("PUBLISH", "burst", text) for text in texts])
        self.assertEqual([3] * len(texts), replies)
        for text in texts:
            self.expect(listeners, b"message", b"burst", text)

    def test_copies_of_a_large_message_do_not_exceed_max_output(self):
        listeners = [self.connect(self.nodes[1].client_port, "SUBSCRIBE", "wide") for _ in range(40)]
        text, lengths, before = b"w" * 12_000_000, [], delivered(self.nodes[1])
        readers = [threading.Thread(target=lambda one=one: lengths.append(len(one.read()[2]))) for one in listeners]
        self.assertEqual(40, self.nodes[0].call("PUBLISH", "wide", text, timeout=PATIENCE))
        wait_until("it is queued for all", lambda: delivered(self.nodes[1]) == before + 40, PATIENCE)
        for reader in readers:
            reader.start()
        for reader in readers:
            reader.join()
        self.assertEqual([len(text)] * 40, lengths)

    def test_the_standalone_port_counts_all_nodes_and_the_cluster_port_its_own(self):
        self.everywhere("SUBSCRIBE", "counted")
        self.everywhere("PSUBSCRIBE", "count*")
        self.connect(self.nodes[2].client_port, "PSUBSCRIBE", "counte?")
        self.connect(self.nodes[1].client_port, "SUBSCRIBE", "only:here")
        for client in self.everywhere():
            self.assertEqual([b"counted", 3], client.call("PUBSUB", "NUMSUB", "counted"))
            self.assertEqual(2, client.call("PUBSUB", "NUMPAT"))
            self.assertEqual([b"only:here"], client.call("PUBSUB", "CHANNELS", "only:*"))
            self.assertEqual(7, client.call("PUBLISH", "counted", "x"))
            self.assertEqual([7], client.pipeline([("MULTI",), ("PUBLISH", "counted", "x"), ("EXEC",)])[-1])
            self.assertEqual(7, client.call("EVAL", "return redis.call('publish', 'counted', 'x')", 0))
        client = self.connect(self.nodes[0].cluster_client_port)
        self.assertEqual([b"counted", 1], client.call("PUBSUB", "NUMSUB", "counted"))
        self.assertEqual([], client.call("PUBSUB", "CHANNELS", "only:*"))
        self.assertEqual(2, client.call("PUBLISH", "counted", "x"))

    def test_shard_channels_reach_a_replica_and_are_apart_from_channels(self):
        shard = self.connect(self.nodes[1].cluster_client_port, "SSUBSCRIBE", "{s}")
        plain = self.connect(self.nodes[2].client_port, "SUBSCRIBE", "{s}")
        client = self.connect(self.nodes[0].cluster_client_port)
        self.assertEqual(0, client.call("EVAL", "return redis.call('spublish', KEYS[1], 'one')", 1, "{s}"))
        commands = [("MULTI",), ("PUBLISH", "{s}", "two"), ("SPUBLISH", "{s}", "three"), ("EXEC",)]
        self.assertEqual([1, 1], self.everywhere()[0].pipeline(commands)[-1])
        self.expect([shard], b"smessage", b"{s}", b"one")
        self.expect([shard], b"smessage", b"{s}", b"three")
        self.expect([plain], b"message", b"{s}", b"two")
        self.assertIn(b" sub=0 psub=0 ssub=1 ", self.nodes[1].call("CLIENT", "LIST", "TYPE", "pubsub"))
        self.assertIn(b"pubsubshard_channels:1\r\n", self.nodes[1].call("INFO", "stats"))
        with self.assertRaisesRegex(ReplyError, "^CROSSSLOT"):
            client.call("SSUBSCRIBE", "a", "b")

    def test_shard_channels_follow_the_channel_rules(self):
        admin = self.everywhere()[0]
        admin.call("ACL", "SETUSER", "narrow", "on", ">secret", "&mine:*", "+@all", "-subscribe")
        client = self.connect(self.nodes[0].client_port, "AUTH", "narrow", "secret")
        for command in (("SPUBLISH", "theirs", "x"), ("SSUBSCRIBE", "mine:1", "theirs")):
            with self.assertRaisesRegex(ReplyError, "^NOPERM"):
                client.call(*command)
        self.assertEqual([b"ssubscribe", b"mine:1", 1], client.call("SSUBSCRIBE", "mine:1"))
        admin.call("ACL", "SETUSER", "narrow", "&more")
        self.assertEqual(1, admin.call("SPUBLISH", "mine:1", "x"))
        self.expect([client], b"smessage", b"mine:1", b"x")
        admin.call("ACL", "SETUSER", "narrow", "resetchannels")
        self.assertRaises(harness.Lost, client.read)


if __name__ == "__main__":
    harness.main()
