"""Usage: rq_jobs.py PORT JOBS. Four processes enqueue the jobs, then four workers run them without forking.
Prints the seconds that each phase took."""

import multiprocessing
import sys
import time

from redis import Redis  # type: ignore[import]
from rq import Queue, SimpleWorker

CONCURRENCY = 4
PORT, JOBS = map(int, sys.argv[1:])
queue = Queue(connection=Redis("127.0.0.1", PORT))


def enqueue(process: int) -> None:
    for _ in range(process, JOBS, CONCURRENCY):
        queue.enqueue("builtins.len", "v" * 100)


def work(_: int) -> None:
    SimpleWorker([queue], connection=queue.connection).work(burst=True, logging_level="WARNING")


for phase in (enqueue, work):
    processes = [multiprocessing.get_context("fork").Process(target=phase, args=(n,)) for n in range(CONCURRENCY)]
    start = time.monotonic()
    for process in processes:
        process.start()
    for process in processes:
        process.join()
    print(time.monotonic() - start, end=" ", flush=True)
assert queue.finished_job_registry.count == JOBS
