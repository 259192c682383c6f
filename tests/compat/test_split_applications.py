#!/usr/bin/env python3
"""Sidekiq, Celery, RQ, BullMQ, Laravel and Django, unmodified and without hash tags, on databases that are split over
three shards, while slots move and leaders are killed."""

import concurrent.futures
import contextlib
import itertools
import os
import pathlib
import sys
import threading
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness  # noqa: E402
import rounds  # noqa: E402
import test_job_queues  # noqa: E402
import test_sessions_and_caches  # noqa: E402
from harness import wait_until  # noqa: E402
from sharding import PATIENT, ShardedCluster  # noqa: E402
from test_bad_day import BULLMQ, CELERY, LARAVEL, RQ, SIDEKIQ, Deployment, for_each  # noqa: E402

LIBRARIES = (BULLMQ, CELERY, RQ, SIDEKIQ, LARAVEL)
DATABASE = RQ.database
JOBS = 20  # per phase and library
LAYOUTS = ("1,2", "0,1,2", "0,2", "0,1,2", "0,1", "0,1,2")


@contextlib.contextmanager
def resharding(cluster, databases):
    """Moves slots until the block ends. Each database is resharded at least once."""
    over = threading.Event()

    def move():
        for shards in itertools.cycle(LAYOUTS):
            for database in databases:
                cluster.run("SPLIT", database, "SHARDS", shards)
            if over.wait(rounds.MOVE_PAUSE_SECONDS * harness.SLOW):
                return

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        mover = pool.submit(move)
        try:
            yield
        finally:
            over.set()
        mover.result()


def lead(cluster, shard, node):
    def leads():
        cluster.kvctl("leader", "transfer", node.name, "--shard", str(shard))
        return cluster.shard_leader(shard) is node
    wait_until(f"{node.name} leads shard {shard}", leads, 90)


class SharedDatabase(unittest.TestCase):
    def test_slots_move_and_leaders_are_killed(self):
        web, *_ = [rounds.prepared(name) for name in ("web", *(library.folder for library in LIBRARIES))]
        with ShardedCluster(3, 3, [DATABASE], **PATIENT) as cluster, contextlib.ExitStack() as stack:
            node, other, victim = cluster.nodes  # Clients use the two nodes that are never killed.
            variables = {**rounds.environment(node, other), "DATABASE": str(DATABASE), "STALLED_MS": "15000"}
            queues = [Deployment(library, cluster, node, other) for library in LIBRARIES]
            for queue in queues:
                queue.workers_environment.update(variables)
                queue.callers_environment.update(variables)
                stack.enter_context(queue.workers())
            log = pathlib.Path(cluster.directory, "django.log")
            django = stack.enter_context(rounds.working([rounds.PYTHON, "replace_pages.py"], web, variables, log))

            def django_rounds():
                self.assertIsNone(django.poll(), "Django has failed")
                return log.read_bytes().count(b"\n")

            def expect_finished(count):
                before = django_rounds()
                for_each(queues, lambda queue: queue.expect_finished(range(count)))
                wait_until("Django makes progress", lambda: django_rounds() > before + 4, 90)

            stack.enter_context(resharding(cluster, [DATABASE]))
            for_each(queues, lambda queue: queue.step("submit", 0, JOBS, 1))
            expect_finished(JOBS)
            self.assertGreater(cluster.cross_shard_writes(), JOBS)
            for phase in range(1, 7 if harness.LONG else 2):
                # The jobs are released just before the kill, so that it interrupts the workers' transactions.
                first = phase * JOBS
                holds = [queue.hold(number) for number in range(first, first + JOBS) for queue in queues]
                for_each(queues, lambda queue, first=first: queue.step("submit", first, JOBS, 0))
                for queue in queues:
                    queue.wait_runs(first + 1)
                lead(cluster, phase % 3, victim)
                for hold in holds:
                    hold.unlink()
                wait_until("a worker fetches its next job", lambda first=first: len(queues[-1].runs()) > first + 1, 90, 0.002)
                victim.kill()
                cluster.shard_leader(phase % 3)
                victim.start().wait_serving(60)
                expect_finished(first + JOBS)


class Features(rounds.Application):
    """The programs that other tests run on whole databases. Slots move in round 2, and a leader is killed before round 3."""

    def setUp(self):
        self.only_long()

    def cluster(self, databases):
        return ShardedCluster(3, 3, databases, **PATIENT)

    def rounds(self, cluster, followers, databases, play, timed_scripts=False):
        third = next(node for node in cluster.nodes if node not in followers)
        play(1)
        with resharding(cluster, databases):
            play(2)
        # Laravel's queue leaves only one key, and its cache happens to need no write across shards.
        wait_until("several shards are used", lambda: cluster.cross_shard_writes() or
                   sum(shard["keys"] > 0 for shard in cluster.shards().values()) > 1)
        for shard in (0, 1):
            lead(cluster, shard, third)
        third.kill()
        for shard in range(3):
            cluster.shard_leader(shard)
        play(3)

    test_bullmq = test_job_queues.JobQueues.test_bullmq
    test_celery = test_job_queues.JobQueues.test_celery
    test_rq = test_job_queues.JobQueues.test_rq
    test_sidekiq = test_job_queues.JobQueues.test_sidekiq
    test_laravel_queue = test_job_queues.JobQueues.test_laravel
    test_laravel_cache = test_sessions_and_caches.SessionsAndCaches.test_laravel
    test_django = test_sessions_and_caches.SessionsAndCaches.test_django


if __name__ == "__main__":
    harness.main()
