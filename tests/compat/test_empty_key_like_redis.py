#!/usr/bin/env python3
"""An empty or over-long key in each place of each command. The reply is that of Redis, unless Redis creates the key: then
it is TOOBIG, and nothing changes."""

import os
import re
import sys
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness  # noqa: E402
import likeness  # noqa: E402
import permissions  # noqa: E402
from random_types import encode  # noqa: E402
from reference import Raw, Redis  # noqa: E402
from sharding import PATIENT, ShardedCluster  # noqa: E402

INVALID = (b"", b"k" * 70_000)
CALL = b"return redis.pcall(unpack(ARGV))"
# What the other keys of a command hold, by the start of its name.
FILLS = (("B?[LR](PO|M)|SORT|COPY|RENAME$", "RPUSH 1"), ("S[DIMU]", "SADD x"), ("B?Z|GEO", "ZADD 1 x"), ("PF", "PFADD x"),
         ("X", "XADD 1 f v"), ("", "SET 1"))
OWN = ("KV.", "BF.", "JSON.", "DELIFEQ")


def commands(key, calls):
    """Yields a command and its other keys. The names a, b and c are in three shards."""
    for call in calls:
        places = [at for at, word in enumerate(call) if word[0] == "<"]
        for place in places:
            names = {at: key if at == place else "abc"[number].encode() for number, at in enumerate(places)}
            yield encode(names.get(at, word) for at, word in enumerate(call)), [names[at] for at in places if at != place]


def ask(server, lines):
    server.send(lines)
    return [server.read() for _ in lines]


class Unsharded(unittest.TestCase):
    make_cluster = harness.Cluster

    @classmethod
    def setUpClass(cls):
        cls.cluster, cls.redis = cls.enterClassContext(cls.make_cluster()), cls.enterClassContext(Redis("8.8"))

    def setUp(self):
        self.theirs, self.ours = Raw(self.redis.port, 3), Raw(self.cluster.followers()[0].client_port, 3)
        for server in self.theirs, self.ours:
            self.addCleanup(server.close)
            server.ask([b"FLUSHALL"])

    def compare(self, key, command, others, wrap):
        name, *rest = next(fill for start, fill in FILLS if re.match(start, command[0].decode())).split()
        lines = [*(encode([name, other, *rest]) for other in others), *wrap(command), [b"DEL", key], [b"DEL", b"none", *others]]
        *_, expected, created, their_rest = ask(self.theirs, lines)
        *_, found, deleted, our_rest = ask(self.ours, lines)
        self.assertEqual(0, likeness.number(deleted))
        if likeness.number(created) == 1 or command[0] == b"SET":  # SET fails even if its condition does not hold.
            self.assertIn(b"TOOBIG a key must have 1 to", found.raw)
            self.assertEqual(len(others), likeness.number(our_rest))
        elif b"NOGROUP" in expected.raw:  # A long name is abbreviated.
            self.assertEqual(expected.raw[:200], found.raw[:200])
        else:
            self.assertTrue(likeness.same(command, expected, found), f"{expected.raw[:200]} != {found.raw[:200]}")
            self.assertEqual(their_rest, our_rest)

    def compare_all(self, wrap, excluded=()):
        calls = [call for call in permissions.CALLS if not call[0].startswith((*OWN, "EVAL", "FCALL", "MSETNX", *excluded))]
        for key in INVALID:
            for command, others in commands(key, calls):
                with self.subTest([word[:20] for word in command]):
                    self.compare(key, command, others, wrap)

    def test_commands(self):
        self.compare_all(lambda command: [command])

    def test_transactions(self):
        self.compare_all(lambda command: [[b"WATCH", *INVALID], [b"MULTI"], command, [b"EXEC"]], ["WATCH"])

    def test_scripts(self):
        self.compare_all(lambda command: [[b"EVAL", CALL, b"1", b"", *command]], ["WATCH", "XREAD"])

    def test_commands_that_redis_lacks_treat_it_like_another_missing_key(self):
        calls = [call for call in permissions.CALLS if call[0].startswith((*OWN, "EVALSHA", "MSETNX")) and
                 call[0] not in ("KV.WATCH", "KV.RANGE", "KV.ONCE")]
        for key in INVALID:
            for number, (command, others) in enumerate(commands(key, calls)):
                missing = b"missing:%d:%d" % (len(key), number)
                found, _, expected, created, _ = ask(self.ours, [
                    command, [b"DEL", key, *others], [missing if word == key else word for word in command],
                    [b"DEL", missing], [b"DEL", key, *others]])
                with self.subTest([word[:20] for word in command]):
                    if likeness.number(created) == 1 or command[0] == b"KV.LOCK":
                        self.assertIn(b"TOOBIG a key must have 1 to", found.raw)
                    else:
                        self.assertEqual(*(re.sub(rb"\d{5,}", b"revision", reply.raw) for reply in (expected, found)))

    def test_the_other_keys_are_still_awaited_watched_and_tracked(self):
        writer = self.enterContext(self.cluster.leader().client())
        self.ours.send([[b"BLPOP", *INVALID, b"a", b"0"]])
        harness.wait_until("it blocks", lambda: b"blocked_clients:1" in b"".join(node.call("INFO") for node in self.cluster.nodes))
        writer.call("RPUSH", "a", 1)
        self.assertEqual([b"a", b"1"], self.ours.read().value)

        self.ours.ask([b"WATCH", *INVALID, b"c"])
        writer.call("SET", "c", 1)
        self.assertEqual(b"_\r\n", ask(self.ours, [[b"MULTI"], [b"DEL", b"a"], [b"EXEC"]])[-1].raw)

        # A sharded cluster may send further invalidations while it sets up the tracking.
        self.ours.send([[b"CLIENT", b"TRACKING", b"ON"], [b"MGET", *INVALID, b"c"]])
        self.assertIn([b"_\r\n", b"_\r\n", b"1"], (self.ours.read().value for _ in range(9)))
        writer.call("SET", "c", 2)
        self.assertIn([b"invalidate", [b"c"]], (self.ours.read().value for _ in range(9)))

    def test_commands_that_run_as_jobs(self):
        client = self.enterContext(self.cluster.leader().client(60))
        client.call("SADD", "a", *range(20_000))
        many = [*INVALID, *range(20_000)]
        for key in INVALID:
            self.assertEqual(20_000, client.call("SUNIONSTORE", "c", key, "a"))
            for command in ("SUNIONSTORE", key, "a"), ("SDIFFSTORE", key, "a", "b"), ("RENAME", "a", key), ("MSET", *many):
                self.assertRaisesRegex(harness.ReplyError, "TOOBIG a key", client.call, *command)
        self.assertEqual([2, 2, 0], client.pipeline([("EXISTS", "a", "c", *many), ("DEL", "a", "c", *many), ("DBSIZE",)]))


class Split(Unsharded):
    @staticmethod
    def make_cluster():
        return ShardedCluster(3, 3, [0], **PATIENT)


if __name__ == "__main__":
    harness.main()
