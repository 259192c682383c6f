#!/usr/bin/env python3
"""The order of the messages that scripts publish in a split database."""

import itertools
import unittest

import harness
from harness import wait_until
from sharding import PATIENT, ShardedCluster

PATIENCE = 90
COUNT = 600
KEYS = ("b", "c", "a")  # One in each third of the slots.


class Order(unittest.TestCase):
    def test_scripts_of_one_connection_on_different_leaders(self):
        with ShardedCluster(3, 3, [0], **PATIENT) as cluster:
            for shard, node in enumerate(cluster.nodes):
                def leads(shard=shard, node=node):
                    cluster.kvctl("leader", "transfer", node.name, "--shard", str(shard), timeout=PATIENCE)
                    return cluster.shard_leader(shard) is node
                wait_until(f"{node.name} leads shard {shard}", leads, PATIENCE)
            subscribers = [self.enterContext(node.client(PATIENCE)) for node in cluster.nodes]
            for subscriber in subscribers:
                subscriber.call("SUBSCRIBE", "events")
            # A large message travels in fragments, so the next one would overtake it.
            script = "redis.call('PUBLISH', 'events', ARGV[1] .. string.rep(' ', ARGV[2]))"
            commands = [("EVAL", script, 1, key, number, 300_000 if number % 50 == 0 else 0)
                        for number, key in zip(range(COUNT), itertools.cycle(KEYS))]
            with cluster.nodes[1].client(PATIENCE) as client:
                self.assertEqual([None] * COUNT, client.pipeline(commands))
            for subscriber in subscribers:
                numbers = [int(subscriber.read()[2]) for _ in range(COUNT)]
                self.assertEqual([], [pair for pair in enumerate(numbers) if pair[0] != pair[1]][:10])


if __name__ == "__main__":
    harness.main()
