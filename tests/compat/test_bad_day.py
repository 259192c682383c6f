#!/usr/bin/env python3
"""Job queues under a backlog, with large jobs and through a loss of quorum. Workers and callers use different followers.

Each library has a program, bad_day.*, whose first argument is a step:

    work                       be the worker, unless the library has a command for that
    submit FIRST COUNT DELAY   submit jobs with these numbers, due in DELAY seconds; with 0, they bypass the scheduler
    queued                     print the number of each job that has not succeeded: waiting, delayed, active or failed
    suspend                    have the workers finish their jobs and fetch no more, if SIGTERM alone does not
    retire COUNT               with no worker running, leave no job queued, and COUNT finished ones if the library keeps any
    trim COUNT                 have the library trim the finished jobs, and submit job COUNT
    large SIZE                 submit job 0 with an argument of SIZE bytes, and check its result of the same size

A job appends its number to the file $RUNS, so that the record does not depend on the server under test. It then waits
while the file $RUNS.NUMBER exists. $CLUSTER_PORTS selects Cluster mode.
"""

import concurrent.futures
import contextlib
import dataclasses
import os
import pathlib
import re
import subprocess
import sys
import time
import unittest
from collections import Counter

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import clients  # noqa: E402
import harness  # noqa: E402
import rounds  # noqa: E402
from harness import wait_until  # noqa: E402
from layout import IS_SPLIT, new_cluster  # noqa: E402
from rounds import PYTHON  # noqa: E402

BACKLOG = 100_000
SPLIT_BACKLOG = 2000  # Without a hash tag or a placement rule, each job of BullMQ takes transactions across shards.
LARGE_SIZE = 5_000_000
OUTAGE_SECONDS = 10
STALL_SECONDS = 90  # Jobs may take any time in total, but not this long without progress.


@dataclasses.dataclass(frozen=True)
class Library:
    """`due`, `executed` and `finished` apply without --long. With it, each is BACKLOG."""
    name: str
    folder: str
    database: int
    program: str
    worker: str = ""
    due: int = BACKLOG  # Smaller where the library moves due jobs in small batches, and is slow to submit them.
    executed: int = 1000
    finished: int = 0  # 0: the library has nothing to trim.
    last_words: bytes = b""  # What a worker logs once it has stopped, if its process can linger after that.
    needs_suspend: bool = False  # A busy worker must be suspended before it is stopped.
    is_serial: bool = False  # A worker process runs one job at a time.
    is_cluster: bool = False


BULLMQ = Library("BullMQ", "bull", 7, "node bad_day.js", finished=BACKLOG)
BULLMQ_CLUSTER = dataclasses.replace(BULLMQ, name="BullMQ-Cluster", database=0, due=15_000, finished=15_000, is_cluster=True)
CELERY = Library("Celery", "queues", 1, f"{PYTHON} bad_day_celery.py",
                 f"{PYTHON} -m celery --app bad_day_celery worker --concurrency 2", due=500, executed=500)
RQ = Library("RQ", "queues", 3, f"{PYTHON} bad_day_rq.py", "environment/bin/rq worker --with-scheduler",
             due=2000, executed=50, finished=BACKLOG, last_words=b"unsubscribing from channel", needs_suspend=True,
             is_serial=True)
SIDEKIQ = Library("Sidekiq", "sidekiq", 5, "ruby bad_day.rb", "sidekiq --require ./bad_day.rb", executed=500,
                  finished=BACKLOG)
LARAVEL = Library("Laravel", "laravel", 13, "php bad_day.php", executed=300, is_serial=True)
REDISSON = Library("Redisson", "redisson", 12, " ".join([*clients.JAVA[:-1], "BadDay"]), due=1000)
REDISSON_CLUSTER = dataclasses.replace(REDISSON, name="Redisson-Cluster", database=0, is_cluster=True)


