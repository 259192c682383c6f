#!/usr/bin/env python3
"""Redisson's listeners, unmodified: those for the expiry of a map cache's entries, and those for keyspace events."""

import os
import subprocess
import sys
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import clients  # noqa: E402
import harness  # noqa: E402
import rounds  # noqa: E402
from layout import SHARDS, SplitCluster  # noqa: E402
from reference import Redis  # noqa: E402
from sharding import PATIENT  # noqa: E402


class Listeners(unittest.TestCase):
    def setUp(self):
        self.folder = rounds.prepared("redisson")

    def listen(self, port, other_port):
        with harness.Client(port, 60) as client:
            client.call("CONFIG", "SET", "notify-keyspace-events", "KEA")
        done = subprocess.run([*clients.JAVA[:-1], "Listeners"], cwd=self.folder, stdin=subprocess.DEVNULL, text=True,
                              env={**os.environ, "PORT": str(port), "OTHER_PORT": str(other_port)},
                              capture_output=True, timeout=150 * harness.SLOW, check=False)
        self.assertEqual((0, ["ok"]), (done.returncode, done.stdout.split()[-1:]), done.stderr[-3000:])

    def test_the_expectations_are_those_of_redis(self):
        with Redis("7.4") as redis:
            self.listen(redis.port, redis.port)

    def test_without_shards(self):
        with harness.Cluster(**PATIENT) as cluster:
            cluster.wait_connected()
            self.listen(*(node.client_port for node in cluster.followers()))

    def test_on_three_shards(self):
        with SplitCluster(3, SHARDS, [12], **PATIENT) as cluster:
            self.listen(*(node.client_port for node in cluster.followers()))


if __name__ == "__main__":
    harness.main()
