#!/usr/bin/env python3
"""kvctl export to RDB files, and to real Redis and Valkey servers."""

import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import time
import unittest

import harness
from certs import Certs
from harness import Client, Cluster, wait_until
from importing import NO_ANSWER, REFUSED, USAGE, content, run
from mirroring import ELECTION_MS, LIBRARY, MARKER, Background, MirrorTest, fill, timeout_option
from reference import Redis


@unittest.skipUnless(shutil.which("redis-server"), "redis-server is not installed")
class ExportTest(MirrorTest):
    node_count = 1
    chunk_size = 1024

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(cls.node_count, election_timeout=ELECTION_MS, string_chunk_size=cls.chunk_size))

    def setUp(self):
        self.connect()
        run(self.ours, [("FLUSHALL",), ("FUNCTION", "FLUSH")])
        self.directory = pathlib.Path(harness.work_directory("export"))
        self.file = self.directory / "dump.rdb"

    def connect(self):
        self.ours = self.enterContext(self.cluster.leader().client(60))

    def serve(self, release=None, *options):
        self.redis = self.enterContext(Redis(release, options))
        self.url = f"redis://127.0.0.1:{self.redis.port}"
        return self.connect_target()

    def connect_target(self):
        self.theirs = self.enterContext(Client(self.redis.port, 60))
        wait_until("the server has loaded", lambda: "LOADING" not in str(self.theirs.pipeline([("DBSIZE",)])), 60)
        return self.theirs

    def export(self, *arguments, **more):
        return self.kvctl(self.cluster, "export", *arguments, **more)

    def follow(self, *arguments):
        self.follower = Background(self, self.cluster, "export", self.url, "--follow", *arguments).wait_for("all keys are copied")

    def sync(self, **more):
        self.catch_up(self.follower, self.ours, self.theirs, **more)

    def finish(self, copies=1):
        self.follower.finish(copies)
        self.assert_same(self.ours, self.theirs)


class Files(ExportTest):
    def assert_loads(self, header, *releases):
        self.assertEqual(header, self.file.read_bytes()[:9])
        for release in releases:
            with self.subTest(release):
                self.assert_same(self.ours, self.serve(release, "--dir", self.directory))
                checker = self.redis.program.removesuffix("server") + "check-rdb"
                self.assertIn(b"Checksum OK", subprocess.run([checker, self.file], capture_output=True, check=True).stdout)
        self.file.unlink()

    def test_the_lowest_version_loads_everywhere(self):
        run(self.ours, [("SET", "a", 1), ("ZADD", "z", 1, "m"), ("SET", "gone", 1, "PX", 1)])
        self.assertIn("not exported: users, cached scripts", self.export(self.file))
        self.assert_loads(b"REDIS0006", None)
        fill(self.ours)
        self.ours.call("DEL", "stream:wide")
        self.export(self.file, "--format", "valkey")
        self.assert_loads(b"REDIS0010", None, "8.8", "valkey")
        self.assertEqual(42, self.theirs.call("FCALL", "answer", 0))

    def test_field_ttls_need_a_format(self):
        fill(self.ours, field_ttls=True)
        self.ours.call("DEL", "stream:wide")
        self.assertIn("--format redis", self.export(self.file, code=REFUSED))
        self.assertEqual([], os.listdir(self.directory))
        self.export(self.file, "--format", "redis")
        self.assert_loads(b"REDIS0012", "8.8")
        self.export(self.file, "--format", "valkey")
        self.assert_loads(b"VALKEY080", "valkey")

    def test_stream_strings_of_two_sizes_need_a_format(self):
        run(self.ours, [("XADD", "s", "*", "f", b"x" * size) for size in (16_378, 2_097_146, 1)])
        self.assertIn("--format redis7", self.export(self.file, code=REFUSED))
        for name, header, release in (("redis7", b"REDIS0010", "7.4"), ("redis", b"REDIS0014", "8.8"), ("valkey", b"VALKEY080", "valkey")):
            self.assertIn("load this file only in", self.export(self.file, "--format", name))
            self.assert_loads(header, release)

    def test_standard_output_and_a_large_collection(self):
        run(self.ours, (("RPUSH", "large", os.urandom(100_000)) for _ in range(100)))
        command = [os.path.join(harness.BIN, "kvctl"), "--nodes", f"127.0.0.1:{self.cluster.nodes[0].client_port}",
                   *timeout_option(), "export", "-"]
        for path, code in ((self.file, 0), ("/dev/full", REFUSED)):
            with open(path, "wb") as out:
                done = subprocess.run(command, stdout=out, stderr=subprocess.PIPE, env=harness.clean_environment(), check=False)
            self.assertEqual(code, done.returncode, done.stderr)
        self.assert_loads(b"REDIS0006", None)
        self.theirs.call("FLUSHALL")
        self.export(self.url + "/0")
        self.assertIn("no key matches", self.export(self.url + "/0", "--source-db", 13, "--prune", code=REFUSED))
        self.assert_same(self.ours, self.theirs)

    def test_mistakes_are_explained(self):
        self.file.write_text("mine")
        closed = f"redis://127.0.0.1:{harness.free_port()}"
        for code, text, *arguments in (
                (REFUSED, "already exists", self.file), (REFUSED, "cannot write", self.directory / "no" / "file"),
                (USAGE, "not for a file", self.file, "--follow"), (USAGE, "redis or valkey", self.file, "--format", "x"),
                (USAGE, "--prefix is empty", self.file, "--prefix", ""), (USAGE, "0 to 15", self.file, "--source-db", 16),
                (USAGE, "--source-db", closed + "/2"), (USAGE, "--source-db", closed + "/0", "--prune"),
                (USAGE, "give a server as", closed.removeprefix("redis://")),
                (USAGE, "is for a file", closed, "--format", "redis"), (NO_ANSWER, "refused", closed)):
            with self.subTest(arguments):
                self.assertIn(text, self.export(*arguments, code=code))
        self.assertEqual("mine", self.file.read_text())


