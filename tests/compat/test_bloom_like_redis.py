#!/usr/bin/env python3
"""BF.* gives the replies of RedisBloom, and filters are exchanged with it (redisbloom.py)."""

import json
import os
import pathlib
import sys
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import event_cases  # noqa: E402
import harness  # noqa: E402
import redisbloom  # noqa: E402
from harness import Client, Cluster  # noqa: E402
from importing import REFUSED, content, run  # noqa: E402
from mirroring import Background, MirrorTest  # noqa: E402
from reference import Redis  # noqa: E402

# The second is too large for one RESTORE, and the third for one piece.
LARGE = [("BF.RESERVE", "dense", "0.01", 1_000_000), *(("BF.MADD", "dense", *range(at, at + 2000)) for at in range(0, 6000, 2000)),
         ("BF.INSERT", "huge", "CAPACITY", 15_000_000, "ITEMS", *range(50))]


class BloomTest(MirrorTest):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(1))
        self.ours = self.enterContext(self.cluster.nodes[0].client(60))

    def assert_transcript(self, expected):
        actual = redisbloom.transcript(self.cluster.nodes[0].client_port)
        self.assertEqual([], [pair for pair in zip(expected, actual, strict=False) if pair[0] != pair[1]][:5])
        self.assertEqual(len(expected), len(actual))


class Recorded(BloomTest):
    def test_replies(self):
        self.assert_transcript(redisbloom.REPLIES.read_text().splitlines())

    def test_a_file_is_imported_and_each_other_type_is_named(self):
        run(self.ours, redisbloom.FILTERS)
        expected = content(self.ours)
        self.ours.call("FLUSHALL")
        output = self.kvctl(self.cluster, "-o", "json", "import", redisbloom.RDB, code=REFUSED)
        report = next(row for row in map(json.loads, output.splitlines()) if "copied" in row)
        self.assertEqual((len(expected), len(redisbloom.OTHERS)), (report["verified"], report["skipped"]))
        self.assertEqual(expected, content(self.ours))
        for command, name in redisbloom.OTHERS.items():
            self.assertTrue(any(command[1] in line and name in line for line in output.splitlines()), output)

    def test_a_server_without_the_module_is_left_unchanged(self):
        run(self.ours, redisbloom.FILTERS)
        with Redis() as redis, Client(redis.port, 30) as theirs:
            output = self.kvctl(self.cluster, "export", f"redis://127.0.0.1:{redis.port}", code=REFUSED)
            self.assertIn("is a Bloom filter, which the target cannot store", output)
            self.assertEqual([], theirs.call("KEYS", "*"))


@unittest.skipUnless(redisbloom.MODULE, "REDISBLOOM_MODULE is not set")
class Live(BloomTest):
    def setUp(self):
        super().setUp()
        self.redis = self.enterContext(redisbloom.server())
        self.theirs = self.enterContext(Client(self.redis.port, 60))
        self.url = f"redis://127.0.0.1:{self.redis.port}"

    def test_replies(self):
        self.assert_transcript(redisbloom.transcript(self.redis.port))

    def test_the_expected_events_are_those_of_redis(self):
        wanted = {event_cases.Case(form, ("none",), setup): events for setup, form, events in event_cases.WITHOUT_REFERENCE
                  if "BF." in setup + form}
        for got in event_cases.Run(self.redis.port).events(list(wanted)):
            self.assertEqual([], event_cases.differences(wanted, got, str))

    def test_redis_starts_from_an_exported_file(self):
        run(self.ours, redisbloom.FILTERS + LARGE)
        self.redis.stop()
        self.kvctl(self.cluster, "export", pathlib.Path(self.redis.directory, "dump.rdb"))
        self.redis.start()
        with Client(self.redis.port, 60) as theirs:
            self.assert_same(self.ours, theirs)

    def test_an_export_follows_adds(self):
        run(self.ours, redisbloom.FILTERS + LARGE)
        follower = Background(self, self.cluster, "export", self.url, "--follow").wait_for("following changes")
        run(self.ours, [("BF.MADD", "grown", *range(1000, 3000)), ("BF.ADD", "dense", "x"), ("BF.ADD", "new", "x")])
        self.catch_up(follower, self.ours, self.theirs)
        follower.finish()
        self.assert_same(self.ours, self.theirs)

    def test_an_import_finds_the_adds_that_redis_does_not_notify(self):
        run(self.theirs, [*redisbloom.FILTERS, *LARGE, ("CF.ADD", "cuckoo", "a")])
        follower = Background(self, self.cluster, "import", self.url, "--follow").wait_for("following changes")
        run(self.theirs, [("BF.MADD", "grown", *range(1000, 3000)), ("BF.ADD", "new", "x")])
        self.assertEqual(1, follower.stop(REFUSED)["skipped"])
        self.assertIn("a cuckoo filter (MBbloomCF)", follower.log())
        self.theirs.call("DEL", "cuckoo")
        self.assert_same(self.theirs, self.ours)


if __name__ == "__main__":
    harness.main()
