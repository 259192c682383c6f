"""Usage: celery_jobs.py PORT JOBS. Producer threads send the tasks, then a prefork worker runs them and stores results.
Prints the seconds that each phase took, excluding the worker's startup."""

import multiprocessing
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from celery import Celery, signals

CONCURRENCY = 4
TIMEOUT_SECONDS = 300


def length(text: str) -> int:
    return len(text)


def main() -> None:
    port, jobs = map(int, sys.argv[1:])
    app = Celery(broker=f"redis://127.0.0.1:{port}/0", backend=f"redis://127.0.0.1:{port}/1")
    task = app.task(length, name="length", lazy=False)
    context = multiprocessing.get_context("fork")
    queued, ready = context.Event(), context.Event()
    signals.worker_ready.connect(lambda **_: ready.set(), weak=False)

    def work() -> None:
        if queued.wait(TIMEOUT_SECONDS):
            app.worker_main(["--quiet", "worker", f"--concurrency={CONCURRENCY}", "--without-mingle"])

    def send(_: int) -> None:
        task.delay("v" * 100)

    worker = context.Process(target=work)
    worker.start()
    try:
        send(0)  # Celery imports its transport on first use.
        app.control.purge()
        start = time.monotonic()
        with ThreadPoolExecutor(CONCURRENCY) as pool:
            list(pool.map(send, range(jobs)))
        enqueue = time.monotonic() - start
        queued.set()
        assert ready.wait(TIMEOUT_SECONDS), "the worker did not start"
        start = time.monotonic()
        results = app.backend.client
        while results.dbsize() < jobs:
            assert worker.is_alive() and time.monotonic() < start + TIMEOUT_SECONDS, "the worker did not finish"
            time.sleep(0.01)
        process = time.monotonic() - start
        assert [app.backend.decode(value)["result"] for value in results.mget(results.keys())] == [100] * jobs
    finally:
        worker.terminate()
        worker.join()
    print(enqueue, process)


if __name__ == "__main__":
    main()