class Servers(ExportTest):
    def test_all_types_go_from_redis_through_flashkv_to_valkey_and_redis(self):
        fill(self.serve("8.8"), field_ttls=True)
        original = content(self.theirs)
        self.kvctl(self.cluster, "import", self.url, "--no-follow")
        for release in ("valkey", "8.8", "7.4"):
            with self.subTest(release):
                self.serve(release)
                self.export(self.url)
                self.assertTrue(original == content(self.theirs))
                self.assertEqual(42, self.theirs.call("FCALL", "answer", 0))

    def test_a_replica_is_told_to_use_export_and_backs_off(self):
        log = self.directory / "replica.log"
        self.serve(None, "--logfile", str(log)).call("REPLICAOF", "127.0.0.1", self.cluster.nodes[0].client_port)
        wait_until("a second attempt", lambda: len(re.findall("PSYNC.*kvctl export", log.read_text())) >= 2, 60)
        self.assertNotIn("Retrying with SYNC", log.read_text())

    def test_a_target_with_data_needs_prune(self):
        fill(self.ours)
        run(self.serve(), [("SELECT", 9), ("SET", "mine", 1)])
        self.assertIn('database 9 has the key "mine"', self.export(self.url, code=REFUSED))
        self.export(self.url + "/9", "--source-db", 0, "--prefix", "list:p")
        self.assertEqual({(9, b"mine"), (9, b"list:packed")}, set(content(self.theirs)))
        self.export(self.url, "--prune")
        self.assert_same(self.ours, self.theirs)

    def test_unsuitable_targets_are_rejected(self):
        fill(self.ours, field_ttls=True)
        before = content(self.ours)
        own = f"redis://127.0.0.1:{self.cluster.nodes[0].client_port}"
        self.assertIn("FlashKV node", self.export(own, "--prune", code=REFUSED))
        self.assert_same(before, self.ours)
        for text, release, *options in (
                ("may evict", None, "--maxmemory", "1gb", "--maxmemory-policy", "allkeys-lru"),
                ("replica", None, "--replicaof", "127.0.0.1", harness.free_port()),
                ("cluster mode", None, "--cluster-enabled", "yes", "--cluster-port", harness.free_port()),
                ("KVCTL_TARGET_PASS", None, "--requirepass", "secret"), ("OOM", "7.4", "--maxmemory", 1),
                ("no database 3", "7.4", "--databases", 2), ("fields with a TTL", "7.2")):
            with self.subTest(text):
                self.serve(release, *options)
                self.assertIn(text, self.export(self.url, code=REFUSED))

    def test_tls_and_a_password(self):
        certs, port = Certs("redis"), harness.free_port()
        self.ours.call("SET", "k", 1)
        self.serve(None, "--tls-cert-file", certs / "redis.crt", "--tls-key-file", certs / "redis.key", "--tls-ca-cert-file",
                   certs / "ca.crt", "--tls-port", port, "--requirepass", "secret").call("AUTH", "secret")
        url = f"rediss://127.0.0.1:{port}"
        self.assertIn("--target-cacert", self.export(url, code=REFUSED))
        Background(self, self.cluster, "export", url, "--target-cacert", certs / "ca.crt", "--target-cert", certs / "redis.crt",
                   "--target-key", certs / "redis.key", environment=harness.clean_environment({"KVCTL_TARGET_PASS": "secret"})).result()
        self.assert_same(self.ours, self.theirs)


