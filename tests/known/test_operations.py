#!/usr/bin/env python3
"""Known issues of restarts, membership and diagnostics."""

import contextlib
import random
from pathlib import Path

from known import PATIENCE, Case, ask, expected_failure, happens, harness, info

from bugs import infect, outcome, prepare, read
from sharding import ShardedCluster


class AmbiguousTail(Case):
    def test_a_corrupt_last_write_is_not_discarded(self):
        cluster, client = self.single()
        node = cluster.nodes[0]
        noise = random.Random(1).randbytes(64)
        client.call("CONFIG", "SET", "compress-above", 0)
        client.call("SET", "key", noise + bytes(1100))
        node.kill()
        (path,) = [path for path in Path(node.data).rglob("*.log") if noise in path.read_bytes()]
        data = bytearray(path.read_bytes())
        at = data.index(noise)
        end = (at + 1164 + 4095) // 4096 * 4096
        data[end:] = bytes(len(data) - end)  # The node has crashed before its durable mark.
        data[at] ^= 1
        path.write_bytes(data)

        node.log_trouble = str
        node.start()
        self.assertTrue(happens(lambda: not node.alive() or "torn tail" in node.log(), PATIENCE))
        if node.alive():
            node.wait_serving()
        is_lost = node.alive() and node.call("EXISTS", "key") == 0
        with expected_failure("the write is lost"):
            self.assertFalse(is_lost, "the write is lost")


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


class OutdatedUsers(Case):
    def test_a_deleted_user_cannot_configure_the_cluster_through_a_returning_node(self):
        cluster = self.cluster(3, retention="1mb", segment_size="1mb", ship_rate="100kb")
        leader, follower = self.connect(cluster.leader()), cluster.followers()[0]
        leader.call("ACL", "SETUSER", "former", "on", ">secret", "+@all")
        cluster.wait_converged()
        follower.terminate()
        leader.call("ACL", "DELUSER", "former")
        for number in range(600):
            leader.call("SET", number % 60, random.randbytes(50_000))
        leader.call("KV.COMPACT")

        def is_installing():
            with contextlib.suppress(OSError, harness.Lost), follower.client(PATIENCE) as client:
                return info(client, "persistence")["loading"] == "1"
        follower.start()
        harness.wait_until("the node receives a snapshot", is_installing, PATIENCE)
        former = self.connect(follower)
        if ask(former, "AUTH", "former", "secret") == "OK":
            with contextlib.suppress(harness.Lost):
                ask(former, "CONFIG", "SET", "slowlog-max-len", 7)
        with expected_failure("b'7'"):
            self.assertNotEqual(leader.call("CONFIG", "GET", "slowlog-max-len")[1], b"7")


if __name__ == "__main__":
    harness.main()
