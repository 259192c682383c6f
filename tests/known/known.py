"""known.py - what the tests of docs/reference/known-issues.md share. Import it before the modules of tests/cluster/.

Each entry of that page has one class. Its tests assert the right behavior, inside `with expected_failure(...)`. When the
defect is fixed, remove that line, move the test to tests/cluster/, and delete the entry.
"""

import contextlib
import re
import select
import shutil
import subprocess
import sys
import time
import unittest
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

sys.path += [str(Path(__file__).resolve().parents[1] / name) for name in ("cluster", "compat")]

import harness  # noqa: E402
from harness import Client, Cluster, Node, ReplyError  # noqa: E402
from sharding import ShardedCluster  # noqa: E402

PATIENCE = 60
# A loaded machine must not cause an election, and the machine's memory must not change the limits.
OPTIONS = {"election_timeout": 3000, "memory_limit": "512mb", "segment_size": "4mb"}


@contextlib.contextmanager
def expected_failure(symptom: str) -> Iterator[None]:
    """The enclosed assertion must fail, with a message that matches `symptom`. unittest.expectedFailure would also
    accept a broken setup, or another defect."""
    try:
        yield
    except AssertionError as error:
        if not re.search(symptom, str(error)):
            raise AssertionError(f"this is not the known symptom /{symptom}/: {error}") from error
        print(f"\n    expected failure: {str(error).splitlines()[0]:.200}")
    else:
        raise AssertionError("unexpected pass: make this an ordinary test, and update docs/reference/known-issues.md")


def ask(client: Client, *words: Any) -> Any:
    """Returns the reply, or the text of an error."""
    (reply,) = client.pipeline([words])
    return str(reply) if isinstance(reply, ReplyError) else reply


def has_input(client: Client, seconds: float) -> bool:
    return bool(client.buffer or select.select([client.socket], [], [], seconds)[0])


def happens(condition: Callable[[], Any], seconds: float) -> bool:
    """Like wait_until(), but a timeout is no failure."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        if condition():
            return True
        time.sleep(0.1)
    return False


def info(client: Client, *sections: str) -> dict[str, str]:
    return dict(re.findall(r"^([\w|]+):(.*)\r$", client.call("INFO", *sections).decode(), re.MULTILINE))


class Case(unittest.TestCase):
    def cluster(self, count: int = 1, **options: Any) -> Cluster:
        return self.enterContext(Cluster(count, **OPTIONS | options))

    def sharded(self, count: int = 1, **options: Any) -> ShardedCluster:
        return self.enterContext(ShardedCluster(count, **OPTIONS | options))

    def connect(self, node: Node) -> Client:
        client = self.enterContext(node.client(PATIENCE))
        client.call("PING")
        return client

    def single(self, **options: Any) -> tuple[Cluster, Client]:
        cluster = self.cluster(**options)
        return cluster, self.connect(cluster.nodes[0])

    def ctl(self, cluster: Cluster, *words: Any, codes: tuple[int, ...] = (0,)) -> str:
        done = cluster.kvctl("--timeout", f"{PATIENCE}s", *map(str, words), stdin="", timeout=2 * PATIENCE)
        self.assertIn(done.returncode, codes, done)
        return done.stdout

    def risky_ctl(self, cluster: Cluster, *words: Any) -> None:
        """kvctl may refuse this command instead of doing harm."""
        self.ctl(cluster, *words, codes=(0, 1))

    def directory(self) -> Path:
        path = harness.work_directory()
        self.addCleanup(shutil.rmtree, path)
        return Path(path)

    def compile(self, source: str, *flags: str) -> str:
        path = str(self.directory() / "compiled")
        subprocess.run(["cc", "-o", path, "-xc", "-", "-xnone", *flags], input=source.encode(), check=True, timeout=PATIENCE)
        return path

    def preload(self, source: str) -> dict[str, str]:
        return {"LD_PRELOAD": self.compile(source, "-shared", "-fPIC")}
