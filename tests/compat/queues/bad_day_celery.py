"""The steps of test_bad_day.py for Celery, in $DATABASE (default 1)."""

import base64
import json
import os

import bad_day
from celery import Celery
from redis import Redis

URL = f"redis://127.0.0.1:{os.environ['PORT']}/{os.environ.get('DATABASE', 1)}"
app = Celery("bad_day_celery", broker=URL, backend=URL)


@app.task(name="perform")
def perform(number, text=""):
    return bad_day.perform(number, text)


def submit(first, count, delay):
    for number in range(first, first + count):
        perform.apply_async((number,), countdown=delay or None)


def queued():
    waiting, reserved = Redis.from_url(URL).pipeline().lrange("celery", 0, -1).hvals("unacked").execute()
    for message in [*map(json.loads, waiting), *(json.loads(entry)[0] for entry in reserved)]:
        print(json.loads(base64.b64decode(message["body"]))[0][0])


def large(size):
    text = bad_day.random_text(size)
    assert perform.delay(0, text).get() == text.upper()


if __name__ == "__main__":
    bad_day.main(submit, queued, large)
