"""triplets.py - transactions that keep three lists equal, each in another third of the hash slots."""

import contextlib
import itertools
import random
import threading
from concurrent.futures import ThreadPoolExecutor

from importing import run

GROUPS = [[f"{{{tag}}}{group}" for tag in "bca"] for group in range(6)]
LENGTH = 600  # Enough for blocks.


def fill(client, length=LENGTH):
    run(client, [("RPUSH", key, *range(-length, 0)) for keys in GROUPS for key in keys])


def transaction(keys, value):
    """The value also chooses the coordinator."""
    keys = keys[value % 3:] + keys[:value % 3]
    return [("MULTI",), *(command for key in keys for command in (("RPUSH", key, value), ("LPOP", key))), ("EXEC",)]


@contextlib.contextmanager
def writers(node, reads=()):
    """Each transaction also has the commands in `reads`."""
    stop = threading.Event()

    def work(keys):
        with node.client(90) as client:
            for value in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
                run(client, [*transaction(keys, value)[:-1], *reads, ("EXEC",)])
                stop.wait(random.random() / 100)  # Group commit would keep all writers in the same phase.
    with ThreadPoolExecutor(len(GROUPS)) as pool:
        futures = [pool.submit(work, keys) for keys in GROUPS]
        try:
            yield
        finally:
            stop.set()
    for future in futures:
        future.result()


def check(node, length=LENGTH):
    """Fails if a transaction is torn, lost or repeated. Returns the number of transactions."""
    count = 0
    with node.client(90) as client:
        for keys in GROUPS:
            lists = run(client, [("MULTI",), *(("LRANGE", key, 0, -1) for key in keys), ("EXEC",)])[-1]
            end = int(lists[0][-1]) + 1
            expected = [b"%d" % value for value in range(end - length, end)]
            assert lists == [expected] * 3, (keys, [(len(one), one[:2], one[-2:]) for one in lists])
            count += end
    return count
