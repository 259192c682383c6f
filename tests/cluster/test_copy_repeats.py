#!/usr/bin/env python3
"""A copy that is repeated after its source has changed: it works without clients, and keeps even a single write."""

import os
import pathlib
import resource
import unittest.mock

import harness
from harness import Client, wait_until
from importing import LATER, REFUSED, content, run
from mirroring import LIBRARY, MARKER
from reference import Redis
from test_copy_conflicts import DATA, WithRedis, WithStandby, data_of, index
from test_upgrade import build_release

MISSES = "can miss a client's write"
MOVER = "--user", "mover", "--pass", "secret"


def release_0_5():
    build_release("release-0.5")
    return unittest.mock.patch.object(harness, "BIN", os.path.join(harness.TOP, "build/release-0.5/bin"))


def churn(client, number, name="key"):
    """Adds, changes and deletes keys, with and without a TTL."""
    run(client, [("MSET", f"{name}:changed", number, f"{name}:{number}", 1), ("SETEX", f"{name}:session:{number}", 9000, 1),
                 ("DEL", f"{name}:{number - 1}", f"{name}:session:{number - 1}")])


class Import(WithRedis):
    def setUp(self):
        super().setUp()
        run(self.theirs, [*DATA, ("SET", "session", 1, "PXAT", LATER)])

    def repeat(self, *options, code=0):
        return self.ctl("import", self.url, "--no-follow", *options, code=code)

    def restart(self):
        """The node then no longer knows which keys were deleted."""
        self.restart_leader(self.cluster)
        self.ours = self.enterContext(self.cluster.nodes[0].client(60))

    def test_a_deletion_stays_and_a_new_key_arrives(self):
        self.repeat()
        self.ours.call("DEL", "deleted", "session")
        churn(self.theirs, 0)
        self.assertIn("copied to it: 2;", self.repeat(code=REFUSED))
        self.repeat("--keep-newer")
        self.assertEqual({(0, b"deleted"), (0, b"session")}, set(content(self.theirs)) - set(content(self.ours)))

    def test_a_deletion_stays_after_a_restart(self):
        for number, key in enumerate(("deleted", "session")):
            self.repeat("--overwrite")
            expected = self.write(self.ours, [("DEL", key)])
            churn(self.theirs, number)
            self.restart()
            self.assertRegex(self.repeat(code=REFUSED), f'(?s)conflict: "{key}".*--overwrite')
            self.assertEqual(expected, content(self.ours))

    def test_two_schedules_share_a_database_across_restarts(self):
        redis = self.enterContext(Redis())
        other = self.enterContext(Client(redis.port, 30))
        self.ours.call("SET", "unrelated", 1)
        for number in range(4):
            self.restart()
            churn(self.theirs, number)
            churn(other, number, "other")
            self.repeat()
            self.ctl("import", f"redis://127.0.0.1:{redis.port}", "--no-follow")
        self.assertLessEqual((content(self.theirs) | content(other)).items(), content(self.ours).items())

    def test_a_key_that_expired_only_on_the_target_returns(self):
        self.theirs.call("PEXPIRE", "expiring", 1000)
        self.repeat()
        self.theirs.call("SETEX", "expiring", 9000, "renewed")
        wait_until("the copy expires", lambda: not self.ours.call("EXISTS", "expiring"))
        self.repeat()
        self.assert_same(self.theirs, self.ours)

    def test_a_schedule_alternates_its_options(self):
        for number in range(7):
            churn(self.theirs, number)
            self.repeat(*(["--prune"] if number % 3 == 0 else []))
        self.assert_same(self.theirs, self.ours)

    def test_a_deleted_library_stays_deleted(self):
        self.theirs.call("FUNCTION", "LOAD", LIBRARY % 1)
        for source in ((self.url, "--no-follow"), (self.saved(),)):
            self.ctl("import", *source)
            self.ours.call("FUNCTION", "FLUSH")
            for _ in range(2):
                self.assertIn('library "lib"', self.ctl("import", *source, code=REFUSED))
                self.ctl("import", *source, "--keep-newer")
            self.assertEqual([], self.ours.call("FUNCTION", "LIST"))
            self.ctl("import", *source, "--overwrite")
            self.assertEqual(1, self.ours.call("FCALL", "answer", 0))

    def test_users_with_the_rules_of_release_0_5(self):
        for rules in ("+@read +@write +@transaction +@connection +time +config|get", "+@read +@write"):
            self.ours.call("ACL", "SETUSER", "mover", "reset", "on", ">secret", "~*", *rules.split())
            for number in range(3):
                churn(self.theirs, number)
                self.assertEqual("+@transaction" not in rules, MISSES in self.repeat(*MOVER))

        self.ours.call("ACL", "SETUSER", "mover", "-@all", "+@write", "+get")
        path = self.saved()
        for _ in range(2):
            self.assertIn("has not recorded", self.ctl("import", path, *MOVER))

    def test_a_run_of_release_0_5_is_not_on_record(self):
        with release_0_5():
            self.repeat()
        self.assertIn("no earlier run", self.repeat())
        self.assertNotIn("no earlier run", self.repeat())

    def test_it_resumes_after_kvctl_ran_out_of_memory(self):
        if b"san_init" in pathlib.Path(harness.BIN, "kvctl").read_bytes():
            self.skipTest("a sanitizer has its own allocator")
        follower = self.follow("import")
        self.ours.call("SET", "set", "newer")
        resource.prlimit(follower.process.pid, resource.RLIMIT_DATA, (1, 1))
        run(self.theirs, (("SET", key, 1) for key in range(20_000)))
        self.assertEqual(70, follower.process.wait(60 * harness.SLOW))
        self.assertRegex(follower.log(), "kvctl: fatal: out of memory.*same command again")
        self.repeat("--keep-newer")
        self.assertEqual([b"newer", self.theirs.call("DBSIZE")], run(self.ours, [("GET", "set"), ("DBSIZE",)]))


