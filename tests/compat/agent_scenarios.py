"""agent_scenarios.py - runs scenarios with unmodified agent libraries, on a whole and on a split database.

A scenario is a function scenario_NAME(url) in a file with_*.py, and asserts its results. Importing the libraries
takes much longer than the scenarios do, so one process (agents/driver.py) per environment executes all of them.
"""

import functools
import json
import os
import pathlib
import re
import socket
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import balancer  # noqa: E402
import harness  # noqa: E402
import rounds  # noqa: E402
from sharding import PATIENT, ShardedCluster  # noqa: E402

HERE = pathlib.Path(__file__).resolve().parent
SCENARIO_SECONDS = 300
OFFLINE = {"LITELLM_LOCAL_MODEL_COST_MAP": "True", "LANGSMITH_TRACING": "false", "LANGCHAIN_TRACING_V2": "false",
           "OPENAI_AGENTS_DISABLE_TRACING": "1"}


def python_of(name):
    return os.path.join(rounds.prepared(name), rounds.PYTHON)


def variables(**more):
    return {**os.environ, **OFFLINE, "PYTHONDONTWRITEBYTECODE": "", "OPENBLAS_NUM_THREADS": "1", **more}


class Driver:
    def __init__(self, name):
        self.log = pathlib.Path(harness.work_directory(), "driver.log")
        ours, theirs = socket.socketpair()
        with ours, theirs:
            harness.spawn([python_of(name), HERE / "agents" / "driver.py"], self.log, variables(), stdin=theirs,
                          cwd=rounds.prepared(name))
            ours.settimeout(SCENARIO_SECONDS * harness.SLOW)
            self.stream = ours.makefile("rw", encoding="utf-8")

    def run(self, module, function, url):
        begin = self.log.stat().st_size
        print(json.dumps([module, function, url]), file=self.stream, flush=True)
        reply = self.stream.readline()
        assert reply == "ok\n", self.log.read_bytes()[begin:][-6000:].decode(errors="replace")


driver_of = functools.cache(Driver)


class Database:
    """A mixin for test cases: three nodes, whose database 0 is empty at the start of each test."""

    shards = 1

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(ShardedCluster(3, cls.shards, [0] if cls.shards > 1 else [], **PATIENT))

    def setUp(self):
        follower = self.cluster.followers()[0]
        self.url = f"redis://127.0.0.1:{balancer.port(*self.cluster.nodes)}"
        with follower.client(60) as client:
            for index in client.call("FT._LIST"):
                client.call("FT.DROPINDEX", index)
            client.call("FLUSHALL")


def scenarios_in(*names):
    """Returns a mixin with one test for each scenario in these directories."""
    def test(name, module, function):
        return lambda self: driver_of(name).run(module, function, self.url)

    tests = {f"test_{path.stem.removeprefix('with_')}_{scenario}": test(name, path.stem, f"scenario_{scenario}")
             for name in names for path in (HERE / name).glob("with_*.py")
             for scenario in re.findall(r"^(?:async )?def scenario_(\w+)", path.read_text("utf-8"), re.MULTILINE)}
    assert tests, f"no scenarios in {names}"
    return type("Scenarios", (Database,), tests)
