#!/usr/bin/env python3
"""Makes random mistakes on a sharded cluster, undoes them under writes and faults, and compares with a model.

UNDO_SEED selects the first seed. The mistakes, faults and keys depend on the seed; the timing does not."""

import os
import random
import threading
import time

import harness
from harness import wait_until
from importing import content, run
from mirroring import Background, MirrorTest
from sharding import ShardedCluster

KEYS = [f"{'ab'[i % 2]}:{i}" for i in range(300)]
MISTAKES = ["flushall", "flushdb", "multi", "script", "swapdb", "since"]
FAULTS = ["kill leader", "move slots", "kill kvctl", "none"]
DELETE_ALL = "for _, key in ipairs(redis.call('KEYS', ARGV[1])) do redis.call('DEL', key) end"


def random_write(rng, key):
    """Commands that replace the key. One collection in 30 is too large for one command of kvctl."""
    count = rng.choice([3] * 25 + [200] * 4 + [700])
    words = [f"e{rng.random()}" for _ in range(count)]
    pairs = [word for i, name in enumerate(words) for word in (i, name)]
    command = rng.choice([("SET", key, words[0]), ("SET", key, words[0], "PXAT", 4_000_000_000_000), ("RPUSH", key, *words),
                          ("SADD", key, *words), ("ZADD", key, *pairs), ("HSET", key, *pairs), ("XADD", key, "1-1", *pairs[:2])])
    return [("DEL", key), command]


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
            return "since", start, "--prefix", "a:", "--prefix", "new:"
        if kind == "multi":
            writes = [word for key in (anchor, "created", *rng.sample(KEYS, 40)) for word in random_write(rng, key)[:rng.randint(1, 2)]]
            self.call_all(node, [("MULTI",), *writes, ("SELECT", 1), ("DEL", *KEYS[:10]), ("EXEC",)])
        else:
            self.call_all(node, [{"flushall": ("FLUSHALL",), "flushdb": ("FLUSHDB",), "swapdb": ("SWAPDB", 0, 1),
                                  "script": ("EVAL", DELETE_ALL, 0, anchor[0] + ":*")}[kind]])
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
        model = self.read(node)
        words = self.make_mistake(node, rng, kind, anchor)
        # For `since`, a write just before the undo starts is part of the mistake.
        writer = Writer(node, [key for key in rng.sample(KEYS, 120) if key != anchor and (kind != "since" or key[0] == "b")], seed)
        if rng.random() < 0.5:
            cluster.run("SPLIT", 0)
        undo = Background(self, cluster, "undo", *words, "--yes")
        if self.inject(cluster, rng, fault, undo):
            undo = Background(self, cluster, "undo", *words, "--yes")
            self.assertTrue(undo.result()["resumed"])
        elif fault != "kill kvctl":
            undo.result()
        with self.subTest(seed=seed, mistake=kind, fault=fault, log=undo.log()):
            self.assert_same(writer.apply_to(model), self.read(node))

    def test_random_mistakes(self):
        first = int(os.environ.get("UNDO_SEED", "0"))
        with ShardedCluster(3, shards=3, split=[0], election_timeout=2000, park=60000) as cluster:
            for seed in range(first, first + len(MISTAKES) * (10 if harness.LONG else 1)):
                self.round(cluster, seed)


if __name__ == "__main__":
    harness.main()
