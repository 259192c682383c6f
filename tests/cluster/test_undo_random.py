#!/usr/bin/env python3
"""Makes random mistakes on a sharded cluster, undoes them under writes and faults, and compares with a model.

In LiveApplication, the writers use the keys of the mistake, and the test checks the application's invariants.

UNDO_SEED selects the first seed. The mistakes, faults and keys depend on the seed; the timing does not."""

import json
import os
import random
import threading
import time

import harness
from harness import Lost, ReplyError, Unsent, wait_until
from importing import REFUSED, content, run
from mirroring import Background, MirrorTest
from sharding import ShardedCluster
from undoing import DELETE_ALL, UndoTest

KEYS = [f"{'ab'[i % 2]}:{i}" for i in range(300)]
BITMAPS = [f"a:bits{i}" for i in range(5)]
MISTAKES = ["flushall", "flushdb", "multi", "script", "swapdb", "since"]
FAULTS = ["kill leader", "move slots", "kill kvctl", "none"]


def random_write(rng, key):
    """Commands that replace the key. One collection in 30 is too large for one command of kvctl."""
    count = rng.choice([3] * 25 + [200] * 4 + [700])
    words = [f"e{rng.random()}" for _ in range(count)]
    pairs = [word for i, name in enumerate(words) for word in (i, name)]
    command = rng.choice([("SET", key, words[0]), ("SET", key, words[0], "PXAT", 4_000_000_000_000), ("RPUSH", key, *words),
                          ("SADD", key, *words), ("ZADD", key, *pairs), ("HSET", key, *pairs), ("XADD", key, "1-1", *pairs[:2]),
                          ("SETRANGE", key, rng.randrange(3000), "".join(words))])
    return [("DEL", key), command]


def partial_writes(rng):
    """Commands that change parts of the strings which no other function writes."""
    return [rng.choice([("SETBIT", key, rng.randrange(900), rng.randrange(2)), ("APPEND", key, rng.randbytes(20)),
                        ("SETRANGE", key, rng.randrange(100), bytes(20))]) for key in rng.choices(BITMAPS, k=12)]


class Writer(threading.Thread):
    """Sets or deletes its keys of database 0 until it is stopped. `values` has the last acknowledged state of each."""

    def __init__(self, node, keys, seed):
        super().__init__(daemon=True)
        self.node, self.keys, self.rng = node, keys, random.Random(seed)
        self.values, self.error, self.is_stopped = {}, None, False
        self.start()

    def call(self, *words):
        wait_until(f"{words} is acknowledged", lambda: self.node.call(*words, timeout=60) is not None, 90)

    def run(self):
        try:
            for serial in range(100_000):
                if self.is_stopped:
                    break
                key, value = self.rng.choice(self.keys), b"later%d" % serial
                self.call("SET", key, value)
                if self.rng.random() < 0.3:
                    self.call("DEL", key)
                    value = None
                self.values[0, key.encode()] = value
                time.sleep(0.02)
        except AssertionError as error:
            self.error = error

    def apply_to(self, model):
        self.is_stopped = True
        self.join()
        assert self.error is None, self.error
        merged = {**model, **{name: value and ("string", -1, value) for name, value in self.values.items()}}
        return {name: value for name, value in merged.items() if value is not None}


