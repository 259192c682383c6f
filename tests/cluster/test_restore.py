#!/usr/bin/env python3
"""Restores from backup files: pipes, earlier points, TTLs, the grace period of a flush, and files of old releases."""

import contextlib
import datetime
import json
import os
import re
import shutil
import subprocess
import time
import unittest
from pathlib import Path

import data
import golden
import harness
import release_data
import typed
from archiving import Archive
from harness import SMALL, Cluster, wait_until
from test_downtime import HOUR_MS, Keys, clocks_of, start_with_lag
from test_golden import FOLDER, unpack
from test_import_verify import Proxy

OPTIONS = {**SMALL, "retention": "256kb"}


def kvctl(*arguments, stdin=b""):
    return subprocess.run([os.path.join(harness.BIN, "kvctl"), "-o", "json", *map(str, arguments)], input=stdin,
                          capture_output=True, timeout=60 * harness.SLOW, env=harness.clean_environment(), check=False)


def online(cluster, *arguments):
    return cluster.kvctl("--timeout", "60s", *arguments, timeout=120)


def rfc3339(ms):
    return f"{datetime.datetime.fromtimestamp(ms // 1000, datetime.timezone.utc):%FT%T}.{ms % 1000:03d}Z"


def revision(node, key):
    return node.call("KV.GET", key)[1]


