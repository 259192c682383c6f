#!/usr/bin/env python3
"""The log of a node: its events, JSON, floods, and stalls that only a real process has (docs/reference/logs.md, docs/operating/troubleshooting.md)."""

import json
import os
import pathlib
import re
import socket
import subprocess
import time
import unittest

import faultio
import harness
from harness import Cluster, wait_until

TOP = pathlib.Path(harness.TOP)
PATIENCE = 60


def lines_of(node, event=None):
    """Whole lines. Each has to be UTF-8 and JSON."""
    lines = [json.loads(line.decode()) for line in pathlib.Path(node.log_path).read_bytes().split(b"\n")[:-1]]
    return [line for line in lines if event in (None, line["event"])]


class Events(unittest.TestCase):
    CALL = re.compile(r"(?:(?:logger_write|logger_metrics)\([^,;]+,[^,;]+,|host_log_(?:line|printf)\([^,;]+,|"
                      r"host_log_always\(|last_words\(|report_crash\((?=\")|\.level = [^,;]+, \.event =)\s*([^,;]+),")

    def test_the_document_lists_those_of_the_sources(self):
        written = set()
        for path in [*TOP.glob("node/**/*.c"), *TOP.glob("client/join/*.c"), TOP / "storage/base/check.c"]:
            for event in self.CALL.findall(path.read_text()):
                if event[0] == '"':
                    written.add(event.strip('"'))
                else:
                    self.assertIn(path.name, ("logger.c", "host_log.c"), f"{event} is no literal")
        table = (TOP / "docs/reference/logs.md").read_text().split("## Events")[1]
        self.assertEqual(written, set(re.findall(r"^\| `([a-z_]+)` \|", table, re.MULTILINE)))


class Json(unittest.TestCase):
    def test_any_bytes_and_a_flood(self):
        with Cluster(1, log_format="json") as cluster:
            node = cluster.nodes[0]
            self.assertEqual(("node1", "node1", "info"), tuple(wait_until("it says who leads", lambda: lines_of(
                node, "leader"), PATIENCE)[0][key] for key in ("node", "leader", "level")))
            say = "for i = 1, tonumber(ARGV[1]) do redis.log(redis.LOG_WARNING, ARGV[2]) end"
            odd = '"\\\n\x1bü€😀'.encode() + b"\xff\xc3 \xed\xa0\x80\xc0\xaf\xc2\x9b"
            begin = time.monotonic()
            with node.client(PATIENCE) as client:
                client.call("EVAL", say, 0, 1, odd)
                client.call("EVAL", say, 0, 1, b"\x01" * 900)
                for _ in range(50):
                    client.call("EVAL", say, 0, 100, "again")
                client.call("CONFIG", "SET", "park", 999)
            self.assertEqual(0, node.terminate(PATIENCE))
            said = lines_of(node, "script_says")
            self.assertEqual('script log: "\\\n\x1bü€😀' r"\xff\xc3 \xed\xa0\x80\xc0\xaf\xc2\x9b", said[0]["message"])
            self.assertTrue(1000 <= len(said) <= 1001 + time.monotonic() - begin, len(said))
            self.assertEqual(5002 - len(said), sum(line["count"] for line in lines_of(node, "left_out")
                                                   if line["of"] == "script_says"))
            self.assertEqual(1, len(lines_of(node, "options_changed")))

    def test_a_start_that_is_refused_and_a_fatal_error(self):
        with Cluster(1, start=False, log_format="json") as cluster:
            node = cluster.nodes[0]
            program = node.command()[0]
            file = pathlib.Path(node.directory, "wrong.conf")
            file.write_bytes(b"p\xffrk = 1\nlog-format = json\n")
            for command in ([program, "--park", b"\xff", "--log-format=json"], [program, "--config", file],
                            node.command({"data": file})):
                done = subprocess.run(command, capture_output=True, timeout=PATIENCE, check=False,
                                      env=harness.clean_environment(), cwd=node.directory)
                last = [json.loads(line.decode()) for line in done.stderr.splitlines()][-1]
                self.assertEqual((True, "error", "start_failed"), (done.returncode > 0, last["level"], last["event"]))
            faults = faultio.Faults(node)
            node.start(environment=faults.environment).wait_serving(PATIENCE)
            with node.client(PATIENCE) as client:
                faults.arm(faultio.SYNC, faultio.ERROR, 1, 5)
                with self.assertRaises(harness.Lost):
                    for _ in range(100):
                        client.call("SET", "k", "v")
            self.assertEqual(harness.EXIT_DISK, node.wait_exit(PATIENCE))
            self.assertIn("check the disk", lines_of(node, "fatal")[0]["message"])


class Unread(unittest.TestCase):
    def serves_on(self, reading, writing):
        """Both are handles. Far more is said than they hold."""
        with Cluster(1, start=False, log_format="json") as cluster:
            node = cluster.nodes[0]
            with subprocess.Popen(node.command(), stderr=writing, env=harness.clean_environment()) as node.process:
                try:
                    node.wait_serving(PATIENCE)
                    with node.client(PATIENCE) as client:
                        for _ in range(9):
                            client.call("EVAL", "for i = 1, 100 do redis.log(redis.LOG_WARNING, ARGV[1]) end", 0, "x" * 900)
                        self.assertEqual("OK", client.call("SET", "k", "v"))
                    self.assertTrue(os.get_blocking(writing), "others who write there would fail")
                    text = os.read(reading, 1 << 20)
                    self.assertEqual(0, node.terminate(PATIENCE))
                finally:
                    node.kill()
        os.close(writing)
        with open(reading, "rb") as rest:
            lines = [json.loads(line) for line in (text + rest.read()).splitlines()]
        said = sum(line["event"] == "script_says" for line in lines)
        self.assertLess(said, 900)
        self.assertGreaterEqual(said + sum(line["count"] for line in lines if line["event"] == "lines_lost"), 900)

    def test_a_pipe_that_nobody_reads_stops_no_node(self):
        self.serves_on(*os.pipe())

    def test_nor_does_a_socket(self):
        self.serves_on(*(end.detach() for end in socket.socketpair()))


class Stalls(unittest.TestCase):
    def cause(self, node, cause, trouble):
        """On a busy machine something else may have been worse meanwhile: then it is tried again."""
        for _ in range(10):
            count = len(lines_of(node, "stall"))
            trouble()
            wait_until("a stall is told", lambda count=count: lines_of(node, "stall")[count:], PATIENCE)
            for line in lines_of(node, "stall"):
                if line["cause"] == cause and line["duration_ms"] >= 1000:
                    return line
        self.fail(node.log())

    def test_a_slow_disk_and_a_stopped_process(self):
        with Cluster(1, start=False, log_format="json", stall_threshold=1000) as cluster:
            node = cluster.nodes[0]
            faults = faultio.Faults(node)
            node.start(environment=faults.environment).wait_serving(PATIENCE)
            with node.client(PATIENCE) as client:
                def sync_slowly():
                    faults.delay(1200)
                    client.call("SET", "k", "v")
                    faults.disarm()

                def stop():
                    client.call("PING")
                    node.pause()
                    time.sleep(2.2)
                    node.resume()

                line = self.cause(node, "disk", sync_slowly)
                self.assertRegex(line["message"], r"^stall: the disk took [\d.]+ s for an fsync, the election timeout is 1 s$")
                self.assertEqual(("warn", "election-timeout", 1000), (line["level"], line["limit"], line["limit_ms"]))
                self.assertIn("was stopped for", self.cause(node, "processor", stop)["message"])


if __name__ == "__main__":
    harness.main()