class Following(ExportTest):
    def test_a_small_change_to_a_large_collection_is_small(self):
        fill(self.ours, many=3000)
        self.serve()
        self.follow()
        self.theirs.call("CONFIG", "RESETSTAT")
        for line in """LPUSH list:many a b, RPOP list:many, LMOVE list:many list:many LEFT RIGHT, LREM list:many 1 e900,
                LINSERT list:many BEFORE e50 x, LSET list:many 70 y, HSET hash:many e1 x, HDEL hash:many e2, SPOP set:many,
                ZPOPMIN zset:many, ZADD zset:many 5 e9, EXPIRE set:many 90000, XADD stream:many MAXLEN 2990 * f v,
                XREADGROUP GROUP g new COUNT 5 STREAMS stream:many >, XACK stream:many g 1-0,
                XAUTOCLAIM stream:many g other 0 0""".split(","):
            self.ours.call(*line.split())
            self.sync()
        self.assertNotRegex(self.theirs.call("INFO", "commandstats"), b"cmdstat_(restore|rename)")
        self.finish()

    def test_a_field_that_is_removed_and_added_again_moves_to_the_end(self):
        fields = [f"field:{number}" for number in range(100)]
        self.ours.call("HSET", "hash", *(word for field in fields for word in (field, "v" * 30)))
        self.serve()
        self.follow()
        self.theirs.call("CONFIG", "RESETSTAT")
        for commands in ([("HDEL", "hash", fields[0]), ("HSET", "hash", "new", 1)],
                         [("HDEL", "hash", fields[5]), ("HSET", "hash", fields[5], 1, "newer", 1)]):
            self.assertNotRegex(self.theirs.call("INFO", "commandstats"), b"cmdstat_(restore|rename)")
            self.ours.pipeline([("MULTI",), *commands, ("EXEC",)])
            self.sync()
            self.assertEqual(self.theirs.call("HKEYS", "hash"), self.ours.call("HKEYS", "hash"))
        self.finish()

    def test_a_hole_left_by_trimming_records_no_deletion(self):
        run(self.ours, [*(("XADD", "s", number, "f", "v") for number in (1, 2, 3)), ("XGROUP", "CREATE", "s", "g", 0),
                        ("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">"), ("XACK", "s", "g", 2)])
        self.serve()
        self.follow()
        self.assertEqual(1, self.ours.call("XTRIM", "s", "MAXLEN", 0, "ACKED"))
        self.finish()

    def test_transactions_stay_atomic(self):
        run(self.ours, [("SADD", "set", *range(200)), ("SELECT", 1), ("SET", "size", 200), ("SELECT", 0)])
        self.serve()
        self.follow()

        def has_size(wanted):
            count, _, size, _ = run(self.theirs, [("MULTI",), ("SCARD", "set"), ("SELECT", 1), ("GET", "size"), ("SELECT", 0), ("EXEC",)])[-1]
            self.assertEqual(int(size), count)
            return count == wanted

        for size in (201, 40_000, 40_001):  # The second one spans several log entries.
            run(self.ours, [("MULTI",), ("SADD", "set", *range(size)), ("SELECT", 1), ("SET", "size", size), ("SELECT", 0), ("EXEC",)])
            self.follower.wait("the transaction arrives", lambda size=size: has_size(size))
        run(self.ours, [("SREM", "set", *range(35_000)), ("FUNCTION", "LOAD", LIBRARY % 7), ("SWAPDB", 0, 1)])
        self.finish()
        self.assertEqual(7, self.theirs.call("FCALL", "answer", 0))

    def test_a_renewal_arrives_after_the_key_has_expired_on_the_target(self):
        self.serve("7.4")
        self.follow()
        for ttl_ms in (1500, 6000, 30_000):  # A slow machine needs more time to renew.
            run(self.ours, [("SET", "s", 1, "PX", ttl_ms), ("SADD", "set", *range(300)), ("PEXPIRE", "set", ttl_ms),
                            ("HSETEX", "h", "PX", ttl_ms, "FIELDS", 1, "f", 1), ("EXPIRE", "h", 90_000)])
            self.sync()
            self.follower.process.send_signal(signal.SIGSTOP)
            os.waitpid(self.follower.process.pid, os.WUNTRACED)
            renewed = run(self.ours, [("PERSIST", "s"), ("EXPIRE", "set", 90_000), ("HPERSIST", "h", "FIELDS", 1, "f")])
            wait_until("the keys expire on the target", lambda: self.theirs.call("EXISTS", "s", "set", "h") == 0, 60)
            self.follower.process.send_signal(signal.SIGCONT)
            if renewed == [1, 1, [1]]:
                break
        self.finish()
        self.assertEqual(3, self.theirs.call("EXISTS", "s", "set", "h"))

    def test_lost_connections_duplicate_nothing_and_a_restart_causes_a_new_copy(self):
        self.ours.call("RPUSH", "list", *range(300))
        self.serve()
        self.follow()
        for number in range(300):
            self.ours.call("RPUSH", "list", number)
            if number % 10 == 0:
                self.theirs.call("CLIENT", "KILL", "TYPE", "normal")
        self.sync()
        self.assert_same(self.ours, self.theirs, MARKER)
        for copies in (2, 3):  # Empty, then from an old snapshot.
            self.redis.stop()
            self.redis.start()
            self.follower.wait_for("all keys are copied", copies)
            self.connect_target().call("SAVE")
            self.ours.call("DEL", "list")
            # If the snapshot lacks only a transaction whose reply is lost in the restart, kvctl resends that and needs
            # no new copy. So the snapshot must lack two.
            self.sync()
            self.sync()
        self.finish(copies=3)

    def test_verification_fails_on_any_difference_and_a_rerun_repairs_it(self):
        fill(self.ours)
        self.serve()
        self.follow()
        run(self.theirs, [("LSET", "list:many", 5, "x"), ("PERSIST", "mortal"), ("DEL", "set:many"), ("SET", "extra", 1),
                          ("XACK", "stream:many", "g", "1-0")])
        self.assertIn("differ on the target: 5;", str(self.follower.stop(REFUSED)))
        self.assertIn("copied to it: 5;", self.export(self.url, code=REFUSED))
        self.export(self.url, "--overwrite")
        self.assert_same(self.ours, self.theirs)

    def test_a_second_export_takes_over(self):
        self.ours.call("SET", "k", 1)
        self.serve()
        self.follow()
        first, self.follower = self.follower, Background(self, self.cluster, "export", self.url, "--follow")
        self.follower.wait("it takes over", lambda: self.ours.call("INCR", "k") and "all keys are copied" in self.follower.log())
        self.assertIn("another kvctl", str(first.result(REFUSED)))
        self.finish()

    def test_a_write_after_the_signal_is_copied_or_reported(self):
        fill(self.ours, many=3000)
        self.serve()
        self.follow()
        safe = 0  # The last write that was acknowledged before the verification scanned the target.
        self.theirs.call("CONFIG", "RESETSTAT")
        self.follower.process.terminate()
        for _ in range(1_000_000):
            number = self.ours.call("INCR", "counter")
            if self.follower.process.poll() is not None or b"cmdstat_scan" in self.theirs.call("INFO", "commandstats"):
                break
            safe = number
        if self.follower.process.wait(90 * harness.SLOW) == 0:
            self.assertGreaterEqual(int(self.theirs.call("GET", "counter") or 0), safe)
        else:
            self.assertIn("still being written to", str(self.follower.result(REFUSED)))

    def test_a_prefix_survives_flush_and_swap(self):
        run(self.ours, [("MSET", "p:a", 1, "other", 1)])
        self.serve().call("SET", "mine", 1)
        self.follow("--prefix", "p:")
        for command in (("FLUSHALL",), ("SWAPDB", 0, 1)):
            run(self.ours, [command, ("SET", "other", 2)])
            self.sync(key="p:b")
        self.follower.stop()
        self.assertEqual({(0, b"mine"), (0, b"p:b"), (1, b"p:b")}, set(content(self.theirs)))


class Failovers(ExportTest):
    node_count = 3
    chunk_size = 5

    def check_random_commands(self, release):
        self.serve(release)
        self.follow()
        began = time.monotonic()
        for at, (name, begin, pipelines) in enumerate(self.random_rounds([3])):
            with self.subTest(name):
                for step, commands in enumerate([[("FLUSHALL",), *begin], *pipelines]):
                    self.ours.pipeline([*commands, ("SELECT", 0)])
                    if (at % 12, step) == (1, 4):
                        self.restart_leader(self.cluster)
                        self.connect()
                    if step % 3 == 0:
                        self.sync()
                        self.assert_same(self.ours, self.theirs, MARKER)
        if self.follower.log().count("following changes") == 1:
            outages = self.follower.log().partition("following changes")[2].count("the source is unreachable")
            self.assertLessEqual(outages, 2 + (time.monotonic() - began) / 10, "at most one report in 10 s")
        self.finish()

    def test_random_commands(self):
        self.check_random_commands("valkey")

    if "--long" in sys.argv:
        def test_random_commands_to_redis(self):
            self.check_random_commands("8.8")


if __name__ == "__main__":
    harness.main()
