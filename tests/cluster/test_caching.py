#!/usr/bin/env python3
"""A client-side cache is invalidated by the time that a write through the same node is answered."""

import unittest

import harness
from harness import Cluster


def exchange(client, request, end):
    """Returns the bytes that arrive before the first @end."""
    client.send_raw(request)
    received = b""
    while end not in received:
        more = client.socket.recv(65536)
        assert more, "the server closed the connection"
        received += more
    return received[:received.index(end)]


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

    def test_a_long_reply_hides_no_write(self):
        with Cluster(1) as cluster, cluster.leader().client() as cache, cluster.leader().client() as writer:
            for number in range(200):
                writer.call("SET", f"order:{number}", "x" * 100_000)
            exchange(cache, b"HELLO 3\r\nCLIENT TRACKING ON\r\nGET k\r\nPING\r\n", b"+PONG\r\n")
            # No invalidation can interrupt the reply, so the cache must be empty before it.
            head = exchange(cache, b"KV.RANGE order: order; LIMIT 200\r\n", b"order:")
            self.assertTrue(head.startswith(b">2\r\n$10\r\ninvalidate\r\n_\r\n"), head)
            writer.call("SET", "k", 1)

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


if __name__ == "__main__":
    harness.main()
