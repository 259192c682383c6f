#!/usr/bin/env python3
"""kvctl import of a backup file into a running cluster."""

import datetime
import itertools
import json
import os
import pathlib
import subprocess
import time

import harness
from archived import make_key
from harness import Cluster, wait_until
from importing import REFUSED, USAGE, content, run
from mirroring import ELECTION_MS, LIBRARY, Background, MirrorTest, fill, timeout_option
from test_import_verify import Proxy


class RepairTest(MirrorTest):
    node_count = 1

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(cls.node_count, election_timeout=ELECTION_MS))

    def setUp(self):
        self.ours = self.enterContext(self.cluster.leader().client(60))
        run(self.ours, [("FLUSHALL",), ("FUNCTION", "FLUSH")])
        self.file = pathlib.Path(harness.work_directory("repair"), "backup")

    def save(self, *options):
        self.kvctl(self.cluster, "backup", "save", self.file, *options)

    def repair(self, *arguments, **more):
        return self.kvctl(self.cluster, "import", self.file, *arguments, **more)


class Failover(RepairTest):
    node_count = 3

    def test_everything_is_restored_while_the_leader_dies(self):
        fill(self.ours, field_ttls=True)
        run(self.ours, (("RPUSH", f"queue{number}", *range(3000)) for number in range(15)))
        before = content(self.ours)
        self.save()
        run(self.ours, [("FLUSHALL",), ("FUNCTION", "FLUSH")])
        importer = Background(self, self.cluster, "import", self.file)
        wait_until("it copies", lambda: self.ours.call("EXISTS", "queue0"), 60, 0.002)
        self.restart_leader(self.cluster)
        importer.result()
        with self.cluster.leader().client(60) as client:
            self.assert_same(before, client)
            self.assertEqual(42, client.call("FCALL", "answer", 0))


