#!/usr/bin/env python3
"""A node keeps serving while shard 0 loads a snapshot that it has received."""

import os
import signal
import unittest

import faultio
import harness
from harness import EXIT_CLEAN, SMALL, wait_until
from sharding import ShardedCluster


class Reopen(unittest.TestCase):
    def setUp(self):
        """Leaves the node in the middle of its reopen, in a disk call that hangs."""
        self.cluster = self.enterContext(ShardedCluster(3, shards=2, drain=0, **SMALL))
        self.cluster.run("MOVE", 1, 1)
        leader, self.node = self.cluster.leader(), self.cluster.followers()[0]
        self.node.kill()
        with leader.client(60) as client:
            for number in range(200):
                client.call("SET", f"key:{number % 10}", os.urandom(32768))
            client.call("SET", "last", "value")

        self.faults = faultio.Faults(self.node)
        self.addCleanup(self.faults.disarm)
        # The node has no manifest of its own, so the first one that it reads is that of the snapshot.
        self.faults.arm(faultio.READ, faultio.HANG, name="/MANIFEST")
        self.assertFalse(os.path.exists(os.path.join(self.node.data, "shard-0000", "MANIFEST")))
        self.node.start(environment=self.faults.environment)
        wait_until("the load hangs", lambda: self.faults.hits > 0, 60)
        self.assertIn("reloading the state", self.node.log())

    def test_the_node_answers_and_serves_another_shard(self):
        with self.node.client(10) as client:
            self.assertEqual(client.call("PING"), "PONG")
            self.assertIn(b"raft_term:", client.call("INFO", "everything"))
            self.assertEqual(client.call("GET", "last"), b"value")
            client.call("SELECT", 1)
            self.assertEqual(client.call("INCR", "counter"), 1)
        for path in "/healthz", "/metrics", "/status":
            self.assertEqual(self.node.http(path)[0], 200, path)
        status, reason = self.node.http("/readyz")
        self.assertEqual(status, 503)
        self.assertIn(b"loading the data", reason)
        self.assertNotIn("state reopened", self.node.log())

        self.faults.disarm()
        wait_until("the node is ready", lambda: self.node.http("/readyz")[0] == 200, 30)
        self.assertEqual(self.node.call("KEYS", "last"), [b"last"])

    def test_sigterm_cuts_the_load_short(self):
        with self.node.client(10) as client:
            client.call("PING")
            self.node.process.send_signal(signal.SIGTERM)
            self.assertRaises(harness.Lost, client.read)
        # The rest of the load then takes several seconds, in which the node finishes stopping.
        self.faults.arm(faultio.READ, faultio.DELAY, error=1000)
        self.assertEqual(self.node.wait_exit(60), EXIT_CLEAN)
        self.faults.disarm()
        self.assertNotIn("state reopened", self.node.log())
        self.node.start().wait_serving()
        self.assertEqual(self.node.call("KEYS", "last"), [b"last"])


if __name__ == "__main__":
    harness.main()
