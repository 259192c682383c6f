"""The steps of test_bad_day.py for RQ, in database 3. A job's ID is its number."""

import os
import time
from datetime import datetime, timedelta, timezone

import bad_day
from redis import Redis
from rq import Queue, Worker, suspension
from rq.job import Job

BATCH = 1000
# Waiting for a result takes longer than the default timeout of redis-py allows.
connection = Redis("127.0.0.1", int(os.environ["PORT"]), db=3, socket_timeout=None)
queue = Queue(connection=connection)
abandoned = Queue("abandoned", connection=connection)


def submit(first, count, delay):
    due = datetime.now(timezone.utc) + timedelta(seconds=delay)
    for start in range(first, first + count, BATCH):
        with connection.pipeline() as pipeline:
            for number in range(start, min(start + BATCH, first + count)):
                job = queue.create_job(bad_day.perform, (number,), job_id=str(number))
                if delay:
                    queue.schedule_job(job, due, pipeline=pipeline)
                else:
                    queue.enqueue_job(job, pipeline=pipeline)
            pipeline.execute()


def queued():
    registries = queue.scheduled_job_registry, queue.started_job_registry, queue.failed_job_registry
    print(*queue.job_ids, *(name for registry in registries for name in registry.get_job_ids(cleanup=False)))


def suspend():
    """An RQ worker that gets SIGTERM between its BLMOVE and the start of the job drops that job, on Redis as well."""
    suspension.suspend(connection)
    while {worker.get_state() for worker in Worker.all(connection)} != {"suspended"}:
        time.sleep(0.05)


def retire(count):
    """Finished jobs expire by themselves and leave only their IDs in a registry. A queue that nobody serves keeps whole
    jobs. Both are written directly here, because RQ needs minutes to create as many."""
    suspension.resume(connection)
    queue.empty()
    connection.delete(queue.scheduled_job_registry.key)
    for start in range(0, count, BATCH):
        names = [f"old{number}" for number in range(start, min(start + BATCH, count))]
        with connection.pipeline(transaction=False) as pipeline:
            for name in names:
                pipeline.hset(Job.key_for(name), "status", "queued")
            pipeline.rpush(abandoned.key, *names)
            pipeline.zadd(abandoned.finished_job_registry.key, dict.fromkeys(names, time.time() - 1))
            pipeline.execute()


def trim(count):
    finished = abandoned.finished_job_registry
    assert finished.get_job_count(cleanup=False) == count
    finished.cleanup()
    assert finished.get_job_count(cleanup=False) == 0
    assert abandoned.empty() == count
    assert connection.keys(Job.key_for("old*")) == []
    submit(count, 1, 0)


def large(size):
    text = bad_day.random_text(size)
    assert queue.enqueue(bad_day.perform, 0, text, job_id="0").latest_result(timeout=100).return_value == text.upper()


if __name__ == "__main__":
    bad_day.main(submit, queued, suspend, retire, trim, large)
