#!/usr/bin/env python3
"""Feeds, ranges and histories return chunked strings like plain ones."""

import collections
import itertools
import json
import os
import random
import unittest

import harness
from harness import Cluster, ReplyError
from sharding import PATIENT, ShardedCluster

KEYS = [b"k%d" % number for number in range(6)]
CALL = "return redis.call(unpack(ARGV))"


def distinct(values):
    """A write that changes nothing need not be reported."""
    return [value for value, _ in itertools.groupby(values)]


class Model:
    def __init__(self):
        self.random = random.Random(int(os.environ.get("SEED", "1")))
        self.versions = {key: [None] for key in KEYS}

    def state(self):
        return {key: values[-1] for key, values in self.versions.items() if values[-1] is not None}

    def overwrite(self, key, offset, data):
        old = (self.versions[key][-1] or b"").ljust(offset, b"\0")
        self.versions[key].append(old[:offset] + data + old[offset + len(data):])

    def command(self):
        key, other = self.random.sample(KEYS, 2)
        old = self.versions[key][-1]
        # The longest writes run as jobs.
        size = self.random.choices([1, 9, 60, 20_000], [40, 40, 20, 1])[0]
        data = self.random.choice([bytes(size), self.random.randbytes(size), self.random.randbytes(size)])
        offset = self.random.randrange(200)
        name = self.random.choice(["SETRANGE", "APPEND", "SETBIT", "BITFIELD"] * 3 +
                                  (["SET", "DEL", "RENAME", "COPY", "EXPIRE"] if old else []))
        if name == "SETRANGE":
            self.overwrite(key, offset, data)
            return name, key, offset, data
        if name == "APPEND":
            self.overwrite(key, len(old or b""), data)
            return "EVAL", CALL, 1, key, name, key, data
        if name == "SETBIT":
            byte = (old or b"").ljust(offset + 1, b"\0")[offset] ^ 1
            self.overwrite(key, offset, bytes([byte]))
            return name, key, 8 * offset + 7, byte & 1
        if name == "BITFIELD":
            self.overwrite(key, offset, data[:7])
            return name, key, "SET", f"u{8 * len(data[:7])}", 8 * offset, int.from_bytes(data[:7], "big")
        if name == "SET":
            self.versions[key].append(data)
            return name, key, data
        if name in ("RENAME", "COPY"):
            self.versions[other].append(old)
        if name in ("RENAME", "DEL"):
            self.versions[key].append(None)
        return name, key, *{"DEL": [], "RENAME": [other], "COPY": [other, "REPLACE"], "EXPIRE": [9999]}[name]


