#!/usr/bin/env python3
"""Very many keys that expire, or are flushed, in one moment hold nobody up."""

import sys
import threading
import time
import unittest

import harness
from harness import Cluster, wait_until

COUNT = 100000
LONG_COUNT = 1000000
LOOK_MS = 1000


def load(cluster, count, suffix=()):
    """@count keys of 16 bytes; @suffix behind each SET."""
    client = cluster.leader().client(timeout=60)
    for first in range(0, count, 1000):
        client.pipeline([("SET", f"key:{n:012d}", f"value-{n}", *suffix) for n in range(first, min(first + 1000, count))])
    return client


class Probe:
    """A client that reads and writes a key over and over on one node: how long did it wait?"""

    def __init__(self, node):
        self.client = node.client(timeout=20)
        self.times = []
        self.stopped = False
        self.thread = threading.Thread(target=self.run)

    def run(self):
        number = 0
        while not self.stopped:
            number += 1
            begin = time.monotonic()
            self.client.call(*(("SET", "probe", str(number)) if number % 2 else ("GET", "probe")))
            self.times.append((begin, (time.monotonic() - begin) * 1000))
            time.sleep(0.0005)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.stopped = True
        self.thread.join()
        self.client.close()

    def between(self, begin, end):
        """Milliseconds of the operations in that time, the longest first."""
        return sorted((took for at, took in self.times if begin <= at < end), reverse=True)


def figures(times):
    at = lambda share: times[min(len(times) - 1, int(len(times) * share))]  # noqa: E731
    return f"{len(times)} operations, longest {times[0]:.1f} ms, p99.9 {at(0.001):.1f} ms, p99 {at(0.01):.1f} ms, median {at(0.5):.2f} ms"


class Expiry(unittest.TestCase):
    @staticmethod
    def long_turns(cluster):
        """Of each node: turns of more than 10 ms of processor time."""
        return [int(Expiry.info(node)["turns_over_10ms"]) for node in cluster.nodes]

    def judge_turns(self, cluster, before):
        counts = [now - was for now, was in zip(self.long_turns(cluster), before)]
        print(f"    turns of more than 10 ms: {counts}")
        # A virtual machine that is halted counts that as its own time.
        self.assertLessEqual(max(counts), 2 * harness.SLOW)

    def judge(self, what, calm, storm):
        print(f"\n    before: {figures(calm)}\n    {what}: {figures(storm)}")
        # 10 ms is for a machine that does nothing else; what others do here, they do to both.
        self.assertGreater(len(storm), 100)
        limit = (10 + 3 * calm[len(calm) // 100]) * (1 if harness.LONG else 3) * harness.SLOW
        self.assertLess(storm[len(storm) // 100], limit)

    def test_keys_that_expire_together(self):
        count = LONG_COUNT if harness.LONG else COUNT
        with Cluster() as cluster:
            leader = cluster.leader()
            # Long enough to have loaded them all, on a busy machine too; then all at once.
            client = load(cluster, count, ("PX", "3600000"))
            self.assertEqual(count, client.call("DBSIZE"))
            seconds, micro = client.call("TIME")
            soon = int(seconds) * 1000 + int(micro) // 1000 + max(6000, count // 20)
            for first in range(0, count, 1000):
                client.pipeline([("PEXPIREAT", f"key:{n:012d}", str(soon)) for n in range(first, first + 1000)])
            at = time.monotonic() + (soon - time.time() * 1000) / 1000
            self.assertGreater(at, time.monotonic() + 0.5, "it took too long to set when they expire")
            with Probe(leader) as probe:
                time.sleep(max(0, at - time.monotonic()))
                turns = self.long_turns(cluster)
                # Nobody counts them from the moment on; to delete them is what takes time.
                wait_until("they are deleted", lambda: int(self.info(leader)["expired_keys"]) >= count, 120, 0.02)
                done = time.monotonic()
            self.judge(f"while {count} keys expire, gone in {done - at:.1f} s", probe.between(at - 2, at), probe.between(at, done))
            self.judge_turns(cluster, turns)
            for node in cluster.nodes:
                wait_until(f"{node.name} has none", lambda node=node: node.call("KV.STATUS")
                           and node.status()["keys"] == 1, 30)
            self.assertEqual(count, int(self.info(leader)["expired_keys"]))
            cluster.wait_converged()

    def test_flush(self):
        count = LONG_COUNT if harness.LONG else COUNT
        with Cluster() as cluster:
            leader = cluster.leader()
            client = load(cluster, count)
            with Probe(leader) as probe:
                time.sleep(2)
                turns = self.long_turns(cluster)
                at = time.monotonic()
                self.assertEqual("OK", client.call("FLUSHALL"))
                took = (time.monotonic() - at) * 1000
                self.assertLess(max(node.call("DBSIZE") for node in cluster.nodes), 2)  # At most the probe's.
                time.sleep(1)
                wait_until("the probe has enough samples", lambda: len(probe.between(at, time.monotonic())) > 100)
                done = time.monotonic()
            self.judge(f"around FLUSHALL of {count} keys ({took:.1f} ms)", probe.between(at - 2, at), probe.between(at, done))
            self.judge_turns(cluster, turns)
            self.assertEqual([None], client.call("MGET", "key:000000000001"))
            for node in cluster.nodes:
                node.kill()
                node.start()
            cluster.leader()
            wait_until("all started", lambda: all(node.call("DBSIZE") == 1 for node in cluster.nodes), 30)
            cluster.wait_converged()

    @staticmethod
    def info(node):
        return dict(line.split(":", 1) for line in node.call("INFO").decode().splitlines() if ":" in line)


if __name__ == "__main__":
    harness.main()
    sys.exit(0)