class Repair(RepairTest):
    def test_an_encrypted_backup_is_imported_at_a_time(self):
        identity, recipient = make_key(self.file.parent)
        self.ours.call("SET", "k", "old")
        between = time.time() + 0.5  # The times of log entries follow the wall clock only approximately.
        wait_until("the clock advances", lambda: time.time() > between + 0.5)
        self.ours.call("SET", "k", "new")
        self.save("--recipient", recipient)
        at = datetime.datetime.fromtimestamp(between, datetime.UTC).isoformat(timespec="milliseconds")
        self.assertIn("--identity", self.repair("--at", at, code=REFUSED))
        self.repair("--at", "2001-01-01T00:00:00Z", "--identity", identity, "--prune", code=REFUSED)
        self.assertEqual(b"new", self.ours.call("GET", "k"))
        self.repair("--at", at, "--identity", identity)
        self.assertEqual(b"old", self.ours.call("GET", "k"))

    def test_a_prefix_is_restored_to_a_revision(self):
        run(self.ours, [("MSET", "user:1", "old", "other", "old"), ("FUNCTION", "LOAD", LIBRARY % 1)])
        revision = self.ours.call("KV.INDEX") << 16 | 0xFFFF
        run(self.ours, [("MSET", "user:1", "new", "user:2", "new", "other", "new"), ("FUNCTION", "LOAD", "REPLACE", LIBRARY % 2)])
        self.save()
        self.repair("--rev", revision, "--source-db", 0, "-n", 5)
        self.assertEqual([b"old", None], run(self.ours, [("SELECT", 5), ("MGET", "other", "user:2"), ("SELECT", 0)])[1])
        for options, added in (((), b"new"), (("--prune",), None)):
            self.repair("--rev", revision, "--prefix", "user:", "--source-db", 0, *options)
            self.assertEqual([b"old", added, b"new"], self.ours.call("MGET", "user:1", "user:2", "other"))
        self.assertEqual(4, len(content(self.ours)))
        self.assertEqual(2, self.ours.call("FCALL", "answer", 0))

    def test_an_empty_selection_changes_nothing(self):
        self.ours.call("SET", "order:1", 1)
        self.save()
        for options in (("--source-db", 1, "--db", 0, "--prune"), ("--prefix", "order:*")):
            self.assertRegex(self.repair(*options, code=REFUSED), "no key matches.*not a pattern")
            self.assertEqual([(0, b"order:1")], list(content(self.ours)))

    def test_a_failed_import_names_the_key_that_it_leaves(self):
        self.ours.call("SET", "k", 1)
        self.save()
        self.addCleanup(self.ours.call, "ACL", "SETUSER", "default", "allkeys")
        self.ours.call("ACL", "SETUSER", "default", "resetkeys", "~kvctl-import:*")
        output = self.repair(code=REFUSED)
        self.ours.call("ACL", "SETUSER", "default", "allkeys")
        self.assertIn(self.ours.call("KEYS", "kvctl-import:*")[0].decode(), output)
        self.repair()
        self.assertEqual([b"k"], self.ours.call("KEYS", "*"))

    def test_expired_keys_return_only_on_request(self):
        run(self.ours, [("MULTI",), ("SET", "short", 1, "PX", 2000), ("SET", "long", 1, "EX", 90_000), ("EXEC",)])
        revision = self.ours.call("KV.GET", "long")[1] | 0xFFFF
        expiry = self.ours.call("PEXPIRETIME", "long")
        wait_until("the key expires", lambda: not self.ours.call("EXISTS", "short"))
        self.save()
        self.assertRegex(self.repair("--rev", revision), "keys: 1 copied .*, 1 expired")
        self.assertEqual(0, self.ours.call("EXISTS", "short"))
        self.assertIn("keys: 2 copied", self.repair("--rev", revision, "--resume-ttls"))
        self.assertGreater(self.ours.call("PEXPIRETIME", "long"), expiry + 1000)

    def test_a_pipe_is_read_and_corruption_changes_nothing(self):
        self.ours.call("SET", "k", "old")
        self.save()
        self.ours.call("SET", "k", "new")
        data = self.file.read_bytes()
        for name, piped, code, value in (("-", data[:-100], REFUSED, b"new"), ("/dev/stdin", data, 0, b"old"), ("-", data, 0, b"old")):
            done = subprocess.run([os.path.join(harness.BIN, "kvctl"), "--nodes", f"127.0.0.1:{self.cluster.leader().client_port}",
                                   *timeout_option(), "import", name, "--overwrite"],
                                  input=piped, capture_output=True, env=harness.clean_environment(), check=False)
            self.assertEqual((code, value), (done.returncode, self.ours.call("GETSET", "k", "new")), done.stderr)

    def test_options_of_other_sources_are_rejected(self):
        self.save()
        rdb = self.file.with_suffix(".rdb")
        self.kvctl(self.cluster, "export", rdb)
        for text, *arguments in (("needs an archive", self.file, "--follow"), ("not for a backup", self.file, "--keep"),
                                 ("give both", self.file, "-n", 1), ("give both", self.file, "-n", 0, "--prefix", "p", "--prune"),
                                 ("is for a backup", rdb, "--resume-ttls"),
                                 ("is for a backup", f"redis://127.0.0.1:{harness.free_port()}", "--rev", 1)):
            with self.subTest(arguments):
                self.assertIn(text, self.kvctl(self.cluster, "import", *arguments, code=USAGE))


