#!/usr/bin/env python3
"""Workers wait out a loss of quorum without an error, on a follower and on a deposed leader."""

import unittest

import harness
from harness import Cluster, Lost, ReplyError, wait_until
from sharding import ShardedCluster


class Outage(unittest.TestCase):
    def check(self, pick):
        with Cluster(park=1000 * int(harness.SLOW), election_timeout=400, heartbeat=50) as cluster:
            node = pick(cluster)
            others = [other for other in cluster.nodes if other is not node]
            with node.client(40) as idle, node.client(40) as busy, node.client(40) as plain:
                for client in (idle, busy):
                    client.call("CLIENT", "SETINFO", "LIB-NAME", "jobs")
                idle.send("BRPOP", "jobs", 0)
                wait_until("the worker waits", lambda: b"blocked_clients:1" in node.call("INFO", "clients"))
                for other in others:
                    other.pause()
                try:
                    busy.send("INCR", "heartbeats")
                    # The second error comes after the node has noticed the outage and park has elapsed.
                    for _ in range(2):
                        with self.assertRaises(ReplyError) as caught:
                            plain.call("GET", "heartbeats")
                        self.assertEqual("CLUSTERDOWN", caught.exception.code)
                finally:
                    for other in others:
                        other.resume()
                self.assertEqual(1, busy.read())
                self.assertEqual(1, busy.call("LPUSH", "jobs", "job"))
                self.assertEqual([b"jobs", b"job"], idle.read())
                self.assertEqual([b"1", 0], busy.pipeline([("GET", "heartbeats"), ("LLEN", "jobs")]))

    def test_on_a_follower(self):
        self.check(lambda cluster: cluster.followers()[0])

    def test_on_the_leader(self):
        self.check(lambda cluster: cluster.leader())


class ShardOutage(unittest.TestCase):
    def test_a_worker_is_disconnected_if_the_shard_of_a_later_key_is_down(self):
        with ShardedCluster(3, shards=1, election_timeout=3000) as cluster:
            victim = cluster.followers()[0]
            cluster.add_shard(victim)
            cluster.run("SPLIT", 0)
            keys = [b"a", b"b"]  # One in each half of the slots.
            with cluster.route(0) as pinned:
                keys.sort(key=lambda key: isinstance(pinned.pipeline([("LLEN", key)])[0], ReplyError))
            others = [node for node in cluster.nodes if node is not victim]
            workers = [self.enterContext(node.client(60)) for node in others]
            for worker in workers:
                self.assertIsNone(worker.call("BRPOP", *keys, "0.01"))
            for node in others:
                node.call("CONFIG", "SET", "park", 100, timeout=60)
            victim.kill()
            for worker in workers:
                worker.send("BRPOP", *keys, 0)
            with others[0].client(60) as plain:
                self.assertEqual("CLUSTERDOWN", plain.pipeline([("MGET", *keys)])[0].code)
            for worker in workers:
                self.assertRaisesRegex(Lost, "closed|reset", worker.read)


if __name__ == "__main__":
    harness.main()
