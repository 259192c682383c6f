#!/usr/bin/env python3
"""Slot migration between real processes: every stored form, under load, and with kills on both sides."""

import random
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from types import SimpleNamespace

import blocks
import harness
import long_names
import typed
from harness import Lost, ReplyError, Unsent, wait_until
from importing import run
from mirroring import Background
from sharding import PATIENT, ShardedCluster

MIB = 1 << 20
# Adds the number of this step to a key of each type.
STEP = """local k = KEYS[1] local n = redis.call('INCR', k)
    redis.call('RPUSH', k .. 'list', n) redis.call('SADD', k .. 'set', n) redis.call('ZADD', k .. 'zset', n, n)
    redis.call('HSET', k .. 'hash', n, n) redis.call('HEXPIRE', k .. 'hash', 3600, 'FIELDS', 1, n)
    redis.call('SET', k .. n, n, 'EX', 3600) redis.call('DEL', k .. (n - 1)) redis.call('XADD', k .. 'stream', n, 'f', n)
    if n == 1 then redis.call('XGROUP', 'CREATE', k .. 'stream', 'g', 0) end
    redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', k .. 'stream', '>') return n"""
STEP_KEYS = 7
TAGS = ("{a}", "{b}", "{c}", "{d}")  # Two in each half of the slots.


def all_rows(tag):
    yield from typed.rows(tag)
    yield from typed.stream_rows(tag)


def fill(node, count):
    with node.client(60) as client:
        run(client, (("MSET", *(word for i in range(at, at + 500) for word in (f"key:{i}", i))) for at in range(0, count, 500)))


def write_steps(cluster, tag, stop, may_fail):
    """Returns the last reply and the number of steps. KV.ONCE makes the retries safe."""
    count = 0
    deadline = time.monotonic() + 900
    while not stop.is_set() or count == 0:
        try:
            with random.choice(cluster.nodes).client(90) as client:
                for _ in range(20):
                    reply = client.call("KV.ONCE", tag, count + 1, "EVAL", STEP, 1, tag)
                    assert reply == count + 1, (tag, reply, count)
                    count += 1
                    stop.wait(0.01)
        except (ReplyError, Lost, Unsent) as error:
            is_outage = not isinstance(error, ReplyError) or error.code in (*harness.REFUSED, "UNCERTAIN")
            if not may_fail or not is_outage or time.monotonic() > deadline:
                raise
            time.sleep(0.1)
    return wait_until("the last step", lambda: cluster.alive()[0].call("KV.ONCE", tag, count + 1, "EVAL", STEP, 1, tag), 60), count + 1


