#!/usr/bin/env python3
"""A client-side cache is invalidated by the time that a write through the same node is answered."""

import itertools
import unittest

import harness
from harness import Cluster
from sharding import PATIENT, ShardedCluster

INVALIDATE = b">2\r\n$10\r\ninvalidate\r\n"
INVALIDATE_ALL = INVALIDATE + b"_\r\n"
INVALIDATE_K = INVALIDATE + b"*1\r\n$1\r\nk\r\n"
RANGE = b"KV.RANGE order: order; LIMIT 200\r\n"


def exchange(client, request, end):
    """Returns the bytes that arrive before the first @end."""
    client.send_raw(request)
    received = bytearray()
    while end not in received[-2 * 65536:]:
        more = client.socket.recv(65536)
        assert more, "the server closed the connection"
        received += more
    return received[:received.index(end)]


def receive_until(client, received, *ends):
    while not any(end in received for end in ends):
        more = client.socket.recv(65536)
        assert more, "the server closed the connection"
        received += more
    return received


def fill(client):
    """RANGE then returns 20 MB."""
    for number in range(200):
        client.call("SET", f"order:{number}", "x" * 100_000)


class Caching(unittest.TestCase):
    def test_an_invalidation_precedes_the_reply_to_the_next_command(self):
        with Cluster(3) as cluster:
            for node in cluster.leader(), cluster.followers()[0]:
                node.wait_serving()
                cluster.wait_converged()  # An earlier write that is applied late would invalidate k too early.
                with node.client() as cache, node.client() as writer:
                    exchange(cache, b"HELLO 3\r\nCLIENT TRACKING ON\r\nPING\r\n", b"+PONG\r\n")
                    for value in range(10):
                        exchange(cache, b"GET k\r\nPING\r\n", b"+PONG\r\n")
                        self.assertIn(b"invalidate", exchange(cache, b"INCR k\r\nPING\r\n", b"+PONG\r\n"))
                        exchange(cache, b"GET k\r\nPING\r\n", b"+PONG\r\n")
                        writer.call("SET", "k", value)
                        self.assertIn(b"invalidate", exchange(cache, b"PING\r\n", b"+PONG\r\n"))

    def test_a_long_reply_keeps_the_cache(self):
        for shards, split in (1, []), (2, [0]):
            with ShardedCluster(1, shards, split, segment_size="64mb") as cluster, cluster.leader().client() as cache:
                fill(cache)
                for key in "ab":  # One in each shard.
                    cache.call("SET", key, "x" * 5_000_000)
                exchange(cache, b"HELLO 3\r\nCLIENT TRACKING ON\r\nPING\r\n", b"+PONG\r\n")
                for request in b"GET a\r\n", b"GET b\r\n", b"KV.GET a\r\n", b"KV.GET b\r\n", RANGE:
                    with self.subTest(shards=shards, request=request):
                        received = exchange(cache, request + b"PING\r\n", b"+PONG\r\n")
                        self.assertGreater(len(received), 5_000_000)
                        self.assertEqual(received.count(INVALIDATE), 0)

    def test_a_reply_above_the_output_limit_hides_no_write(self):
        with Cluster(1, output_limit="4mb", max_value="1mb") as cluster, cluster.leader().client() as cache:
            fill(cache)
            exchange(cache, b"HELLO 3\r\nCLIENT TRACKING ON\r\nGET k\r\nPING\r\n", b"+PONG\r\n")
            # No invalidation can interrupt the reply, so the cache must be empty before it.
            head = exchange(cache, RANGE, b"order:")
            self.assertTrue(head.startswith(INVALIDATE_ALL), head)
            cluster.leader().call("SET", "k", 1)

    def test_a_follower_tracks_the_undeclared_keys_of_a_script(self):
        with Cluster(3) as cluster:
            node = cluster.followers()[0]
            node.wait_serving()
            with node.client() as reader, node.client() as listener:
                reader.call("CLIENT", "TRACKING", "ON", "REDIRECT", listener.call("CLIENT", "ID"))
                listener.call("SUBSCRIBE", "__redis__:invalidate")
                reader.call("EVAL_RO", "return redis.call('mget', KEYS[1], 'undeclared')", 1, "declared")
                for key in "undeclared", "declared":
                    cluster.leader().call("SET", key, 1)
                self.assertEqual([listener.read()[2] for _ in range(2)], [[b"undeclared"], [b"declared"]])


