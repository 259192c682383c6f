#!/usr/bin/env python3
"""Range tombstones of sorted sets: what a removal logs if the set is packed, its undo, and scans while the purge has no space."""

import random
import re

import harness
from harness import Cluster, Mount, ReplyError, wait_until
from importing import run
from test_damage import metric
from undoing import UndoTest

# A loaded machine must not cause an election, and the machine's memory must not change the limits.
OPTIONS = {"election_timeout": 3000, "memory_limit": "512mb"}


def add_numbers(client, count):
    run(client, (("ZADD", "scores", *(n // 2 for n in range(first, first + 1000))) for first in range(0, 2 * count, 1000)))


def bytes_written(client):
    return int(re.search(rb"\nbytes_written:(\d+)", client.call("INFO", "persistence"))[1])


class LargeRemovals(UndoTest):
    def start(self, **options):
        self.ours = self.enterContext(Cluster(1, **OPTIONS | options))
        self.node = self.ours.nodes[0]
        return self.enterContext(self.node.client(60))

    def pack(self):
        done = self.ours.kvctl("--timeout", "60s", "compact", timeout=120)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertLess(metric(self.node, "elements"), 1000)

    def test_a_removal_from_a_packed_set_logs_little_before_its_reply(self):
        client = self.start(segment_size="4mb")
        add_numbers(client, 21_000)
        self.pack()

        before = bytes_written(client)
        self.assertEqual(client.call("ZREMRANGEBYRANK", "scores", 0, 19_999), 20_000)
        # A range tombstone takes 4 KiB. The rest allows for the start of the background purge.
        self.assertLess(bytes_written(client) - before, 1_000_000)

        client.call("CONFIG", "SET", "block-after", 100)
        wait_until("the remaining members are packed again", lambda: metric(self.node, "elements") < 50, 60)
        self.assertEqual(client.call("ZRANGE", "scores", 0, -1), [b"%d" % n for n in range(20_000, 21_000)])

    def test_a_removal_from_a_packed_set_is_undone(self):
        client = self.start(segment_size="4mb")
        add_numbers(client, 12_000)
        self.pack()
        self.assertEqual(client.call("ZREMRANGEBYSCORE", "scores", 100, 11_000), 10_901)
        self.undo(self.ours, "commit", self.commit(self.ours, "scores"))
        self.assertEqual(client.call("ZRANGE", "scores", 0, -1), [b"%d" % n for n in range(12_000)])

    def fill_disk(self, client, disk):
        def is_full():
            disk.balloon(0)
            (reply,) = client.pipeline([("SET", random.randbytes(8), random.randbytes(100_000))])
            return isinstance(reply, ReplyError) and reply.code == "NOSPACE"

        wait_until("the disk is full", is_full, 60)

    def start_on_small_disk(self):
        disk = self.enterContext(Mount(harness.work_directory("-mount"), "tmpfs", 100 << 20))
        return self.start(data_root=[disk.path], segment_size="1mb"), disk

    def test_a_set_can_be_scanned_on_a_full_disk_after_a_removal(self):
        client, disk = self.start_on_small_disk()
        add_numbers(client, 100_000)
        self.fill_disk(client, disk)
        self.assertEqual(client.call("ZREMRANGEBYRANK", "scores", 1, -1), 99_999)
        self.assertEqual(client.call("ZSCAN", "scores", 0), [b"0", [b"0", b"0"]])

    def test_a_packed_set_can_be_scanned_in_pages_on_a_full_disk(self):
        client, disk = self.start_on_small_disk()
        add_numbers(client, 60_000)
        self.pack()
        self.fill_disk(client, disk)
        self.assertEqual(client.call("ZREMRANGEBYRANK", "scores", 100, -1), 59_900)

        cursor, members = None, []
        while cursor != b"0":
            cursor, page = client.call("ZSCAN", "scores", cursor or 0, "NOSCORES")
            members += map(int, page)
        self.assertEqual(sorted(members), list(range(100)))
        self.assertGreater(metric(self.node, "elements"), 300, "the purge had enough space")


if __name__ == "__main__":
    harness.main()
