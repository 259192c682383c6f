#!/usr/bin/env python3
"""Hot values stay in memory, also on the next leader, and give way to other uses of the memory."""

import os
import pathlib
import random
import secrets
import unittest

import harness
from harness import wait_until
from sharding import ShardedCluster

MIB = 1 << 20


def counter(node, name):
    lines = node.call("INFO", "everything").decode().splitlines()
    return int(dict(line.partition(":")[::2] for line in lines)[name])


def value(number, size):
    return random.Random(number).randbytes(size)


def peak_resident(node):
    status = pathlib.Path(f"/proc/{node.process.pid}/status").read_text(encoding="ascii")
    return int(status.split("VmHWM:")[1].split()[0]) * 1024


class HotValues(unittest.TestCase):
    def write(self, node, prefix, count, size):
        with node.client(60) as client:
            for at in range(0, count, 50):
                client.pipeline([("SET", f"{prefix}{i}", value(i, size)) for i in range(at, at + 50)])

    def read(self, node, prefix, count, size):
        with node.client(60) as client:
            for i in range(count):
                self.assertEqual(value(i, size), client.call("GET", f"{prefix}{i}"))

    def test_encrypted_shards_are_warm_after_a_failover(self):
        key_file = pathlib.Path(harness.work_directory("key"), "key")
        key_file.touch(0o600)
        key_file.write_text(secrets.token_hex(32), encoding="ascii")
        cluster = self.enterContext(ShardedCluster(3, shards=3, split=[0], memory_limit="256mb",
                                                   encryption_key_file=str(key_file)))
        old = cluster.leader()
        self.write(old, "hot", 500, 300)
        self.write(old, "cold", 600, 20000)

        def is_cached_everywhere():
            self.read(old, "hot", 500, 300)
            return all(counter(node, "value_cache_items") >= 500 for node in cluster.nodes)
        wait_until("all nodes cache the hot values", is_cached_everywhere, 40, 0.5)
        old.kill()

        def total(name):
            return sum(counter(node, name) for node in cluster.alive())
        misses = total("value_cache_misses")
        node = cluster.leader()
        wait_until("all shards serve", lambda: node.call("DBSIZE") == 1100, 30)
        hits = total("value_cache_hits")
        self.read(node, "hot", 500, 300)
        wait_until("the shards report their hits", lambda: total("value_cache_hits") >= hits + 500)
        self.assertLess(total("value_cache_misses") - misses, 50)

    def test_a_script_takes_the_memory_of_another_shard_s_cache(self):
        if harness.sanitizer_flags():
            self.skipTest("a sanitizer multiplies the resident memory")
        cluster = self.enterContext(ShardedCluster(1, shards=2, split=[0], memory_limit="256mb",
                                                   script_memory_limit="200mb"))
        node = cluster.leader()
        self.write(node, "{a}", 2000, 60000)  # The slot of this tag is in shard 1.
        self.read(node, "{a}", 2000, 60000)
        wait_until("one shard has more than its share", lambda: counter(node, "value_cache_bytes") > 90 * MIB)
        self.assertLess(counter(node, "used_memory_rss"), node.memory() - 60 * MIB)

        script = "local t = {} for i = 1, 150 do t[i] = string.rep(string.char(i), 2^20) end return #t"
        self.assertEqual(150, node.call("EVAL", script, 1, "{b}", timeout=60))
        self.assertLess(peak_resident(node), 240 * MIB)

        self.read(node, "{a}", 2000, 60000)
        node.call("CONFIG", "SET", "max-cache-memory", 0)
        wait_until("the kernel has the memory back", lambda: node.memory() < 64 * MIB, 40)

    def test_corruption_beneath_a_cached_value_is_repaired(self):
        cluster = self.enterContext(harness.Cluster(3, memory_limit="128mb", segment_size="1mb", scrub_rate=0))
        node = cluster.leader()
        self.write(node, "hot", 50, 300)
        self.write(node, "cold", 300, 20000)
        self.read(node, "hot", 50, 300)

        def copies():
            found = ((path, path.read_bytes().find(value(7, 300))) for path in pathlib.Path(node.data).glob("shard-*/0*"))
            return [(path, offset) for path, offset in found if offset >= 0]
        for path, offset in wait_until("the value is on disk", copies):
            with path.open("r+b") as file:
                os.pwrite(file.fileno(), bytes(100), offset)
        self.read(node, "hot", 50, 300)
        node.call("CONFIG", "SET", "scrub-rate", "100mb")
        wait_until("the value is on disk again", copies, 60, 0.2)


if __name__ == "__main__":
    harness.main()
