"""test_slot_share.py - the slots that a master covers for a Cluster client, also with an outdated topology."""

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


class Transactions(unittest.TestCase):
    def test_one_without_keys_covers_the_slots_of_its_node(self):
        cluster = self.enterContext(ShardedCluster(3, 3, [0], **PATIENT))
        cluster.lead(*cluster.nodes)
        everywhere = self.enterContext(cluster.nodes[0].client(PATIENCE))
        everywhere.pipeline([("SET", i, i) for i in range(KEY_COUNT)])
        for node in cluster.nodes:
            client = self.enterContext(Client(node.cluster_client_port, PATIENCE))
            keys = wait_until("the topology is current", lambda client=client: client.call("CLUSTER", "SLOTS") and client.call("KEYS", "*"))
            before = everywhere.call("DBSIZE")
            replies = client.pipeline([("MULTI",), ("KEYS", "*"), ("DBSIZE",), ("EVAL", "return redis.call('dbsize')", 0),
                                       ("KV.ONCE", node.name, 1, "EVAL", "return 7", 0), ("FLUSHDB",), ("EXEC",)])[-1]
            self.assertEqual([sorted(replies[0]), *replies[1:]], [sorted(keys), len(keys), len(keys), 7, "OK"])
            self.assertEqual(everywhere.call("DBSIZE"), before - len(keys))
        self.assertEqual(everywhere.call("DBSIZE"), 0)

    def test_only_a_command_on_all_keys_uses_up_the_error_for_an_old_connection(self):
        cluster = self.enterContext(ShardedCluster(3, 3, [0], **PATIENT))
        first, second, third = cluster.nodes
        cluster.lead(first, second, second)
        clients = [self.enterContext(Client(first.cluster_client_port, PATIENCE)) for _ in range(2)]
        wait_until("the topology is current", lambda: all(c.call("CLUSTER", "SLOTS") and c.call("DBSIZE") == 0 for c in clients))
        cluster.lead(first, second, third)
        wait_until("another connection sees three masters", lambda: len({row[2][1] for row in call(first, "CLUSTER", "SLOTS")}) == 3)
        for client, wrap in zip(clients, (lambda *words: [words], lambda *words: [("MULTI",), words, ("EXEC",)])):
            replies = [str(client.pipeline(wrap("EVAL", f"return {text}", 0))[-1]) for text in (1, *["redis.call('dbsize')"] * 2)]
            self.assertRegex(" | ".join(replies), r"^\[?1\]? \| .*reload the topology.* \| \[?0\]?$")


if __name__ == "__main__":
    harness.main()
