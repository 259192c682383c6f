"""kvctl_world.py - a cluster with a writing application, in which test_kvctl_commands.py runs one command."""

import contextlib
import os
import threading
from pathlib import Path

import harness
from harness import Client, Lost, ReplyError, Unsent, spawn, wait_until
from importing import Redis
from sharding import ShardedCluster
from tripwire import Tripwire

PATIENCE = 60  # seconds


class LostWrites(AssertionError):
    pass


class Ledger:
    """The acknowledged writes to one server. The value of a deleted key is None."""

    def __init__(self, port):
        self.port, self.values = port, {}

    def call(self, *words):
        with Client(self.port, PATIENCE * harness.SLOW) as client:
            return client.call(*words)

    def write(self, values):
        self.call("MSET", *(word for pair in values.items() for word in pair))
        self.values.update(values)

    def delete(self, key):
        self.call("DEL", key)
        self.values[key] = None

    def check(self):
        expected = self.values.copy()
        found = wait_until("the keys are read", lambda: self.call("MGET", *expected), PATIENCE) if expected else []
        lost = [(key, value, now) for (key, value), now in zip(expected.items(), found, strict=True) if value != now]
        if lost:
            raise LostWrites(f"{len(lost)} acknowledged writes are lost; (key, written, found): {lost[:5]}")


class Application(threading.Thread):
    """Creates, overwrites and deletes keys with the prefix app:."""

    def __init__(self, ledger):
        super().__init__(daemon=True)
        self.ledger, self.count = ledger, 0
        self.writing, self.stopping = threading.Lock(), threading.Event()
        self.start()

    def run(self):
        for serial in range(100_000):
            if self.stopping.wait(0.01):
                return
            key = f"app:{serial if serial % 2 else serial // 2}"
            with self.writing:
                try:
                    if serial % 8 == 2:
                        self.ledger.delete(key)
                    else:
                        self.ledger.write({key: b"%d" % serial})
                    self.count += 1
                except (Lost, ReplyError, Unsent):
                    self.ledger.values.pop(key, None)  # Either value is correct.

    def await_writes(self):
        count = self.count
        wait_until("the application can write", lambda: self.count >= count + 3, PATIENCE, 0.005)

    def stop(self):
        self.stopping.set()
        self.join()


class World(contextlib.ExitStack):
    """kvctl reaches every server through the tripwire. The cluster may evict, so that a wrong limit loses keys."""

    def __init__(self, release=None):
        super().__init__()
        self.bin = release or harness.BIN
        self.tripwire = self.enter_context(Tripwire())
        self.ledgers = []
        self.names = {}  # For the placeholders of a command line.

    def start(self, node_count):
        self.cluster = self.add_cluster(node_count)
        self.node = self.cluster.nodes[0]
        self.directory = Path(self.cluster.directory)
        self.main = self.add_ledger(self.node.client_port)
        self.target = self.main  # The server whose keys the command writes.
        self.names.update(dir=self.directory, data=self.node.data, nodes=self.node.options["advertise-client"])
        self.main.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        self.main.write({f"old:{i}": b"old" for i in range(200)})

    def upgrade(self):
        self.bin = harness.BIN
        for node in self.cluster.nodes:
            node.terminate()
            node.bin = self.bin
            node.start().wait_serving(PATIENCE)

    def start_application(self):
        self.application = Application(self.main)
        self.callback(self.application.stop)
        self.application.await_writes()

    def add_ledger(self, port):
        self.ledgers.append(Ledger(port))
        return self.ledgers[-1]

    def configure(self, node):
        node.bin = self.bin
        node.options["advertise-client"] = self.tripwire.proxy(node.client_port)
        return node

    def add_cluster(self, count=1, **options):
        cluster = ShardedCluster(count, shards=1, election_timeout=1000 * harness.SLOW, park=60000, **options)
        for node in cluster.nodes:
            self.configure(node)
        return self.enter_context(cluster)

    def add_redis(self):
        redis = self.enter_context(Redis())
        self.names["redis"] = "redis://" + self.tripwire.proxy(redis.port)
        return self.add_ledger(redis.port)

    def spawn(self, line, stdin="", wrapper=()):
        """Starts kvctl. The output of all its runs is in log()."""
        words = [word.format(**self.names) for word in line.split()]
        (self.directory / "input").write_text(stdin)
        command = [*wrapper, os.path.join(self.bin, "kvctl"), "--nodes", self.names["nodes"], "--timeout", f"{PATIENCE * harness.SLOW}s", *words]
        with open(self.directory / "input") as file:
            process = spawn(command, self.directory / "kvctl.log", harness.clean_environment({"TMPDIR": str(self.directory)}), file)
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    def log(self):
        path = self.directory / "kvctl.log"
        return path.read_text(errors="replace") if path.exists() else ""

    def kvctl(self, line):
        """Runs a command that must succeed, and returns its output."""
        size = len(self.log())
        assert self.spawn(line).wait(2 * PATIENCE * harness.SLOW) == 0, self.log()
        return self.log()[size:]

    def check_ledgers(self):
        with self.application.writing:
            for ledger in self.ledgers:
                ledger.check()

    def check(self):
        """Eviction may begin only with the next write."""
        self.check_ledgers()
        self.application.await_writes()
        self.check_ledgers()