class Deployment:
    """One library on a cluster, whose workers and callers spread their connections over two nodes."""

    def __init__(self, library, cluster, workers_node, callers_node):
        self.library = library
        self.folder = rounds.prepared(library.folder)
        self.record = pathlib.Path(cluster.directory, f"{library.name}.runs")
        self.record.touch()
        more = {"RUNS": str(self.record), **(rounds.cluster_mode(cluster) if library.is_cluster else {})}
        self.workers_environment = {**rounds.environment(workers_node, callers_node), **more}
        self.callers_environment = {**rounds.environment(callers_node, workers_node), **more}

    def step(self, *words):
        done = subprocess.run([*self.library.program.split(), *map(str, words)], cwd=self.folder, text=True,
                              env=self.callers_environment, stdin=subprocess.DEVNULL, capture_output=True,
                              timeout=(3600 if harness.LONG else 200) * harness.SLOW, check=False)
        output = done.stdout.split()
        assert (done.returncode, output[-1:]) == (0, ["ok"]), \
            f"{self.library.name}: {words}\n{done.stdout[-1000:]}{done.stderr[:2000]}\n{done.stderr[2000:][-2000:]}"
        return output[:-1]

    def stop(self, process, log):
        process.terminate()
        last_words = self.library.last_words
        wait_until(f"{self.library.name} stops", lambda: process.poll() is not None
                   or last_words and last_words in pathlib.Path(log).read_bytes(), 120)

    @contextlib.contextmanager
    def workers(self, count=1, graceful=False):
        command = (self.library.worker or f"{self.library.program} work").split()
        stop = self.stop if graceful else None
        with contextlib.ExitStack() as stack:
            self.processes = [stack.enter_context(rounds.working(command, self.folder, self.workers_environment,
                                                                 f"{self.record}-{number}.log", stop))
                              for number in range(count)]
            yield

    def runs(self):
        return [int(line) for line in self.record.read_text().split("\n")[:-1]]

    def queued(self):
        return [int(word) for word in self.step("queued")]

    def hold(self, number):
        """The job does not finish until the returned file is removed."""
        path = pathlib.Path(f"{self.record}.{number}")
        path.touch()
        return path

    def wait_runs(self, count):
        def progress():
            assert all(process.poll() is None for process in self.processes), f"{self.library.name}: a worker has exited"
            return self.record.read_bytes().count(b"\n")
        while (seen := progress()) < count:
            wait_until(f"{self.library.name} runs more than {seen} of {count} jobs", lambda: progress() > seen,
                       STALL_SECONDS, 0.1)

    def expect_once(self, numbers, queued=()):
        """Each of these jobs, and no other, either ran once or is queued once."""
        wanted, found = Counter(numbers), Counter([*self.runs(), *queued])
        assert wanted == found, (f"{self.library.name}: lost {sorted(wanted - found)[:20]}, "
                                 f"duplicated {sorted(found - wanted)[:20]}")

    def expect_finished(self, numbers):
        """A job that stays queued after its run would run again later, so none may."""
        self.wait_runs(len(numbers))
        wait_until(f"{self.library.name} has no job left", lambda: not self.queued(), 30, 0.3)
        self.expect_once(numbers)


class Scenarios:
    """The tests that each library gets on a cluster of its own."""
    library: Library

    @contextlib.contextmanager
    def deployed(self):
        rounds.prepared(self.library.folder)
        with new_cluster([self.library.database]) as cluster:
            yield Deployment(self.library, cluster, *cluster.followers())

    def test_backlog(self):
        # Jobs fall due while no worker runs. Then workers start, and are stopped once they have executed enough.
        library = self.library
        due, executed, finished = [BACKLOG if harness.LONG and count else count
                                   for count in (library.due, library.executed, library.finished)]
        if IS_SPLIT and library is BULLMQ:
            due, executed, finished = (min(count, SPLIT_BACKLOG) for count in (due, executed, finished))
        with self.deployed() as deployment:
            deployment.step("submit", 0, due, 1)
            time.sleep(1)
            with deployment.workers(4 if harness.LONG else 1, graceful=True):
                deployment.wait_runs(executed)
                if executed == due:
                    # A job records its run before it is acknowledged, and a stopping Celery requeues what is not.
                    deployment.expect_finished(range(due))
                elif library.needs_suspend:
                    deployment.step("suspend")
            deployment.expect_once(range(due), deployment.queued())
            if executed < due or finished:
                deployment.step("retire", finished)
            if finished:
                deployment.record.write_text("")
                with deployment.workers():
                    deployment.step("trim", finished)
                    deployment.expect_finished([finished])

    def test_large_argument_and_result(self):
        with self.deployed() as deployment, deployment.workers():
            deployment.step("large", LARGE_SIZE)
            deployment.expect_finished([0])


