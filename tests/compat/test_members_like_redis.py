#!/usr/bin/env python3
"""Long fields and members, and range tombstones, give the same replies as Redis."""

import contextlib
import os
import random
import sys
import time
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness  # noqa: E402
import likeness  # noqa: E402
from harness import Cluster  # noqa: E402
from reference import Redis  # noqa: E402
from test_like_redis import Both  # noqa: E402

REFERENCE = b"\xff\x00\xc1\xfeLN" + b"r" * 17  # With three digits, it looks like a reference (storage/format/long_name.h).
STEMS = [b"", b"job:", b"job:\0", b"job:" + b"x" * 30, b"job:" + b"x" * 200, b"\xff" * 20, REFERENCE]
# z has a few scores, l has only the score 0. m is a name, n a score, r a range of ranks and e a lexicographic bound.
FORMS = """ZADD z n m n m, ZADD z n m, ZADD z GT CH n m, ZINCRBY z n m, ZREM z m m, ZSCORE z m, ZRANK z m, ZREVRANK z m,
    ZREMRANGEBYRANK z r, ZRANGE z r WITHSCORES, ZREVRANGE z r, ZCOUNT z n n, ZPOPMIN z 3, ZPOPMAX z 2, ZCARD z,
    ZADD l 0 m 0 m, ZADD l 0 m, ZREM l m, ZLEXCOUNT l e e, ZRANGEBYLEX l e + LIMIT 0 3, ZREMRANGEBYRANK l r, ZRANK l m,
    HSET h m m, HGET h m, HDEL h m, HSTRLEN h m, HEXPIREAT h 9000000000 FIELDS 1 m, HPERSIST h FIELDS 1 m,
    HEXPIRETIME h FIELDS 1 m, SADD s m m, SREM s m, SISMEMBER s m""".split(",")
RARE_FORMS = """COPY z a REPLACE, COPY h b REPLACE, COPY s c REPLACE, ZUNIONSTORE d 2 z s, ZRANGESTORE f l 0 200,
    ZREMRANGEBYSCORE z n n, ZREMRANGEBYLEX l e e, RENAME a z""".split(",")


def name(rng):
    stem = b"job:" + b"x" * 66_000 if rng.random() < 0.003 else rng.choice(STEMS)
    return stem + (b"%03d" % rng.randrange(60) if rng.random() < 0.95 else b"")


def command(rng, form):
    words = []
    for word in form.split():
        first = rng.randrange(150)
        words += {"m": [name(rng)], "n": [b"%d" % rng.randrange(3)], "e": [rng.choice([b"(", b"["]) + name(rng)],
                  "r": [b"%d" % first, b"%d" % (first + rng.randrange(30))]}.get(word, [word.encode()])
    return words


def converging(count):
    """Each number lies between the two before it, which exhausts the labels there."""
    return [at // 2 if at % 2 == 0 else count - 1 - at // 2 for at in range(count)]


class MembersLikeRedis(unittest.TestCase):
    def setUp(self):
        redis = self.enterContext(Redis("7.4"))
        self.cluster = self.enterContext(Cluster(range_tombstone_above=0, election_timeout=5000, park=30000))
        self.cluster.wait_connected()
        self.both = self.enterContext(contextlib.closing(Both(redis, self.cluster.followers()[0], 3, likeness.same)))
        seed = int(os.environ.get("SEED", time.time() if harness.LONG else 1))
        self.both.title += f", SEED={seed}"
        self.rng = random.Random(seed)

    def set_threshold(self, size):
        for node in self.cluster.nodes:
            node.call("CONFIG", "SET", "name-on-disk-above", size)

    def test_random_commands_while_the_threshold_changes(self):
        rng, both = self.rng, self.both
        for number in range(400 if harness.LONG else 24):
            if number % 6 == 0:
                both.exchange([[b"FLUSHALL"]])
            self.set_threshold(rng.choice([8, 128, "63kb"]))
            both.exchange([command(rng, head + tail * 250) for head, tail in
                           (("ZADD z", " n m"), ("ZADD l", " 0 m"), ("HSET h", " m n"), ("SADD s", " m"))])
            for _ in range(10):
                commands = [command(rng, rng.choice(RARE_FORMS if rng.random() < 0.02 else FORMS)) for _ in range(40)]
                both.exchange([[b"MULTI"], *commands, [b"EXEC"]] if rng.random() < 0.3 else commands)
            for key in sorted(both.theirs.ask([b"KEYS", b"*"]).value):
                both.compare_key(rng, key)
        self.cluster.wait_converged()

    def test_ties_in_any_order_of_insertion(self):
        count = 1500
        inner = list(range(1, count))
        orders = {"ascending": [0, count, *inner], "descending": [0, count, *inner[::-1]], "converging": converging(count),
                  "random": self.rng.sample(inner, count - 1)}
        for key, order in orders.items():
            pairs = [(b"7", b"j" * 300 + b"%05d" % number) for number in order]
            self.both.exchange([[b"ZADD", key.encode(), *pair] for pair in pairs[:400]])
            self.both.exchange([[b"ZADD", key.encode(), *(word for pair in pairs for word in pair)],
                                [b"ZRANGE", key.encode(), b"0", b"-1"]])

    def test_more_insertions_into_a_tombstone_than_it_may_have_fragments(self):
        fill = [b"ZADD", b"z", *(b"%d" % (at // 2) for at in range(6000))]
        changes = [[b"ZREMRANGEBYRANK", b"z", b"5", b"2900"], *([b"ZADD", b"z", b"%d" % at, b"%d" % at] for at in range(0, 3000, 20)),
                   [b"ZRANGE", b"z", b"0", b"-1"]]
        self.both.exchange([fill, *changes, fill, [b"MULTI"], *changes, [b"EXEC"]])


if __name__ == "__main__":
    harness.main()
