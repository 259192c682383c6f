#!/usr/bin/env python3
"""WATCH of a key that does not exist, while leadership moves."""

import unittest

import harness
from harness import Cluster, wait_until


class Watch(unittest.TestCase):
    def test_only_a_write_aborts_the_transaction(self):
        with Cluster(3) as cluster:
            first = cluster.leader()
            second, origin = cluster.followers()
            origin.wait_serving()
            with origin.client() as untouched, origin.client() as touched:
                untouched.call("WATCH", "untouched")
                touched.call("WATCH", "touched")
                touched.pipeline([["SET", "touched", 1], ["DEL", "touched"]])
                first.call("KV.TRANSFER", second.name)
                wait_until("another node leads", lambda: cluster.leader() is not first)
                self.assertEqual(["PONG"], untouched.pipeline([["MULTI"], ["PING"], ["EXEC"]])[-1])
                self.assertIsNone(touched.pipeline([["MULTI"], ["PING"], ["EXEC"]])[-1])


if __name__ == "__main__":
    harness.main()
