#!/usr/bin/env python3
"""Known issues of kvctl: commands that destroy data which they were not asked to change."""

from known import PATIENCE, Case, expected_failure, harness

from harness import Client, wait_until
from mirroring import Background
from reference import Redis


class LiveImport(Case):
    def setUp(self):
        self.target, self.client = self.single()
        self.redis = self.enterContext(Redis())
        self.url = f"redis://127.0.0.1:{self.redis.port}"
        with Client(self.redis.port, PATIENCE) as source:
            source.call("SET", "key", "imported")
        self.importer = Background(self, self.target, "import", self.url, "--follow").wait_for("all keys are copied")

    def test_the_verification_keeps_a_newer_write(self):
        self.client.call("SET", "key", "newer")
        self.importer.process.terminate()
        self.importer.process.wait(PATIENCE)
        with expected_failure("imported"):
            self.assertEqual(self.client.call("GET", "key"), b"newer")

    def test_a_retry_keeps_what_the_source_has_lost(self):
        self.redis.stop()
        self.redis.start()
        self.importer.process.wait(PATIENCE)
        self.assertEqual(self.client.call("GET", "key"), b"imported")

        self.risky_ctl(self.target, "import", self.url)
        with expected_failure("^None"):
            self.assertEqual(self.client.call("GET", "key"), b"imported")


class PromotedStandby(Case):
    def setUp(self):
        self.primary, source = self.single()
        self.standby, self.client = self.single(cluster_token="standby")
        self.token = source.call("KV.LOCK", "old", 600_000, "owner")
        self.archive = f"file://{self.directory()}"
        Background(self, self.primary, "backup", "stream", self.archive)
        wait_until("the archive has a snapshot", lambda: self.primary.kvctl("backup", "verify", self.archive).returncode == 0, PATIENCE)
        self.follow().wait_for("following changes").stop()

    def follow(self):
        return Background(self, self.standby, "import", "--follow", self.archive)

    def test_a_restarted_follower_keeps_new_keys(self):
        self.client.call("SET", "key", "new")
        follower = self.follow()

        def wait_following(times):
            wait_until("kvctl follows or exits", lambda: follower.process.poll() is not None
                       or follower.log().count("following changes") >= times, PATIENCE)
        wait_following(1)
        self.ctl(self.primary, "shard", "add")  # The standby needs a full copy after this.
        wait_following(2)
        with expected_failure("^None"):
            self.assertEqual(self.client.call("GET", "key"), b"new")

    def test_fencing_tokens_keep_increasing(self):
        with expected_failure("^1 not greater"):
            self.assertGreater(self.client.call("KV.LOCK", "new", 600_000, "owner"), self.token)


if __name__ == "__main__":
    harness.main()
