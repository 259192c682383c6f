#!/usr/bin/env python3
"""A transaction that spans many log entries reaches feeds, backups and data directories as one unit."""

import glob
import json
import os
import shutil
import unittest

import harness
from harness import Cluster, wait_until
from test_backup import WORDS, NewCluster, kvctl, recover
from test_golden import FOLDER, unpack
from test_large_transactions import commit

KEYS = 40_000
SCRIPT = f"for i = 1, {KEYS} do redis.call('SET', 't:' .. i, ARGV[1]) end"
INTERRUPTED = os.path.join(FOLDER, "v7.tar.gz")


def values(node):
    """How many keys of the script have each value."""
    rows = node.call("KV.RANGE", "t:", "t;", timeout=60)
    return {value: sum(row[1] == value for row in rows) for value in {row[1] for row in rows}}


class LargeHistory(unittest.TestCase):
    def setUp(self):
        self.folder = harness.work_directory("-backups")
        self.addCleanup(shutil.rmtree, self.folder, True)

    def test_a_feed_resumes_on_another_node_after_the_leader_is_killed(self):
        with Cluster(election_timeout=1000) as cluster:
            leader, (follower, other) = cluster.leader(), cluster.followers()
            cluster.wait_converged()
            feed = self.enterContext(follower.client(60))
            _, start = feed.call("KV.WATCH", "PREFIX", "t:")
            commit(self, leader, "EVAL", SCRIPT, 0, "new")
            leader.kill()
            wait_until("a write succeeds", lambda: other.call("SET", "t:last", 1) == "OK", 30)
            _, _, revision, rows = feed.read()
            self.assertEqual([b"t:%d" % (number + 1) for number in range(KEYS)], [row[1] for row in rows])
            self.assertLess(revision, rows[0][3])
            self.assertEqual(rows[-1][3], other.call("KV.GET", rows[-1][1], timeout=60)[1])
            self.assertEqual(b"t:last", feed.read()[3][0][1])
            self.assertEqual(0, other.call("KV.RANGE", "t:", "t;", "COUNT", "AT", revision - 1, timeout=60))
            self.assertEqual(KEYS, other.call("KV.RANGE", "t:", "t;", "COUNT", "AT", revision, timeout=60))

            def watch(output, position, limit):
                done = cluster.kvctl("-o", output, "watch", "t:", "--from", str(position), "--limit", str(limit),
                                     nodes=[other], timeout=60)
                self.assertEqual(0, done.returncode, done.stderr)
                return done.stdout.splitlines()

            lines = [json.loads(line) for line in watch("json", start, KEYS + 1)]
            self.assertEqual([(revision, row[3]) for row in rows],
                             [(line["transaction"], line["revision"]) for line in lines[:-1]])
            self.assertEqual("t:last", lines[-1]["key"])
            # The transaction has the time of its commit, and a message that waited for it keeps its own time.
            for key in (rows[0][1], rows[-1][1]):
                time_ms, change = other.call("KV.HISTORY", key, "WITHTIME", timeout=60)[0]
                self.assertEqual((lines[0]["time_ms"], revision), (time_ms, change[0]))
            self.assertEqual(lines[-1]["time_ms"], other.call("KV.HISTORY", "t:last", "WITHTIME", timeout=60)[-1][0])
            self.assertEqual([str(revision), "put", "t:1", "new", "", lines[0]["time"]], watch("text", start, 1)[0].split("\t")[:6])
            self.assertIn("t:last", watch("text", revision, 1)[0])

    def test_backups_hold_all_or_nothing(self):
        during, after = os.path.join(self.folder, "during"), os.path.join(self.folder, "after")
        with Cluster(1) as cluster:
            node = cluster.nodes[0]
            with node.client(60) as client:
                client.send("EVAL", SCRIPT, 0, "one")
                self.assertEqual(0, cluster.kvctl("backup", "save", during, timeout=60).returncode)
                self.assertIsNone(client.read())
                client.call("EVAL", SCRIPT, 0, "two")
                self.assertEqual(0, cluster.kvctl("backup", "save", after, timeout=60).returncode)
        for path, allowed in ((during, [{}, {b"one": KEYS}]), (after, [{b"two": KEYS}])):
            self.assertEqual(0, kvctl("backup", "verify", path).returncode)
            with NewCluster(path, self, count=1) as new:
                self.assertIn(values(new.start().nodes[0]), allowed)

    def test_a_recovered_node_completes_the_roll_forward(self):
        with Cluster(election_timeout=1000) as cluster:
            leader, (last, other) = cluster.leader(), cluster.followers()
            cluster.wait_converged()
            commit(self, leader, "EVAL", SCRIPT, 0, "new")
            self.assertEqual([], last.call("KV.RANGE", "u", "v"))  # The node has applied the commit record.
            for node in (leader, last, other):
                node.kill()
            done = recover(last.data, "--force", words=WORDS.format(last.name) + "\n")
            self.assertEqual(0, done.returncode, done)
            last.start().wait_serving()
            self.assertEqual({b"new": KEYS}, values(last))

    def test_dump_shows_the_transaction_but_not_the_bytes_of_its_chunks(self):
        unpack(INTERRUPTED, self.folder)
        lines = [line for path in glob.glob(os.path.join(self.folder, "**", "*.log"), recursive=True)
                 for line in kvctl("dump", "--values", path).stdout.splitlines()]
        for part in ("section=chunk number=0", 'section=lock locked_database=3 key="counter:7"', "rolled=yes",
                     "rolled_bytes=0"):
            self.assertTrue(any(part in line for line in lines), part)
        self.assertEqual([], [line for line in lines if "section=chunk" in line and "value=" in line])


if __name__ == "__main__":
    harness.main()
