#!/usr/bin/env python3
"""kvbench against a node, Redis, etcd, and a mock that stalls.

Runs are counted in requests, and times have lower bounds only: a slow machine changes no result."""

import binascii
import contextlib
import csv
import json
import os
import shutil
import socket
import subprocess
import threading
import time
import unittest

import harness
from harness import Client, Cluster, wait_until
from sharding import PATIENT, ShardedCluster

STALL_MS = 500
FIRST_COLUMNS = ("label,protocol,operation,connections,pipeline,value_size,keys,seconds,requests,successes,misses,errors,"
                 "rate,mean_ms,p50_ms,p99_ms,p999_ms,max_ms,client_cpu_us")
YCSB = {"a": {"read": 0.5, "write": 0.5}, "b": {"read": 0.95, "write": 0.05}, "c": {"read": 1},
        "d": {"read": 0.95, "insert": 0.05}, "e": {"scan": 0.95, "insert": 0.05}, "f": {"read": 0.5, "read_modify_write": 0.5}}


def kvbench(port, line, *more):
    return subprocess.run([os.path.join(harness.BIN, "kvbench"), f"--address=127.0.0.1:{port}", "--connections=8",
                           *line.split(), *more], capture_output=True, text=True, timeout=200, check=False)


def measure(port, line, *more):
    done = kvbench(port, line, "--format=json", *more)
    assert done.returncode == 0, f"{line}: {done.stderr}"
    return {**json.loads(done.stdout), "stderr": done.stderr}


@contextlib.contextmanager
def mock(pause_of):
    """Answers the PINGs of one connection, each after `pause_of(its number)` seconds."""
    def serve():
        with contextlib.suppress(OSError), listener.accept()[0] as peer, peer.makefile("rb") as requests:
            peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for number, _ in enumerate(line for line in requests if line == b"PING\r\n"):
                if pause_of(number):
                    time.sleep(pause_of(number))
                peer.sendall(b"+PONG\r\n")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=serve, daemon=True).start()
        yield listener.getsockname()[1]


@contextlib.contextmanager
def other_server(name, arguments_of):
    """Redis or etcd, which deploy/deps --test installs."""
    if not shutil.which(name):
        raise unittest.SkipTest(f"{name} is not installed")
    directory, port = harness.work_directory(), harness.free_port()
    os.makedirs(directory, exist_ok=True)
    process = harness.spawn([name, *arguments_of(port)], os.path.join(directory, "log"), cwd=directory)
    try:
        yield port
    finally:
        process.kill()
        process.wait()
    shutil.rmtree(directory)


