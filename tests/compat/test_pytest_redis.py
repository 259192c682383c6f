#!/usr/bin/env python3
"""redis-server mode with what was made for Redis: pytest-redis, Debian's redis.conf, and the files of real servers."""

import json
import os
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import clients  # noqa: E402
import harness  # noqa: E402
from redis_mode import READY, Case  # noqa: E402
from reference import Redis  # noqa: E402

STOCK = "/etc/redis/redis.conf"


class DropIn(Case):
    def test_pytest_redis(self):
        folder = clients.prepare("pytest-redis")
        output = clients.run("environment/bin/python", "-m", "pytest", "suite.py", f"--redis-exec={self.program}",
                             f"--basetemp={self.top / 't'}", folder=folder)
        self.assertIn("4 passed", output)
        self.assertTrue(list(self.top.glob("t/*/flashkv-data")))

    def test_stock_configuration_of_debian_without_privileges(self):
        if not os.access(STOCK, os.R_OK):
            self.skipTest(f"cannot read {STOCK}")
        self.drop_privileges()
        shutil.copyfile(STOCK, self.dir / "redis.conf")
        for count in (1, 2):
            server, _ = self.daemonize("redis.conf", "--dir", self.dir, "--logfile", "log")
            self.assertEqual(server.call("INCR", "starts"), count)
            subprocess.run(["redis-cli", "-p", str(server.port), "shutdown"], check=True, timeout=30)
            log = (self.dir / "log").read_text()
            self.assertEqual((log.count("ignored directives"), log.count(READY)), (count, count))

    def test_every_directive_is_accepted_with_its_default(self):
        for release in (None, "8.8", "valkey"):
            with self.subTest(release), Redis(release) as redis, harness.Client(redis.port) as client:
                words = [word.decode() for word in client.call("CONFIG", "GET", "*")]
                values = {**dict(zip(words[::2], words[1::2])), "replicaof": "no one", "slaveof": "no one"}
                (self.dir / "all.conf").write_text("".join(f"{name} {json.dumps(value)}\n" for name, value in values.items()))
                self.start(file="all.conf").stop()

    def test_import_of_a_snapshot(self):
        with Redis(options=("--dir", self.dir)) as redis, harness.Client(redis.port) as client:
            client.pipeline([("SET", "a", 1), ("SAVE",)])
        server = self.start("--ignore-redis-files", "yes")
        self.assertEqual(server.call("DBSIZE"), 0)
        clients.run(os.path.join(harness.BIN, "kvctl"), "--nodes", f"127.0.0.1:{server.port}", "import", "dump.rdb",
                    folder=self.dir)
        server.stop()
        self.assertEqual(self.start(port=server.port).call("GET", "a"), b"1")


if __name__ == "__main__":
    harness.main()
