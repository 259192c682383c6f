#!/usr/bin/env python3
"""kvctl copies a stream that is much larger than its own memory. With --long it also copies a list."""

import contextlib
import os
import pathlib
import random
import re
import shutil
import subprocess
import unittest

import harness
from harness import Client, Cluster, wait_until
from importing import DONE, Redis
from mirroring import MirrorTest, timeout_option
from sharding import PATIENT
from undoing import start_kvctl

BATCH_COUNT, BATCH_SIZE, ELEMENT_SIZE = 150, 100, 10_000  # 150 MB
MEMORY_MAX = 75_000_000


def batches():
    """Yields the index of a first element, and the elements."""
    noise = random.Random(1).randbytes(BATCH_COUNT * BATCH_SIZE + ELEMENT_SIZE)
    for first in range(0, BATCH_COUNT * BATCH_SIZE, BATCH_SIZE):
        yield first, [noise[at:at + ELEMENT_SIZE] for at in range(first, first + BATCH_SIZE)]


@unittest.skipUnless(shutil.which("redis-server"), "redis-server is not installed")
class Spill(MirrorTest):
    def run_bounded(self, cluster, *arguments, **more):
        process = start_kvctl(cluster, *timeout_option(), *arguments, **more)
        peaks = []

        def has_exited():
            with contextlib.suppress(OSError):
                peaks.extend(re.findall(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{process.pid}/status").read_text()))
            return process.poll() is not None

        wait_until("kvctl exits", has_exited, 180, 0.02)
        self.assertEqual(DONE, process.returncode, pathlib.Path(cluster.directory, "kvctl.log").read_text())
        if not harness.sanitizer_flags():
            with self.subTest(arguments):
                self.assertLess(int(peaks[-1]) * 1024, MEMORY_MAX)

    def check_tools(self, add, read, length_command, *more_commands):
        def check_and_delete(client):
            self.assertEqual(BATCH_COUNT * BATCH_SIZE, client.call(length_command, "big"))
            for first, elements in batches():
                self.assertTrue(elements == read(client, first), f"the elements from {first} on differ")
            client.call("DEL", "big")

        cluster = self.enterContext(Cluster(1, **PATIENT))
        ours = self.enterContext(cluster.nodes[0].client(60))
        backup, rdb = (os.path.join(cluster.directory, name) for name in ("backup", "dump.rdb"))
        for first, elements in batches():
            ours.pipeline([add(index, element) for index, element in enumerate(elements, first)])
        for command in more_commands:
            ours.call(*command)
        self.kvctl(cluster, "backup", "save", backup)
        self.run_bounded(cluster, "export", rdb)
        with Redis(None, ()) as redis, Client(redis.port, 60) as theirs:
            self.run_bounded(cluster, "export", f"redis://127.0.0.1:{redis.port}")
            check_and_delete(theirs)

        ours.call("DEL", "big")
        self.run_bounded(cluster, "undo", "key", "big", "--yes")
        check_and_delete(ours)
        self.run_bounded(cluster, "import", backup)
        check_and_delete(ours)
        with subprocess.Popen(["cat", rdb], stdout=subprocess.PIPE) as cat:
            self.run_bounded(cluster, "import", "-", stdin=cat.stdout)
        check_and_delete(ours)

    def test_a_stream(self):
        self.check_tools(lambda index, element: ("XADD", "big", f"1-{index}", "field", element),
                         lambda client, first: [row[1][1] for row in client.call("XRANGE", "big", f"1-{first}", "+", "COUNT", BATCH_SIZE)],
                         "XLEN", ("XGROUP", "CREATE", "big", "group", 0),
                         ("XREADGROUP", "GROUP", "group", "consumer", "COUNT", 3, "STREAMS", "big", ">"))

    def test_a_list(self):
        if not harness.LONG:
            self.skipTest("needs --long")
        self.check_tools(lambda _, element: ("RPUSH", "big", element),
                         lambda client, first: client.call("LRANGE", "big", first, first + BATCH_SIZE - 1), "LLEN")


if __name__ == "__main__":
    harness.main()
