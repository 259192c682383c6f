#!/usr/bin/env python3
"""Data move between a real redis-server and a cluster: by DUMP and RESTORE, and by kvctl import of a server or a file.
With --long all of it is done with the releases of reference.py, too."""

import json
import os
import random
import signal
import sys

import harness
from certs import Certs
from harness import wait_until
from importing import EVENTS, LATER, NO_ANSWER, REFUSED, USAGE, ImportTest, content, run
from sharding import ShardedCluster


def random_writes(prng):
    n, other = prng.randrange(40), prng.randrange(40)
    key = f"{prng.choice('clshz')}{n}"
    return [("SELECT", prng.choice((0, 2, 9))), *prng.sample([
        ("INCR", f"c{n}"), ("RPUSH", f"l{n}", other, n), ("LMOVE", f"l{n}", f"l{other}", "LEFT", "RIGHT"),
        ("SADD", f"s{n}", other), ("SPOP", f"s{other}"), ("HINCRBY", f"h{n}", other, 1), ("ZINCRBY", f"z{n}", 1, other),
        ("DEL", key), ("RENAME", key, f"r{other}"), ("MOVE", key, 9), ("PEXPIREAT", key, LATER + n), ("PERSIST", key),
        ("LPOP", "list:many"), ("XREADGROUP", "GROUP", "g", 7, "COUNT", 1, "STREAMS", "stream:many", ">")], 5)]