class BullMQ(Scenarios, unittest.TestCase):
    library = BULLMQ


class BullMQCluster(Scenarios, unittest.TestCase):
    library = BULLMQ_CLUSTER


class Celery(Scenarios, unittest.TestCase):
    library = CELERY


class Rq(Scenarios, unittest.TestCase):
    # The default worker forks for each job, which would take about an hour for the whole backlog.
    @property
    def library(self):
        return dataclasses.replace(RQ, worker=f"{RQ.worker} --worker-class rq.SimpleWorker") if harness.LONG else RQ


class Laravel(Scenarios, unittest.TestCase):
    library = LARAVEL


class RedissonCluster(Scenarios, unittest.TestCase):
    library = REDISSON_CLUSTER


def for_each(deployments, action):
    with concurrent.futures.ThreadPoolExecutor(len(deployments)) as pool:
        list(pool.map(action, deployments))


def is_blocked(node, database):
    return re.search(rb" flags=\w*b\w* db=%d " % database, node.call("CLIENT", "LIST"))


class Outage(unittest.TestCase):
    """All libraries share one outage. Each has an idle worker, and on the standalone port one whose job ends meanwhile."""

    def available(self):
        libraries = []
        for library in (BULLMQ, BULLMQ_CLUSTER, CELERY, RQ, SIDEKIQ, LARAVEL, REDISSON, REDISSON_CLUSTER):
            try:
                rounds.prepared(library.folder)
                libraries.append(library)
            except unittest.SkipTest as reason:
                print(f"SKIPPED {library.name} in the outage: {reason}", flush=True)
        return libraries

    def survive(self, is_leader_killed):
        libraries = self.available()
        if not libraries:
            self.skipTest("no library is installed")
        with new_cluster([library.database for library in libraries], 5) as cluster, contextlib.ExitStack() as stack:
            leader, (follower, also_paused, *survivors) = cluster.leader(), cluster.followers()
            killed, paused = (leader, follower) if is_leader_killed else (follower, leader)
            deployments = [Deployment(library, cluster, *survivors) for library in libraries]
            standalone = [deployment for deployment in deployments if not deployment.library.is_cluster]
            for deployment in deployments:
                stack.enter_context(deployment.workers(2 if deployment.library.is_serial else 1))
            for deployment in standalone:
                wait_until(f"{deployment.library.name} waits for a job",
                           lambda: is_blocked(survivors[0], deployment.library.database), 90)
            holds = [deployment.hold(9) for deployment in standalone]

            def before(deployment):
                deployment.step("submit", 0, 10, 0)
                if deployment.library.is_cluster:
                    deployment.expect_finished(range(10))
                deployment.wait_runs(10)
            for_each(deployments, before)

            killed.kill()
            paused.pause()
            also_paused.pause()
            for hold in holds:
                hold.unlink()
            time.sleep(OUTAGE_SECONDS)
            paused.resume()
            also_paused.resume()
            killed.start().wait_serving()

            def after(deployment):
                deployment.step("submit", 10, 10, 1)  # Some libraries have a separate scheduler, which must survive too.
                deployment.step("submit", 20, 10, 0)
                deployment.expect_finished(range(30))
            for_each(deployments, after)

    def test_paused_leader_and_killed_follower(self):
        self.survive(is_leader_killed=False)

    def test_killed_leader_and_paused_follower(self):
        if not harness.LONG:
            self.skipTest("runs with --long")
        self.survive(is_leader_killed=True)


if __name__ == "__main__":
    harness.main()
