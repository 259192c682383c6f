#!/usr/bin/env python3
"""Import and standby tell the expiry of keys and hash fields from the writes of clients."""

import harness
from harness import wait_until
from importing import REFUSED
from test_copy_conflicts import WithStandby, data_of


def field(name, seconds, value=1):
    return "HSETEX", "hash", "EX", seconds, "FIELDS", 1, name, value


class ExpiredField(WithStandby):
    def copy(self, code=0):
        return self.kvctl(self.standby, "import", self.archive, code=code)

    def expire_after(self, copy, *writes):
        self.replace_archive(("HSET", "hash", "lasting", 1), field("late", 900), field("early", 5))
        copy()
        self.replace_archive(("HSET", "hash", "new", 1))
        self.write(self.theirs, writes)
        wait_until("the field expires", lambda: b"early" not in self.theirs.call("HKEYS", "hash"), 30)

    def test_an_import_is_repeated(self):
        self.expire_after(self.copy)
        self.copy()
        self.assertEqual(b"1", self.theirs.call("HGET", "hash", "new"))

    def test_a_follower_restarts_after_a_gap(self):
        self.expire_after(lambda: self.follow().kill())
        self.follow()
        self.assertEqual(b"1", self.theirs.call("HGET", "hash", "new"))

    def test_an_import_keeps_an_earlier_write(self):
        self.expire_after(self.copy, ("HINCRBY", "hash", "late", 1))
        self.assertIn('conflict: "hash"', self.copy(REFUSED))
        self.assertEqual(b"2", self.theirs.call("HGET", "hash", "late"))

    def test_an_import_keeps_an_earlier_deletion(self):
        self.expire_after(self.copy, ("HDEL", "hash", "lasting"))
        self.assertIn('conflict: "hash"', self.copy(REFUSED))
        self.assertIsNone(self.theirs.call("HGET", "hash", "lasting"))


class Follower(WithStandby):
    def start_with(self, *commands):
        self.replace_archive(*commands)
        return self.follow()

    def test_a_restart_keeps_the_deletion_of_a_key_with_a_ttl(self):
        self.start_with(("SETEX", "session", 900, "old")).kill()
        self.theirs.call("DEL", "session")
        self.ours.call("SETEX", "session", 900, "renewed")
        self.assert_fenced(data_of(self.theirs))

    def test_a_restart_keeps_a_write_to_a_field_with_a_ttl(self):
        self.start_with(field("late", 900)).kill()
        self.ours.call("DEL", "hash")
        self.assert_fenced(self.write(self.theirs, [("HINCRBY", "hash", "late", 1)]))

    def test_a_restart_keeps_a_key_that_was_created_again_after_its_expiry(self):
        follower = self.start_with(("SETEX", "session", 4, "old"))
        expiry = self.ours.call("EXPIRETIME", "session")
        follower.kill()
        wait_until("the key has long expired", lambda: int(self.theirs.call("TIME")[0]) > expiry + 2, 30)
        self.assert_fenced(self.write(self.theirs, [("SETEX", "session", 900, "newer")]))

    def test_a_patch_keeps_a_write_to_a_field_with_a_ttl(self):
        follower = self.start_with(field("late", 900))
        self.ours.call(*field("second", 900))
        self.catch_up(follower, self.ours, self.theirs)
        self.theirs.call("HINCRBY", "hash", "late", 1)
        self.ours.call(*field("late", 900, "source"))
        self.assertEqual("conflict", follower.result(REFUSED)["error"]["code"])
        self.assertEqual(b"2", self.theirs.call("HGET", "hash", "late"))


class ShardedFollower(Follower):
    shards = 2


if __name__ == "__main__":
    harness.main()
