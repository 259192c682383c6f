#!/usr/bin/env python3
"""Shard channels and subscriber counts beside those of Redis, byte for byte, with each client on another node."""

import os
import sys
import unittest

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, HERE)
sys.path.insert(0, os.path.join(HERE, "..", "cluster"))

import harness  # noqa: E402
from harness import Cluster  # noqa: E402
from reference import Raw, Redis  # noqa: E402

# The client, its command, and the number of replies and messages that it then reads.
STEPS = [(0, "SUNSUBSCRIBE", 1), (0, "SUNSUBSCRIBE a b", 2), (0, "SSUBSCRIBE", 1), (0, "SSUBSCRIBE a b a", 3),
         (0, "PING", 1), (0, "GET k", 1), (0, "SUBSCRIBE a", 1), (0, "PSUBSCRIBE a*", 1), (0, "SSUBSCRIBE c", 1),
         (1, "SSUBSCRIBE a", 1), (1, "PSUBSCRIBE a* z", 2), (2, "PUBSUB SHARDNUMSUB a b x", 1), (2, "PUBSUB SHARDNUMSUB", 1),
         (2, "PUBSUB NUMSUB a b", 1), (2, "PUBSUB NUMPAT", 1), (2, "PUBSUB CHANNELS", 1), (2, "PUBSUB SHARDCHANNELS [bx]", 1),
         (2, "PUBSUB SHARDCHANNELS a b", 1), (2, "SPUBLISH a", 1), (2, "SPUBLISH a one", 1), (0, None, 1), (1, None, 1),
         (2, "PUBLISH a two", 1), (0, None, 2), (1, None, 1), (2, "MULTI", 1), (2, "SPUBLISH b three", 1), (2, "EXEC", 1),
         (0, None, 1), (2, "EVAL return(redis.call('spublish','c','')) 0", 1), (0, None, 1),
         (2, "COMMAND GETKEYS SPUBLISH a b", 1),
         (0, "UNSUBSCRIBE", 1), (0, "PUNSUBSCRIBE", 1), (0, "UNSUBSCRIBE", 1), (0, "PING", 1), (0, "SUNSUBSCRIBE a b", 2),
         (0, "SUNSUBSCRIBE", 1), (0, "GET k", 1), (2, "SPUBLISH a four", 1), (1, None, 1), (1, "SUNSUBSCRIBE", 1),
         (1, "PUNSUBSCRIBE a* z", 2), (2, "PUBSUB SHARDCHANNELS", 1)]


def transcript(ports, protocol):
    clients, lines = [Raw(port, protocol) for port in ports], []
    for at, command, count in STEPS:
        if command:
            clients[at].send([command.split()])
        lines += [(command, clients[at].read().raw) for _ in range(count)]
    if protocol == 2:
        lines.append(clients[2].ask(["COMMAND", "INFO", "SPUBLISH"]).raw)
    for client in clients:
        client.close()
    return lines


class PubSub(unittest.TestCase):
    def test_replies_and_messages_are_those_of_redis(self):
        self.maxDiff = None
        for protocol in (2, 3):
            # On a shared cluster, the last message of one transcript could reach a subscriber of the next.
            with Cluster(election_timeout=2000) as cluster, Redis("8.8") as redis:
                cluster.wait_connected()
                self.assertEqual(transcript([redis.port] * 3, protocol),
                                 transcript([node.client_port for node in cluster.nodes], protocol))


if __name__ == "__main__":
    harness.main()
