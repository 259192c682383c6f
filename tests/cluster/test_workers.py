#!/usr/bin/env python3
"""Workers wait out a loss of quorum without an error, on a follower and on a deposed leader."""

import unittest

import harness
from harness import Cluster, ReplyError, wait_until


class Outage(unittest.TestCase):
    def check(self, pick):
        with Cluster(park=1000 * int(harness.SLOW), election_timeout=400, heartbeat=50) as cluster:
            node = pick(cluster)
            others = [other for other in cluster.nodes if other is not node]
            with node.client(40) as idle, node.client(40) as busy, node.client(40) as plain:
                for client in (idle, busy):
                    client.call("CLIENT", "SETINFO", "LIB-NAME", "jobs")
                idle.send("BRPOP", "jobs", 0)
                wait_until("the worker waits", lambda: b"blocked_clients:1" in node.call("INFO", "clients"))
                for other in others:
                    other.pause()
                try:
                    busy.send("INCR", "heartbeats")
                    # The second error comes after the node has noticed the outage and park has elapsed.
                    for _ in range(2):
                        with self.assertRaises(ReplyError) as caught:
                            plain.call("GET", "heartbeats")
                        self.assertEqual("CLUSTERDOWN", caught.exception.code)
                finally:
                    for other in others:
                        other.resume()
                self.assertEqual(1, busy.read())
                self.assertEqual(1, busy.call("LPUSH", "jobs", "job"))
                self.assertEqual([b"jobs", b"job"], idle.read())
                self.assertEqual([b"1", 0], busy.pipeline([("GET", "heartbeats"), ("LLEN", "jobs")]))

    def test_on_a_follower(self):
        self.check(lambda cluster: cluster.followers()[0])

    def test_on_the_leader(self):
        self.check(lambda cluster: cluster.leader())


if __name__ == "__main__":
    harness.main()
