#!/usr/bin/env python3
"""A script in use outlives a stream of new ones, also through a restart of all nodes."""

import unittest

import harness
from harness import Cluster

CAPACITY = 1000


class Eviction(unittest.TestCase):
    @staticmethod
    def load(client, first, count):
        return client.pipeline([["SCRIPT", "LOAD", f"return {number}"] for number in range(first, first + count)])

    def test_a_script_that_is_called_in_transactions_stays(self):
        with Cluster() as cluster, cluster.followers()[0].client(30) as client:
            used = client.call("SCRIPT", "LOAD", "return redis.call('incr', KEYS[1])")
            idle = client.call("SCRIPT", "LOAD", "return 'idle'")
            for turn in range(10):
                self.load(client, 250 * turn, 250)
                self.assertEqual([turn + 1], client.pipeline([["MULTI"], ["EVALSHA", used, 1, "n"], ["EXEC"]])[2])
            self.assertEqual([1, 0], client.call("SCRIPT", "EXISTS", used, idle))

    def test_a_call_is_remembered_through_a_restart(self):
        with Cluster(1) as cluster:
            node = cluster.nodes[0]
            with node.client(30) as client:
                digests = self.load(client, 0, CAPACITY)
                self.assertEqual(0, client.call("EVALSHA_RO", digests[0], 0))
                client.call("SET", "behind", "the new order")
            node.kill()
            with node.start().wait_serving().client(30) as client:
                self.load(client, CAPACITY, 1)
                self.assertEqual([1, 0, 1], client.call("SCRIPT", "EXISTS", *digests[:3]))


if __name__ == "__main__":
    harness.main()
