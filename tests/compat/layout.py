"""layout.py - the cluster that an application is tested on. With TEST_SPLIT=1, its databases are split over three shards."""

import os
import re
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness  # noqa: E402
from sharding import ShardedCluster  # noqa: E402

IS_SPLIT = os.environ.get("TEST_SPLIT") == "1"
SHARDS = 3


class SplitCluster(ShardedCluster):
    """Each shard begins with another leader. leader() and followers() are those of shard 0."""

    def start(self):
        super().start()
        self.lead(self.nodes[0], *(self.node(self.other_replica(shard)) for shard in range(1, SHARDS)))
        return self

    def other_replica(self, shard):
        names = sorted(set(self.shards()[shard]["replicas"]) - {self.nodes[0].name})
        return names[(shard - 1) % len(names)]


def await_statistics(node):
    """Waits until the node's INFO includes all that its shards have counted so far."""
    def marks():
        return sum(map(int, re.findall(rb"cmdstat_slowlog\|len:calls=(\d+)", node.call("INFO", "commandstats"))))
    if not IS_SPLIT:
        return
    wanted = marks() + SHARDS
    for shard in range(SHARDS):
        with node.client() as client:
            client.call("KV.ROUTE", shard)
            client.call("SLOWLOG", "LEN")
    harness.wait_until("the shards have reported", lambda: marks() == wanted)


def new_cluster(databases=(0,), count=3, **options):
    """For a program that uses these databases. The other arguments are those of harness.Cluster."""
    if not IS_SPLIT:
        return harness.Cluster(count, **options)
    return SplitCluster(count, SHARDS, sorted(set(databases)), **{"segment_size": "32mb", **options})
