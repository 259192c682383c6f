#!/usr/bin/env python3
"""The examples in client/examples/python, on a split database. test_agents.py runs the agent."""

import os
import pathlib
import re
import signal
import subprocess
import sys
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness  # noqa: E402
from agent_scenarios import python_of, variables  # noqa: E402
from harness import wait_until  # noqa: E402
from sharding import PATIENT, ShardedCluster  # noqa: E402

EXAMPLES = pathlib.Path(harness.TOP, "client", "examples", "python")


class Examples(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.python = python_of("python")
        cls.cluster = cls.enterClassContext(ShardedCluster(3, 2, [0], **PATIENT))

    def setUp(self):
        self.node = self.cluster.leader()
        self.client = self.enterContext(self.node.client(60))

    def output_of(self, name, *arguments):
        done = subprocess.run([self.python, EXAMPLES / name, *arguments], capture_output=True, text=True, check=False,
                              env=variables(REDIS_URL=f"redis://127.0.0.1:{self.node.client_port}"),
                              stdin=subprocess.DEVNULL, timeout=120 * harness.SLOW)
        self.assertEqual(0, done.returncode, done.stdout + done.stderr)
        return done.stdout

    def test_every_example_has_a_test(self):
        self.assertEqual({"agent", "change_feed", "fenced_lock", "job_queue"}, {path.stem for path in EXAMPLES.glob("*.py")})

    def test_the_job_queue_finishes_the_job_of_a_crashed_worker(self):
        self.output_of("job_queue.py", "add", "one", "two", "three")
        self.client.call("XGROUP", "CREATE", "jobs", "workers", 0)
        (_, [(job, _)]), = self.client.call("XREADGROUP", "GROUP", "workers", "crashed", "COUNT", 1, "STREAMS", "jobs", ">")
        self.client.call("XCLAIM", "jobs", "workers", "crashed", 0, job, "IDLE", 60000)
        self.assertEqual("one -> ONE\ntwo -> TWO\nthree -> THREE\n", self.output_of("job_queue.py", "work"))
        self.assertCountEqual([b"ONE", b"TWO", b"THREE"], self.client.call("HVALS", "results"))
        self.assertEqual(0, self.client.call("XPENDING", "jobs", "workers")[0])

    def test_the_fenced_lock_rejects_the_stalled_owner(self):
        self.assertEqual(["alice holds the lock", "alice's write is accepted", "bob holds the lock",
                          "bob's write is accepted", "alice's write is rejected"],
                         re.sub(r" with token \d+", "", self.output_of("fenced_lock.py")).splitlines())
        self.assertEqual(0, self.client.call("EXISTS", "report-lock"))

    def test_the_change_feed_delivers_what_was_written_while_its_node_was_down(self):
        leaders = [self.node, self.cluster.shard_leader(1)]
        victim = next(node for node in self.cluster.nodes if node not in leaders)
        log = pathlib.Path(self.cluster.directory, "feed.log")
        feed = harness.spawn([self.python, EXAMPLES / "change_feed.py", "config:",
                              *(f"127.0.0.1:{node.client_port}" for node in (victim, self.node))], log, variables())
        self.addCleanup(feed.wait)
        self.addCleanup(feed.kill)

        def wait_for(text):
            wait_until(f"the feed prints {text}", lambda: text in log.read_text() or feed.poll() is not None, 60)
            self.assertIsNone(feed.poll(), log.read_text())

        wait_for("reading from")
        self.client.call("SET", "config:color", "blue")
        wait_for("blue")
        feed.send_signal(signal.SIGSTOP)
        victim.kill()
        self.client.pipeline([("SET", "other", "x"), ("DEL", "config:color"), ("SET", "config:color", "red")])
        feed.send_signal(signal.SIGCONT)
        wait_for("config:color red")
        self.assertEqual(["put config:color blue", "delete config:color", "put config:color red"],
                         [line for line in log.read_text().splitlines() if "127.0.0.1" not in line])
        victim.start().wait_serving()


if __name__ == "__main__":
    harness.main()
