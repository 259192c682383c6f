#!/usr/bin/env python3
"""Copies are killed at random moments while their source changes. No client writes to the target, so no run may fail."""

import contextlib
import os
import random
import signal
import subprocess
import threading

import harness
from harness import Client, wait_until
from mirroring import LIBRARY, Background
from test_copy_conflicts import WithRedis, WithStandby

ROUNDS = int(os.environ.get("ROUNDS", 12))


def change(has_field_ttls):
    n = random.randrange(300)
    ttl = random.choice([300, 1500, 4000, 9000, 30_000, 900_000])
    name = f"hash{n % 20}"
    commands = [("SET", n, ttl, "PX", ttl), ("SET", n, 1), ("PEXPIRE", n, ttl), ("DEL", n), ("HINCRBY", name, n % 7, 1),
                ("PEXPIRE", name, ttl), ("HDEL", name, n % 7), ("RPUSH", "list", n), ("LPOP", "list"), ("ZADD", "zset", n, n),
                ("PFADD", "hll", n), ("XADD", "stream", "MAXLEN", 50, "*", "n", n)]
    if has_field_ttls:
        commands += [("HSETEX", name, "PX", ttl, "FIELDS", 1, n % 7, n), ("HPEXPIRE", name, ttl, "FIELDS", 1, n % 7),
                     ("HSETEX", f"volatile{n % 40}", "PX", ttl, "FIELDS", 1, n % 3, n), ("HPERSIST", name, "FIELDS", 1, n % 7)]
    return ("FUNCTION", "LOAD", "REPLACE", LIBRARY % ttl) if n == 0 else random.choice(commands)


def keep_changing(test, port, has_field_ttls):
    stop = threading.Event()

    def write():
        with Client(port, 60) as client:
            while not stop.wait(0.04):
                client.pipeline([change(has_field_ttls) for _ in range(6)])

    thread = threading.Thread(target=write)
    thread.start()
    test.addCleanup(thread.join)
    test.addCleanup(stop.set)


def kill_repeatedly(test, start):
    for _ in range(ROUNDS):
        copy = start()
        with contextlib.suppress(subprocess.TimeoutExpired):
            copy.process.wait(random.uniform(0, random.choice([0.3, 2])))
        copy.kill()
        test.assertIn(copy.process.returncode, (0, -signal.SIGKILL), copy.log())


class Archive(WithStandby):
    def setUp(self):
        super().setUp()
        keep_changing(self, self.cluster.nodes[0].client_port, True)

    def test_a_follower(self):
        def start():
            if random.random() < 0.25:
                self.replace_archive()
            return self.start()

        kill_repeatedly(self, start)
        self.follow()

    def test_an_import(self):
        kill_repeatedly(self, lambda: Background(self, self.standby, "import", self.archive, "--prune"))
        self.kvctl(self.standby, "import", self.archive, "--prune")


class ShardedArchive(Archive):
    shards = 2


class Server(WithRedis):
    def test_an_import(self):
        self.theirs.call("SET", "first", 1)
        keep_changing(self, self.redis.port, False)
        kill_repeatedly(self, lambda: Background(self, self.cluster, "import", self.url, "--follow"))
        self.assertNotIn("conflict:", self.follow("import").log())

    def test_an_export(self):
        def start():
            # A killed export holds one of the node's backup slots until that times out.
            wait_until("a backup slot is free", lambda: self.cluster.kvctl("backup", "save", harness.work_directory("probe") + "/backup").returncode == 0, 120, 1)
            return Background(self, self.cluster, "export", self.url, "--follow")

        keep_changing(self, self.cluster.nodes[0].client_port, False)
        kill_repeatedly(self, start)
        start().wait_for("following changes")


if __name__ == "__main__":
    harness.main()
