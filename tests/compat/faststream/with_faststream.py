"""FastStream with claim_min_idle_time: one subscriber gets new messages, those of a dead consumer, and its own failures."""

import asyncio
import collections
import os

import redis.asyncio
from faststream import AckPolicy
from faststream.redis import RedisBroker, StreamSub

STREAM = "orders:" + os.environ["ROUND"]
broker = RedisBroker(f"redis://127.0.0.1:{os.environ['PORT']}", logger=None, graceful_timeout=0)
attempts = collections.Counter()


# No poll ends during the test, so the server must wake the subscriber.
@broker.subscriber(stream=StreamSub(STREAM, group="g", consumer="live", claim_min_idle_time=700, polling_interval=600_000),
                   ack_policy=AckPolicy.NACK_ON_ERROR)
async def handle(number: int):
    attempts[number] += 1
    if number == 15 and attempts[number] == 1:
        raise RuntimeError("the first attempt fails")


async def main():
    async with broker, redis.asyncio.Redis(host="127.0.0.1", port=int(os.environ["OTHER_PORT"])) as client:
        await client.xgroup_create(STREAM, "g", mkstream=True)
        for number in range(20):
            await broker.publish(number, stream=STREAM)
        await client.xreadgroup("g", "dead", {STREAM: ">"}, count=10)
        await broker.start()
        while len(attempts) < 20 or (await client.xpending(STREAM, "g"))["pending"] > 0:
            await asyncio.sleep(0.05)
        assert attempts == {number: 1 + (number == 15) for number in range(20)}, attempts
        print("ok", flush=True)


asyncio.run(main())
