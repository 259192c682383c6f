"""kvctl_world.py - a cluster with a writing application, in which test_kvctl_commands.py runs one command."""

import contextlib
import dataclasses
import functools
import os
import random
import threading
import time
from pathlib import Path

import harness
from harness import Client, Lost, ReplyError, Unsent, spawn, wait_until
from importing import READS, Redis, run
from sharding import ShardedCluster
from tripwire import Tripwire

PATIENCE = 60  # seconds
DATABASES = 0, 5
KINDS = "string", "list", "set", "hash", "zset", "stream"
FIRST_NUMBER = 10**9
HOUR = 3600  # Expiry times are whole hours, so that a clock correction does not change them.


class LostWrites(AssertionError):
    pass


@dataclasses.dataclass
class Model:
    """A key that holds ascending numbers. The methods that change it return the command that does the same."""
    key: str
    kind: str
    numbers: tuple[int, ...] = ()
    expiry_hour: int = 0

    def add(self, number):
        self.numbers += (number,)
        name, *words = {"string": ("APPEND", f"{number} "), "list": ("RPUSH", number), "set": ("SADD", number), "hash": ("HSET", number, number),
                        "zset": ("ZADD", number, number), "stream": ("XADD", number, "n", number)}[self.kind]
        return name, self.key, *words

    def remove_first(self):
        if len(self.numbers) == 1 or self.kind == "string":
            return self.delete()
        first, self.numbers = self.numbers[0], self.numbers[1:]
        name = {"list": "LPOP", "set": "SREM", "hash": "HDEL", "zset": "ZREM", "stream": "XDEL"}[self.kind]
        return name, self.key, 1 if self.kind == "list" else first

    def delete(self):
        self.numbers, self.expiry_hour = (), 0
        return "DEL", self.key

    def expire(self, hours):
        self.expiry_hour = int(time.time()) // HOUR + 1 + hours
        return "EXPIREAT", self.key, self.expiry_hour * HOUR

    def persist(self):
        self.expiry_hour = 0
        return "PERSIST", self.key

    def reads(self):
        return (READS[self.kind][0], self.key, *READS[self.kind][1:]), ("EXPIRETIME", self.key)

    def matches(self, reply, expiry):
        words = [b"%d" % number for number in self.numbers]
        if self.kind == "string":
            reply = (reply or b"").split()
        elif self.kind == "set":
            reply, words = sorted(reply), sorted(words)
        elif self.kind == "stream":
            words = [[word + b"-0", [b"n", word]] for word in words]
        elif self.kind != "list":
            reply, words = dict(zip(reply[::2], reply[1::2], strict=True)), {word: word for word in words}
        return (reply, expiry != -2, round(expiry / HOUR)) == (words, bool(words), self.expiry_hour)


class Ledger:
    """The acknowledged writes to one server."""

    def __init__(self, port):
        self.port = port
        self.values = {}  # Plain strings in database 0. The value of a deleted key is None.
        self.models = {database: {} for database in DATABASES}

    def model(self, database, key, kind):
        return self.models[database].setdefault(key, Model(key, kind))

    def run(self, database, commands):
        with Client(self.port, PATIENCE * harness.SLOW) as client:
            client.call("SELECT", database)
            return run(client, commands)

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
        for database, models in self.models.items():
            reads = [command for model in models.values() for command in model.reads()]
            replies = wait_until("the keys are read", functools.partial(self.run, database, reads), PATIENCE) if reads else []
            lost += [((database, model.key), model, now) for model, *now in zip(models.values(), replies[::2], replies[1::2], strict=True)
                     if not model.matches(*now)]
        if lost:
            raise LostWrites(f"{len(lost)} acknowledged writes are lost; (key, written, found): {lost[:5]}")


class Application(threading.Thread):
    """Creates, changes and deletes keys with the prefix app:, of all KINDS, with and without TTLs, in all DATABASES."""

    def __init__(self, ledger):
        super().__init__(daemon=True)
        self.ledger, self.count = ledger, 0
        self.writing, self.stopping = threading.Lock(), threading.Event()
        self.random = random.Random(random.random())
        self.failure_count = 0
        for database in DATABASES:
            large, small = self.models(database, "large"), self.models(database, "small")
            ledger.run(database, [*(model.add(FIRST_NUMBER - i) for model in large for i in range(140, 0, -1)),
                                  *(command for model in small for command in (model.add(1), model.expire(1)))])
        self.start()

    def models(self, database, group):
        return [self.ledger.model(database, f"app:{kind}:{group}:{self.failure_count}", kind) for kind in KINDS]

    def change(self, model, serial):
        if not model.numbers or self.random.random() < 0.5:
            return model.add(FIRST_NUMBER + serial)
        changes = [model.remove_first, functools.partial(model.expire, 2 + serial), model.persist]
        return self.random.choice(changes if len(model.numbers) > 100 else [*changes, model.delete])()

    def write_models(self, serial):
        database = DATABASES[serial % len(DATABASES)]
        models = self.models(database, ("small", "large", serial // 30)[serial % 3])
        try:
            self.ledger.run(database, [self.change(model, serial) for model in models])
        except (Lost, ReplyError, Unsent):
            # Their state is unknown, so later writes go to other keys.
            self.failure_count += 1
            for model in models:
                del self.ledger.models[database][model.key]
            return False
        return True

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
                    self.count += self.write_models(serial)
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
