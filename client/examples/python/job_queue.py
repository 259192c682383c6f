"""A job queue on a stream. No job is lost when a worker or a node crashes.

    pip install redis
    python3 job_queue.py add one two three
    python3 job_queue.py work

Run as many workers as you like; they exit when all jobs are done. REDIS_URL selects another node than 127.0.0.1:7001.
"""
# mypy: disable-error-code="import"

import os
import sys
import time
import uuid

import redis

# A job that a worker has held for this long goes to another worker, so jobs must be safe to run twice.
ABANDONED_MS = 30_000


def add(client: redis.Redis, texts: list[str]) -> None:
    producer = uuid.uuid4().hex
    for sequence, text in enumerate(texts, 1):
        # redis-py resends a command if the connection breaks. KV.ONCE keeps that from adding the job twice.
        client.execute_command("KV.ONCE", producer, sequence, "XADD", "jobs", "*", "text", text)


def work(client: redis.Redis) -> None:
    worker = uuid.uuid4().hex
    try:
        client.xgroup_create("jobs", "workers", id="0", mkstream=True)
    except redis.ResponseError as error:
        if "BUSYGROUP" not in str(error):
            raise
    while client.xlen("jobs") > 0:
        _, jobs, _ = client.xautoclaim("jobs", "workers", worker, ABANDONED_MS, count=1)
        if not jobs:
            streams = client.xreadgroup("workers", worker, {"jobs": ">"}, count=1, block=1000)
            jobs = streams[0][1] if streams else []
        for job, fields in jobs:
            time.sleep(0.1)  # The actual work.
            result = fields["text"].upper()
            # One transaction stores the result and removes the job.
            client.pipeline().hset("results", job, result).xack("jobs", "workers", job).xdel("jobs", job).execute()
            print(fields["text"], "->", result)


def main() -> None:
    client = redis.Redis.from_url(os.environ.get("REDIS_URL", "redis://127.0.0.1:7001"), decode_responses=True)
    match sys.argv[1:]:
        case ["add", *texts]:
            add(client, texts)
        case ["work"]:
            work(client)
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
