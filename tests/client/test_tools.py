#!/usr/bin/env python3
"""kvctl against a real cluster: answers, JSON, exit codes, and what happens when nodes die."""

import json
import os
import pty
import select
import shutil
import signal
import subprocess
import sys
import time
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness  # noqa: E402
from harness import Cluster  # noqa: E402

DONE, REFUSED, USAGE, NO_ANSWER, UNKNOWN = range(5)


class Kvctl(unittest.TestCase):
    def ctl(self, cluster, *arguments, code=DONE, **more):
        done = cluster.kvctl(*arguments, **more)
        self.assertEqual(code, done.returncode, f"{arguments}: {done.stdout}{done.stderr}")
        return done

    def json(self, cluster, *arguments, **more):
        return json.loads(self.ctl(cluster, "-o", "json", *arguments, **more).stdout)

    @unittest.skipUnless(shutil.which("age-keygen"), "age is not installed")
    def test_repeated_options(self):
        folder = harness.work_directory()
        files = [os.path.join(folder, f"key,{number}") for number in range(3)]
        for path in files:
            subprocess.run(["age-keygen", "-o", path], capture_output=True, check=True, timeout=30)
        keys = [subprocess.check_output(["age-keygen", "-y", path], text=True, timeout=30) for path in files]
        listed, backup = os.path.join(folder, "recipients"), os.path.join(folder, "backup")
        with open(listed, "w", encoding="ascii") as file:
            file.write(keys[1])
        with Cluster(1) as cluster:
            # The same value may be repeated, and a wrapper's global options may be overridden.
            self.ctl(cluster, "--timeout", "1", "--timeout", "30s", "--db", "1",
                     "set", "k", "v", "--db", "2", "--ttl", "2w", "--ttl=2w")
            self.assertGreater(self.json(cluster, "--db", "2", "get", "k")["ttl_ms"], 13 * 86400000)
            self.ctl(cluster, "--timeout", "30s", "backup", "save", backup, "--recipient", keys[0], "--recipient", listed)
            for path in files[:2]:
                self.ctl(cluster, "backup", "verify", backup, "--identity", path, "--identity", files[2])
            self.assertNotEqual(DONE, cluster.kvctl("backup", "verify", backup, "--identity", files[2]).returncode)
            for name, second, is_joined in (("joined", "b=127.0.0.1:2", True), ("replaced", "a=127.0.0.1:2", False)):
                done = self.ctl(cluster, "backup", "restore", backup, "--identity", files[0], "--data", os.path.join(folder, name),
                                "--name", "a", "--cluster", "a=127.0.0.1:1", "--cluster", second)
                self.assertEqual(is_joined, "the last value applies" not in done.stderr)
            done = self.ctl(cluster, "backup", "stream", f"file://{folder}/archive", "--keep", "3600", code=USAGE)
            self.assertIn("6mo", done.stderr)

    def test_doubtful_options_are_accepted_with_a_warning(self):
        folder, nowhere = harness.work_directory(), f"127.0.0.1:{harness.free_port()}"
        repeats = ("set k v --ttl 1s --ttl=1h", "scan --prefix a --prefix b", "--prefix a scan --prefix b",
                   "get k --rev 1 --rev 2", "import archive --rev 0:1 --rev 2", "import archive --rev 0:1,1:1 --rev 1:2",
                   "import archive --at 1h --at 2h", "backup stream archive --keep 30d --keep 1h", "del k --db 1 -n 2",
                   f"del k --nodes {nowhere} --nodes {nowhere},{nowhere}")
        minutes = ("backup stream archive --keep 30M", "backup stream archive --snapshot-interval 1H30M", "import archive --at 10M")
        for line in repeats + minutes:
            words = [f"file://{folder}" if word == "archive" else word for word in line.split()]
            done = subprocess.run([os.path.join(harness.BIN, "kvctl"), "--nodes", nowhere, *words],
                                  capture_output=True, text=True, timeout=60, check=False)
            self.assertNotEqual(USAGE, done.returncode, done)
            self.assertIn("the last value applies" if line in repeats else "means minutes", done.stderr)

    def test_data(self):
        with Cluster() as cluster:
            self.ctl(cluster, "set", "k", "v")
            self.assertEqual("v\n", self.ctl(cluster, "get", "k").stdout)
            value = self.json(cluster, "get", "k")
            self.assertEqual(("k", "v"), (value["key"], value["value"]))
            self.assertIn("ttl_ms", value)
            self.ctl(cluster, "set", "k", "w", "--if-absent", code=REFUSED)
            self.ctl(cluster, "set", "k", "w", "--if-revision", str(value["revision"]))
            self.ctl(cluster, "set", "k", "x", "--if-revision", str(value["revision"]), code=REFUSED)
            self.assertEqual("w", self.json(cluster, "get", "k")["value"])
            self.ctl(cluster, "set", "t", "1", "--ttl", "100000")
            self.assertTrue(90_000 < self.json(cluster, "get", "t")["ttl_ms"] <= 100_000)
            self.assertEqual("5", self.ctl(cluster, "incr", "t", "4").stdout.strip())
            self.ctl(cluster, "get", "nothing", code=REFUSED)
            self.ctl(cluster, "del", "k", "t")
            self.ctl(cluster, "get", "k", code=REFUSED)
            # Bytes that are no text survive.
            self.ctl(cluster, "set", "raw", "caf\u00e9 \u2713\t\"")
            self.assertEqual("caf\u00e9 \u2713\t\"", self.json(cluster, "get", "raw")["value"])

    def test_input_in_utf_16(self):
        with Cluster(1) as cluster:
            program = os.path.join(harness.BIN, "kvctl")
            address = f"127.0.0.1:{cluster.nodes[0].client_port}"

            def run(command, text, encoding):
                done = subprocess.run([program, "--nodes", address, command], input=text.encode(encoding),
                                      capture_output=True, timeout=20 * harness.SLOW, check=False)
                return done.returncode, done.stdout.decode(), done.stderr.decode()

            for encoding in ("utf-16", "utf-16-le", "utf-16-be"):
                self.assertEqual((DONE, "OK\ncaf\u00e9\n", ""),
                                 run("shell", "SET k caf\u00e9\r\nget k\r\n", encoding))
                self.assertEqual((DONE, "succeeded\n1\n", ""),
                                 run("txn", "if\nvalue k = caf\u00e9\nthen\ndel k", encoding))
            code, _, told = run("shell", "set k a\0b\n", "ascii")
            self.assertEqual(USAGE, code)
            self.assertIn("line 1: it contains a NUL byte", told)

    def test_shells_are_told_what_may_come_next(self):
        with Cluster() as cluster:
            node = f"127.0.0.1:{cluster.nodes[0].client_port}"

            def offers(*words):
                # With the address among the words: a shell hands over what was typed.
                done = self.ctl(cluster, "complete", "--", "--nodes", node, *words)
                self.assertEqual("", done.stderr)
                return done.stdout.splitlines()

            for key in ("user:1", "user:2", "other", "two words"):
                self.ctl(cluster, "set", key, "1")
            self.assertEqual(["set"], offers("se"))
            self.assertEqual(["save", "verify", "stream", "list", "restore"], offers("backup", ""))
            self.assertEqual(["--ttl"], offers("set", "k", "--tt"))
            self.assertEqual(["json"], offers("-o", "j"))
            self.assertEqual(["user:1", "user:2"], offers("-o", "json", "get", "user"))
            self.assertEqual(["other", "user:1", "user:2"], offers("del", "user:1", ""))
            self.assertEqual(["node1", "node2", "node3"], offers("member", "remove", ""))
            self.assertEqual(["node2"], offers("backup", "save", "file", "--node", "node2"))
            self.assertEqual([], offers("backup", "save", "fi"))

    def test_port_that_is_not_for_clients(self):
        with Cluster(1) as cluster:
            node = cluster.nodes[0]
            for port, whose in ((node.peer_port, "the other nodes"), (node.http_port, "HTTP")):
                begun = time.monotonic()
                done = subprocess.run([os.path.join(harness.BIN, "kvctl"), "--nodes", f"127.0.0.1:{port}",
                                       "--timeout", "20s", "get", "k"], capture_output=True, text=True, check=False,
                                      timeout=30 * harness.SLOW)
                self.assertLess(time.monotonic() - begun, harness.time_limit(5))
                self.assertEqual(REFUSED, done.returncode, done.stderr)
                self.assertIn(f"this port is for {whose}; clients are served at 127.0.0.1:{node.client_port}",
                              done.stderr)

    def test_interrupt_clears_the_line_of_the_shell(self):
        with Cluster(1) as cluster:
            address = f"127.0.0.1:{cluster.nodes[0].client_port}"
            child, terminal = pty.fork()
            if child == 0:
                os.environ.update(TERM="xterm", HOME=cluster.nodes[0].directory)
                os.execv(os.path.join(harness.BIN, "kvctl"), ["kvctl", "--nodes", address, "shell"])
            seen = b""

            def expect(words):
                nonlocal seen
                until = time.monotonic() + 20 * harness.SLOW
                while words not in seen:
                    ready, _, _ = select.select([terminal], [], [], max(0, until - time.monotonic()))
                    self.assertTrue(ready, f"{words} did not come: {seen}")
                    seen += os.read(terminal, 4096)
                seen = seen.partition(words)[2]

            try:
                expect(b"kv> ")
                os.write(terminal, b"set k wrong")
                expect(b"wrong")
                os.write(terminal, b"\x03")
                expect(b"kv> ")
                os.write(terminal, b"set k right\nget k\n")
                expect(b"OK")
                expect(b"right\r\n")
            finally:
                os.kill(child, signal.SIGKILL)
                os.waitpid(child, 0)
                os.close(terminal)

    def test_scan(self):
        with Cluster() as cluster:
            with cluster.nodes[1].client() as client:
                client.pipeline([("SET", f"user:{n:04d}", f"value {n}") for n in range(2500)] + [("SET", "other", "1")])
            lines = [json.loads(line) for line in self.ctl(cluster, "-o", "json", "scan").stdout.splitlines()]
            self.assertEqual(["other"] + [f"user:{n:04d}" for n in range(2500)], [line["key"] for line in lines])
            self.assertEqual("value 2499", lines[-1]["value"])
            self.assertEqual(10, len(self.ctl(cluster, "scan", "--prefix", "user:", "--limit", "10").stdout.splitlines()))
            part = self.ctl(cluster, "scan", "--from", "user:0010", "--to", "user:0020").stdout.splitlines()
            self.assertEqual(10, len(part))

    def test_old_revisions(self):
        with Cluster() as cluster:
            self.ctl(cluster, "set", "k", "one")
            first = self.json(cluster, "get", "k")["revision"]
            self.ctl(cluster, "set", "k", "two")
            self.ctl(cluster, "set", "l", "three")
            self.ctl(cluster, "del", "k")
            self.assertEqual("one", self.ctl(cluster, "get", "k", "--rev", str(first)).stdout.strip())
            self.ctl(cluster, "get", "k", "--rev", str(first - 1), code=REFUSED)
            self.assertEqual(["k\tone"], self.ctl(cluster, "scan", "--rev", str(first)).stdout.splitlines())
            self.assertEqual(["l\tthree"], self.ctl(cluster, "scan").stdout.splitlines())
            rows = [json.loads(line) for line in self.ctl(cluster, "-o", "json", "history", "k").stdout.splitlines()]
            self.assertEqual(["delete", "put", "put"], [row["kind"] for row in rows])
            self.assertEqual([None, "two", "one"], [row.get("value") for row in rows])
            self.assertEqual(first, rows[2]["revision"])
            self.assertEqual(1, len(self.ctl(cluster, "history", "k", "--count", "1").stdout.splitlines()))
            self.assertIn("COMPACTED", self.ctl(cluster, "get", "k", "--rev", "1", code=REFUSED).stderr)
            self.assertIn("in the future", self.ctl(cluster, "get", "k", "--rev", str(1 << 60), code=REFUSED).stderr)

    def test_status_and_members(self):
        with Cluster() as cluster:
            leader = cluster.leader()
            status = self.json(cluster, "status", nodes=[cluster.nodes[2]])
            self.assertEqual(leader.name, status["leader"])
            self.assertEqual(["node1", "node2", "node3"], sorted(node["name"] for node in status["nodes"]))
            for node in status["nodes"]:
                self.assertIn(node["role"], ("leader", "follower"))
                for field in ("client", "peer", "term", "committed", "applied", "lag", "keys", "disk_bytes", "version",
                              "health"):
                    self.assertIn(field, node)
            members = self.json(cluster, "member", "list")["members"]
            self.assertEqual({"voter"}, {member["role"] for member in members})
            text = self.ctl(cluster, "status").stdout
            self.assertNotIn("\x1b", text, "colours are for terminals")
            dead = cluster.followers()[0]
            dead.kill()
            status = self.json(cluster, "status")
            self.assertEqual("down", next(node["role"] for node in status["nodes"] if node["name"] == dead.name))

    def test_leadership_is_handed_over(self):
        with Cluster() as cluster:
            target = cluster.followers()[0]
            self.ctl(cluster, "leader", "transfer", target.name)
            self.assertIs(cluster.leader(), target)
            harness.wait_until("every node knows", lambda: target.name in cluster.kvctl("leader").stdout, 10)
            self.ctl(cluster, "leader", "transfer", "nobody", code=REFUSED)

    def test_exit_codes(self):
        with Cluster() as cluster:
            for arguments in ((), ("frobnicate",), ("get",), ("set", "k"), ("-o", "yaml", "status"), ("incr", "k", "x")):
                done = self.ctl(cluster, *arguments, code=USAGE)
                self.assertTrue(done.stderr.strip(), arguments)
            done = self.ctl(cluster, "-o", "json", "get", "nothing", code=REFUSED)
            self.assertEqual({"code", "message"}, set(json.loads(done.stderr)["error"]))
            for node in cluster.nodes:
                node.kill()
            begin = time.monotonic()
            self.ctl(cluster, "--timeout", "1500", "get", "k", code=NO_ANSWER)
            self.ctl(cluster, "--timeout", "1500", "set", "k", "v", code=NO_ANSWER)
            self.assertLess(time.monotonic() - begin, harness.time_limit(6))

    def test_a_read_without_a_majority_says_why(self):
        with Cluster() as cluster:
            left = cluster.followers()[0]
            for node in cluster.nodes:
                if node is not left:
                    node.kill()
            done = self.ctl(cluster, "--timeout", "8000", "get", "k", nodes=[left], code=NO_ANSWER)
            self.assertIn("CLUSTERDOWN", done.stderr)
            # Also who waits less than the node does hears the reason.
            done = self.ctl(cluster, "--timeout", "800", "get", "k", nodes=[left], code=NO_ANSWER)
            self.assertIn("there is no leader", done.stderr)

    def test_any_live_node_is_enough(self):
        with Cluster() as cluster:
            self.ctl(cluster, "set", "k", "v")
            cluster.leader().kill()
            self.assertEqual("v\n", self.ctl(cluster, "--timeout", "10000", "get", "k").stdout)
            self.ctl(cluster, "--timeout", "10000", "set", "k", "w")
            self.assertEqual("w\n", self.ctl(cluster, "get", "k", nodes=cluster.alive()[:1]).stdout)

    def test_write_of_unknown_outcome_is_called_so(self):
        with Cluster() as cluster:
            leader = cluster.leader()
            others = [node for node in cluster.nodes if node is not leader]
            for node in others:
                node.pause()
            # Taken by the leader, never committed while the others sleep.
            self.ctl(cluster, "--timeout", "1200", "set", "k", "v", nodes=[leader], code=UNKNOWN)
            for node in others:
                node.resume()
            cluster.leader()

    def test_disk_compact_and_check(self):
        with Cluster(segment_size="64kb", max_value="16kb", retention="64kb", compress_above="0") as cluster:
            with cluster.nodes[0].client(30) as client:
                for _ in range(6):
                    client.pipeline([("SET", f"key:{n}", os.urandom(4000)) for n in range(60)])
                client.pipeline([("DEL", f"key:{n}") for n in range(30)])
            cluster.wait_converged()
            lines = self.ctl(cluster, "-o", "json", "disk").stdout.splitlines()
            nodes = {node["node"]: node for node in map(json.loads, lines)}
            self.assertEqual(["node1", "node2", "node3"], sorted(nodes))
            for node in nodes.values():
                self.assertGreater(node["disk_bytes"], 30 * 4000)
                self.assertGreater(node["free_bytes"], 0)
                self.assertGreater(float(node["write_amplification"]), 0.5)
                self.assertGreater(len(node["files"]), 2)
                for file in node["files"]:
                    self.assertIn(file["kind"], ("segment", "table"))
                    self.assertLessEqual(file["live"], file["used"])
            one = self.ctl(cluster, "disk", "Node2").stdout
            self.assertTrue(one.startswith("node2\n"), one)
            self.assertNotIn("node1", one)
            for word in ("segment", "together", "free", "window", "for each byte"):
                self.assertIn(word, one)
            self.ctl(cluster, "disk", "node9", code=REFUSED)
            done = self.json(cluster, "compact", "node3")
            self.assertEqual("node3", done["node"])
            after = json.loads(self.ctl(cluster, "-o", "json", "disk", "node3").stdout)
            self.assertEqual(0, after["forced"])
            self.assertLessEqual(after["garbage"], nodes["node3"]["garbage"])
            self.assertEqual(3, len(self.ctl(cluster, "compact").stdout.splitlines()))
            check = self.json(cluster, "check")
            self.assertEqual("equal", check["result"])
            self.assertEqual([("equal", "right")] * 3, [(node["result"], node["recount"]) for node in check["nodes"]])
            self.assertEqual(1, len({node["state_hash"] for node in check["nodes"]}))
            self.assertIn("RECOUNT", self.ctl(cluster, "check").stdout)
            # One node down: the others still answer, and the result says that something is missing.
            cluster.followers()[0].kill()
            self.ctl(cluster, "compact", code=NO_ANSWER, timeout=60)
            check = self.ctl(cluster, "-o", "json", "check", code=NO_ANSWER, timeout=60)
            self.assertEqual("incomplete", json.loads(check.stdout)["result"])

    def test_dump_of_a_whole_directory(self):
        with Cluster(count=1, segment_size="64kb", max_value="16kb", retention="64kb", compress_above="0") as cluster:
            node = cluster.nodes[0]
            with node.client(30) as client:
                for round_number in range(8):
                    for n in range(15):  # both in each file
                        client.pipeline([("SET", f"key:{n}:{i}", os.urandom(2000)) for i in range(2)] +
                                        [("SET", f"kept:{round_number}:{n}:{i}", os.urandom(2000)) for i in range(2)])
                client.pipeline([("DEL", "key:1:1"), ("PEXPIRE", "key:2:1", 1_000_000), ("SET", "caf\u00e9 \n", "x")])
            self.ctl(cluster, "compact")
            node.terminate()
            kinds = set()
            for folder, _, names in os.walk(node.data):
                for name in names:
                    path = os.path.join(folder, name)
                    done = self.ctl(cluster, "-o", "json", "dump", path, "--values")
                    lines = [json.loads(line) for line in done.stdout.splitlines()]
                    kinds.update(line["kind"] for line in lines)
                    self.assertTrue(all(line["file"] == path for line in lines))
                    self.ctl(cluster, "dump", path)
            for kind in ("segment", "table", "group", "command", "put", "delete", "expire-at", "member", "hint",
                         "chunk", "manifest", "vote", "expected", "identity", "end"):
                self.assertIn(kind, kinds)
            segments = sorted(name for name in os.listdir(os.path.join(node.data, "shard-0000")) if name.endswith(".log"))
            path = os.path.join(node.data, "shard-0000", segments[0])
            with open(path, "r+b") as file:
                file.seek(5000)
                byte = file.read(1)
                file.seek(5000)
                file.write(bytes([byte[0] ^ 1]))
            done = self.ctl(cluster, "dump", path, code=REFUSED)
            self.assertIn("DAMAGED", done.stdout)
            self.ctl(cluster, "dump", path + ".nothing", code=REFUSED)

    def test_transactions(self):
        text = "# comment\n\nif\n  absent k\nTHEN\n  set k 'hello world'\n  mget k none\n  incr k\nelse\n  get k\nend\n\n# comment\n"
        with Cluster() as cluster:
            done = self.ctl(cluster, "txn", stdin=text, code=REFUSED).stdout.splitlines()
            self.assertEqual(["the conditions hold, but a command failed", "OK", "hello world (nil)"], done[:3])
            self.assertIn("not an integer", done[3])
            done = self.ctl(cluster, "txn", stdin=text, code=REFUSED).stdout.splitlines()
            self.assertEqual(["a condition does not hold", "hello world"], done)
            revision = self.json(cluster, "get", "k")["revision"]
            text = f"if\nrevision k = {revision}\nvalue k < z\nthen\nset n 5\nincrby n 2\nkv.get k\n"
            done = self.json(cluster, "txn", stdin=text)
            self.assertTrue(done["succeeded"])
            self.assertEqual([{"value": "OK"}, {"integer": 7}], done["replies"][:2])
            self.assertEqual({"integer": revision}, done["replies"][2]["list"][1])
            for text, place in (("set k 1\n", "line 1, column 1: if, then or else"),
                                ("if\n\n value k == 1\n", "line 3, column 10: =, !=, < or >"),
                                ("if\nrevision k = x\n", "line 2, column 14: a revision"),
                                ("if\nexists\n", "line 2, column 1: exists and absent take"),
                                ("if\nvalue k =\n", "line 2, column 1: a key, an operator"),
                                ("if\nkey k\n", "line 2, column 1: value, revision, exists"),
                                ("then\n set k 'x\n", "line 2, column 8: a quote"),
                                ("else\nthen\n", "line 2, column 1: sections are"),
                                ("then\nset k 1\nend\n\n  get k\n", "line 5, column 3: nothing may follow end"),
                                ("", "line 1, column 1: if, then or else")):
                self.assertIn(place, self.ctl(cluster, "txn", stdin=text, code=USAGE).stderr)
            self.ctl(cluster, "txn", stdin="then\nset k 2\nnosuch\n", code=REFUSED)
            self.assertEqual("hello world\n", self.ctl(cluster, "get", "k").stdout)

    def test_shell_reads_lines(self):
        with Cluster() as cluster:
            done = self.ctl(cluster, "shell", stdin="set a 'b c'\nget a\nincr n\nquit\n")
            self.assertIn("b c", done.stdout)
            self.assertIn("1", done.stdout.split())
            # A transaction ends with its own line, and the next one is a command again.
            done = self.ctl(cluster, "shell", stdin="txn\nthen\nset a c\nend\nget a\n")
            self.assertEqual(["succeeded", "OK", "c"], done.stdout.splitlines())

    def test_watch_from_the_oldest_change(self):
        with Cluster(segment_size="64kb", max_value="16kb", retention="64kb", compress_above="0") as cluster:
            self.ctl(cluster, "set", "first", "1")
            line = self.json(cluster, "watch", "--from", "0", "--limit", "1")
            self.assertEqual(("put", "first"), (line["event"], line["key"]))
            with cluster.nodes[0].client(30) as client:
                for _ in range(40):
                    client.pipeline([("SET", f"key:{n}", os.urandom(4000)) for n in range(20)])
                client.call("DEL", "first")
            self.ctl(cluster, "compact")
            nodes = [cluster.nodes[0]]
            self.assertIn("COMPACTED", self.ctl(cluster, "watch", "--from", "1", "--limit", "1", nodes=nodes,
                                                code=REFUSED).stderr)
            line = json.loads(self.ctl(cluster, "-o", "json", "watch", "--from", "0", "--limit", "1", nodes=nodes).stdout)
            self.assertNotEqual(("put", "first"), (line["event"], line["key"]))

    def test_status_right_after_a_write_shows_no_lag(self):
        with Cluster() as cluster:
            cluster.wait_converged()
            lags = []
            for n in range(8):
                self.ctl(cluster, "set", "k", str(n))
                lags.append([node["lag"] for node in self.json(cluster, "status")["nodes"]])
            # On a machine that is busy a heartbeat may come late, now and then.
            self.assertGreaterEqual(lags.count([0, 0, 0]), 5, lags)


if __name__ == "__main__":
    harness.main()