class Migration(unittest.TestCase):
    @contextmanager
    def load(self, cluster, may_fail=False):
        stop = threading.Event()
        with ThreadPoolExecutor(len(TAGS)) as pool:
            writers = {tag: pool.submit(write_steps, cluster, tag, stop, may_fail) for tag in TAGS}
            try:
                yield
            finally:
                stop.set()
        with cluster.alive()[0].client(60) as client:
            for tag, writer in writers.items():
                reply, count = writer.result()
                self.assertEqual(reply, count)
                self.check_steps(client, tag, count)

    def check_steps(self, client, tag, count):
        steps = [b"%d" % n for n in range(1, count + 1)]
        self.assertEqual(client.call("LRANGE", tag + "list", 0, -1), steps)
        self.assertEqual(client.call("ZRANGE", tag + "zset", 0, -1), steps)
        self.assertCountEqual(client.call("SMEMBERS", tag + "set"), steps)
        self.assertCountEqual(client.call("HVALS", tag + "hash"), steps)
        self.assertEqual(client.call("HPERSIST", tag + "hash", "FIELDS", count, *steps), [1] * count)
        self.assertEqual([fields[1] for _, fields in client.call("XRANGE", tag + "stream", "-", "+")], steps)
        self.assertEqual(client.call("XACK", tag + "stream", "g", *steps), count)
        self.assertEqual(client.call("MGET", *(tag.encode() + n for n in steps)), [None] * (count - 1) + steps[-1:])

    def test_every_stored_form_moves_and_returns(self):
        with ShardedCluster(1, max_value="64mb", **PATIENT, **blocks.TINY) as cluster:
            node = cluster.nodes[0]
            sizes = (128 * 1024, 128 * 1024 + 1, 64 * MIB if harness.LONG else 5 * MIB)
            values = [random.randbytes(size) for size in sizes] + [random.randbytes(MIB).hex().encode() + bytes(MIB)]

            def large_rows(_):
                for at, value in enumerate(values):
                    yield ("SET", f"s{at}", value, "EX", 3600), ("GET", f"s{at}"), value
                yield ("HSET", "h", "f", values[1]), ("HGET", "h", "f"), values[1]

            sets = {1: ("tag", all_rows), 2: (70000, long_names.rows), 3: (None, long_names.trimmed_rows), 4: (None, large_rows)}
            blocks.fill(node)
            node.call("SWAPDB", 1, 4)  # The shards now store these under different numbers.
            for database, rows in sets.items():
                typed.fill(node, database, *rows)
            for verb, *shard in (("MOVE", 1), ("SPLIT",), ("MERGE", 0)):
                for database in (0, *sets):
                    cluster.run(verb, database, *shard)
                blocks.verify(node)
                for database, rows in sets.items():
                    typed.verify(node, database, *rows)

    def test_clients_see_no_error_and_lose_no_write(self):
        with ShardedCluster(3, **PATIENT, **blocks.TINY) as cluster:
            fill(cluster.nodes[0], 5000)
            with self.load(cluster):
                for words in (("MOVE", 0, 1), ("SPLIT", 0), ("MERGE", 0, 0), ("SPLIT", 0)):
                    cluster.run(*words)
            self.assertEqual(len(cluster.nodes[0].call("KEYS", "*", timeout=60)), 5000 + STEP_KEYS * len(TAGS))

    def test_an_operation_outlives_kvctl(self):
        with ShardedCluster(3, shards=1, **PATIENT) as cluster:
            leader, target = cluster.leader(), cluster.followers()[0]
            shard = cluster.add_shard(target)
            fill(leader, 5000)
            added = cluster.listing(leader)["operation"]["id"]
            target.pause()  # The move cannot finish before the kill.
            try:
                kvctl = Background(self, SimpleNamespace(nodes=[leader]), "database", "move", 0, shard)
                kvctl.wait("the move has begun", lambda: cluster.listing(leader)["operation"]["id"] > added)
                kvctl.kill()
                operation = cluster.listing(leader)["operation"]
                self.assertEqual("running", operation["state"])
            finally:
                target.resume()
            cluster.wait({"operation": operation["id"]})
            wait_until("the keys are in the target", lambda: cluster.shards()[shard]["keys"] == 5000)

    def test_kills_of_either_leader_lose_no_write(self):
        count = 30000
        with ShardedCluster(3, shards=3, park=60000) as cluster:
            wait_until("the keys are written", lambda: fill(cluster.nodes[0], count) or True, 120)
            cluster.run("MOVE", 0, 1)
            with self.load(cluster, may_fail=True):
                for at in range(12 if harness.LONG else 2):
                    # The leader of shard 1 is first the source, then the target.
                    victim = cluster.shard_leader(1)
                    operation = cluster.submit("MOVE", 0, 2 - at % 2)
                    time.sleep(random.uniform(0.05, 0.4))  # Any moment must be safe.
                    victim.kill()
                    victim.start()
                    cluster.wait(operation, 180)
                    victim.wait_serving(60)
            with cluster.nodes[0].client(60) as client:
                self.assertEqual(client.call("MGET", *(f"key:{i}" for i in range(count))), [b"%d" % i for i in range(count)])
                self.assertEqual(client.call("DBSIZE"), count + STEP_KEYS * len(TAGS))


if __name__ == "__main__":
    harness.main()