class Shards(unittest.TestCase):
    def test_a_script_tracks_its_undeclared_keys_in_every_shard_and_through_every_node(self):
        keys = "b", "c", "a"  # One in each shard.
        with ShardedCluster(3, 3, [0], **PATIENT) as cluster, cluster.nodes[0].client(90) as writer:
            cluster.lead(*cluster.nodes)
            for number, (node, first, other) in enumerate(itertools.product(cluster.nodes, keys, keys)):
                pointer, target = f"{{{first}}}pointer{number}", f"{{{other}}}target{number}"
                writer.call("MSET", pointer, target, target, "cached")
                with self.subTest(node=node.name, first=first, other=other), node.client(30) as reader:
                    exchange(reader, b"HELLO 3\r\nCLIENT TRACKING ON\r\nPING\r\n", b"+PONG\r\n")
                    script = "return redis.call('GET', redis.call('GET', KEYS[1]))"
                    reader.send("EVAL_RO" if number % 2 else "EVAL", script, 1, pointer)
                    # Only an invalidation behind the reply removes that from the cache.
                    later = receive_until(reader, b"", b"cached").partition(b"cached")[2]
                    writer.call("SET", target, "changed")
                    receive_until(reader, later, target.encode(), INVALIDATE_ALL)

    def test_a_transaction_that_changes_functions_is_tracked(self):
        library = "#!lua name=reads\nredis.register_function('read', function(_, args) return redis.call('GET', args[1]) end)"
        with ShardedCluster(3, 3, [0], **PATIENT) as cluster, cluster.nodes[0].client(90) as writer:
            cluster.lead(*cluster.nodes)
            for number, (node, tag, read) in enumerate(itertools.product(cluster.nodes[:2], "bc", (["GET"], ["FCALL", "read", 0]))):
                key = f"{{{tag}}}key{number}"
                writer.call("SET", key, "cached")
                with self.subTest(node=node.name, key=key, read=read), node.client(30) as reader:
                    exchange(reader, b"HELLO 3\r\nCLIENT TRACKING ON\r\nPING\r\n", b"+PONG\r\n")
                    for command in ["MULTI"], ["GET", "a"], ["FUNCTION", "LOAD", "REPLACE", library], [*read, key], ["EXEC"]:
                        reader.send(*command)
                    earlier, _, later = receive_until(reader, b"", b"cached").partition(b"cached")
                    self.assertIn(b"*3\r\n_\r\n$5\r\nreads\r\n", earlier)
                    writer.call("SET", key, "changed")
                    receive_until(reader, later, key.encode(), INVALIDATE_ALL)


class BusyListener(unittest.TestCase):
    """The target of REDIRECT has a long reply of its own, and stops reading it."""

    def write_during_reply(self, **options):
        self.node = self.enterContext(Cluster(1, **options)).leader()
        self.listener, tracker = (self.enterContext(self.node.client()) for _ in range(2))
        fill(tracker)
        tracker.call("CLIENT", "TRACKING", "ON", "REDIRECT", self.listener.call("CLIENT", "ID"))
        self.head = exchange(self.listener, b"HELLO 3\r\n" + RANGE, b"order:")
        tracker.call("GET", "k")
        self.node.call("SET", "k", 1)

    def test_only_unread_output_precedes_the_invalidation(self):
        self.write_during_reply()
        self.assertNotIn(INVALIDATE_ALL, self.head)
        self.node.call("FLUSHALL")  # This would abort a range that was still running.
        self.assertEqual(exchange(self.listener, b"", INVALIDATE_K).count(b"order:"), 199)

    def test_a_reply_above_the_output_limit_ends_the_connection_before_the_write_is_acknowledged(self):
        self.write_during_reply(output_limit="4mb", max_value="1mb")
        self.node.pause()
        self.addCleanup(self.node.resume)
        with self.assertRaises((harness.Lost, ConnectionResetError)):
            exchange(self.listener, b"", INVALIDATE_K)


if __name__ == "__main__":
    harness.main()
