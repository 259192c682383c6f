#!/usr/bin/env python3
"""A node whose disk hangs while it saves its term and vote."""

import unittest

import faultio
import harness
from harness import Cluster, wait_until


class HungVote(unittest.TestCase):
    def test_saving_a_vote_does_not_block_the_event_loop(self):
        cluster = self.enterContext(Cluster(3, start=False, election_timeout=3000))
        faults = {node: faultio.Faults(node) for node in cluster.nodes}
        for node, fault in faults.items():
            node.environment = fault.environment
        leader, follower = cluster.start().leader(), cluster.followers()[0]
        client = self.enterContext(follower.client(2 * harness.SLOW))
        client.call("PING")
        self.addCleanup(faults[follower].disarm)
        faults[follower].arm(faultio.SYNC, faultio.HANG, name="/vote")
        leader.kill()
        wait_until("the vote is being saved", lambda: faults[follower].hits > 0)
        self.assertEqual("PONG", client.call("PING"))
        wait_until("the stall is reported", lambda: "the disk has not completed a write" in follower.log())

        faults[follower].disarm()
        follower.wait_serving()
        self.assertEqual("OK", follower.call("SET", "key", "value"))


if __name__ == "__main__":
    harness.main()
