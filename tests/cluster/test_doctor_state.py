"""Doctor lists what CONFIG SET overrides until an option is edited, and admits what it cannot know."""

import json
import os
import unittest

import harness
from harness import Cluster, wait_until
from sharding import ShardedCluster


def text(cluster):
    return " ".join(cluster.kvctl("doctor", nodes=cluster.alive(), timeout=60).stdout.split())


def report(cluster):
    return json.loads(cluster.kvctl("-o", "json", "doctor", nodes=cluster.alive(), timeout=60).stdout)


def values(cluster, name):
    return [int(node.call("CONFIG", "GET", name)[1]) for node in cluster.nodes]


class Overrides(unittest.TestCase):
    def test_an_edit_replaces_an_older_config_set(self):
        with Cluster(3, max_connections=100) as cluster:
            first = cluster.nodes[0]
            first.terminate()  # It learns the values only after its edit.
            cluster.leader().call("CONFIG", "SET", "maxclients", 50, "slowlog-max-len", 7, "timeout", 900, timeout=30)
            edited = {"max-connections": 200, "slowlog-max-len": 7}
            first.start(edited).wait_serving()
            wait_until("the edit applies", lambda: values(cluster, "maxclients") == [200, 100, 100], 30)
            self.assertEqual([7] * 3, values(cluster, "slowlog-max-len"))
            self.assertEqual([900] * 3, values(cluster, "timeout"))

            cluster.nodes[1].call("CONFIG", "SET", "maxclients", 60, "park", 1234, timeout=30)
            wait_until("the edit is recorded", lambda: '"200"' in cluster.kvctl(
                "-o", "json", "dump", os.path.join(first.data, "options")).stdout, 30)
            first.kill()
            first.start(edited).wait_serving()
            wait_until("all have caught up", lambda: report(cluster)["overrides_known"], 30)
            self.assertEqual([60] * 3, values(cluster, "maxclients"))
            self.assertIn("max-connections is '60' instead of the configured '100' on node2, node3, until "
                          "`CONFIG SET maxclients default`", text(cluster))
            self.assertEqual([("node2", "park", "1234")], [
                (row["member"], row["option"], row["value"]) for row in report(cluster)["overrides"] if row["scope"] == "node"])


class TwoClusters(unittest.TestCase):
    def test_the_first_node_decides_although_the_other_has_a_higher_term(self):
        with Cluster(1, start=False) as single, Cluster(3) as cluster:
            single.nodes[0].name = "single"
            single.start()
            for _ in range(2):
                cluster.kvctl("leader", "transfer", next(node for node in cluster.nodes if node is not cluster.leader()).name)
            self.assertGreater(cluster.leader().status()["term"], single.leader().status()["term"])
            both = single.kvctl("doctor", nodes=[*single.nodes, *cluster.nodes], timeout=60).stdout
            self.assertIn("leader single, 1 of 1 members answer", both)


class Unknown(unittest.TestCase):
    def test_a_node_without_a_quorum_denies_nothing(self):
        with Cluster(3, node_options={"node2": {"zone": "b"}}) as cluster:
            cluster.wait_converged()
            cluster.nodes[0].kill()
            cluster.leader().call("SET", "key", 1)
            saved = cluster.kvctl("backup", "save", os.path.join(cluster.directory, "backup"), nodes=cluster.alive(), timeout=60)
            self.assertEqual(0, saved.returncode, saved.stderr)
            for node in cluster.alive():
                node.kill()
            wait_until("one node is back", cluster.nodes[0].start().status)

            said, found = text(cluster), report(cluster)
            for fact in ("leader", "last backup:", "undo reach:", "a zone:", "overrides:"):
                self.assertIn(f"{fact} unknown", said)
            self.assertEqual(("unknown", False, False), (found["backup"], found["flushes_known"], found["leader_known"]))
            self.assertFalse(json.loads(cluster.nodes[0].http("/overview")[1])["current"])

    def test_a_shard_without_a_leader_may_have_keys(self):
        with ShardedCluster(3, shards=1) as cluster:
            cluster.run("MOVE", 0, cluster.add_shard(cluster.nodes[2]))
            wait_until("it is known", lambda: "the cluster has no keys" in text(cluster), 30)
            cluster.nodes[2].kill()
            wait_until("it is unknown", lambda: "unknown whether the cluster has keys" in text(cluster), 30)
            done = cluster.kvctl(*"database set 0 --policy allkeys-lru".split(), nodes=cluster.alive(), stdin="")
            self.assertEqual(1, done.returncode)
            self.assertIn("unknown whether these settings evict keys", done.stderr)


if __name__ == "__main__":
    harness.main()
