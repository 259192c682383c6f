#!/usr/bin/env python3
"""Real processes: the archiver leaves a node that still answers it but is cut off from its peers."""

import unittest

import harness
import network
from archiving import PATIENCE, Archive
from harness import Cluster, wait_until
from network import Network


class Partition(unittest.TestCase):
    def test_writes_are_archived_whichever_node_is_isolated(self):
        with Network() as links, Cluster(network=links, insecure="yes") as cluster, Archive() as archive:
            archiver = archive.stream(cluster).wait_for()
            # The archiver reads from a follower, so a short run spares the leader.
            for node in cluster.nodes if harness.LONG else cluster.followers():
                other = cluster.nodes[cluster.nodes.index(node) - 1]
                links.isolate(node)
                wait_until("a write succeeds", lambda other=other: other.call("INCR", "n", timeout=2), PATIENCE)
                state = archive.wait_shipped(other)
                links.heal()
            archiver.stop()
            archive.check(state)


if __name__ == "__main__":
    network.enter()
    harness.main()
