#!/usr/bin/env python3
"""What an operator needs to choose a recovery point: the age of the last backup, the revision before a flush, and the
times of changes."""

import datetime
import json
import os
import re
import time
import unittest

import harness
from harness import SMALL, Cluster, wait_until


class Case(unittest.TestCase):
    def kvctl(self, cluster, *arguments):
        done = cluster.kvctl("--timeout", "30s", *arguments, timeout=90)
        self.assertEqual(0, done.returncode, done.stderr)
        return done.stdout

    def doctor(self, cluster, output="json"):
        """Ignores the exit code, because a busy machine causes findings."""
        text = cluster.kvctl("--timeout", "30s", "-o", output, "doctor", timeout=90).stdout
        return json.loads(text) if output == "json" else " ".join(text.split())

    def save(self, cluster):
        path = os.path.join(harness.work_directory(), "backup")
        self.kvctl(cluster, "backup", "save", path)
        return path

    def restore(self, path, *point):
        cluster = self.enterContext(Cluster(1, start=False, **SMALL))
        node = cluster.nodes[0]
        self.kvctl(cluster, "backup", "restore", path, *point, "--data", node.data, "--name", node.name,
                   "--cluster", f"{node.name}=127.0.0.1:{node.peer_port}")
        cluster.start()
        return node


def has_metric(node, text):
    return f"\nflashkv_{text}" in node.http("/metrics", 30)[1].decode()


class BackupAge(Case):
    def test_every_node_knows_it_after_a_crash_but_a_restored_cluster_does_not(self):
        with Cluster(**SMALL) as cluster:
            self.kvctl(cluster, "set", "k", "v")
            wait_until("doctor reports no backup", lambda: "last backup: none" in self.doctor(cluster, "text"), 60)
            wait_until("a save is recorded", lambda: self.save(cluster) and "backup_age_ms" in self.doctor(cluster), 90)
            path = self.save(cluster)  # This backup contains the record of the first one.
            for node in cluster.nodes:
                node.kill()
            cluster.start()
            wait_until("all nodes know the age",
                       lambda: all(has_metric(node, "backup_save_age_seconds ") for node in cluster.nodes), 60)
            wait_until("doctor shows the age", lambda: re.search(r"last backup: \d+ \w+ ago", self.doctor(cluster, "text")), 60)
            self.assertIsInstance(json.loads(cluster.nodes[0].http("/overview", 30)[1])["backup_age_ms"], int)
            self.assertFalse(has_metric(cluster.nodes[0], "backup_stream_age_seconds "))
        restored = self.restore(path)
        self.assertEqual(b"v", restored.call("GET", "k", timeout=30))
        self.assertTrue(has_metric(restored, "backup_missing 1"))
        self.assertFalse(has_metric(restored, "backup_age_seconds "))


class Points(Case):
    def test_doctor_shows_the_revision_that_undoes_a_flush(self):
        with Cluster(1) as cluster, cluster.leader().client(60) as client:
            for writes in (1, 40_000):  # The second script is a large transaction.
                script = f"for i = 1, {writes} do redis.call('SET', 'k', 'lost') end redis.call('FLUSHALL')"
                client.pipeline([("SET", "k", writes), ("EVAL", script, 0)])
            large, small = (flush["revision_before"] for flush in self.doctor(cluster)["flushes"])
            host, port = client.socket.getsockname()
            self.assertIn(f"FLUSHALL (revision before: {small}) in database 0 for user default at {host}:{port}",
                          self.doctor(cluster, "text"))
            wait_until("it is logged", lambda: f"revision before: {large}" in cluster.nodes[0].log(), 60)
            path = self.save(cluster)
        self.assertEqual(b"1", self.restore(path, "--rev", str(small)).call("GET", "k", timeout=30))
        self.assertEqual(b"40000", self.restore(path, "--rev", str(large)).call("GET", "k", timeout=30))

    def test_history_and_watch_show_times_that_a_restore_accepts(self):
        with Cluster(1) as cluster, cluster.leader().client(60) as client:
            for command in (("SET", "k", "one"), ("SET", "k", "two"), ("DEL", "k")):
                client.call(*command)
                now = client.call("TIME")
                wait_until("the clock advances", lambda now=now: client.call("TIME") != now, 60)
            rows = [json.loads(line) for line in self.kvctl(cluster, "-o", "json", "history", "k").splitlines()]
            for row in rows:
                self.assertRegex(row["time"], r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$")
                self.assertEqual(row["time_ms"], round(datetime.datetime.fromisoformat(row["time"]).timestamp() * 1000))
                self.assertAlmostEqual(time.time(), row["time_ms"] / 1000, delta=600)
            deleted, two, one = (row["time"] for row in rows)

            def columns(*arguments):
                return [line.split("\t")[1:] for line in self.kvctl(cluster, *arguments).splitlines()]

            self.assertEqual([["delete", "", "", deleted], ["put", "two", "", two]], columns("history", "k", "--count", "2"))
            self.assertEqual([["put", "k", "one", "", one], ["put", "k", "two", "before: one", two],
                              ["delete", "k", "before: two", "", deleted]],
                             columns("watch", "--from", "0", "--prev", "--limit", "3"))
            path = self.save(cluster)
        self.assertEqual(b"two", self.restore(path, "--at", two).call("GET", "k", timeout=30))


if __name__ == "__main__":
    harness.main()
