#!/usr/bin/env python3
"""Known issues of restarts, membership and diagnostics."""

from known import Case, expected_failure, happens, harness

from bugs import infect, outcome, prepare, read
from sharding import ShardedCluster


class Crashes(Case):
    def start(self, cluster):
        for node in cluster.nodes:
            node.log_trouble = str
        self.enterContext(infect(cluster)).wait_connected()
        prepare(cluster.leader())
        return cluster

    def assert_quorum(self, cluster):
        self.assertFalse(happens(lambda: len(cluster.alive()) < 2, 30), "the quorum is lost")

    def test_a_request_that_kills_at_once_kills_one_node(self):
        cluster = self.start(harness.Cluster(3, park=30_000))
        self.connect(cluster.followers()[0]).send(*read("sudden"))
        with expected_failure("the quorum is lost"):
            self.assert_quorum(cluster)

    def test_similar_requests_crash_one_node(self):
        cluster = self.start(harness.Cluster(3, park=30_000))
        follower = cluster.followers()[0]
        prepare(follower, "other")
        outcome(follower, read("segfault"))
        self.connect(follower).send(*read("segfault", "other"))
        with expected_failure("the quorum is lost"):
            self.assert_quorum(cluster)

    def test_a_document_that_crashes_the_indexer_crashes_one_node(self):
        cluster = self.start(harness.Cluster(3))
        client = self.connect(cluster.leader())
        client.call("FT.CREATE", "index", "SCHEMA", "text", "TEXT")
        client.send("HSET", "document", "text", "segfault")
        with expected_failure("the quorum is lost"):
            self.assert_quorum(cluster)

    def test_a_search_of_several_shards_crashes_one_node(self):
        cluster = self.start(ShardedCluster(3, shards=1, park=30_000))
        cluster.run("SPLIT", 0, "SHARDS", ",".join(str(cluster.add_shard(node)) for node in cluster.nodes[1:]), "CONFIRM")
        client = self.connect(cluster.nodes[0])
        client.call("FT.CREATE", "index", "SCHEMA", "text", "TEXT")
        client.send("FT.SEARCH", "index", "greedy")
        with expected_failure("the quorum is lost"):
            self.assert_quorum(cluster)


if __name__ == "__main__":
    harness.main()
