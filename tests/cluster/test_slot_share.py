"""test_slot_share.py - a restarted node detects the outdated topology of a Cluster client."""

import unittest

import harness
from harness import Client, wait_until
from sharding import PATIENT, ShardedCluster

PATIENCE = 60.0
KEY_COUNT = 20


def call(node, *words):
    """Returns the reply or error on a new connection to the Cluster port."""
    with Client(node.cluster_client_port, PATIENCE) as client:
        return client.pipeline([words])[0]


class Restart(unittest.TestCase):
    def test_a_restarted_node_rejects_an_old_topology(self):
        cluster = self.enterContext(ShardedCluster(3, 2, [0], **PATIENT))
        first, second, _ = cluster.nodes

        def lead(*leaders):
            names = [node.name for node in leaders]

            def is_known():
                for shard, row in cluster.shards().items():
                    if row["leader"] != names[shard]:
                        cluster.kvctl("leader", "transfer", names[shard], "--shard", str(shard), timeout=PATIENCE)
                return all([row["leader"] for row in cluster.shards(node).values()] == names for node in cluster.nodes)
            wait_until(f"{names} lead", is_known, PATIENCE)

        with first.client(PATIENCE) as client:
            client.pipeline([("SET", i, i) for i in range(KEY_COUNT)])
        lead(first, second)
        call(first, "CLUSTER", "SLOTS")
        lead(first, first)
        second.kill()
        second.start()
        second.wait_serving(PATIENCE)
        lead(first, first)
        self.assertRegex(str(call(second, "DBSIZE")), "^CLUSTERDOWN .* reload the topology")

        def counts_after_reload():
            call(first, "CLUSTER", "SLOTS")
            return [call(node, "DBSIZE") for node in (first, second)] == [KEY_COUNT, 0]
        wait_until("each key is counted once", counts_after_reload, PATIENCE)


if __name__ == "__main__":
    harness.main()
