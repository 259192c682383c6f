#!/usr/bin/env python3
"""The memory limit holds for a node as a whole, whatever the sizes of its shards. Database N is in shard N."""

import concurrent.futures
import json
import resource
import unittest

import harness
from cgroup import limited_cluster
from harness import ReplyError, wait_until
from sharding import PATIENT, ShardedCluster

MIB = 1 << 20
KEY_SIZE = 400
BATCH_KEYS = 100
ELECTION = ("CLUSTERDOWN", "UNCERTAIN", "TRYAGAIN")


def call(node, database, *command):
    def attempt():
        with node.client(60) as client:
            client.call("SELECT", database)
            return [client.call(*command)]
    return wait_until(f"{command[0]} succeeds", attempt, 60)[0]


def write(node, database, size, first=0):
    """Writes keys of `size` bytes in all. Returns False at the first OOM."""
    with node.client(120) as client:
        client.call("SELECT", database)
        for start in range(first, first + size // KEY_SIZE, 4 * BATCH_KEYS):
            batches = [range(at, at + BATCH_KEYS) for at in range(start, start + 4 * BATCH_KEYS, BATCH_KEYS)]
            for reply in client.pipeline([["MSET", *(word for number in batch for word in (b"%-*d" % (KEY_SIZE, number), "v"))]
                                          for batch in batches]):
                if isinstance(reply, ReplyError) and reply.code not in ELECTION:
                    assert reply.code == "OOM", reply
                    return False
    return True


def delete(node, database, size):
    """Unlike FLUSHDB, this makes the next start load the keys before it deletes them."""
    for start in range(0, size // KEY_SIZE, 2000):
        call(node, database, "DEL", *(b"%-*d" % (KEY_SIZE, number) for number in range(start, start + 2000)))


def key_bytes(node, *databases):
    return KEY_SIZE * sum(call(node, database, "DBSIZE") for database in databases)


def health(node):
    return node.status()["health"]


class Ceiling(unittest.TestCase):
    """Long keys only save time."""

    @staticmethod
    def fill(node, database, size, key_size=8000):
        for start in range(0, size // key_size, 100):
            call(node, database, "MSET", *(word for number in range(start, start + 100)
                                           for word in (b"%-*d" % (key_size, number), "v")))

    def test_a_replica_that_outgrows_its_node_stops_alone(self):
        """First it receives a snapshot that is too large, and then it finds that on its disk."""
        with ShardedCluster(3, shards=2, memory_limit="1gb", retention="1mb", autopilot="off", **PATIENT) as cluster:
            first, _, small = cluster.nodes
            cluster.run("MOVE", 1, 1)
            small.kill()
            self.fill(first, 1, 110 * MIB)
            for _ in range(2):
                small.kill()
                small.start({"memory-limit": "128mb"})
                wait_until("the replica is stopped", lambda: "stopped because it does not fit" in health(small), 120)
                call(small, 0, "SET", "key", "value")
                self.assertEqual(call(small, 1, "GET", b"%-8000d" % 1), b"v")
            call(small, 0, "CONFIG", "SET", "memory-limit", "1gb")
            wait_until("the replica returns", lambda: health(small) == "ok", 120)

    def test_a_split_whose_copy_does_not_fit_fails(self):
        with ShardedCluster(1, shards=2, memory_limit="128mb", name_on_disk_above="4kb") as cluster:
            node = cluster.nodes[0]
            for start in range(0, 6000, 100):
                call(node, 0, "SADD", "new", *(b"%-4000d" % number for number in range(start, start + 100)))
            call(node, 0, "RENAME", "new", "set")
            self.assertIn("OOM", str(cluster.wait(cluster.submit("SPLIT", 0), state="failed")))
            self.assertEqual(call(node, 0, "SADD", "set", "one more"), 1)

    def test_a_replica_without_file_descriptors_starts_later(self):
        with ShardedCluster(1, shards=2) as cluster:
            node = cluster.nodes[0]
            limits = resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE)
            with node.client(60) as client:
                client.call("PING")
                resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (3, limits[1]))
                added = json.loads(client.call("KV.SHARD", "ADD"))
                wait_until("the replica is stopped", lambda: "cannot get its threads or file" in node.log(), 60)
            resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, limits)
            cluster.wait(added)

    def test_the_stacks_of_many_replicas_fit_in_an_rlimit(self):
        if harness.SLOW > 1:
            self.skipTest("a sanitizer reserves terabytes of address space")
        with ShardedCluster(1, shards=12, start=False) as cluster:
            cluster.nodes[0].prefix = ["sh", "-c", f'ulimit -d {512 * 1024} && exec "$@"', "sh"]
            cluster.start()
            self.assertEqual(len(cluster.shards()), 12)


class ShardMemory(unittest.TestCase):
    def test_a_full_node_survives_and_restarts(self):
        """With three more shards, a node with 256 MiB has 120 MiB for the index."""
        with limited_cluster(256 * MIB, kind=ShardedCluster, shards=4, segment_size=None) as cluster:
            node = cluster.nodes[0]
            for shard in (1, 2, 3):
                cluster.run("MOVE", shard, shard)
            self.assertTrue(write(node, 3, 95 * MIB))
            with concurrent.futures.ThreadPoolExecutor() as pool:
                self.assertFalse(any(pool.map(lambda database: write(node, database, 100 * MIB), range(3))))
            self.assertLess(key_bytes(node, *range(4)), 125 * MIB)

            delete(node, 3, 105 * MIB)
            wait_until("another shard gets the memory", lambda: write(node, 1, 80 * MIB, 10**6), 120)
            self.assertFalse(write(node, 1, 100 * MIB, 2 * 10**6))
            size = key_bytes(node, *range(4))
            node.kill()
            node.start()
            self.assertEqual(key_bytes(node, *range(4)), size)
            cluster.add_shard()

    def test_a_leader_respects_a_shard_that_its_node_does_not_have(self):
        with ShardedCluster(3, shards=1, max_index_memory="4mb") as cluster:
            full = cluster.followers()[0]
            cluster.run("MOVE", 1, cluster.add_shard(full))
            self.assertFalse(write(full, 1, 16 * MIB))
            wait_until("shard 0 rejects writes", lambda: not write(cluster.leader(), 0, KEY_SIZE), 60)
            call(full, 1, "FLUSHDB")
            call(cluster.leader(), 0, "SET", "key", "value")

    def test_the_largest_shard_evicts_first(self):
        with ShardedCluster(1, shards=3, max_index_memory="16mb") as cluster:
            node = cluster.nodes[0]
            for shard in (1, 2):
                cluster.run("MOVE", shard, shard)
            call(node, 0, "CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
            self.assertTrue(write(node, 1, 20 * MIB))
            firsts = iter(range(0, 10**9, 10**4))
            wait_until("the small shard grows",
                       lambda: write(node, 2, MIB // 2, next(firsts)) and key_bytes(node, 2) > 4 * MIB, 120)
            self.assertGreater(key_bytes(node, 1), 2 * MIB)
            self.assertLess(key_bytes(node, 1, 2), 16 * MIB)


if __name__ == "__main__":
    harness.main()