class Moving(ImportTest):
    # ---- DUMP and RESTORE ----

    def test_every_encoding_goes_there_and_back(self):
        self.fill(many=5000)
        if b"redis_version:7.0" in self.theirs.call("INFO", "server"):  # It cannot read our groups.
            run(self.theirs, (("XGROUP", "DESTROY", key, group) for key in self.theirs.call("KEYS", "stream:*") for group in ("g", "idle")))
        if self.release == "8.8":  # It cannot read a string of this size in a stream as Redis 7 writes it.
            entries = self.theirs.call("XRANGE", "stream:wide", "-", "+")
            self.theirs.call("XDEL", "stream:wide", *(name for name, fields in entries if len(fields[1]) == 16378))
        before = content(self.theirs)
        for source, target in ((self.theirs, self.ours), (self.ours, self.theirs)):
            payloads = run(source, (("DUMP", key) for _, key in before))
            target.call("FLUSHALL")
            run(target, (("RESTORE", key, max(before[0, key][1], 0), payload, "ABSTTL")
                         for (_, key), payload in zip(before, payloads, strict=True)))
        self.assert_same(before)
        self.assertTrue(before == content(self.theirs))

    def test_options_of_restore_get_the_same_replies(self):
        good = run(self.theirs, [("SET", "s", "v"), ("RPUSH", "l", "v"), ("DUMP", "s"), ("DUMP", "l")])[2:]
        options = ["", "REPLACE", "absttl replace", "IDLETIME 5", "IDLETIME -1", "IDLETIME", "FREQ 255 REPLACE", "FREQ 256",
                   "FREQ x", "FREQ 1 IDLETIME 1", "IDLETIME 1 FREQ 1", "NOW"]
        commands = [("DUMP", "k"), ("MULTI",), ("RESTORE", "k", 0, good[1]), ("RESTORE", "k", 0, good[0]), ("EXEC",)]
        for payload in (*good, good[0][:-1] + b"?", b""):
            for ttl in (0, 900_000, -1, "x"):
                for words in options:
                    for before in (("DEL", "k"), ("SADD", "k", "m")):
                        commands += [before, ("RESTORE", "k", ttl, payload, *words.split()), ("TYPE", "k"), ("PERSIST", "k")]
        for command, theirs, ours in zip(commands, self.theirs.pipeline(commands), self.ours.pipeline(commands), strict=True):
            self.assertEqual(repr(theirs), repr(ours), command)

    # ---- a server ----

    def test_a_server_is_copied_under_writes_while_the_leader_dies(self):
        self.copy_while_the_leader_dies()

    def test_a_user_without_transactions_copies_while_the_leader_dies(self):
        self.copy_while_the_leader_dies(*self.user("~* +@read +@write +@connection"))

    def user(self, rules):
        self.ours.call("ACL", "SETUSER", "mover", "reset", "on", ">secret", *rules.split())
        return "--user", "mover", "--pass", "secret"

    def test_a_file_needs_only_the_permission_to_write_its_keys(self):
        self.fill()
        for rules, verifies in (("~* +@read +@write", True), ("~* +@all -exec", True), ("~* +@write +get", False),
                                ("%W~* ~kvctl-import:* +@all", False)):
            with self.subTest(rules):
                self.ours.call("FLUSHALL")
                self.assertEqual(verifies, "not verified" not in self.copy(self.saved(), *self.user(rules)).stderr)
                self.assert_same()

    def test_a_user_without_transactions_sees_a_rejected_write_and_resumes(self):
        run(self.theirs, [("SET", "a", 1), ("SADD", "b", 1)])
        path = self.saved()
        self.assertRegex(self.copy(path, *self.user("~* +get +set +del"), code=REFUSED).stderr, 'write "b".*NOPERM')
        self.assertIn("resuming", self.copy(path, *self.user("~* +get +set +del +restore")).stderr)
        self.assert_same()

    def test_a_file_is_imported_through_replicas_with_local_reads(self):
        self.fill()
        with ShardedCluster(3, 3, [0], reads="local", park=60000) as self.cluster, self.cluster.leader().client(60) as self.ours:
            for rules in ("~* +@all", "~* +@read +@write"):
                self.ours.call("FLUSHALL")
                totals = json.loads(self.copy(self.saved(), *self.user(rules), "-o", "json").stdout)
                self.assertEqual(self.theirs.call("DBSIZE"), totals["verified"])

    def copy_while_the_leader_dies(self, *user):
        self.fill()
        self.fill(15)
        self.theirs.call("CONFIG", "SET", EVENTS, "Kx")
        prng, leader = random.Random(1), self.cluster.leader()

        def write_until(what, condition):
            wait_until(what, lambda: self.theirs.pipeline(random_writes(prng)) and condition(), 30, 0.002)

        process = self.start(self.url, "--follow", *user)
        write_until("it copies", lambda: self.ours.call("DBSIZE") > 2)
        leader.kill()
        leader.start()
        write_until("it follows", self.has_walked)
        self.theirs.pipeline([command for _ in range(200) for command in random_writes(prng)])
        process.send_signal(signal.SIGINT)
        self.end(process)
        leader.wait_serving()
        self.assert_same()
        self.assertEqual(b"xK", self.events())

    def test_what_is_not_notified_is_found_by_comparing(self):
        run(self.theirs, [("SET", "a", 1), ("SELECT", 1), ("SADD", "b", 1), ("SELECT", 2), ("SET", "c", 1)])
        process = self.follow()
        gaps = [("FLUSHDB",), ("SWAPDB", 0, 1), ("CLIENT", "KILL", "TYPE", "pubsub"), ("CONFIG", "SET", EVENTS, "")]
        for at, gap in enumerate(gaps):
            run(self.theirs, [gap, ("SET", at, 1), ("DEL", at - 1)])
            wait_until(f"it compares after {gap}", lambda at=at: self.has_walked(at + 2))
        process.terminate()
        self.end(process)
        self.assert_same()

    def test_what_groups_of_streams_do_is_copied_though_it_is_not_notified(self):
        self.fill()
        process = self.follow()
        run(self.theirs, [("XACK", "stream:many", "g", "1-0"), ("XREADGROUP", "GROUP", "g", 7, "STREAMS", "stream:packed", ">")])
        process.terminate()
        self.end(process)
        self.assert_same()

    def test_a_killed_import_is_resumed(self):
        self.fill()
        self.ours.call("SET", "own", 1)
        process = self.follow()
        process.kill()
        process.wait()
        run(self.theirs, [("DEL", "set:many"), ("LSET", "list:many", 7, "x"), ("PERSIST", "zset:wide")])
        told = json.loads(self.copy(self.url, "--idle", "10", "-o", "json").stdout)
        self.assertEqual((True, 2, 1), (told["resumed"], told["copied"], told["deleted"]))
        self.assertEqual(1, self.ours.call("DEL", "own"))
        self.assert_same()
        self.assertEqual(b"", self.events())

    def test_an_import_of_an_earlier_release_is_resumed(self):
        self.theirs.call("MSET", "a", 1, "b", 2)
        self.copy(self.url, "--no-follow", "--keep")
        name = min(self.ours.call("KEYS", "kvctl-import:*"))
        run(self.ours, [("SET", name, "77 1 0 0 1 xK"), ("RPUSH", name + b":77{3}", "piece")])
        run(self.theirs, [("DEL", "a"), ("CONFIG", "SET", EVENTS, "KEA")])
        self.assertIn("resuming", self.copy(self.url, "--no-follow").stderr)
        self.assert_same()
        self.assertEqual(b"xK", self.events())

    def test_prefixes_prune_and_dry_run_work_with_a_server_and_a_file(self):
        self.theirs.call("MSET", "a:1", 1, "a:b:1", 1, "b:1", 1, "c:1", 1)
        selection = "--prefix", "b:", "--prefix", "a:b", "--prefix", "a:", "--prune"
        for source in ((self.url, "--no-follow"), (self.saved(),)):
            run(self.ours, [("FLUSHALL",), ("MSET", "a:1", 0, "b:2", 0, "d:1", 0)])
            before = content(self.ours)
            self.assertRegex(self.copy(*source, *selection, "--dry-run").stdout, "keys: 3 copied .*, 1 deleted")
            self.assertEqual(before, content(self.ours))
            self.assertEqual(3, json.loads(self.copy(*source, *selection, "-o", "json").stdout)["verified"])
            self.assertEqual([b"a:1", b"a:b:1", b"b:1", b"d:1"], sorted(self.ours.call("KEYS", "*")))
            self.assertIn("no key matches", self.copy(*source, "--prefix", "d:", "--prune", code=REFUSED).stderr)
            self.assertEqual(1, self.ours.call("EXISTS", "d:1"))
            run(self.ours, [("FLUSHALL",), ("SET", "d:1", 0), ("FUNCTION", "LOAD", "#!lua name=own\nredis.register_function('f', function() end)")])
            self.copy(*source, "--prune")
            self.assert_same()
            self.assertEqual([], self.ours.call("FUNCTION", "LIST"))

    def test_a_server_is_copied_into_a_cache_only_if_that_is_confirmed(self):
        self.addCleanup(self.ours.call, "KV.BUDGET", 0, "MAXBYTES", 0, "POLICY", "default")
        self.ours.call("KV.BUDGET", 0, "MAXBYTES", "300kb", "POLICY", "allkeys-lru")
        run(self.theirs, (("SET", n, os.urandom(1000)) for n in range(600)))
        self.assertRegex(self.copy(self.url, "--no-follow", code=REFUSED).stderr, "(?s)evict.*--yes")
        self.assertEqual({}, content(self.ours))
        self.assertIn("evicted", self.copy(self.url, "--no-follow", "--yes").stdout)

    def test_one_database_gets_another_number_and_is_kept_up(self):
        run(self.theirs, [("SET", "other", 1), ("SELECT", 3), ("MSET", "a", 1, "b", 2)])
        self.copy(self.url + "/3", "-n", "5", "--no-follow", "--keep")
        self.theirs.call("DEL", "a")
        self.copy(self.url + "/3", "-n", "5", "--no-follow")
        self.copy(self.saved(), "--source-db", "3", "-n", "6")
        self.assertEqual({(5, b"b"), (6, b"b")}, set(content(self.ours)))

    def test_a_source_with_tls_and_a_user_who_may_not_configure(self):
        certs, port = Certs("redis"), harness.free_port()
        rules = "on >p@ss ~* &* +info +select +scan +type +memory|usage +pexpiretime +pttl +dump +psubscribe +ping"
        run(self.theirs, [("SET", "k", 1), ("ACL", "SETUSER", "mover", *rules.split()),
                          ("CONFIG", "SET", "tls-cert-file", str(certs / "redis.crt"), "tls-key-file", str(certs / "redis.key"),
                           "tls-ca-cert-file", str(certs / "ca.crt"), "tls-port", port)])
        url = f"rediss://mover:p%40ss@127.0.0.1:{port}"
        files = ["--source-cacert", certs / "ca.crt", "--source-cert", certs / "redis.crt", "--source-key", certs / "redis.key"]
        self.assertIn("not trusted", self.copy(url, code=REFUSED).stderr)
        self.assertIn("authentication failed", self.copy(url.replace("%40", "a"), *files, code=REFUSED).stderr)
        self.assertIn("give --notified", self.copy(url, *files, code=REFUSED).stderr)
        self.theirs.call("CONFIG", "SET", EVENTS, "EA")
        self.copy(url, *files, "--notified", "--idle", "10")
        self.assert_same()

    def test_writes_without_notifications_are_no_success(self):
        process = self.start(self.url, "--follow", "--notified")
        wait_until("it follows", self.has_walked)
        self.theirs.call("SET", "k", 1)
        process.terminate()
        self.end(process, REFUSED)
        self.assertIn("sends no notifications", self.log.read_text())

    def test_mistakes_are_explained(self):
        for code, text, *arguments in (
                (USAGE, "neither redis://", self.url.replace("redis", "http")), (USAGE, "its port", self.url + "00"),
                (USAGE, "number of a database", self.url + "/x"), (USAGE, "give both", self.url, "-n", "1"),
                (USAGE, "mutually exclusive", self.url, "--follow", "--idle", "1s"), (USAGE, "give an RDB file", self.log),
                (USAGE, "not for a file", self.saved(), "--follow"),
                (NO_ANSWER, "check the address", f"redis://127.0.0.1:{harness.free_port()}"),
                (REFUSED, "kvctl backup", f"redis://127.0.0.1:{self.cluster.nodes[0].client_port}")):
            self.assertIn(text, self.copy(*arguments, code=code).stderr)
        self.assertEqual({}, content(self.ours))

    # ---- a file ----

    def test_what_cannot_be_imported_is_named(self):
        run(self.theirs, [("RPUSH", "huge", *(os.urandom(700_000) for _ in range(3))),
                          ("ZADD", "jobs", *(word for _ in range(3) for word in (1, b"job:" + os.urandom(700_000)))),
                          ("HSET", "fields", "f" * 70_000, 1)])
        fit = content(self.theirs)
        run(self.theirs, [("XADD", "stream", "*", "f", "v" * 2 ** 21), ("SETRANGE", "value", 2 ** 21, "x"),
                          ("SADD", "member", "m" * 2 ** 21), ("SET", "k" * 70_000, 1), ("SET", "", 1)])
        named = ['"stream" .*max-value', '"value" .*max-value', '"member" .*max-value', '"kkk.*65500', '"" .*empty']
        if self.release == "8.8":
            run(self.theirs, [("ARSET", "array", 5, "text that is long", 7, "0.5", "s"),
                              ("VADD", "vectors", "VALUES", 2, 1, 2, "e")])
            named += ['"array" .*array', '"vectors"']
        for source in ((self.url, "--no-follow"), (self.saved(),)):
            self.ours.call("FLUSHALL")
            done = self.copy(*source, code=REFUSED)
            for text in named:
                self.assertRegex(done.stderr, text)
            self.assertIn(f"{len(named)} skipped", done.stdout)
            self.assert_same(fit)

    def test_a_file_is_resumed_where_the_cluster_refused(self):
        self.theirs.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lfu")  # The file has a note for each key.
        self.theirs.call("SET", "first", 1)
        self.fill(7)
        path = self.saved()
        self.ours.call("ACL", "SETUSER", "mover", "on", ">secret", "~*", "+@all", "-rename")
        done = self.copy(path, "--user", "mover", "--pass", "secret", code=REFUSED)
        self.assertIn("the same command resumes", done.stderr)
        first = self.ours.call("KV.GET", "first")
        self.assertIn("resuming", self.copy(path).stderr)
        self.assertEqual(first, self.ours.call("KV.GET", "first"))
        self.assert_same()


if "--long" in sys.argv:
    class Moving72(Moving):
        release = "7.2"

    class Moving88(Moving):
        release = "8.8"


if __name__ == "__main__":
    harness.main()