class Workloads(unittest.TestCase):
    def expect_all(self, count, result):
        self.assertEqual((count, count), (result["requests"], result["successes"]), result)

    def test_slots_select_the_keys_of_one_shard(self):
        with Cluster(1) as cluster:
            node = cluster.nodes[0]
            self.expect_all(2000, measure(node.client_port, "--keys 100 --slots 4000-9000 --requests 2000 --pipeline 50"))
            names = [b"key:%012d" % number for number in range(100)]
            self.assertEqual(sorted(node.call("KEYS", "*")),
                             [name for name in names if 4000 <= binascii.crc_hqx(name, 0) % 16384 <= 9000])
            for operation in ("set", "get"):
                self.expect_all(2000, measure(node.client_port, "--keys 100 --slots 4000-9000 --pair-slots 0-3999 "
                                                                f"--requests 2000 --pipeline 50 --operation {operation}"))
            self.assertEqual(sorted(node.call("KEYS", "*")), [name for name in names if binascii.crc_hqx(name, 0) % 16384 <= 9000])
            for line in ("--slots 7", "--pair-slots 0-9",
                         "--slots 9-8", "--slots 0-16384", "--slots 0-0 --keys 1", "--slots 0-9 --type set"):
                self.assertIn("--slots", kvbench(node.client_port, line).stderr)

    def test_cluster_sends_each_key_to_its_master(self):
        with ShardedCluster(3, shards=2, split=[0], **PATIENT) as cluster:
            node = cluster.nodes[0]
            line = "--cluster --keys 2000 --pipeline 7 --threads 3"
            self.expect_all(2000, measure(node.cluster_client_port, f"{line} --operation fill"))
            self.expect_all(3000, measure(node.cluster_client_port, f"{line} --operation get --requests 3000"))
            self.assertEqual(2000, node.call("DBSIZE"))
            for leader in (cluster.shard_leader(0), cluster.shard_leader(1)):
                wait_until("each master has counted its half", lambda leader=leader: int(
                    leader.call("INFO", "stats").split(b"total_commands_processed:")[1].split()[0]) > 2200)
            self.assertIn("use a Cluster port", kvbench(node.client_port, "--cluster").stderr)
            for option in ("--rate 5", "--window", "--type set", "--operation scan"):
                self.assertIn("--cluster", kvbench(node.cluster_client_port, f"--cluster {option}").stderr)

    def ycsb(self, port, line, filled=100):
        """Gives the results by letter. No read may miss, not even of a key that was just inserted."""
        self.expect_all(filled, measure(port, f"{line} --keys 100 --operation fill"))
        results = {}
        for letter, shares in YCSB.items():
            result = results[letter] = measure(port, f"{line} --keys 100 --operation ycsb-{letter} --requests 200 --threads 2")
            self.expect_all(200, result)
            self.assertEqual(set(shares), set(result["kinds"]))
            for kind, share in shares.items():
                self.assertAlmostEqual(share, result["kinds"][kind]["count"] / 200, delta=0.12)
            self.assertEqual("latest" if letter == "d" else "zipfian", result["distribution"])
        return results

    def test_ycsb_against_redis(self):
        with other_server("redis-server", lambda port: ["--bind", "127.0.0.1", "--port", str(port), "--save", ""]) as port:
            wait_until("Redis answers", lambda: kvbench(port, "--operation ping --requests 1").returncode == 0, 60)
            self.assertEqual("mget", self.ycsb(port, "--pipeline 4")["e"]["scan"])
            with Client(port, timeout=60) as client:
                client.call("CONFIG", "RESETSTAT")
                modified = measure(port, "--keys 100 --operation ycsb-f --requests 200 --pipeline 4 --window")
                calls = client.call("INFO", "commandstats").decode()
            self.assertIn("cmdstat_get:calls=200,", calls)
            self.assertIn(f"cmdstat_set:calls={modified['kinds']['read_modify_write']['count']},", calls)

    def test_ycsb_against_etcd(self):
        if "libnghttp2" in kvbench(harness.free_port(), "--protocol etcd --operation ping").stderr:
            self.skipTest("kvbench was built without libnghttp2")

        def arguments(port):
            client, peer = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{harness.free_port()}"
            return ["--data-dir", "data", "--listen-client-urls", client, "--advertise-client-urls", client,
                    "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", f"default={peer}",
                    "--heartbeat-interval", "20", "--election-timeout", "200"]
        with other_server("etcd", arguments) as port:
            wait_until("etcd answers", lambda: kvbench(port, "--protocol etcd --requests 1").returncode == 0, 60)
            self.ycsb(port, "--protocol etcd --pipeline 8 --value-size 1")
            self.expect_all(50, measure(port, "--protocol etcd --value-size 1 --keys 100 --operation get --rate 1k --requests 50"))
            absent = measure(port, "--protocol etcd --value-size 1 --first-key 1m --operation get --requests 20")
            self.assertEqual(20, absent["misses"])

    def test_against_a_node(self):
        with Cluster(1) as cluster, cluster.leader(60).client(60) as client:
            port = cluster.nodes[0].client_port
            for part in (self.records, self.collections, self.ranges_and_sizes, self.formats):
                with self.subTest(part.__name__):
                    client.call("FLUSHALL")
                    part(port, client)

    def records(self, port, client):
        results = self.ycsb(port, "--pipeline 8")
        self.assertEqual("range", results["e"]["scan"])
        self.assertEqual(100 + max(results[letter]["kinds"]["insert"]["count"] for letter in "de"), client.call("DBSIZE"))
        self.ycsb(port, "--pipeline 8 --type hash --elements 2 --value-size 100", filled=200)
        self.assertEqual(2, client.call("HLEN", "hash:000000000100"))

    def collections(self, port, client):
        for kind, size in (("hash", "HLEN"), ("list", "LLEN"), ("set", "SCARD"), ("zset", "ZCARD"), ("stream", "XLEN")):
            line = f"--type {kind} --keys 3 --elements 20 --pipeline 8 --operation"
            self.assertEqual(8, measure(port, f"{line} scan --requests 8")["misses"])
            self.assertEqual(8, measure(port, f"{line} get --requests 8")["misses"])
            self.expect_all(60, measure(port, f"{line} fill"))
            self.assertEqual(20, client.call(size, f"{kind}:000000000002"))
            self.expect_all(16, measure(port, f"{line} scan --requests 16"))
            self.expect_all(16, measure(port, f"{line} mix --read-percent 50 --requests 16"))

    def ranges_and_sizes(self, port, client):
        self.expect_all(1100, measure(port, "--operation fill --first-key 10m --keys 1.1k --threads 3 --pipeline 32 --ttl 1h"))
        self.assertEqual(1100, client.call("KV.RANGE", "key:000010000000", "key:000010001100", "COUNT"))
        self.assertTrue(3000 < client.call("TTL", "key:000010001099") <= 3600)
        cold = measure(port, "--operation get --keys 10m --distribution zipfian --requests 100")
        self.assertEqual(100, cold["misses"])
        self.assertIn("--operation fill", cold["stderr"])
        self.assertIn("--operation fill", measure(port, "--operation ycsb-a --requests 8")["stderr"])
        self.expect_all(2, measure(port, "--operation fill --keys 2", "--value-size", "1 MiB"))
        self.assertEqual(1 << 20, client.call("STRLEN", "key:000000000001"))
        self.expect_all(4, measure(port, "--operation get --keys 2 --value-size 1mb --requests 4"))
        other = kvbench(port, "--operation get --keys 2 --requests 1")
        self.assertEqual(1, other.returncode)
        self.assertIn("--value-size", other.stderr)

    def formats(self, port, _):
        line = "--operation ping --rate 1k --requests 100 --threads 2"
        label = os.fsdecode('a "b",\n\u00e9\x1b'.encode() + b"\xff")
        result = measure(port, line, "--interval=20ms", "--label", label)
        self.assertEqual('a "b",\n\u00e9  ', result["label"])
        self.assertGreaterEqual(result["seconds"], 0.099)
        self.assertGreaterEqual(len(result["timeline"]), 5)
        self.assertEqual(100, sum(row["successes"] for row in result["timeline"]))
        text = kvbench(port, line, "--format=csv", "--label", label).stdout
        self.assertTrue(text.startswith(FIRST_COLUMNS + ","), text)
        (row,) = csv.DictReader(text.splitlines(keepends=True))
        self.assertEqual(result["label"], row["label"])
        self.assertEqual(set(result) - {"timeline", "kinds", "first_error", "stderr"}, set(row))
        self.assertEqual(("100", "1000", "2"), (row["successes"], row["target_rate"], row["threads"]))
        self.assertNotIn(None, row.values())
        rows = list(csv.DictReader(kvbench(port, line, "--format=csv", "--interval=20ms").stdout.splitlines()))
        self.assertEqual({"label", *result["timeline"][0]}, set(rows[0]))
        once = "--operation ping --requests 1"
        for formula in ("=1+1", "+1", "-1", "@SUM(A1)", "\tx", " =1", '=HYPERLINK("x\\y")' + "z" * 80):
            self.assertEqual(formula, measure(port, once, f"--label={formula}")["label"])
            for more in ((), ("--interval=20ms",)):
                lines = kvbench(port, once, "--format=csv", f"--label={formula}", *more).stdout.splitlines()
                self.assertEqual("'" + formula, next(csv.DictReader(lines))["label"])
        self.assertEqual(100, sum(int(row["successes"]) for row in rows))
        text = kvbench(port, line, "--interval=20ms").stdout
        for words in ("longest wait", "100 succeeded", "1000/s were due"):
            self.assertIn(words, text)


