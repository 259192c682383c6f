#!/usr/bin/env python3
"""Unmodified Cluster clients that send a command to every master, after a leader has moved.

Each program reads one action per line, performs it on every master, and prints the sum of the results or the error.
The libraries run one at a time, because a node tells clients apart only by their host."""

import os
import subprocess
import sys
import threading
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import clients  # noqa: E402
import harness  # noqa: E402
import rounds  # noqa: E402
from harness import wait_until  # noqa: E402
from sharding import PATIENT, ShardedCluster  # noqa: E402

KEY_COUNT = 200
PATIENCE = 90
COUNTS = ("scan", "keys", "dbsize", "script")


class EveryMaster(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(ShardedCluster(3, 3, [0], notify_keyspace_events="E$", **PATIENT))

    def lead(self, *leaders):
        """Makes the nodes with these indexes the leaders of the shards, and waits until all nodes know."""
        names = [self.cluster.nodes[index].name for index in leaders]

        def is_known():
            for shard, row in self.cluster.shards().items():
                if row["leader"] != names[shard]:
                    self.cluster.kvctl("leader", "transfer", names[shard], "--shard", str(shard), timeout=PATIENCE)
            return all([row["leader"] for row in self.cluster.shards(node).values()] == names for node in self.cluster.nodes)
        wait_until(f"{names} lead", is_known, PATIENCE)

    def fill(self):
        with self.cluster.nodes[0].client(PATIENCE) as client:
            self.assertEqual(["OK"] * KEY_COUNT, client.pipeline([("SET", i, i) for i in range(KEY_COUNT)]))

    def ask(self, action):
        """The sum, or None after the error for an outdated topology."""
        print(action, file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        if line.strip().isdigit():
            return int(line)
        self.assertRegex(line, "CLUSTERDOWN .*reload the topology")
        return None

    def expect(self, action, total, reloads):
        """The first result without an error must be right."""
        def attempt():
            result = self.ask(action)
            if result is None and not reloads:
                self.ask("reload")
            return result is not None and [result]
        self.assertEqual([total], wait_until(f"{action} succeeds", attempt, PATIENCE), action)

    def check(self, name, command, reloads):
        """With `reloads`, the library reloads the topology by itself."""
        folder = rounds.prepared(name)
        self.lead(0, 0, 1)
        self.fill()
        variables = {**os.environ, **rounds.cluster_mode(self.cluster)}
        self.process = self.enterContext(subprocess.Popen(
            [*command, variables["CLUSTER_PORTS"]], cwd=folder, env=variables, text=True, stdin=subprocess.PIPE,
            stdout=subprocess.PIPE))
        self.addCleanup(self.process.kill)
        watchdog = threading.Timer(3 * PATIENCE * harness.SLOW, self.process.kill)
        watchdog.start()
        self.addCleanup(watchdog.cancel)
        for action in COUNTS:
            self.expect(action, KEY_COUNT, reloads)

        # The old masters remain masters, and the new one is unknown to the client.
        self.lead(0, 2, 1)
        if not reloads:
            self.assertEqual([None] * 8, [self.ask(action) for action in COUNTS * 2], "a retry alone must not succeed")
        for action in COUNTS:
            self.expect(action, KEY_COUNT, reloads)

        self.lead(0, 0, 1)
        self.expect("script", KEY_COUNT, reloads)
        self.lead(2, 0, 1)
        self.expect("flush", 0, reloads)
        self.assertEqual(0, self.cluster.nodes[0].call("DBSIZE", timeout=PATIENCE))

        self.ask("subscribe")
        self.fill()
        wait_until("all events arrive", lambda: self.ask("events") >= KEY_COUNT, PATIENCE)
        self.expect("dbsize", KEY_COUNT, reloads)  # Duplicates have time to arrive.
        self.assertEqual(KEY_COUNT, self.ask("events"))

    def test_redis_py(self):
        self.check("python", [rounds.PYTHON, "every_master.py"], reloads=True)

    def test_go_redis(self):
        self.check("go", ["./driver", "go-redis", "every-master", "cluster"], reloads=True)

    def test_ioredis(self):
        self.check("node", ["node", "every_master.js"], reloads=False)

    def test_lettuce(self):
        self.check("spring", [*clients.JAVA[:-1], "EveryMaster"], reloads=False)


if __name__ == "__main__":
    harness.main()
