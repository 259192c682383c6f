"""rounds.py - how other people's applications are run, unmodified, against three nodes; docs/using/compatibility.md names them.

A program uses the application and asserts what came of it. It runs in rounds against one cluster, and ends with "ok":

    1  through the two followers
    2  after a change of leader, while leadership goes on moving from node to node
    3  with --long: after the leader was killed

Its environment has ROUND, and two client ports: PORT and OTHER_PORT. Each is a round-robin proxy (balancer.py), so that
consecutive connections reach different nodes. A worker lives through all rounds, at OTHER_PORT; it is given the two ports
the other way round. Programs wait without a limit of their own: their time is bounded here.

Clients load a script again when they are told NOSCRIPT, which would hide its loss. So no node may say that after round 1,
unless the application has `timed_scripts`: some that a timer uses first, in any round.
"""

import concurrent.futures
import contextlib
import itertools
import os
import re
import signal
import subprocess
import sys
import threading
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import balancer  # noqa: E402
import clients  # noqa: E402
import harness  # noqa: E402
from harness import wait_until  # noqa: E402
from layout import IS_SPLIT, SHARDS, await_statistics, new_cluster  # noqa: E402

PYTHON = "environment/bin/python"
MOVE_PAUSE_SECONDS = 0.3


def environment(node, other, number=0):
    port, other_port = balancer.port(node, other), balancer.port(other, node)
    # Programs run in their copy under build/, where compiled modules are welcome.
    return {**os.environ, "PYTHONDONTWRITEBYTECODE": "", "PORT": str(port), "OTHER_PORT": str(other_port),
            "ROUND": str(number), "RQ_REDIS_URL": f"redis://127.0.0.1:{port}/3"}


def cluster_mode(cluster):
    """The variable that tells a program to use its library's Cluster client."""
    return {"CLUSTER_PORTS": clients.Driver.ports("cluster", cluster.nodes)}


def prepared(name):
    """The folder that clients.py makes for that name. Skips the test if it cannot be made."""
    try:
        return clients.prepare(name)
    except clients.Missing as missing:
        raise unittest.SkipTest(f"{name}: {missing}") from None


@contextlib.contextmanager
def working(command, folder, variables, log, stop=None):
    """A process in the background, which ends with the processes that it has made. If it has lived through the
    block, stop(process, log) may end it gracefully."""
    process = harness.spawn(command, log, variables, cwd=folder, process_group=0)
    try:
        yield process
        assert process.poll() is None, f"{command[0]} has ended"
        if stop:
            stop(process, log)
    except BaseException:
        with open(log, encoding="utf-8", errors="replace") as file:
            print(f"--- {log}\n" + file.read()[-4000:])
        raise
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def lead(cluster, node):
    if IS_SPLIT:
        cluster.lead(*[node] * SHARDS)
        return
    done = cluster.kvctl("leader", "transfer", node.name)
    assert done.returncode == 0, done.stderr
    wait_until("it leads", lambda: node.status()["role"] == "leader")


@contextlib.contextmanager
def moving(cluster, nodes):
    """The first of the nodes leads when the block begins, and then each in turn until it ends."""
    over = threading.Event()

    def move():
        for node in itertools.cycle(nodes[1:] + nodes[:1]):
            if over.wait(MOVE_PAUSE_SECONDS * harness.SLOW):
                return
            lead(cluster, node)

    lead(cluster, nodes[0])
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        mover = pool.submit(move)
        try:
            yield
        finally:
            over.set()
        mover.result()


def scripts_missed(nodes):
    for node in nodes:
        await_statistics(node)
    return [re.findall(rb"errorstat_NOSCRIPT:count=(\d+)", node.call("INFO", "errorstats")) for node in nodes]


class Application(unittest.TestCase):
    def only_long(self):
        if not harness.LONG:
            self.skipTest("runs with --long")

    def cluster(self, databases):
        """The cluster for a program that uses these databases."""
        return new_cluster(databases)

    def rounds(self, cluster, followers, databases, play, timed_scripts=False):
        """Calls play(number) for each round. Afterwards exactly these databases have keys."""
        third = next(node for node in cluster.nodes if node not in followers)
        play(1)
        watched = [] if timed_scripts else [*followers, third]
        missed = scripts_missed(watched)
        with moving(cluster, [*followers, third]):
            play(2)
        self.assertEqual(missed, scripts_missed(watched), "a script was lost with a change of leader")
        if harness.LONG:
            lead(cluster, third)
            third.kill()
            cluster.leader()
            play(3)
            self.assertEqual(missed[:2], scripts_missed(watched[:2]), "a script was lost with the leader")

        def used():
            return [int(number) for number in re.findall(rb"db(\d+):keys=[1-9]", followers[0].call("INFO", "keyspace"))]
        if IS_SPLIT:  # The counts of other shards lag.
            wait_until(f"the databases {databases} have keys", lambda: used() == databases)
        else:
            self.assertEqual(databases, used())

    def check(self, name, databases, program, worker=None, timed_scripts=False):
        """Runs a program, and its worker, in the folder that clients.py makes for that name."""
        folder = prepared(name)
        with self.cluster(databases) as cluster, contextlib.ExitStack() as stack:
            one, other = cluster.followers()
            if worker:
                log = os.path.join(cluster.directory, "worker.log")
                stack.enter_context(working(worker.split(), folder, environment(one, other), log))

            def play(number):
                done = subprocess.run(program.split(), cwd=folder, env=environment(other, one, number), text=True,
                                      stdin=subprocess.DEVNULL, capture_output=True, timeout=80 * harness.SLOW, check=False)
                self.assertEqual((0, ["ok"]), (done.returncode, done.stdout.split()[-1:]),
                                 f"round {number}\n" + (done.stdout + done.stderr)[-3000:])

            self.rounds(cluster, [one, other], databases, play, timed_scripts)
