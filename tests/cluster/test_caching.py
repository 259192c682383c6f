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


if __name__ == "__main__":
    harness.main()
