"""Jobs for a worker of arq; as a program, their caller. They are in database 4."""

import asyncio
import os

from arq import Retry, create_pool
from arq.connections import RedisSettings


async def square(context, number):
    await context["redis"].rpush("runs", number)
    return number * number


async def third_time_lucky(context):
    if context["job_try"] < 3:
        raise Retry(defer=0.05)
    return context["job_try"]


class Settings:
    functions = [square, third_time_lucky]
    redis_settings = RedisSettings("127.0.0.1", int(os.environ["PORT"]), database=4, conn_timeout=20)
    poll_delay = 0.02


async def main():
    pool = await create_pool(Settings.redis_settings)
    retried = await pool.enqueue_job("third_time_lucky")
    jobs = [await pool.enqueue_job("square", n, _defer_by=0.5) for n in range(60)]
    assert await pool.enqueue_job("square", 1, _job_id=jobs[-1].job_id) is None, "an id is taken once"
    assert [await job.result(poll_delay=0.02) for job in jobs] == [n * n for n in range(60)]
    assert await retried.result(poll_delay=0.02) == 3
    assert await pool.queued_jobs() == []
    runs = sorted(map(int, await pool.lrange("runs", 0, -1)))
    assert runs == sorted([*range(60)] * int(os.environ["ROUND"])), "each job runs once"
    await pool.aclose()
    print("ok")


if __name__ == "__main__":
    asyncio.run(main())
