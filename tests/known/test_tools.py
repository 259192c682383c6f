#!/usr/bin/env python3
"""Known issues of kvctl: commands that destroy data which they were not asked to change."""

from known import PATIENCE, Case, expected_failure, harness

from harness import Client
from reference import Redis


class MissedConflict(Case):
    def test_a_repeated_import_of_a_changed_server_keeps_a_deletion(self):
        target, client = self.single()
        redis = self.enterContext(Redis())
        with Client(redis.port, PATIENCE) as source:
            source.call("MSET", "deleted", "imported", "other", "imported")
        command = "import", f"redis://127.0.0.1:{redis.port}", "--no-follow"
        self.ctl(target, *command)

        client.call("DEL", "deleted")
        with Client(redis.port, PATIENCE) as source:
            source.call("SET", "added", "later")
        self.risky_ctl(target, *command)
        with expected_failure("imported"):
            self.assertIsNone(client.call("GET", "deleted"))


if __name__ == "__main__":
    harness.main()
