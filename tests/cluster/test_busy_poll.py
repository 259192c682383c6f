#!/usr/bin/env python3
"""busy-poll: a node looks for its next event in place of sleeping only while it is busy and has a processor for it."""

import os
import time
import unittest

import harness
from harness import Cluster, wait_until

WINDOW_US = 1000  # the longest one, within which a client in Python answers on a busy machine, too


def polled_s(node):
    return float(node.call("INFO", "cpu").decode().split("busy_poll_seconds:")[1].split()[0])


def chat(node, count=2000):
    with node.client() as client:
        return [client.call("INCR", "n") if i % 100 == 0 else client.call("PING") for i in range(count)]


class BusyPoll(unittest.TestCase):
    def test_busy_node_polls_and_stops_when_its_client_does(self):
        self.assertGreater(len(os.sched_getaffinity(0)), 1, "this test needs two processors")
        with Cluster(3, busy_poll=WINDOW_US) as cluster:
            node = cluster.leader()
            wait_until("the leader polls", lambda: chat(node) and polled_s(node) > 0, seconds=60)
            before = [polled_s(each) for each in cluster.nodes]
            time.sleep(3)
            # To poll ahead of each heartbeat, answer and tick would take 0.1 s and more.
            for each, was in zip(cluster.nodes, before):
                self.assertLess(polled_s(each) - was, 0.03, each.name)

    def test_zero_turns_it_off(self):
        with Cluster(1, busy_poll=0) as cluster:
            chat(cluster.nodes[0])
            self.assertEqual(0, polled_s(cluster.nodes[0]))

    def test_node_with_one_processor_never_polls(self):
        with Cluster(1, start=False, busy_poll=WINDOW_US) as cluster:
            node = cluster.nodes[0]
            node.prefix = ["taskset", "--cpu-list", str(min(os.sched_getaffinity(0)))]
            cluster.start()
            chat(node)
            self.assertEqual(0, polled_s(node))


if __name__ == "__main__":
    harness.main()