class ShardedImport(WithRedis):
    shards = 2

    def test_keys_move_between_two_runs(self):
        command = "import", self.url, "--no-follow", "--prune"
        run(self.theirs, (("SET", key, 1) for key in range(20)))
        self.ctl(*command)
        self.ctl("database", "merge", 0, 1)
        run(self.theirs, [("FLUSHALL",), *(("SET", key, 2) for key in range(10, 30))])
        self.ctl(*command)
        self.assert_same(self.theirs, self.ours)

        expected = self.write(self.ours, [("DEL", *range(10, 20))])
        self.ctl("database", "split", 0)
        self.ctl(*command, "--keep-newer")
        self.assertEqual(expected, content(self.ours))


class Export(WithRedis):
    def setUp(self):
        super().setUp()
        run(self.ours, [*DATA, ("SET", "session", 1, "PXAT", LATER), ("FUNCTION", "LOAD", LIBRARY % 1)])

    def repeat(self, *options, code=0):
        return self.ctl("export", self.url, "--prune", *options, code=code)

    def test_each_single_write_stays(self):
        for write in (("DEL", "deleted"), ("DEL", "session"), ("APPEND", "session", 1), ("EXPIRE", "session", 900),
                      ("SETEX", "created", 900, 1), ("FUNCTION", "FLUSH")):
            with self.subTest(write):
                self.repeat("--overwrite")
                expected = self.write(self.theirs, [write]), self.theirs.call("FUNCTION", "LIST")
                for _ in range(2):
                    self.assertIn("--overwrite", self.repeat(code=REFUSED))
                self.assertEqual(expected, (content(self.theirs), self.theirs.call("FUNCTION", "LIST")))

    def test_a_schedule_survives_expiry_and_an_emptied_target(self):
        self.ours.call("PEXPIRE", "expiring", 1000)
        for number in range(5):
            churn(self.ours, number)
            self.ours.call("FUNCTION", "LOAD", "REPLACE", LIBRARY % number)
            if number in (2, 3):
                run(self.theirs, [("FLUSHALL",), ("FUNCTION", "FLUSH")])
            self.ctl("export", self.url, *(["--prune"] if number != 3 else []))
            wait_until("the copy expires", lambda: not self.theirs.call("EXISTS", "expiring"))
            self.assert_same(self.ours, self.theirs)

    def test_the_first_change_of_a_huge_key_is_checked(self):
        for number in range(17):
            self.ours.call("HSET", "huge", number, b"v" * 2 ** 20)
        follower = self.follow("export")
        self.theirs.call("HSET", "huge", 0, "newer")
        self.ours.call("HSET", "huge", 0, "source")
        follower.result(REFUSED)
        self.assertEqual(b"newer", self.theirs.call("HGET", "huge", 0))

    def test_a_follower_that_was_killed_after_a_flush_keeps_its_fingerprints(self):
        follower = self.follow("export")
        run(self.ours, [("SELECT", 1), ("SET", "flushed", 1), ("FLUSHDB",), ("SELECT", 0)])
        follower.wait_for(MISSES)
        self.catch_up(follower, self.ours, self.theirs)
        follower.kill()
        expected = self.write(self.theirs)
        self.ctl("export", self.url, code=REFUSED)
        self.assertEqual(expected, data_of(self.theirs))

    def test_a_user_who_may_only_back_up_is_warned(self):
        self.ours.call("ACL", "SETUSER", "mover", "on", ">secret", "%R~*", "+kv.backup", "+kv.index")
        for number in range(2):
            churn(self.ours, number)
            self.assertIn("has not recorded", self.repeat(*MOVER))
        self.assert_same(self.ours, self.theirs)

    def test_it_resumes_a_follower_of_release_0_5(self):
        with release_0_5():
            self.cluster, self.ours = self.new_cluster()
            churn(self.ours, 0)
            self.follow("export").kill()
        churn(self.ours, 1)
        self.assertIn("no earlier run", self.ctl("export", self.url))
        self.assert_same(self.ours, self.theirs)


