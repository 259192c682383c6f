#!/usr/bin/env python3
"""Copies of a source with expiring keys and changing definitions, also if kvctl is killed between two steps."""

import threading

import harness
from harness import wait_until
from importing import LATER, REFUSED, run
from mirroring import LIBRARY, MARKER, Background
from test_copy_conflicts import DATA, WithRedis, WithStandby, data_of, index
from test_copy_repeats import MOVER, release_0_5
from test_import_verify import Proxy


class Killer(Proxy):
    """Kills kvctl when it sends its next request after the server has answered a certain one."""

    victim = None

    def kill_after(self, victim, words, change):
        """The `words` must pass in this order, and the last one is in that request."""
        self.words, self.is_answered, self.killed = list(words), False, threading.Event()
        self.victim = victim
        change()
        victim.test.assertTrue(self.killed.wait(60 * harness.SLOW), victim.log())

    def forward(self, source, target):
        self.edit = self.note_request if source.getsockname() == self.listener.getsockname() else self.note_reply
        return super().forward(source, target)

    def note_reply(self, data):
        self.is_answered = self.victim and not self.words
        return data

    def note_request(self, data):
        if self.victim and self.is_answered:
            self.victim.kill()
            self.victim = None
            self.killed.set()
            return b""
        while self.victim and self.words and self.words[0] in data:
            del self.words[0]
        return data


def behind_killer(test, **options):
    test.killer = test.enterContext(Killer(0))
    cluster, client = test.new_cluster(advertise_client=test.killer.url.removeprefix("redis://"), **options)
    test.killer.target = cluster.nodes[0].client_port
    return cluster, client


class WithImport(WithRedis):
    def setUp(self):
        super().setUp()
        run(self.theirs, DATA)

    def repeat(self, *options, code=0):
        return self.ctl("import", self.url, "--no-follow", *options, code=code)

    def interrupt(self):
        """The run fails before it has rewritten the large key. This also adds a session, for renew_session()."""
        self.ours.call("ACL", "SETUSER", "mover", "on", ">secret", "~*", "+@all", "-rename")
        self.repeat(*MOVER, code=REFUSED)
        self.theirs.call("PSETEX", "session", 3000, 1)

    def renew_session(self):
        self.theirs.call("SET", "session", 1, "PXAT", LATER)
        wait_until("the copy expires", lambda: not self.ours.call("EXISTS", "session"))


class Import(WithImport):
    def test_two_schedules_copy_a_changing_library(self):
        for number, options in enumerate((["--prune"], [], ["--prune"], [])):
            self.theirs.call("FUNCTION", "LOAD", "REPLACE", LIBRARY % number)
            self.repeat(*options)
            self.assertEqual(number, self.ours.call("FCALL", "answer", 0))

    def test_the_other_schedule_hides_no_write_from_prune(self):
        for write, name in ((("FUNCTION", "LOAD", LIBRARY % 1), '"lib"'), (("SET", "mine", 1), '"mine"')):
            self.repeat("--prune", "--overwrite")
            self.ours.call(*write)
            self.repeat()
            self.repeat("--overwrite")
            self.assertIn(name, self.repeat("--prune", code=REFUSED))

    def test_two_schedules_copy_expiring_keys(self):
        self.repeat("--prune")
        run(self.theirs, [("PSETEX", key, 2000, 1) for key in ("renewed", "closed")])
        self.repeat()
        run(self.theirs, [("SET", "renewed", 1, "PXAT", LATER), ("DEL", "closed")])
        self.repeat("--prune")
        self.assert_same(self.theirs, self.ours)

    def test_a_queue_returns_to_a_shared_database(self):
        for change in ([], [("DEL", "large"), ("PSETEX", "session", 1500, 1)]):
            self.ours.call("INCR", "unrelated")
            run(self.theirs, change)
            self.repeat()
        self.renew_session()
        self.theirs.call("RPUSH", "large", 1)
        self.ours.call("INCR", "unrelated")
        self.repeat()
        self.assert_same(self.theirs, self.ours, b"unrelated")

    def test_a_run_is_killed_before_its_first_write(self):
        self.cluster, self.ours = behind_killer(self)
        self.ours.call("SET", "unrelated", 1)
        self.theirs.call("PSETEX", "session", 1500, 1)
        self.repeat()
        self.theirs.call("DEL", "deleted")
        self.renew_session()
        self.theirs.call("CLIENT", "PAUSE", 500)
        self.killer.kill_after(Background(self, self.cluster, "import", self.url, "--no-follow"), (b"PREPARE", b"WATCH"), lambda: None)
        self.repeat()
        self.assertEqual(LATER, self.ours.call("PEXPIRETIME", "session"))

    def test_a_resumed_run_leaves_an_inventory(self):
        self.repeat()
        self.theirs.call("DEL", "deleted")
        self.interrupt()
        self.repeat()
        self.theirs.call("DEL", "large")
        self.renew_session()
        self.repeat()
        self.assertEqual(LATER, self.ours.call("PEXPIRETIME", "session"))

        run(self.theirs, DATA)
        self.interrupt()
        self.repeat()
        self.ours.call("DEL", "untouched")
        self.assertIn('"untouched"', self.repeat(code=REFUSED))


