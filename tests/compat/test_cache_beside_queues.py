#!/usr/bin/env python3
"""Django's cache writes ten times its budget into database 1, while BullMQ and Sidekiq work in database 0 and leaders
are killed. No job is lost or runs twice without cause, no cache write is rejected, and neither library warns about the
eviction policy."""

import contextlib
import json
import os
import pathlib
import sys
import unittest
from collections import Counter

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness  # noqa: E402
import rounds  # noqa: E402
from harness import wait_until  # noqa: E402
from layout import new_cluster  # noqa: E402
from test_bad_day import BULLMQ, SIDEKIQ, Deployment, for_each  # noqa: E402

BUDGET = 512 * 1024
KILLS = 2
PAGES = 10 * BUDGET // 4096 // KILLS  # per kill
JOBS = 200  # per kill and library
THREADS = 10  # at least the concurrency of either worker
BULLMQ_CONCURRENCY = 8  # as in bull/bad_day.js


def usage(node):
    return json.loads(node.http("/overview")[1])["databases"]


def lead(cluster, node):
    def leads():
        cluster.kvctl("leader", "transfer", node.name)
        return cluster.leader(60) is node
    wait_until(f"{node.name} leads", leads, 90)


def stalls(node):
    """How often BullMQ has requeued each job because its lock expired."""
    events = [dict(zip(fields[::2], fields[1::2])) for _, fields in node.call("XRANGE", "bull:jobs:events", "-", "+")]
    return Counter(int(event[b"jobId"][1:]) for event in events if event[b"event"] == b"stalled")


class CacheBesideQueues(unittest.TestCase):
    def check_runs(self, queue, node):
        """Sidekiq never delivers a job again. BullMQ does if the job's lock expires, which a failover can cause for the
        jobs that are active at that moment."""
        repeats = Counter(queue.runs()) - Counter(range(KILLS * JOBS))
        allowed = stalls(node) if queue.library is BULLMQ else Counter()
        self.assertEqual({}, dict(repeats - allowed), f"{queue.library.name} ran these jobs again without a stall")
        self.assertLessEqual(repeats.total(), KILLS * BULLMQ_CONCURRENCY, f"more repeats than the kills explain: {repeats}")

    def test_leaders_are_killed(self):
        web, *_ = [rounds.prepared(name) for name in ("web", BULLMQ.folder, SIDEKIQ.folder)]
        with new_cluster([0, 1], park="60s") as cluster, contextlib.ExitStack() as stack:
            node, other, leader = cluster.nodes  # Clients use the two nodes that are never killed.
            wait_until("the budget is set", lambda: node.call("KV.BUDGET", 1, "MAXBYTES", BUDGET, "POLICY", "allkeys-lru"), 60)
            node.call("CONFIG", "SET", "notify-keyspace-events", "Ee", timeout=60)
            listener = stack.enter_context(node.client(60))
            listener.call("SUBSCRIBE", "__keyevent@0__:evicted")
            queues = [Deployment(library, cluster, node, other) for library in (BULLMQ, SIDEKIQ)]
            for queue in queues:
                queue.workers_environment["DATABASE"] = queue.callers_environment["DATABASE"] = "0"
                queue.workers_environment["STALLED_MS"] = "3000"
            for_each(queues, lambda queue: queue.step("submit", 0, KILLS * JOBS, 0))
            # Held jobs occupy all threads, so that a backlog waits in database 0 while the cache evicts.
            holds = [[queue.hold(kill * JOBS + n) for queue in queues for n in range(THREADS)] for kill in range(KILLS)]
            for queue in queues:
                stack.enter_context(queue.workers())
            log = pathlib.Path(cluster.directory, "django.log")
            django = stack.enter_context(rounds.working([rounds.PYTHON, "fill_cache.py"], web, rounds.environment(node, other), log))

            def pages():
                self.assertIsNone(django.poll(), "a cache write has failed")
                return log.read_bytes().count(b"\n")

            def wait_pages(count):
                target = pages() + count
                wait_until(f"Django writes {count} more pages", lambda: pages() >= target, 180)

            for kill in range(KILLS):
                wait_pages(PAGES)
                # Earlier jobs whose delivery was lost in a kill cannot run while held jobs occupy all threads.
                wait_until("each worker holds a job", lambda first=kill * JOBS: all(
                    max(queue.runs(), default=-1) >= first for queue in queues), 180)
                lead(cluster, leader)
                for hold in holds[kill]:
                    hold.unlink()
                queues[0].wait_runs(kill * JOBS + 2 * THREADS)
                leader.kill()
                wait_pages(50)
                leader.start().wait_serving(60)

            for queue in queues:
                wait_until(f"{queue.library.name} has run every job",
                           lambda queue=queue: set(queue.runs()) == set(range(KILLS * JOBS)), 180)
                # A job that is still queued would run again.
                wait_until(f"{queue.library.name} has no job left", lambda queue=queue: not queue.queued(), 60, 0.3)
                self.check_runs(queue, node)
                self.assertNotRegex(pathlib.Path(f"{queue.record}-0.log").read_text(), "(?i)eviction|will evict|maxmemory|OOM ")
            self.assertEqual([b"pong", b""], listener.call("PING"), "a key of database 0 was evicted")
            wait_until("the cache is full but within its budget", lambda: BUDGET / 2 < usage(node)[1]["bytes"] <= BUDGET, 60)
            self.assertEqual([(0, "noeviction"), (1, "allkeys-lru")], [(row["db"], row["policy"]) for row in usage(node)])


if __name__ == "__main__":
    harness.main()
