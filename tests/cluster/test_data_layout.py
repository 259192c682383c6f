#!/usr/bin/env python3
"""With data-layout = compact, chunked strings become plain again without a change that clients can see."""

import random
import unittest

import harness
from sharding import ShardedCluster

SIZES = 3000, 300_000, 5_000_000


class Compact(unittest.TestCase):
    def test_strings_of_every_size_keep_their_bytes_and_ttl(self):
        cluster = self.enterContext(ShardedCluster(1, shards=2, split=[0], memory_limit="2gb", segment_size="16mb"))
        node, noise = cluster.nodes[0], random.Random(1).randbytes(max(SIZES))
        ways = {
            "alone": lambda key: [("APPEND", key, "!")],
            "field": lambda key: [("BITFIELD", key, "GET", "u8", 0, "SET", "u8", f"#{key.split(':')[1]}", ord("!"))],
            "script": lambda key: [("EVAL", "return redis.call('APPEND', KEYS[1], '!')", 1, key)],
            "across": lambda key: [("MULTI",), ("APPEND", key, "!"), *(("SET", n, 1) for n in range(8)), ("EXEC",)],
            "copied": lambda key: [("COPY", key, f"{{{key}}}"), ("RENAME", f"{{{key}}}", key), ("APPEND", key, "!")],
            "moved": lambda key: [("MOVE", key, 1), ("SELECT", 1), ("MOVE", key, 0), ("SELECT", 0), ("APPEND", key, "!")],
        }
        cases = [(f"{way}:{size}", size, commands_of) for size in SIZES for way, commands_of in ways.items()]
        for key, size, _ in cases:
            node.call("APPEND", key, noise[:size], timeout=60)
            node.call("EXPIRE", key, 9000)
        node.call("SADD", "{a}subkeys", *range(50_000), timeout=60)
        node.call("SADD", "{b}subkeys", *range(50_000), timeout=60)
        node.call("CONFIG", "SET", "data-layout", "compact", "maxmemory", "40mb", timeout=60)
        node.terminate()  # The chunks are then read from disk.

        with node.start().wait_serving().client(60) as client:
            for key, size, commands_of in cases:
                with self.subTest(key):
                    usage = client.call("MEMORY", "USAGE", key)
                    for command in commands_of(key):
                        client.call(*command)
                    self.assertTrue(client.call("GET", key) == noise[:size] + b"!")
                    self.assertGreater(client.call("TTL", key), 8000)
                    self.assertLess(client.call("MEMORY", "USAGE", key), usage - size // 100)


if __name__ == "__main__":
    harness.main()
