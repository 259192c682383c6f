#!/usr/bin/env python3
"""Collections and databases in libkvclient and kvctl, against a real cluster."""

import json
import os
import pathlib
import re
import sys
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness  # noqa: E402
from harness import Cluster, wait_until  # noqa: E402
from test_client_library import build  # noqa: E402

DONE, REFUSED, USAGE = range(3)
LATER = 4_000_000_000_000


class Library(unittest.TestCase):
    def test_every_call_of_both_clients(self):
        program = build("tests/cluster/collection_calls.c")
        log = pathlib.Path(program + ".log")
        with Cluster() as cluster, cluster.nodes[0].client() as client:
            def wait(text, count):
                wait_until(text, lambda: text in log.read_text() and
                           b"blocked_clients:%d\r" % count in cluster.leader().call("INFO", "clients"))

            process = harness.spawn([program, f"127.0.0.1:{cluster.leader().client_port}"], log)
            client.call("SELECT", 2)
            wait("three wait", 3)
            client.call("RPUSH", "go", "on")
            wait("two wait", 2)
            self.assertEqual(DONE, cluster.kvctl("leader", "transfer", cluster.followers()[0].name).returncode)
            client.call("RPUSH", "go", "on")
            self.assertEqual(0, process.wait(60), log.read_text())
            self.assertEqual([0, 3, 4], [client.pipeline([("SELECT", n), ("DBSIZE",)])[1] for n in range(3)])


class Kvctl(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(1))
        with cls.cluster.nodes[0].client() as client:
            for line in ("SET k zero", "SELECT 3", "SET k three", "HSET h a 1 b 2", "RPUSH l x y\tz", "SADD s m",
                         "ZADD z 1.5 m inf n", f"HPEXPIREAT h {LATER} FIELDS 1 b", "HDEL h a"):
                client.call(*line.split(" "))
            client.call("SELECT", 4)
            client.call("ZADD", "many", *(n // 2 for n in range(10000)))

    def text(self, line, code=DONE, **more):
        done = self.cluster.kvctl("-n", "3", *line.split(), **more)
        self.assertEqual(code, done.returncode, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def json(self, line):
        return [json.loads(row) for row in self.text("-o json " + line).splitlines()]

    def test_databases(self):
        self.assertEqual("three\nzero\nthree\nzero\n", self.text("shell", stdin="get k\nget k --db 0\nget k\nselect 0\nget k\n"))
        self.assertIn("0 to 15", self.text("get k -n 16", USAGE))

    def test_a_url_with_a_password_is_a_value_like_any_other(self):
        self.text("set url db://user:secret@host -n 5")
        self.assertEqual("db://user:secret@host\n", self.text("get url -n 5"))

    def test_type_and_get(self):
        self.assertEqual("string\nhash\nlist\nset\nzset\n", "".join(self.text("type " + key) for key in "khlsz"))
        self.assertEqual([{"key": "z", "type": "zset"}], self.json("type z"))
        self.text("type none", REFUSED)
        self.assertEqual([f"b\t2\t(expires at {LATER} ms)\n", "x\ny\\tz\n", "m\n", "m\t1.5\nn\tinf\n"],
                         [self.text("get " + key) for key in "hlsz"])
        self.assertEqual([{"name": "m", "score": 1.5}, {"name": "n", "score": "inf"}], self.json("get z")[0]["elements"])
        self.assertEqual(list(range(5000)), [member["score"] for member in self.json("get many -n 4")[0]["elements"]])
        self.assertIn("holds a list", self.text("get l --raw", REFUSED))
        self.assertEqual("succeeded\n1.5\nm\n", self.text("txn", stdin="then\nzscore z m\nsmembers s\n"))

    def test_scan(self):
        self.assertEqual("h\t(hash of 1)\nk\tthree\nl\t(list of 2)\n", self.text("scan --to s"))
        self.assertEqual("s\t(set of 1)\tm\nz\t(zset of 2)\tm=1.5\tn=inf\n", self.text("scan --from s --elements"))
        self.assertEqual([{"value": "x"}, {"value": "y\tz"}], self.json("scan --prefix l --elements")[0]["elements"])

    def test_history_and_watch(self):
        past = self.json("history h")
        self.assertEqual([["hdel"], ["hexpire"], ["hset"]], [row["events"] for row in past])
        self.assertEqual([{"name": "a", "removed": True}], past[0]["elements"])
        self.assertEqual("a\t1\nb\t2\n", self.text(f"get h --rev {past[2]['revision']}"))
        self.assertIn("\tput\t(hash of 2, hset, whole)\t+a=1\t+b=2\t" + past[2]["time"] + "\t", self.text("history h"))
        watch = f"watch h --from {past[1]['revision']} --limit 1"
        self.assertIn("\tput\th\t(hash of 1, hdel, changes)\t-a\t" + past[0]["time"] + "\t", self.text(watch))
        self.assertEqual(past[0]["elements"], self.json(watch)[0]["elements"])

    def test_dump(self):
        self.text("compact")
        for name in ("00000001.log", "00000001.idx"):
            done = self.cluster.kvctl("dump", "--values", os.path.join(self.cluster.nodes[0].data, "shard-0000", name))
            self.assertEqual(DONE, done.returncode, done.stderr)
            for line in ('database=3 key="z" type=zset .* anchor=embedded count=2 event=zadd', 'element name="n" score=inf',
                         'key="many" .* anchor=spread count=5000', 'section=score name="17" score=17', 'chore=timer .*key="h"'):
                self.assertTrue(re.search(line, done.stdout), f"{name}: {line}")


if __name__ == "__main__":
    harness.main()
