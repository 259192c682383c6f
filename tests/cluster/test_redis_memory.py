#!/usr/bin/env python3
"""Saving the RDB file in a small container never calls the OOM killer."""

import os
import pathlib
import types

import harness
from cgroup import MemoryGroup
from harness import Client
from redis_files import FilesCase, put_keys

TOO_LARGE = "free memory for a second key index"


class SmallContainer(FilesCase):
    def setUp(self):
        super().setUp()
        node = types.SimpleNamespace(kill=lambda: None)  # The server has a cleanup of its own.
        self.group = self.enterContext(MemoryGroup(node, 256 << 20))
        self.prefix = node.prefix
        self.server = self.start("--save", "", "--appendonly", "yes")
        self.client = self.enterContext(Client(self.server.port, 120))

    def tearDown(self):
        counters = [pathlib.Path(self.group.folder, f"memory.{name}") for name in ("events", "oom_control")]
        self.assertIn("oom_kill 0\n", "".join(path.read_text() for path in counters if path.exists()))

    def test_more_data_than_memory_is_saved_beside_a_full_cache(self):
        count, value = 15_000, os.urandom(20_000)
        put_keys(self.server, 300_000, "x")
        put_keys(self.server, count, value)
        for start in range(0, count, 100):
            self.client.pipeline([("GET", f"{n:040}") for n in range(start, start + 100)] * 3)
        self.assertRegex(self.client.call("INFO"), rb"value_cache_bytes:\d{9}")
        self.assertEqual(self.client.call("SAVE"), "OK")
        self.assertGreater(self.dump.stat().st_size, count * len(value))

    def test_a_save_that_does_not_fit_fails(self):
        replies = []
        for count in 300_000, 680_000, 880_000:
            put_keys(self.server, count, "x" * 60)
            replies.append(str(self.client.pipeline([("SAVE",)])[0]))
        self.assertEqual(self.client.call("DBSIZE"), count)
        self.assertEqual(replies[0], "OK")
        self.assertRegex(replies[1], f"^OK|{TOO_LARGE}")  # The finished index would fit, but hardly its construction.
        self.assertRegex(replies[2], TOO_LARGE)
        self.assertEqual(list(self.dir.glob("**/helper/*")), [])


if __name__ == "__main__":
    harness.main()