class Restore(unittest.TestCase):
    def setUp(self):
        self.folder = Path(harness.work_directory("-restore"))
        self.addCleanup(shutil.rmtree, self.folder, True)
        self.path = self.folder / "backup"

    def result(self, done):
        self.assertEqual(done.returncode, 0, done)
        return json.loads(done.stdout)

    def save(self, cluster):
        self.path.unlink(missing_ok=True)
        return self.result(online(cluster, "-o", "json", "backup", "save", self.path))

    def attempt(self, *options, source=None, stdin=b""):
        shutil.rmtree(self.folder / "data", True)
        return kvctl("backup", "restore", source or self.path, "--data", self.folder / "data", "--name", "new",
                     *options, stdin=stdin)

    def rejected(self, *options, code=1, **more):
        done = self.attempt(*options, **more)
        self.assertEqual(done.returncode, code, done)
        self.assertFalse((self.folder / "data/identity").exists())
        return done.stderr.decode()

    def restore(self, node, *options):
        members = node.options.get("cluster", f"{node.name}=127.0.0.1:{node.peer_port}")
        return self.result(kvctl("backup", "restore", self.path, "--data", node.data, "--name", node.name,
                                 "--cluster", members, *options))

    @contextlib.contextmanager
    def restored(self, *options):
        with Cluster(1, start=False, **OPTIONS) as cluster:
            self.restore(cluster.nodes[0], *options)
            cluster.start()
            yield cluster.nodes[0]

    def test_pipes(self):
        with Cluster(1, **SMALL) as cluster:
            data.fill(cluster.nodes[0], "k", 300, 8000)
            piped = kvctl("--nodes", f"127.0.0.1:{cluster.nodes[0].client_port}", "backup", "save", "-").stdout
        self.path.write_bytes(piped)
        for name in ("-", "/dev/stdin"):
            self.assertEqual(self.result(kvctl("backup", "verify", name, stdin=piped))["keys"], 300)
            self.assertEqual(self.result(self.attempt(source=name, stdin=piped)), self.result(self.attempt()))
        self.assertIn("truncated", self.rejected(source="-", stdin=piped[:-100]))
        self.assertIn("not a backup", self.rejected(source="-", stdin=b"x" * 1000))
        self.assertEqual(os.listdir(self.folder), ["backup"])

    @unittest.skipUnless(shutil.which("age-keygen"), "age is not installed")
    def test_a_failed_write_names_the_local_directory_and_leaves_no_copy(self):
        with Cluster(1, **OPTIONS) as cluster:
            self.result(online(cluster, "-o", "json", "set", "key", "value"))
            point = str(revision(cluster.nodes[0], "key"))
            self.result(online(cluster, "-o", "json", "set", "key", "later"))
            self.save(cluster)
            for place, arguments in (("data directory", ("backup", "restore", self.path, "--data", "new", "--name", "n")),
                                     ("TMPDIR", ("--timeout", "60s", "import", self.path, "--rev", point))):
                done = subprocess.run(
                    ["sh", "-c", 'ulimit -f 400; exec "$@"', "sh", os.path.abspath(f"{harness.BIN}/kvctl"),
                     "--nodes", f"127.0.0.1:{cluster.nodes[0].client_port}", *arguments],
                    cwd=self.folder, env=harness.clean_environment({"TMPDIR": str(self.folder)}), capture_output=True,
                    text=True, timeout=120, check=False)
                self.assertEqual(done.returncode, 1, done)
                self.assertIn(place, done.stderr)
                self.assertEqual(list(self.folder.glob("kvctl-replay-*")), [])

    def test_an_encrypted_backup_needs_its_identity(self):
        unpack(os.path.join(FOLDER, "backup-0.3.tar.gz"), self.folder)
        key, other, plain = (self.folder / name for name in ("key", "other", "plain"))
        for path in (key, other):
            subprocess.run(["age-keygen", "-o", path], capture_output=True, check=True)
        subprocess.run(["age", "-e", "-i", key, "-o", self.path, plain], check=True)
        self.assertIn("--identity", self.rejected())
        self.rejected("--identity", other)
        self.rejected("--identity", key, source="-", stdin=self.path.read_bytes()[:-1])
        self.result(kvctl("backup", "verify", "-", "--identity", key, stdin=self.path.read_bytes()))
        self.assertEqual(self.result(self.attempt("--identity", key)), self.result(self.attempt(source=plain)))

    def test_a_revision_keeps_or_drops_its_whole_transaction(self):
        script = "redis.call('SET', 'a', 4) redis.call('FLUSHDB') redis.call('SET', 'b', 4)"
        with Cluster(1, **SMALL) as cluster, cluster.nodes[0].client(30) as client:
            client.pipeline([("MSET", "a", 1, "b", 1), ("MULTI",), ("SET", "first", 2), ("MSET", "a", 2, "b", 2),
                             ("EXEC",), ("MSET", "a", 3, "b", 3)])
            first = revision(client, "first")
            client.call("EVAL", script, 0)
            history = online(cluster, "history", "b").stdout.splitlines()
            flush = next(int(line.split()[0]) for line in history if "flush" in line)
            self.save(cluster)
        for point, values in ((first - 1, [b"1", b"1"]), (first, [b"2", b"2"]), (flush - 1, [b"3", b"3"]),
                              (flush, [None, b"4"])):
            with self.restored("--rev", point) as node:
                self.assertEqual(node.call("MGET", "a", "b"), values)

    def test_large_transactions_and_commands_are_whole(self):
        with Cluster(1) as cluster, cluster.nodes[0].client(120) as client:
            client.call("SADD", "set", *range(1000))
            client.call("SET", "begin", 1)
            client.call("EVAL", "for i = 1, 40000 do redis.call('SET', 'k' .. i, i) end", 0)
            client.call("SADD", "set", *range(1000, 41000))
            middle = revision(client, "k20000")
            self.assertLess(middle >> 16, revision(client, "k40000") >> 16)
            added = int(online(cluster, "history", "set").stdout.split()[0])
            points = {revision(client, "begin") + 65536: (2, 1000), middle: (40002, 1000), added - 1: (40002, 1000),
                      added: (40002, 41000)}
            self.save(cluster)
        for point, sizes in points.items():
            with self.restored("--rev", point) as node:
                self.assertEqual((node.call("DBSIZE", timeout=60), len(node.call("SMEMBERS", "set", timeout=60))), sizes)

    def test_times_and_revisions_name_the_same_points(self):
        with Cluster(1, **SMALL) as cluster:
            old = cluster.nodes[0]
            old.call("SET", "k", "good", "EX", 100000)
            good = revision(old, "k")
            old.terminate()  # The log's time stops, and falls behind the wall clock.
            old.start().wait_serving()
            old.call("SET", "k", "bad")
            bad = revision(old, "k")
            newest = self.save(cluster)["revision"]
        before = rfc3339(self.result(self.attempt("--rev", bad))["time_ms"] - 1)
        made = rfc3339(self.result(kvctl("backup", "verify", self.path))["made_ms"])
        self.result(self.attempt("--at", made))
        variants = ((), ("--rev", good), ("--resume-ttls",))
        self.assertEqual(len({self.result(self.attempt(*options))["cluster"] for options in variants}), 3)
        self.assertIn(str(newest), self.rejected("--rev", newest + 1))
        self.assertIn(str(newest), self.rejected("--at", "2200-01-01T00:00:00Z"))
        self.assertIn("can be restored is revision", self.rejected("--at", "7d"))
        self.assertIn("zone", self.rejected("--at", made[:-1], code=2))
        self.rejected("--at", "1s", "--rev", good, code=2)
        with Cluster(3, start=False, **SMALL) as cluster:
            first = self.restore(cluster.nodes[0], "--at", before)
            for node in cluster.nodes[1:]:
                self.assertEqual(self.restore(node, "--rev", first["revision"])["cluster"], first["cluster"])
            cluster.start()
            for node in cluster.nodes:
                self.assertEqual(wait_until("a read", lambda node=node: node.call("GET", "k"), 60), b"good")

    def test_a_backup_with_a_lagging_wall_clock_keeps_its_ttls(self):
        with Cluster(start=False, election_timeout=1000) as cluster:
            keys = Keys(start_with_lag(cluster))
            self.save(cluster)
        with Cluster(1, start=False) as cluster:
            self.restore(cluster.nodes[0])
            clocks_of(cluster)[cluster.nodes[0]].set_ahead(2 * HOUR_MS / 1000)
            keys.expect_growth(cluster.start().leader(), "long", 0, 0)

    def test_a_backup_does_not_claim_to_cover_the_time_after_its_snapshot(self):
        times_ms = []

        def delay_snapshot(reply):
            if b"\nmanifest\r" in reply:
                times_ms.append(time.time_ns() // 1_000_000)
                wait_until("the clock advances", lambda: time.time_ns() // 1_000_000 > times_ms[-1])
            return reply

        with Cluster(1, start=False, **SMALL) as cluster:
            node = cluster.nodes[0]
            proxy = Proxy(node.client_port, edit=delay_snapshot)
            node.start({"advertise-client": proxy.url.removeprefix("redis://")}).wait_serving()
            node.call("SET", "k", "v", timeout=60)
            with proxy:
                self.save(cluster)
        self.assertLessEqual(self.result(kvctl("backup", "verify", self.path))["made_ms"], times_ms[-1])

    def test_an_expired_key_stays_expired(self):
        with Cluster(1, **SMALL) as cluster, cluster.nodes[0].client(30) as client:
            client.pipeline([("MULTI",), ("SET", "token", "valid", "EX", 2), ("SET", "session", "valid", "EX", 1000),
                             ("EXEC",)])
            point = revision(client, "session")
            self.save(cluster)
            wait_until("the token expires", lambda: client.call("PTTL", "session") < 997500, 60)
        with self.restored("--rev", point) as node:
            self.assertIsNone(node.call("GET", "token"))
            self.assertIn(node.call("PTTL", "session"), range(1, 998000))
        with Cluster(3, start=False, **SMALL) as cluster:
            for node in cluster.nodes:
                self.restore(node, "--rev", point)
            for node in cluster.start().nodes:
                self.assertEqual(wait_until("a read", lambda node=node: node.call("MGET", "token"), 60), [None])
                self.assertIn(wait_until("a read", lambda node=node: node.call("PTTL", "session"), 60), range(1, 998000))

    def test_a_flush_of_compacted_data_can_be_undone_until_a_requested_compaction(self):
        with Cluster(1, **OPTIONS) as cluster:
            old = cluster.nodes[0]

            def disk():
                return self.result(online(cluster, "-o", "json", "disk"))

            typed.fill(old, 1, "kept")
            for start in range(0, 120, 10):
                data.fill(old, "k", 10, 8000, start)
                data.fill(old, "churn", 15, 8000)
            self.result(online(cluster, "-o", "json", "compact"))
            self.assertIn("table", [file["kind"] for file in disk()["files"]])
            old.call("FLUSHALL")
            point = wait_until("the flush is logged", lambda: re.search(r"revision before: (\d+)", old.log()))[1]
            for _ in range(2):
                old.kill()
                old.start().wait_serving()
                for _ in range(15):
                    data.fill(old, "churn", 15, 8000)
                wait_until("newer files are compacted", lambda: disk()["jobs"] > 0, 60)
            self.save(cluster)
            with self.restored("--rev", point) as node:
                data.verify(node, "k", 120, 8000)
                typed.verify(node, 1, "kept")
            self.assertIn("kept for flush-grace", online(cluster, "disk").stdout)
            self.assertIn("ended flush-grace", online(cluster, "compact").stdout)
            self.save(cluster)
            oldest = re.search(r"it covers revision (\d+)", self.rejected("--rev", point))[1]
            self.result(self.attempt("--rev", oldest))

    def expect_golden_content(self, *options):
        with self.restored(*options) as node:
            found = {key.decode(): (node.call("GET", key), node.call("PEXPIRETIME", key)) for key in node.call("KEYS", "*")}
            self.assertEqual(found, golden.content())

    def test_backups_of_all_releases(self):
        releases = re.findall(r"(?m)^## (\d+\.\d+)\.0\n\nReleased", Path(harness.TOP, "CHANGELOG.md").read_text("utf-8"))
        self.assertLessEqual({"0.1", "0.2", "0.3", *release_data.ROWS}, set(releases))
        for release in releases:
            folder = self.folder / release
            unpack(os.path.join(FOLDER, f"backup-{release}.tar.gz"), folder)
            self.path = folder / "plain"
            self.expect_golden_content()
            self.path, point = folder / "flushed", (folder / "revision").read_text()
            if release not in ("0.1", "0.2"):
                self.expect_golden_content("--rev", point)
            else:
                self.assertIn("it covers revision", self.rejected("--rev", point))

    def test_sharded_backups_with_the_formats_of_each_release(self):
        identity = self.enterContext(Archive()).identity
        for release in release_data.ROWS:
            unpack(os.path.join(FOLDER, f"backup-{release}.tar.gz"), self.folder / release)
            self.path = self.folder / release / "sharded"
            with self.subTest(release), self.restored("--identity", identity) as node:
                wait_until("all shards and indexes are loaded", lambda node=node: node.http("/readyz")[0] == 200, 60)
                release_data.verify(node, release)


if __name__ == "__main__":
    harness.main()