class Room(RepairTest):
    """The keys take 2 MB, and one of them 0.6 MB."""

    def setUp(self):
        super().setUp()
        self.addCleanup(run, self.ours, [("KV.BUDGET", 0, "MAXBYTES", 0, "POLICY", "default"), ("CONFIG", "SET", "maxmemory", 0)])
        run(self.ours, [*(("SET", n, os.urandom(1000)) for n in range(1400)), ("RPUSH", "list", *(os.urandom(600) for _ in range(1000)))])
        self.save()

    def limit(self, size, policy):
        run(self.ours, [("FLUSHALL",), ("KV.BUDGET", 0, "MAXBYTES", size, "POLICY", policy)])

    def test_what_does_not_fit_is_rejected_unless_it_replaces_keys(self):
        run(self.ours, [("CONFIG", "SET", "maxmemory", "2500kb"), ("SET", 7, "wrong")])
        self.assertRegex(self.repair(), "keys: 1 copied .*, 1400 unchanged")
        self.assertRegex(self.repair("--source-db", 0, "--db", 1, code=REFUSED), "maxmemory has .* left.*OOM")
        for size, policy in (("1mb", "noeviction"), ("1mb", "volatile-lru"), ("300kb", "allkeys-lru")):
            self.limit(size, policy)
            self.assertRegex(self.repair("--yes", code=REFUSED), "budget of database 0 has .* left.*OOM")
            self.assertEqual({}, content(self.ours))

    def test_eviction_needs_a_confirmation_and_spares_staged_keys(self):
        self.limit("1mb", "allkeys-random")
        self.assertIn("evict", self.repair("--dry-run"))
        self.assertRegex(self.repair(code=REFUSED), "(?s)evict.*--yes")
        self.assertEqual({}, content(self.ours))
        own = [f"kvctl-import:other:{n}" for n in range(50)]
        run(self.ours, (("SET", key, 1) for key in own))
        self.assertRegex(self.repair("--yes"), r"keys: 1401 copied .*, \d+ evicted")
        self.assertEqual(len(own), self.ours.call("EXISTS", *own))
        self.assertIn(self.ours.call("LLEN", "list"), (0, 1000))
        self.assertIn("even in an empty cache", self.repair(code=REFUSED))


class Interference(RepairTest):
    """kvctl reaches the node through a proxy, which calls self.action before the command self.proxy.command."""

    @classmethod
    def setUpClass(cls):
        cls.proxy = cls.enterClassContext(Proxy(0))
        cls.address = cls.proxy.url.removeprefix("redis://")
        cls.cluster = cls.enterClassContext(Cluster(1, advertise_client=cls.address))
        cls.proxy.target = cls.cluster.nodes[0].client_port

    def setUp(self):
        super().setUp()
        run(self.ours, [("MSET", "a", "intact", "b", 1, "c", 1), ("RPUSH", "list", *range(600))])
        self.save()
        rdb = self.file.with_suffix(".rdb")
        self.kvctl(self.cluster, "export", rdb)
        self.sources = self.file, rdb

    def interfere(self, source, command=b"", action=list, edit=lambda data: data, code=0):
        calls = itertools.count()
        run(self.ours, [("FLUSHALL",), ("SET", "list", "old")])
        self.proxy.command, self.proxy.action, self.proxy.edit = command, lambda: next(calls) == 0 and action(), edit
        done = subprocess.run([os.path.join(harness.BIN, "kvctl"), "--nodes", self.address, *timeout_option(), "-o", "json", "import", source],
                              capture_output=True, text=True, env=harness.clean_environment(), check=False)
        self.proxy.edit = lambda data: data
        self.assertEqual(code, done.returncode, done.stderr)
        return done

    def test_a_part_of_a_key_is_not_published(self):
        def shorten():
            self.ours.call("LPOP", *self.ours.call("KEYS", "kvctl-import:*{*"))
        for source, command in zip(self.sources, (b"LLEN", b"RENAME"), strict=True):
            self.assertIn("temporary copy", self.interfere(source, command, shorten, code=REFUSED).stderr)
            self.assertEqual([b"old", []], run(self.ours, [("GET", "list"), ("KEYS", "kvctl-import:*{*")]))

    def test_later_changes_by_clients_stay_and_are_no_failure(self):
        for source in self.sources:
            done = self.interfere(source, b"DUMP", lambda: run(self.ours, [("INCR", "b"), ("DEL", "c"), ("LPOP", "list")]))
            counts = json.loads(done.stdout)
            self.assertEqual((4, 1, 3), (counts["copied"], counts["verified"], counts["changed"]))
            self.assertEqual([b"2", 599, 3], run(self.ours, [("GET", "b"), ("LLEN", "list"), ("DBSIZE",)]))

    def test_a_value_that_does_not_arrive_intact_is_a_failure(self):
        for source in self.sources:
            done = self.interfere(source, edit=lambda data: data.replace(b"\nintact\r", b"\nbroken\r"), code=REFUSED)
            self.assertIn("differ on the target: 1;", done.stderr)


if __name__ == "__main__":
    harness.main()