class StringHistory(unittest.TestCase):
    def check_feed(self, feed, model):
        versions = collections.defaultdict(lambda: [None])
        while any(versions[key][-1] != b"end" for key in KEYS):
            message = feed.read()
            self.assertEqual(b"kv.watch", message[0], message[:4:2])
            for kind, key, value, _, previous, _ in message[3]:
                self.assertEqual(versions[key][-1], previous)
                if kind != b"expire-change":
                    versions[key].append(value)
        for key in KEYS:
            self.assertTrue(distinct(model.versions[key]) == distinct(versions[key]), key)

    def compare_with_model(self, cluster, is_split):
        model, snapshots = Model(), []
        follower = cluster.followers()[0]
        writer = self.enterContext(cluster.leader().client(60))
        reader, live = (self.enterContext(follower.client(60)) for _ in range(2))
        _, start = live.call("KV.WATCH", "PREFIX", "k", "PREV")
        for _ in range(120):
            commands = [model.command() for _ in range(model.random.randint(1, 8))]
            key = model.random.choice(KEYS)
            state = model.state()
            if model.random.random() < 0.3:
                commands = [("MULTI",), *commands, ("EXEC",)]
            for reply in writer.pipeline(commands):
                self.assertNotIsInstance(reply, ReplyError)
            self.assertEqual(state.get(key), (reader.call("KV.GET", key) or [None])[0])
            revision, rows = reader.call("KV.RANGE", "k", "l", "REVISION")
            self.assertEqual(state, {key: value for key, value, _ in rows}, [command[:3] for command in commands])
            snapshots.append((revision, rows))
            for value in (reader.pipeline([("MULTI",), ("KV.GET", key), ("EXEC",)])[-1][0],
                          reader.call("EVAL", CALL, 1, key, "KV.GET", key)):
                self.assertEqual([row[1:] for row in rows if row[0] == key], [value[:-1]] if value else [])
            if not is_split:
                self.assertEqual([rows], reader.pipeline([("MULTI",), ("KV.RANGE", "k", "l"), ("EXEC",)])[-1])
        for key in KEYS:
            writer.call("SET", key, "end")
            model.versions[key].append(b"end")
        self.check_feed(live, model)

        follower.kill()
        follower.start()
        follower.wait_serving()
        harness.wait_until("all shards serve reads", lambda: follower.call("KV.RANGE", "k", "l"), 60)
        reader, replay = (self.enterContext(follower.client(60)) for _ in range(2))
        replay.call("KV.WATCH", "PREFIX", "k", "PREV", "FROM", start)
        self.check_feed(replay, model)
        for revision, rows in model.random.sample(snapshots, 20):
            self.assertEqual(rows[::-1], reader.call("KV.RANGE", "k", "l", "AT", revision, "REVERSE"))
            for key, value, changed in rows[:2]:
                self.assertEqual([value, changed], reader.call("KV.GET", key, "AT", changed)[:-1])
        for key in KEYS:
            values = [value for _, kind, value, _ in reader.call("KV.HISTORY", key) if kind != b"expire-change"]
            self.assertTrue(distinct(model.versions[key]) == distinct([None, *reversed(values)]), key)

    def test_random_writes_match_a_model(self):
        with Cluster(string_chunk_size=4, **PATIENT) as cluster:
            self.compare_with_model(cluster, False)

    def test_random_writes_to_a_split_database_match_a_model(self):
        with ShardedCluster(3, shards=2, split=[0], string_chunk_size=4, **PATIENT) as cluster:
            self.compare_with_model(cluster, True)

    def test_a_huge_string_is_omitted(self):
        size = 375_000_001
        omitted = [b"string", size, [], b"untold", []]
        with Cluster(1) as cluster, cluster.leader().client(60) as client, cluster.leader().client(60) as feed:
            _, start = feed.call("KV.WATCH", "PREFIX", "", "PREV")
            client.call("SETBIT", "huge", 3_000_000_000, 1)
            client.call("SET", "small", "v")
            _, _, revision, rows = feed.read()
            self.assertEqual([[b"put", b"huge", None, revision, None, -1, *omitted]], rows)
            self.assertEqual([[revision, b"put", None, -1, *omitted]], client.call("KV.HISTORY", "huge"))
            rows = [[b"huge", b"", revision, b"string", size], [b"small", b"v", feed.read()[2]]]
            self.assertEqual(rows, client.call("KV.RANGE", "", ""))
            self.assertEqual([rows], client.pipeline([("MULTI",), ("KV.RANGE", "", ""), ("EXEC",)])[-1])
            for reply in client.pipeline([("KV.GET", "huge"), ("KV.GET", "huge", "AT", revision)]):
                self.assertEqual("TOOBIG", reply.code)

            for words in (["scan"], ["history", "huge"], ["watch", "", "--from", str(start), "--limit", "1"]):
                self.assertIn(f"\t(string of {size} bytes, omitted)", cluster.kvctl(*words).stdout)
                line = json.loads(cluster.kvctl("-o", "json", *words).stdout.splitlines()[0])
                self.assertEqual((size, False), (line["omitted_bytes"], "value" in line))
            self.assertIn("TOOBIG", cluster.kvctl("get", "huge").stderr)

            client.call("SET", "huge", "")
            self.assertEqual([b"put", b"", None], feed.read()[3][0][::2])


if __name__ == "__main__":
    harness.main()
