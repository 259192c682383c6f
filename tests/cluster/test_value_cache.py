#!/usr/bin/env python3
"""Readers that a large write aborts, and the build of an index, leave nothing in the value cache."""

import concurrent.futures
import re
import threading
import unittest

import harness

READ = "for i = 1, ARGV[1] + 0 do end return #redis.call('MGET', KEYS[1])[1]"
OLD, APPENDED = b"a" * 8000, b"b" * (17 << 20)


class ValueCache(unittest.TestCase):
    def read_until(self, stop, node, steps):
        with node.client(120) as client:
            while not stop.is_set():
                self.assertIn(client.call("EVAL_RO", READ, 1, "log", steps), (len(OLD), len(OLD) + len(APPENDED)))

    def test_append_beside_long_scripts_is_read_and_copied_whole(self):
        node = self.enterContext(harness.Cluster(1, memory_limit="4gb")).leader()
        client = self.enterContext(node.client(120))
        for _ in range(4):
            stop = threading.Event()
            client.call("APPEND", "log", OLD)
            with concurrent.futures.ThreadPoolExecutor(4) as pool:
                readers = [pool.submit(self.read_until, stop, node, 1_000_000 + 300_000 * n) for n in range(4)]
                try:
                    client.call("APPEND", "log", APPENDED)
                finally:
                    stop.set()
                for reader in readers:
                    reader.result()

            client.call("COPY", "log", "copy")
            for key in "log", "copy":
                self.assertEqual(len(APPENDED), client.call("GET", key).count(b"b"))
            client.call("UNLINK", "log", "copy")

    def test_only_the_reads_of_clients_are_cached(self):
        node = self.enterContext(harness.Cluster(1, memory_limit="1gb")).leader()
        with node.client(120) as client:
            client.pipeline([("JSON.SET", key, "$", f'{{"text": "{f"word{key} " * 40}"}}') for key in range(5000)])
        node.terminate()  # The values are cold afterwards.
        client = self.enterContext(node.start().wait_serving(60).client(120))

        def cached():
            return int(re.search(rb"value_cache_items:(\d+)", client.call("INFO", "everything"))[1])
        client.call(*"FT.CREATE notes ON JSON SCHEMA $.text TEXT".split())
        self.assertEqual([5000], client.call(*"FT.SEARCH notes * LIMIT 0 0".split()))
        self.assertLess(cached(), 1000)
        client.pipeline([("JSON.GET", key) for key in range(5000)])
        self.assertGreater(cached(), 2000)


if __name__ == "__main__":
    harness.main()