class RandomMistakes(MirrorTest):
    def call_all(self, node, commands):
        with node.client(90) as client:
            return run(client, commands)

    def read(self, node):
        def attempt():
            with node.client(90) as client:
                return content(client)
        return wait_until("the keys are read", attempt, 90)

    def make_mistake(self, node, rng, kind, anchor):
        """Returns the arguments of kvctl undo."""
        if kind == "since":
            time.sleep(0.1)
            start = f"@{time.time():.3f}"
            time.sleep(0.1)
            for _ in range(30):
                self.call_all(node, random_write(rng, rng.choice([f"a:{rng.randrange(400)}", f"new:{rng.random()}"])))
            self.call_all(node, partial_writes(rng))
            return "since", start, "--prefix", "a:", "--prefix", "new:"
        if kind == "multi":
            writes = [word for key in (anchor, "created", *rng.sample(KEYS, 40)) for word in random_write(rng, key)[:rng.randint(1, 2)]]
            self.call_all(node, [("MULTI",), *writes, *partial_writes(rng), ("SELECT", 1), ("DEL", *KEYS[:10]), ("EXEC",)])
        else:
            self.call_all(node, [{"flushall": ("FLUSHALL",), "flushdb": ("FLUSHDB",), "swapdb": ("SWAPDB", 0, 1),
                                  "script": ("EVAL", DELETE_ALL, 0, anchor[0] + ":*")}[kind]])
        if rng.random() < 0.5:
            return "commit", wait_until("the history is read", lambda: node.call("KV.HISTORY", anchor, "WITHCOMMIT"), 90)[0][2].decode()
        return ("key", anchor) if kind in ("multi", "script") else ("flush",)

    def inject(self, cluster, rng, fault, undo):
        """Returns True if it has interrupted kvctl."""
        time.sleep(rng.random() * 0.3)
        if fault == "kill leader":
            leader = cluster.shard_leader(rng.randrange(3))
            leader.kill()
            leader.start()
            leader.wait_serving(90)
        elif fault == "move slots":
            cluster.run("SPLIT", 0, "SHARDS", ",".join(map(str, rng.sample(range(3), 2))))
        elif fault == "kill kvctl":
            node = cluster.nodes[0]
            wait_until("kvctl writes", lambda: undo.process.poll() is not None or node.call("KEYS", "kvctl-import:*"), 90, 0.001)
            undo.kill()
            return bool(self.call_all(node, [("KEYS", "kvctl-import:*")])[0])
        return False

    def round(self, cluster, seed):
        rng = random.Random(seed)
        kind, fault = MISTAKES[seed % len(MISTAKES)], rng.choice(FAULTS)
        node, anchor = rng.choice(cluster.nodes), rng.choice(KEYS)
        for database, keys in (0, {anchor, *rng.sample(KEYS, 200)}), (1, KEYS[:20]):
            wait_until("the keys are written", lambda database=database, keys=keys: self.call_all(
                node, [("SELECT", database), *(command for key in sorted(keys) for command in random_write(rng, key))]), 90)
        wait_until("the bitmaps are written", lambda: self.call_all(node, partial_writes(rng)), 90)
        model = self.read(node)
        words = self.make_mistake(node, rng, kind, anchor)
        # For `since`, a write just before the undo starts is part of the mistake.
        writer = Writer(node, [key for key in rng.sample(KEYS, 120) if key != anchor and (kind != "since" or key[0] == "b")], seed)
        if rng.random() < 0.5:
            cluster.run("SPLIT", 0)
        words += ("--keep-newer", "--save-conflicts", "saved:", "--yes")
        undo = Background(self, cluster, "undo", *words)
        if self.inject(cluster, rng, fault, undo):
            undo = Background(self, cluster, "undo", *words)
            self.assertTrue(undo.result()["resumed"])
        elif fault != "kill kvctl":
            undo.result()
        with self.subTest(seed=seed, mistake=kind, fault=fault, log=undo.log()):
            expected, found = writer.apply_to(model), self.read(node)
            for database, name in [name for name in found if name[1].startswith(b"saved:")]:
                self.assertEqual(found.pop((database, name)), model[database, name[6:]])
                self.assertIn((database, name[6:]), writer.values)
            self.assert_same(expected, found)
        self.call_all(node, [("EVAL", DELETE_ALL, 0, "saved:*")])

    def test_random_mistakes(self):
        first = int(os.environ.get("UNDO_SEED", "0"))
        with ShardedCluster(3, shards=3, split=[0], election_timeout=2000, park=60000, string_chunk_size=8) as cluster:
            for seed in range(first, first + len(MISTAKES) * (10 if harness.LONG else 1)):
                self.round(cluster, seed)


ACCOUNTS = [f"account:{i}" for i in range(12)]
QUEUES = ["jobs", "active", "done"]
CHOICES = [(), ("--keep-newer",), ("--keep-newer", "--save-conflicts", "saved:"), ("--overwrite", "--save-conflicts", "saved:")]


class Application(threading.Thread):
    """Repeats step(client, rng, serial), with pauses of up to `pause` seconds, until it is stopped."""

    def __init__(self, node, step, seed, pause):
        super().__init__(daemon=True)
        self.node, self.step, self.rng, self.pause = node, step, random.Random(seed), pause
        self.error, self.stopping = None, threading.Event()
        self.start()

    def run(self):
        try:
            with self.node.client(90) as client:
                for serial in range(100_000):
                    if self.stopping.wait(self.rng.random() * self.pause):
                        break
                    self.step(client, self.rng, serial)
        except (AssertionError, Lost, ReplyError, Unsent) as error:
            self.error = error

    def stop(self):
        self.stopping.set()
        self.join()
        assert self.error is None, self.error


