#!/usr/bin/env python3
"""kvctl import and export of streams with released entries and deduplication records."""

import os
import random

import harness
from harness import Client, wait_until
from importing import REFUSED, ImportTest, Redis, content, run
from mirroring import Background, MirrorTest, pipeline, random_types
from test_stream_retries import claim, fill, info, verify

# One RESTORE; entries by command; groups by command too, and verification in pages.
SIZES = {"small": 5, "medium": 700, "large": 28_000}


class Copies(ImportTest):
    release = "8.8"
    catch_up, kvctl = MirrorTest.catch_up, MirrorTest.kvctl

    def test_import_from_a_server_and_from_a_file(self):
        for key, count in SIZES.items():
            fill(self.theirs, key, count)
            self.theirs.call("XDEL", key, info(self.theirs, key)[b"last-generated-id"])  # Its record stays.
        for source in (self.url, "--no-follow"), (self.saved(),):
            self.ours.call("FLUSHALL")
            self.copy(*source)
            self.assert_same()
            for key in SIZES:
                verify(self, self.ours, key)

    def test_import_follows_changes_that_have_no_notification(self):
        for key in "abc":
            fill(self.theirs, key)
        process = self.follow()
        run(self.theirs, [("XNACK", "a", "g", "FATAL", "IDS", 1, 1), ("XCFGSET", "b", "IDMP-DURATION", 5),
                          ("XIDMPRECORD", "c", "p", "new", info(self.theirs, "c")[b"last-generated-id"])])
        fill(self.theirs, "d")
        wait_until("the new stream arrives", lambda: self.ours.call("EXISTS", "d"))
        process.terminate()
        self.end(process)
        self.assert_same()
        self.assertEqual([5, 3], [info(self.ours, "b")[b"idmp-duration"], info(self.ours, "c")[b"iids-tracked"]])
        verify(self, self.ours, "d")

    def test_export_follows_random_commands(self):
        fill(self.ours, "before", 700)
        follower = Background(self, self.cluster, "export", self.url, "--follow").wait_for("following changes")
        for family in random_types.OF_8_8:
            rng = random.Random(os.environ.get("SEED", 1))
            self.ours.pipeline([("DEL", *"abc"), *family.begin(rng, 1)])
            for _ in range(25):
                self.ours.pipeline([command for command in pipeline(rng, family.make) if command[0].startswith(b"X")])
                self.catch_up(follower, self.ours, self.theirs)
                self.assertEqual(*([info(client, key).get(b"iids-tracked", 0) for key in "ab"] for client in (self.ours, self.theirs)))
            theirs = content(self.theirs)
            self.assertEqual([], [key for key, value in content(self.ours).items() if theirs[key] != value])
        follower.finish()
        verify(self, self.theirs, "before")

    def test_trimmed_entries_that_claim_has_skipped_stay_pending(self):
        fill(self.ours, "s", 50)
        self.ours.call("XTRIM", "s", "MAXLEN", 2)
        follower = Background(self, self.cluster, "export", self.url, "--follow").wait_for("following changes")
        self.assertEqual(2, len(claim(self.ours, "s", "CLAIM", 0)))
        self.catch_up(follower, self.ours, self.theirs)
        follower.finish()
        self.assertEqual([52, 52], [client.call("XPENDING", "s", "g")[0] for client in (self.ours, self.theirs)])

    def test_an_older_server_gets_released_entries_under_a_placeholder(self):
        for key in "ab":
            fill(self.ours, key)
        self.ours.call("XCLAIM", "b", "g", "flashkv-released", 0, 5)
        with Redis("7.4") as redis, Client(redis.port, 30) as old:
            follower = Background(self, self.cluster, "export", f"redis://127.0.0.1:{redis.port}", "--follow")
            follower.wait_for("lose their IDMP records").wait_for("following changes")
            run(self.ours, [("XNACK", "b", "g", "FAIL", "IDS", 1, 1), ("XACK", "a", "g", 2, 4), ("XADD", "a", "IDMPAUTO", 1, "*", 2, 3)])
            self.catch_up(follower, self.ours, old)
            follower.finish()
            self.assertEqual([b"1-0", b"2-0", b"4-0"], old.call("XAUTOCLAIM", "b", "g", "d", 10 ** 9, 0, "JUSTID")[1])

    def test_a_file_needs_a_format(self):
        fill(self.ours, "s")
        path = os.path.join(self.redis.directory, "dump.rdb")
        self.assertIn("give --format", self.kvctl(self.cluster, "export", path, code=REFUSED))
        self.assertIn("lose their IDMP records", self.kvctl(self.cluster, "export", path + "7", "--format", "redis7"))
        self.kvctl(self.cluster, "export", path, "--format", "redis")
        self.redis.stop()
        self.redis.start()
        with Client(self.redis.port, 30) as client:
            wait_until("the file is loaded", lambda: client.call("EXISTS", "s"))
            verify(self, client, "s")


if __name__ == "__main__":
    harness.main()
