"""What the rows of tests/bench/search share."""

import argparse
import contextlib
import glob
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any, NamedTuple

import clients
import harness
from harness import Client, ReplyError
from systems import Failed, rotated

DIMENSIONS = 384
NEIGHBORS = 10
Command = tuple[str | bytes | int, ...]
Measure = Callable[[], float]


class Row(NamedTuple):
    name: str
    unit: str
    baseline_name: str
    pairs: list[tuple[float, float]]  # The result and the baseline of each round.
    at_least: float | None = None
    at_most: float | None = None


def use_library(name: str) -> None:
    sys.path[:0] = glob.glob(os.path.join(clients.prepare(name), "environment", "lib", "*", "site-packages"))


def use_libraries() -> None:
    os.environ.update(OMP_NUM_THREADS="1", OPENBLAS_NUM_THREADS="1", LANGSMITH_TRACING="false")
    for name in ("agents", "search-bench"):
        use_library(name)


def paired(options: argparse.Namespace, ours: Measure, baseline: Measure) -> list[tuple[float, float]]:
    """Measures both in each round, taking turns at running first. An additional first round warms up."""
    rounds = [{measure: measure() for measure in rotated([ours, baseline], number)} for number in range(options.rounds + 1)]
    return [(results[ours], results[baseline]) for results in rounds[1:]]


def per_second(count: int, work: Callable[[], object]) -> float:
    begin = time.monotonic()
    work()
    return count / (time.monotonic() - begin)


def execute(client: Client, commands: Iterable[Command]) -> list[Any]:
    """Sends the commands in pipelines, and raises the first error reply."""
    replies: list[Any] = []
    remaining = iter(commands)
    while batch := list(islice(remaining, 2000)):
        replies += client.pipeline(batch)
    for reply in replies:
        if isinstance(reply, ReplyError):
            raise reply
    return replies


def expect_documents(client: Client, index: str, count: int) -> None:
    """A search waits until the index is built."""
    found = client.call("FT.SEARCH", index, "*", "LIMIT", 0, 0)[0]
    if found != count:
        raise Failed(f"the index {index} has {found} documents instead of {count}")


def cpu_seconds(*pids: int) -> float:
    """The clock ids are those that clock_getcpuclockid(3) computes."""
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def await_idle(*pids: int) -> None:
    """After a build, the nodes write their checkpoints, which is no cost of a query."""
    def is_idle() -> bool:
        begin = cpu_seconds(*pids)
        time.sleep(1)
        return cpu_seconds(*pids) - begin < 0.03
    harness.wait_until("the servers are idle", is_idle, 120)


def per_cpu_second(count: int, work: Callable[[], object], *pids: int) -> float:
    begin = cpu_seconds(*pids)
    work()
    return count / (cpu_seconds(*pids) - begin)


@contextlib.contextmanager
def postgresql(log: str, *settings: str) -> Iterator[str]:
    """Runs a temporary server with the default durability settings, and yields its URL."""
    installed = glob.glob(os.environ.get("POSTGRESQL_BIN", "/usr/lib/postgresql/*/bin") + "/initdb")
    if not installed:
        raise Failed("PostgreSQL is not installed: install the package postgresql, or omit this row from --rows")
    programs, port = os.path.dirname(max(installed)), harness.free_port()
    # PostgreSQL does not run as root, and its own user may have no access to the checkout.
    user = "postgres" if harness.is_root() else None
    with tempfile.TemporaryDirectory(dir="/var/tmp" if user else os.path.dirname(log)) as data:
        if user:
            shutil.chown(data, user)
        if os.stat(data).st_dev != os.stat(os.path.dirname(log)).st_dev:
            print(f"warning: PostgreSQL's data in {data} is on another file system than FlashKV's", file=sys.stderr)
        subprocess.run([f"{programs}/initdb", "--no-sync", "-A", "trust", "-U", "bench", "-E", "UTF8", "--locale", "C", data],
                       user=user, cwd=data, stdout=subprocess.DEVNULL, timeout=120, check=True)
        address = ["-h", "127.0.0.1", "-p", str(port)]
        server = harness.spawn([f"{programs}/postgres", "-D", data, "-k", "", *address, *(f"--{each}" for each in settings)],
                               log, user=user, cwd=data)
        try:
            harness.wait_until("PostgreSQL serves", lambda: harness.run_quiet(f"{programs}/pg_isready", *address), 60)
            yield f"postgresql://bench@127.0.0.1:{port}/postgres"
        finally:
            server.send_signal(signal.SIGINT)
            server.wait(60)
