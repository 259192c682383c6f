#!/usr/bin/env python3
"""Search indexes on full nodes, and through restarts. KV_DOCUMENTS sets the size of the rolling restart."""

import concurrent.futures
import itertools
import os
import pathlib
import random
import threading
import time
import unittest

import articles
import harness
from cgroup import limited_cluster
from harness import Cluster, ReplyError, wait_until
from sharding import PATIENT, ShardedCluster

DOCUMENTS = int(os.environ.get("KV_DOCUMENTS", "10000"))
WORDS = [f"w{n}" for n in range(5000)]


def fill(node, prefix, word_count=600):
    """Writes pipelines until one is rejected as a whole. Returns the number of new keys."""
    chooser, count = random.Random(prefix), 0
    with node.client(120) as client:
        for first in range(0, 200_000, 500):
            replies = client.pipeline([("HSET", f"{prefix}{n}", "t", " ".join(chooser.choices(WORDS, k=word_count)))
                                       for n in range(first, first + 500)])
            assert all(reply == 1 or str(reply).startswith("OOM") for reply in replies), set(map(str, replies))
            count += replies.count(1)
            if 1 not in replies:
                return count
    raise AssertionError("the node never became full")


def checkpoints(node):
    return list(pathlib.Path(node.data).rglob("*.search"))


class Full(unittest.TestCase):
    def expect_searches(self, cluster, count):
        for node in cluster.nodes:
            self.assertEqual([count], node.call("FT.SEARCH", "i", "*", "LIMIT", 0, 0, timeout=120))
            self.assertNotIn("cannot be updated", node.log())

    def fill_and_restart(self, cluster):
        first = cluster.nodes[0]
        first.call(*"FT.CREATE i SCHEMA t TEXT".split())
        with concurrent.futures.ThreadPoolExecutor() as pool:
            count = sum(pool.map(fill, itertools.cycle(cluster.nodes), "ab"))
        self.assertGreater(count, 2000)
        self.expect_searches(cluster, count)

        with first.client(120) as client:
            replies = client.pipeline([("HSET", f"a{n}", "t", " ".join(f"{n}x{k}" for k in range(300))) for n in range(900)])
        self.assertTrue(any(isinstance(reply, ReplyError) for reply in replies))
        count += replies.count(1)
        self.expect_searches(cluster, count)

        # Without checkpoints, the rebuild is long enough for a writer to take its memory.
        for node in cluster.nodes:
            node.kill()
            for path in checkpoints(node):
                path.unlink()
        for node in cluster.nodes:
            node.start()
        count += fill(first.wait_serving(60), "c")
        self.expect_searches(cluster, count)
        self.assertEqual("OK", first.call("FT.DROPINDEX", "i", "DD", timeout=120))

    def test_a_full_node_rejects_writes_and_keeps_searching(self):
        with Cluster(1, memory_limit="128mb", **PATIENT) as cluster:
            self.fill_and_restart(cluster)

    def test_a_full_split_database_keeps_searching(self):
        with ShardedCluster(2, shards=2, split=[0], memory_limit="192mb", **PATIENT) as cluster:
            self.fill_and_restart(cluster)


class RollingRestart(unittest.TestCase):
    def use(self, node, count, stop):
        """Adds documents, and finds each one at once. Returns their number, and the longest wait."""
        longest = 0
        with node.client(60) as client:
            while not stop.wait(0.02):
                begin = time.monotonic()
                client.call(*articles.hset(count))
                found = client.call("FT.SEARCH", "articles", f"@tag:{{t{count // 10}}}", "LIMIT", 0, 0)
                self.assertEqual([count % 10 + 1], found)
                count, longest = count + 1, max(longest, time.monotonic() - begin)
        return count, longest

    def restart(self, node, is_corrupt):
        wait_until("there is a checkpoint", lambda: sum(path.stat().st_size for path in checkpoints(node)) > 1800 * DOCUMENTS, 600)
        self.assertEqual(0, node.terminate(60))
        if is_corrupt:
            with checkpoints(node)[0].open("r+b") as file:
                file.seek(900 * DOCUMENTS)
                file.write(b"corruption")
        begin = time.monotonic()
        node.start()
        wait_until("the node is ready", lambda: node.http("/readyz")[0] == 200, 600)
        self.assertIn("the rest is corrupt" if is_corrupt else "checkpoint (complete)", node.log())
        return time.monotonic() - begin

    def test_searches_and_writes_continue_under_a_memory_limit(self):
        limit, count = (256 << 20) + 5200 * DOCUMENTS, DOCUMENTS
        nearest = "FT.SEARCH", "articles", "*=>[KNN 10 @v $q]", "NOCONTENT", "PARAMS", 2, "q", articles.variant(-77)[1], "DIALECT", 2
        with limited_cluster(limit, limit, limit, **PATIENT) as cluster, concurrent.futures.ThreadPoolExecutor() as pool:
            with cluster.leader().client(600) as client:
                articles.load(client, count)
                client.call(*articles.CREATE)
                self.assertEqual(10, client.call(*nearest)[0])
            for at, node in enumerate(cluster.nodes):
                stop = threading.Event()
                user = pool.submit(self.use, cluster.nodes[at - 1], count, stop)
                try:
                    seconds = self.restart(node, is_corrupt=at == 1)
                finally:
                    stop.set()
                count, longest = user.result()
                print(f"{node.name}: ready after {seconds:.1f} s with {node.memory() >> 20} of {limit >> 20} MiB; "
                      f"the longest write and search took {longest:.2f} s")
            self.assertGreater(count, DOCUMENTS)
            for command in nearest, ("FT.SEARCH", "articles", "w12 w150", "NOCONTENT", "WITHSCORES"), articles.GROUPBY:
                replies = [node.call(*command, timeout=60) for node in cluster.nodes]
                self.assertEqual([replies[0]] * 3, replies)
            self.assertEqual(count, sum(int(row[3]) for row in replies[0][1:]))


if __name__ == "__main__":
    harness.main()