class Definitions(WithStandby):
    def test_a_repeated_import_keeps_deletions_and_moved_aliases(self):
        def definitions():
            info, *lists = self.theirs.pipeline([("FT.INFO", "alias"), ("FT._LIST",), ("FUNCTION", "LIST")])
            return isinstance(info, list) and info[1], lists

        self.replace_archive(index("first"), index("second"), ("FT.ALIASADD", "alias", "first"), ("FUNCTION", "LOAD", LIBRARY % 1))
        for options in ((), ("--prune",)):
            command = "import", self.archive, *options
            for write in (("FT.DROPINDEX", "second"), ("FT.ALIASDEL", "alias"), ("FT.ALIASUPDATE", "alias", "second"), ("FUNCTION", "FLUSH")):
                with self.subTest(options=options, write=write):
                    self.kvctl(self.standby, *command, "--overwrite")
                    self.theirs.call(*write)
                    expected = definitions()
                    self.kvctl(self.standby, *command, "--keep-newer")
                    self.kvctl(self.standby, *command, code=REFUSED)
                    self.assertEqual(expected, definitions())

    def test_the_source_may_move_an_alias(self):
        run(self.ours, [index("a"), index("b")])
        for number, (first, second) in enumerate(("ab", "ba", "ab")):
            self.replace_archive(("FT.ALIASUPDATE", "x", first), ("FT.ALIASUPDATE", "y", second), index(number))
            self.kvctl(self.standby, "import", self.archive)
            self.assertEqual(first.encode(), self.theirs.call("FT.INFO", "x")[1])

    def test_a_follower_has_failed_between_two_changes(self):
        self.theirs.call("ACL", "SETUSER", "mover", "on", ">secret", "~*", "+@all", "-ft.aliasupdate")
        follower = self.follow(*MOVER)
        run(self.ours, [index("copied"), ("FT.ALIASADD", "alias", "copied")])
        follower.result(REFUSED)
        follower = self.follow()
        follower.wait("the alias arrives", lambda: isinstance(self.theirs.pipeline([("FT.INFO", "alias")])[0], list))
        follower.stop()

        self.ours.call("FT.ALIASADD", "second", "copied")
        self.start(*MOVER).result(REFUSED)
        self.theirs.call(*index("mine"))
        self.assert_fenced(data_of(self.theirs))
        self.assertIn(b"mine", self.theirs.call("FT._LIST"))


class Standby(WithStandby):
    shards = 2

    def test_a_gap_hides_no_deletion_and_no_early_write(self):
        for write in (("DEL", "deleted"), ("SET", "set", "newer")):
            follower = self.follow("--prune", "--overwrite")
            self.theirs.call(*write)
            self.catch_up(follower, self.ours, self.theirs)
            follower.kill()
            self.replace_archive(("INCR", "missed"))
            self.assert_fenced(data_of(self.theirs))

    def test_a_gap_alone_is_no_conflict(self):
        for number in range(2):
            follower = self.follow()
            run(self.ours, [("FUNCTION", "LOAD", "REPLACE", LIBRARY % number), ("RPUSH", "small", 1), ("SET", "set", number)])
            self.catch_up(follower, self.ours, self.theirs)
            follower.kill()
            self.replace_archive(("FUNCTION", "FLUSH"), ("MSET", "barrier", "missed", "set", "missed"))
        self.follow().stop()
        self.assert_same(self.ours, self.theirs, MARKER)

    def test_an_unfinished_copy_hides_no_write(self):
        self.theirs.call("ACL", "SETUSER", "mover", "on", ">secret", "~*", "+@all", "-rename")
        for _ in range(2):
            self.assertEqual("target", self.start(*MOVER).result(REFUSED)["error"]["code"])
        self.assert_fenced(self.write(self.theirs, [("SET", "created", "newer")]))

    def test_repeating_prune_keeps_writes_and_deleted_definitions(self):
        self.replace_archive(("FUNCTION", "LOAD", LIBRARY % 1))
        for write in (("SET", "set", "newer"), ("FUNCTION", "FLUSH")):
            self.follow("--prune", "--overwrite").kill()
            self.follow("--prune").kill()
            self.assert_fenced(self.write(self.theirs, [write]), "--prune")


class StandbyOfRelease05(Standby):
    def new_standby(self):
        with release_0_5():
            return super().new_standby()


if __name__ == "__main__":
    harness.main()