class OpenLoop(unittest.TestCase):
    LINE = "--operation ping --connections 1"

    def test_the_p99_sees_a_stall_that_only_one_request_was_sent_into(self):
        with mock(lambda number: STALL_MS / 1000 if number == 100 else 0) as port:
            result = measure(port, f"{self.LINE} --rate 1k --requests 500 --interval 100ms")
        self.assertEqual((500, 0), (result["successes"], result["dropped"]))
        # 400 requests became due in it, one a millisecond. A closed loop would have one slow request in 500.
        self.assertGreaterEqual(result["p99_ms"], STALL_MS - 10)
        self.assertGreaterEqual(result["p50_ms"], STALL_MS - 260)
        self.assertGreaterEqual(result["late"], 399)
        silent = [row for row in result["timeline"] if row["successes"] == 0]
        self.assertGreaterEqual(len(silent), 3)
        self.assertGreaterEqual(max(row["wait_ms"] for row in silent), STALL_MS - 200)

    def test_requests_that_never_left_are_in_the_latencies(self):
        with mock(lambda number: 1.5 if number == 0 else 0) as port:
            result = measure(port, f"{self.LINE} --rate 1k --seconds 200ms")
        self.assertGreaterEqual(result["kinds"]["ping"]["count"], 200)
        self.assertGreaterEqual(result["p99_ms"], 1400)
        self.assertNotEqual("", result["behind"])
        self.assertIn("--rate 1000 was not kept", result["stderr"])

    def test_drop_counts_what_finds_the_pipeline_full(self):
        with mock(lambda _: 0) as port:
            result = measure(port, f"{self.LINE} --rate 1k --requests 8 --pipeline 4 --burst 10 --drop")
        self.assertEqual(8, result["successes"])
        self.assertGreaterEqual(result["dropped"], 6)

    def test_a_timeout_is_told(self):
        with mock(lambda _: 0) as port:
            result = measure(port, f"{self.LINE} --rate 10 --timeout 100ms")
        self.assertTrue(result["timed_out"])
        self.assertIn("--timeout 0.1 ended the run", result["stderr"])


