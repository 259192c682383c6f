#!/usr/bin/env python3
"""Known issues of kvctl: commands that destroy data which they were not asked to change."""

import itertools

from known import expected_failure, happens, harness

from harness import Client, wait_until
from importing import LATER, run
from mirroring import LIBRARY
from test_copy_conflicts import WithRedis, WithStandby
from test_import_verify import Proxy


class MissedConflict(WithRedis):
    def test_a_follower_keeps_a_write_to_a_huge_key(self):
        for number in range(17):
            self.ours.call("HSET", "huge", number, b"v" * 2 ** 20)
        follower = self.follow("export")
        self.ours.call("HSET", "huge", "field", "first")
        self.catch_up(follower, self.ours, self.theirs)
        follower.wait_for("can miss")

        self.theirs.call("HSET", "huge", "field", "newer")
        self.ours.call("HSET", "huge", "field", "second")
        with expected_failure("replaced"):
            self.assertFalse(happens(lambda: self.theirs.call("HGET", "huge", "field") != b"newer", 10), "replaced")

    def test_a_repeated_export_keeps_a_write_to_a_key_that_expires_next(self):
        run(self.ours, [("SETEX", "first", 21, "old"), ("SETEX", "next", 31, "old")])
        self.ctl("export", self.url, "--prune")
        wait_until("a key is about to expire", lambda: self.theirs.call("PTTL", "first") < 1000, 30)
        self.theirs.call("SET", "next", "newer", "KEEPTTL")
        self.cluster.kvctl("export", self.url, "--prune")
        with expected_failure("old"):
            self.assertEqual(b"newer", self.theirs.call("GET", "next"))

    def test_a_large_transaction_keeps_a_racing_write(self):
        calls = itertools.count()
        racer = self.enterContext(Client(self.redis.port, 30))
        self.url = self.enterContext(Proxy(self.redis.port, b"racing", lambda: next(calls) == 0 and racer.call("SET", "last", "newer"))).url
        self.follow("export")
        self.ours.call("MSET", *(word for key in (*range(10_000), "last") for word in (key, "racing")))
        with expected_failure("replaced"):
            self.assertFalse(happens(lambda: self.theirs.call("GET", "last") == b"racing", 30), "replaced")


class MissedOnStandby(WithStandby):
    def test_a_gap_hides_no_deletion_of_a_key_with_a_ttl(self):
        self.replace_archive(("SET", "session", "old", "PXAT", LATER))
        self.follow().kill()
        self.theirs.call("DEL", "session")
        self.replace_archive(("SET", "missed", 1))
        self.start()
        with expected_failure("restored"):
            self.assertFalse(happens(lambda: self.theirs.call("EXISTS", "session"), 30), "restored")


class FalseConflict(WithRedis):
    def test_two_schedules_copy_a_changing_library(self):
        for number, options in enumerate((["--prune"], [], ["--prune"])):
            self.theirs.call("FUNCTION", "LOAD", "REPLACE", LIBRARY % number)
            done = self.cluster.kvctl("import", self.url, "--no-follow", *options)
        with expected_failure('library "lib"'):
            self.assertEqual(0, done.returncode, done.stderr)


if __name__ == "__main__":
    harness.main()