class Export(WithRedis):
    def setUp(self):
        super().setUp()
        self.killer = self.enterContext(Killer(self.redis.port))
        self.url = self.killer.url
        run(self.ours, DATA)

    def test_a_kill_after_a_flush_and_swaps(self):
        def write_all(value):
            run(self.ours, [command for number in (3, 2, 1, 0) for command in (("SELECT", number), ("SET", "set", value + number))])

        write_all(0)
        change = [("MULTI",), ("SWAPDB", 0, 1), ("SWAPDB", 1, 2), ("FLUSHDB",), ("SET", "set", "new"), ("EXEC",)]
        self.killer.kill_after(self.follow("export"), (b"SWAPDB", b"EXEC"), lambda: run(self.ours, change))
        write_all(10)
        self.ctl("export", self.url)
        self.assert_same(self.ours, self.theirs)

    def test_a_kill_after_a_library(self):
        self.killer.kill_after(self.follow("export"), (b"answer",), lambda: self.ours.call("FUNCTION", "LOAD", LIBRARY % 1))
        self.ours.call("FUNCTION", "LOAD", "REPLACE", LIBRARY % 2)
        self.follow("export").kill()
        self.assertEqual(2, self.theirs.call("FCALL", "answer", 0))

        self.theirs.call("FUNCTION", "LOAD", "REPLACE", LIBRARY % 3)
        self.assertIn('library "lib"', self.ctl("export", self.url, code=REFUSED))

    def test_a_patched_session_stays_deleted_or_renewed(self):
        run(self.ours, [("EXPIRE", "large", 900)])
        for write in (("DEL", "large"), ("PEXPIREAT", "large", LATER)):
            self.follow("export", "--prune", "--overwrite").kill()
            follower = self.follow("export")
            self.ours.call("RPUSH", "large", 1)
            self.catch_up(follower, self.ours, self.theirs)
            follower.kill()
            expected = self.write(self.theirs, [write])
            self.ctl("export", self.url, code=REFUSED)
            self.assertEqual(expected, data_of(self.theirs))


class KilledStandby(WithStandby):
    def new_standby(self):
        return behind_killer(self, cluster_token="standby")

    def kill_after(self, words, *change):
        self.killer.kill_after(self.follow(), words, lambda: run(self.ours, change))


class Standby(KilledStandby):
    def test_a_session_stays_deleted_or_renewed(self):
        self.replace_archive(("SETEX", "session", 900, 1))
        for write in (("DEL", "session"), ("PEXPIREAT", "session", LATER)):
            self.follow("--prune", "--overwrite").kill()
            self.assert_fenced(self.write(self.theirs, [write]))

    def test_a_last_flush_hides_no_deletion(self):
        self.kill_after((b"FLUSHDB", b"EXEC"), ("SELECT", 1), ("SET", "flushed", 1), ("FLUSHDB",))
        self.replace_archive(("SET", "missed", 1))
        self.assert_fenced(self.write(self.theirs, [("DEL", "deleted")]))

    def test_an_import_is_repeated_after_the_last_field_ttl(self):
        self.replace_archive(("HSET", "hash", "code", 1, "name", 1), ("HEXPIRE", "hash", 4, "FIELDS", 1, "code"))
        self.kvctl(self.standby, "import", self.archive)
        self.replace_archive(("HSET", "hash", "name", 2))
        wait_until("the field expires", lambda: self.theirs.call("HLEN", "hash") == 1)
        self.kvctl(self.standby, "import", self.archive)
        self.assert_same(self.ours, self.theirs)


class ShardedStandby(KilledStandby):
    shards = 2

    def test_a_kill_before_the_receipt_and_a_gap(self):
        def kill():
            self.kill_after((b"session", b"EXEC"), ("SET", "session", "old", "PXAT", LATER))
            self.replace_archive(("DEL", "session"))

        kill()
        self.follow().stop()
        self.assert_same(self.ours, self.theirs, MARKER)
        self.assertEqual(1, len(self.theirs.call("KEYS", MARKER + b"*")))
        kill()
        self.assert_fenced(self.write(self.theirs, [("SET", "session", "newer", "KEEPTTL")]))

    def test_the_last_write_before_such_a_kill_is_a_field_with_a_ttl(self):
        self.ours.call("HSET", "hash", "lasting", 1)
        self.kill_after((b"volatile", b"EXEC"), ("HSETEX", "hash", "EX", 900, "FIELDS", 1, "volatile", 1))
        self.replace_archive(("SET", "missed", 1))
        self.follow().stop()

        self.replace_archive(("SET", "missed", 2))
        self.assert_fenced(self.write(self.theirs, [("HINCRBY", "hash", "volatile", 1)]))


class StandbyOfRelease05(KilledStandby):
    def new_standby(self):
        with release_0_5():
            return super().new_standby()

    def test_a_kill_after_a_definition(self):
        self.kill_after((b"answer",), ("FUNCTION", "LOAD", LIBRARY % 1))
        self.kill_after((b"title",), index("copied"))
        self.follow().stop()
        self.assertEqual([1, [b"copied"]], run(self.theirs, [("FCALL", "answer", 0), ("FT._LIST",)]))
        self.assert_fenced(self.write(self.theirs, [("FUNCTION", "FLUSH")]))

    def test_a_follower_of_one_database_ignores_libraries(self):
        self.theirs.call("FUNCTION", "LOAD", LIBRARY % 1)
        self.follow("--source-db", 0, "--prune").kill()
        self.follow("--source-db", 0).stop()


if __name__ == "__main__":
    harness.main()
