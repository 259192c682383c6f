"""Tasks for a worker of Celery; as a program, their caller. The broker is database 1, the results are in 2."""

import os

from celery import Celery, chain, chord, group

URL = f"redis://127.0.0.1:{os.environ['PORT']}"
SECONDS = 60
app = Celery("with_celery", broker=URL + "/1", backend=URL + "/2")
app.conf.task_acks_late = True


@app.task
def add(a, b):
    return a + b


@app.task
def noted(number):
    app.backend.client.rpush("runs", number)
    return number


@app.task
def total(numbers):
    return sum(numbers)


@app.task(bind=True)
def third_time_lucky(task):
    if task.request.retries < 2:
        raise task.retry(countdown=0.05)
    return task.request.retries


def main():
    assert add.delay(1, 2).get(SECONDS) == 3
    assert add.apply_async(("x" * 300_000, "y"), priority=6).get(SECONDS) == "x" * 300_000 + "y"
    assert isinstance(add.delay(1, "a").get(SECONDS, propagate=False), TypeError)
    assert third_time_lucky.delay().get(SECONDS) == 2
    assert chain(add.s(1, 1), add.s(10), add.s(100))().get(SECONDS) == 112
    assert group(add.s(n, n) for n in range(20))().get(SECONDS) == list(range(0, 40, 2))
    end = 150 * int(os.environ["ROUND"])
    assert chord(noted.s(n) for n in range(end - 150, end))(total.s()).get(SECONDS) == sum(range(end - 150, end))
    assert sorted(map(int, app.backend.client.lrange("runs", 0, -1))) == list(range(end)), "each task runs once"
    assert app.control.ping(timeout=SECONDS, limit=1) == [{"worker@test": {"ok": "pong"}}]
    print("ok")


if __name__ == "__main__":
    main()
