#!/usr/bin/env python3
"""django-redisboard, unmodified, shows all its pages through a follower."""

import os
import sys
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import clients
import harness
from harness import Cluster
from reference import Redis
from sharding import ShardedCluster


class Redisboard(unittest.TestCase):
    def browse(self, port):
        output = clients.run("environment/bin/python", "browse.py", str(port), folder=clients.prepare("redisboard"))
        self.assertIn("all pages work", output)

    def test_redis(self):
        with Redis("7.4") as redis:
            self.browse(redis.port)

    def test_one_shard(self):
        with Cluster(3) as cluster:
            self.browse(cluster.followers()[0].client_port)

    def test_split_database(self):
        with ShardedCluster(3, 3, [0]) as cluster:
            self.browse(cluster.followers()[0].client_port)


if __name__ == "__main__":
    harness.main()
