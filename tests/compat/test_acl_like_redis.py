#!/usr/bin/env python3
"""The same random rules, given to redis-server and to a node, allow the same commands."""

import os
import random
import sys
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness
import permissions
from harness import Client, Cluster, ReplyError
from test_like_redis import Redis

RULES = [*"""~* allkeys resetkeys ~rw:* %R~r* %W~w:* %W~r* %RW~other:? ~[rw]:1 %R~* &* &c* resetchannels reset
    +@all +@all -@all nocommands +@read -@read +@write -@write +@string -@keyspace +@pubsub -@dangerous +@admin +@fast -@slow
    +@connection +@transaction +@hash +get -GET +set -del +config -config|set +client|list +hget clearselectors +nosuch %X~a
    """.split(), "(~w:* +@write)", "(%R~other:* +mget +copy &d +publish)"]
# Commands that Redis 7.0 has not, or for which more is asked here (docs/users.md).
OTHERWISE = ("KV.", "DELEX", "DELIFEQ", "DIGEST", "EVAL", "IFEQ")
COMMANDS = [command for command, _ in permissions.cases() if not any(word.startswith(OTHERWISE) for word in command)]
COMMANDS += [line.split() for line in """PUBLISH c x, PUBLISH d x, SUBSCRIBE c d, PSUBSCRIBE c*, PSUBSCRIBE cc*, KEYS *, SCAN 0,
    CONFIG GET x, CONFIG SET x y, CLIENT LIST, CLIENT SETNAME x, INFO, DBSIZE, MULTI, EXEC, ECHO x, SELECT 0, ACL LIST,
    ACL CAT, SLOWLOG GET, COMMAND, TIME""".split(",")]


class LikeRedis(unittest.TestCase):
    def test_rules_may_name_every_command_of_redis(self):
        with Redis() as redis, Cluster(1) as cluster, Client(redis.port) as theirs:
            names = theirs.call("COMMAND", "LIST") + [b"@" + name for name in theirs.call("ACL", "CAT")]
            self.assertEqual("OK", cluster.nodes[0].call("ACL", "SETUSER", "u", *(b"+" + name for name in names)))

    def test_random_rules_allow_the_same(self):
        rng = random.Random(15)
        with Redis() as redis, Cluster(1) as cluster, Client(redis.port) as theirs, cluster.nodes[0].client() as ours:
            for _ in range(3000 if harness.LONG else 150):
                rules = rng.choices(RULES, k=rng.randint(2, 7))
                asked = [("ACL", "SETUSER", "u", "reset", *rules), *(("ACL", "DRYRUN", "u", *one) for one in COMMANDS)]
                for command, *replies in zip(asked, theirs.pipeline(asked), ours.pipeline(asked)):
                    # The words of a refusal differ between versions of Redis.
                    verdicts = [str(one).split("': ")[0] if isinstance(one, ReplyError) else one == "OK" for one in replies]
                    self.assertEqual(*verdicts, (rules, command, replies))


if __name__ == "__main__":
    harness.main()