class Loss(unittest.TestCase):
    def test_connection_that_breaks_is_named_with_the_time(self):
        def hang_up(number):
            if number == 3:
                raise OSError
        with mock(hang_up) as port:
            done = kvbench(port, "--operation ping --connections 1")
        self.assertEqual(2, done.returncode)
        self.assertRegex(done.stderr, rf"127.0.0.1:{port}, [0-9.]+ s after the start: the server closed")


class Options(unittest.TestCase):
    def test_what_makes_no_sense_is_refused_by_name(self):
        port = harness.free_port()
        for line in ("--keys 10,000", "--keys 10kb", "--keys 1.5", "--rate nan", "--rate 0", "--value-size 9MiB", "--value-size 1x",
                     "--seconds 2h", "--interval 1ms", "--ttl 0", "--threads 9", "--distribution zipf", "--operation ycsb-g",
                     "--burst 2", "--drop", "--elements 5", "--scan mget", "--ttl 1 --type set", "--type set --protocol etcd",
                     "--type list --operation ycsb-a", "--distribution latest --operation fill"):
            done = kvbench(port, line)
            self.assertEqual((2, ""), (done.returncode, done.stdout), line)
            self.assertIn(line.split()[0], done.stderr)


if __name__ == "__main__":
    harness.main()