class LiveApplication(UndoTest):
    def rounds(self):
        first = int(os.environ.get("UNDO_SEED", "0"))
        with ShardedCluster(3, shards=3, split=[0], election_timeout=5000, park=60000) as cluster, cluster.nodes[0].client(90) as client:
            for seed in range(first, first + 12 * (10 if harness.LONG else 1)):
                client.call("FLUSHALL")
                yield cluster, client, seed, random.Random(seed)

    def attempt(self, cluster, *words):
        done = cluster.kvctl("-o", "json", "undo", *words, "--yes", timeout=90)
        self.assertIn(done.returncode, (0, REFUSED), done)
        self.assertTrue(done.stdout, done)
        return done.returncode, json.loads(done.stdout)

    def test_the_sum_of_all_accounts_is_constant(self):
        def transfer(client, rng, _):
            source, target = rng.sample(ACCOUNTS, 2)
            amount = rng.randint(1, 3)
            run(client, [("MULTI",), ("DECRBY", source, amount), ("INCRBY", target, amount), ("HINCRBY", "ledger", source, -amount),
                         ("HINCRBY", "ledger", target, amount), ("EXEC",)])
            self.assertEqual(sum(map(int, client.call("MGET", *ACCOUNTS))), 0, "a client sees a part of the undo")

        codes = set()
        for cluster, client, seed, rng in self.rounds():
            client.call("MSET", *(word for account in ACCOUNTS for word in (account, 0)))
            source, target = rng.sample(ACCOUNTS, 2)
            run(client, [("MULTI",), ("DECRBY", source, 1000), ("INCRBY", target, 1000), ("EXEC",)])
            commit = self.commit(cluster, source)
            application = Application(rng.choice(cluster.nodes), transfer, seed, [0.001, 0.1, 0.4, 3600][seed % 4])
            code, report = self.attempt(cluster, "commit", commit)
            application.stop()
            codes.add(code)

            ledger = client.call("HMGET", "ledger", *ACCOUNTS)
            expected = {account: int(amount or 0) for account, amount in zip(ACCOUNTS, ledger, strict=True)}
            if code != 0:
                expected[source] -= 1000
                expected[target] += 1000
            self.assertEqual(dict(zip(ACCOUNTS, map(int, client.call("MGET", *ACCOUNTS)), strict=True)), expected, (seed, report))
        self.assertIn(0, codes)

    def test_no_job_is_lost(self):
        mistakes = {"flush": [("FLUSHALL",)], "swap": [("SWAPDB", 0, 1)], "delete": [("DEL", *QUEUES)], "rename": [("RENAME", "jobs", "aside")],
                    "move": [("MULTI",), *[("LMOVE", "jobs", "aside", "LEFT", "RIGHT")] * 5, ("EXEC",)]}
        for cluster, client, seed, rng in self.rounds():
            kind, choice, new_jobs = rng.choice(list(mistakes)), CHOICES[seed % 4], []

            def work(client, rng, serial, new_jobs=new_jobs):
                new_jobs.append(b"new%d" % serial)
                client.call("RPUSH", "jobs", new_jobs[-1])
                at = rng.randrange(2)
                client.call("LMOVE", QUEUES[at], QUEUES[at + 1], "LEFT", "RIGHT")

            def jobs(client=client):
                return {job for kind, _, elements in content(client).values() if kind == "list" for job in elements}
            run(client, [("RPUSH", queue, *(f"{queue}{i}" for i in range(rng.choice([10, 700])))) for queue in QUEUES])
            old_jobs = jobs()
            run(client, mistakes[kind])
            surviving_jobs = jobs()
            words = ("flush",) if kind == "swap" else ("commit", self.commit(cluster, "jobs"))
            application = Application(rng.choice(cluster.nodes), work, seed, rng.choice([0.001, 0.1]))
            code, report = self.attempt(cluster, *words, *choice)
            application.stop()

            with self.subTest(seed=seed, mistake=kind, choice=choice, report=report):
                self.assertEqual(code, 0 if choice or not report["conflicts"] else REFUSED)
                is_complete = "--save-conflicts" in choice or not report["conflicts"]
                self.assertEqual((old_jobs if is_complete else surviving_jobs).union(new_jobs) - jobs(), set())


if __name__ == "__main__":
    harness.main()
