#!/usr/bin/env python3
"""Lock libraries, unmodified, in the versions of the lock files beside them: a lock is taken, refused to another one on
another node, prolonged, given back, and, once it is over, not taken from who has it then. docs/using/locks.md names them."""

import os
import subprocess
import sys
import unittest

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, HERE)
sys.path.insert(0, os.path.join(HERE, "..", "cluster"))

import balancer  # noqa: E402
import clients  # noqa: E402
import harness  # noqa: E402
import rounds  # noqa: E402
from layout import new_cluster  # noqa: E402

LIBRARIES = {
    "locks-python": (["environment/bin/python", "driver.py"], ("redlock-py", "pottery")),
    "locks-node": (["node", "driver.js"], ("redlock3", "redlock4", "redlock5", "redis-semaphore")),
    "locks-go": (["./driver"], ("redsync", "redsync-set", "redislock")),
}


class LockLibraries(unittest.TestCase):
    def run_all(self, language):
        try:
            folder = clients.prepare(language)
        except clients.Missing as missing:
            raise unittest.SkipTest(f"{language}: {missing}") from None
        command, libraries = LIBRARIES[language]
        with new_cluster() as cluster:
            leader, follower = cluster.leader(), cluster.followers()[0]
            for library in libraries:
                for one, other in ((leader, follower), (follower, leader)):
                    with self.subTest(library, first=one.name):
                        ports = balancer.port(one, other), balancer.port(other, one)
                        done = subprocess.run([*command, library, *map(str, ports)],
                                              cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                                              timeout=60 * harness.SLOW, check=False)
                        self.assertEqual((0, "ok"), (done.returncode, done.stdout.strip()), done.stderr[-3000:])

    def test_python(self):
        self.run_all("locks-python")

    def test_node(self):
        self.run_all("locks-node")

    def test_go(self):
        self.run_all("locks-go")

    def redisson(self, parts, is_cluster):
        folder = rounds.prepared("redisson")
        with new_cluster([0 if is_cluster else 12]) as cluster:
            cluster.wait_connected()
            variables = {**rounds.environment(*cluster.followers(), 1), **(rounds.cluster_mode(cluster) if is_cluster else {})}
            for part in parts:
                done = subprocess.run([*clients.JAVA, part], cwd=folder, env=variables, stdin=subprocess.DEVNULL,
                                      capture_output=True, text=True, timeout=80 * harness.SLOW, check=False)
                self.assertEqual((0, ["ok"]), (done.returncode, done.stdout.split()[-1:]), done.stderr[:3000])

    def test_redisson(self):
        self.redisson(["notifications"], is_cluster=False)

    def test_redisson_in_cluster_mode(self):
        self.redisson(["objects", "notifications"], is_cluster=True)


if __name__ == "__main__":
    harness.main()
