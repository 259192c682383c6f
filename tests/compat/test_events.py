#!/usr/bin/env python3
"""Every command sends the keyspace notifications that event_cases.py has recorded from Redis, wherever it runs."""

import os
import sys
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import event_cases
import harness
from event_cases import Case, Run
from harness import Cluster
from sharding import ShardedCluster

RECORDED, CLASSES = event_cases.read_recording()
WANTED = RECORDED | {Case(form, ("none",), setup): events for setup, form, events in event_cases.WITHOUT_REFERENCE}

# Writes that name no key of a client, or that run other commands. Each has its events in order.
OTHER_WRITES = [
    ("FLUSHALL", ""), ("SET a 1", "new set"), ("FLUSHDB", ""), ("SET a 1", "new set"), ("SWAPDB 0 1", ""),
    ("FT.CREATE i SCHEMA f TAG", ""), ("FT.ALTER i SCHEMA ADD g TAG", ""), ("FT.ALIASADD j i", ""),
    ("FT.ALIASUPDATE j i", ""), ("FT.ALIASDEL j", ""), ("HSET h f v", "new hset"), ("KV.REPAIR h", ""),
    ("FT.DROPINDEX i DD", "del"), ("KV.LOCK a 99999 owner", "new set expire"), ("KV.RENEW a 99999 owner", "expire"),
    ("KV.UNLOCK a owner", "del"), ("KV.ONCE client 1 INCR a", "new incrby"), ("KV.ONCE client 1 INCR a", ""),
    ("KV.TXN THEN 1 2 INCR a", "incrby"), ("EVAL redis.call('incr','a') 0", "incrby"),
    ("EVALSHA <sha> 0", "incrby"), ("FUNCTION LOAD <library>", ""), ("FCALL f 0", "incrby"), ("FUNCTION DELETE l", ""),
    ("FUNCTION FLUSH", ""), ("FUNCTION RESTORE <functions>", ""), ("KV.BACKUPDONE CLEAR SAVE", ""),
    ("KV.BUDGET 9 MAXBYTES 1gb", ""), ("KV.FENCE 5", ""), ("KV.FINALIZE 9", ""), ("KV.RECEIPT PREPARE 1", ""),
    ("KV.JOIN unknown 127.0.0.1:1 1 9", ""),
]


def by_key(events):
    return sorted(events.split(), key=lambda event: event.split(":")[0])


class Comparison(unittest.TestCase):
    def compare(self, results, shown=str):
        for got in results:
            if lines := event_cases.differences(WANTED, got, shown):
                self.fail("\n".join(["", *lines]))


class OneShard(Comparison):
    """Clients write through a follower, and listen on every node."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(3, election_timeout=5000))
        cls.follower = cls.cluster.followers()[0]
        cls.runner = Run(cls.follower.client_port, [node.client_port for node in cls.cluster.nodes])

    def test_every_write_and_every_read_of_redis_has_a_case(self):
        forms = [case.form for case in WANTED] + [line for line, _ in OTHER_WRITES]
        tested = {"|".join(form.lower().split()[:count]) for form in forms for count in (1, 2)}
        rows = [row for command in self.follower.call("COMMAND") for row in (command, *command[9])]
        writes = {row[0].decode() for row in rows if "write" in row[2]}
        reads = {row[0].decode() for row in rows if "readonly" in row[2] and row[3] > 0 and b"." not in row[0]}
        self.assertGreater(len(writes), 130)
        self.assertEqual((writes | reads) - tested, {"watch"})

    def test_directly(self):
        self.compare(self.runner.events(list(WANTED), connections=8))

    def test_in_multi(self):
        self.compare(self.runner.events(list(WANTED), event_cases.in_multi, connections=4))

    def test_in_scripts(self):
        self.compare(self.runner.events(list(WANTED), event_cases.in_scripts, connections=4))

    def test_in_a_large_transaction(self):
        self.compare(self.runner.events(list(WANTED), event_cases.in_a_large_transaction))

    def test_each_event_has_its_class(self):
        of_modules = {event.split(":")[1] for events in WANTED.values() for event in events.split() if "." in event}
        classes = event_cases.classes_of(Run(self.follower.client_port), event_cases.examples(WANTED))
        self.assertEqual(classes, {**CLASSES, "d": sorted(of_modules)})

    def events_of(self, client, *commands):
        def until(mark):
            return [event for channel, event in iter(lambda: listener.read()[2:], [b"__keyspace@0__:" + mark, b"set"])
                    if not channel.endswith(mark)]

        begin, end = (os.urandom(8).hex().encode() for _ in range(2))
        with self.follower.client() as listener:
            listener.call("PSUBSCRIBE", "__keyspace@*")
            self.follower.call("SET", begin, 1)
            until(begin)
            replies = client.pipeline([*commands, ("SET", end, 1)])
            return replies, b" ".join(until(end)).decode()

    def test_other_writes(self):
        with self.follower.client(30) as client:
            library = "#!lua name=l\nredis.register_function('f', function() return redis.call('incr', 'a') end)"
            words = {"<sha>": client.call("SCRIPT", "LOAD", "redis.call('incr','a')"), "<library>": library,
                     "<functions>": client.call("FUNCTION", "DUMP")}
            client.call("CONFIG", "SET", "notify-keyspace-events", "KAnm")
            for line, wanted in OTHER_WRITES:
                command = [words.get(word, word) for word in line.split()]
                replies, events = self.events_of(client, command)
                self.assertEqual(events, wanted, line)
                if not line.startswith("KV.JOIN"):
                    self.assertNotIsInstance(replies[0], harness.ReplyError, line)

    def test_misses_keep_their_place_among_writes(self):
        lines = [line.split() for line in ("GET m", "SET m 1", "GET m", "DEL m", "WATCH m", "UNWATCH", "MGET m m")]
        with self.follower.client() as client:
            client.call("CONFIG", "SET", "notify-keyspace-events", "KAm")
            for commands in lines, [["MULTI"], *lines[:4], lines[6], ["EXEC"]]:
                self.assertEqual(self.events_of(client, *commands)[1], "keymiss set del keymiss keymiss")

    def test_a_follower_announces_the_misses_of_its_own_reads(self):
        with self.follower.client() as client:
            client.pipeline([("CONFIG", "SET", "notify-keyspace-events", "KAm"), ("READONLY",)])
            self.assertEqual(self.events_of(client, ("GET", "nothing"))[1], "keymiss")


class Shards(Comparison):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(ShardedCluster(2, 2, [0], election_timeout=5000))
        cls.ports = [node.client_port for node in cls.cluster.nodes]

    def test_within_a_shard(self):
        cases = [case for case in WANTED if "@1" not in WANTED[case]]
        self.compare(Run(self.ports[1], self.ports, ["a", "a"]).events(cases, connections=8))

    def across(self, mode, tags):
        """Shards do not order their events among each other."""
        cases = [case for case in WANTED if "b" in case.form.split() or "@1" in WANTED[case]]
        before = self.cluster.cross_shard_writes()
        self.compare(Run(self.ports[0], self.ports, tags).events(cases, mode, connections=8), by_key)
        harness.wait_until("the shards report such writes", lambda: self.cluster.cross_shard_writes() > before + 100)

    def test_across_shards(self):
        self.across(event_cases.directly, ["a", "b"])

    def test_across_shards_in_multi(self):
        self.across(event_cases.in_multi, ["b", "a"])

    def test_across_shards_in_scripts(self):
        self.across(event_cases.in_scripts, ["a", "b"])


if __name__ == "__main__":
    harness.main()
