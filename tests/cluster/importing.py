"""What the tests of kvctl import share: data in every encoding, its comparison, and a Redis beside a cluster."""

import hashlib
import os
import pathlib
import random
import shutil
import sys
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "compat"))

import harness  # noqa: E402
from harness import Client, Cluster, ReplyError, wait_until  # noqa: E402
from reference import Redis  # noqa: E402

DONE, REFUSED, USAGE, NO_ANSWER = range(4)
LATER = 4_000_000_000_000  # Unix time in ms
EVENTS = "notify-keyspace-events"
# Each way in which a number or a length is packed.
NUMBERS = [sign * 2 ** bits + step for bits in (0, 7, 12, 15, 23, 31, 62) for sign in (1, -1) for step in (0, -1)]
TEXTS = [random.Random(size).randbytes(size) for size in (0, 63, 64, 4095, 4096, 16378, 16384)] + [b"abc" * 9000, b"007"]
SCORES = ["inf", "-inf", "0.1", "-3", "1e300", "5e-324", "9007199254740992"]
READS = {"string": ["GET"], "list": ["LRANGE", 0, -1], "set": ["SMEMBERS"], "hash": ["HGETALL"],
         "zset": ["ZRANGE", 0, -1, "WITHSCORES"], "stream": ["XRANGE", "-", "+"], "ReJSON-RL": ["JSON.GET"],
         "MBbloom--": ["BF.CARD"]}


def woven(first, second):
    return [word for pair in zip(first, second, strict=False) for word in pair]


def every_encoding(many):
    yield from (("SET", f"string{at}", value) for at, value in enumerate(NUMBERS + TEXTS))
    yield from (("SADD", f"intset{bits}", -2 ** bits, 5) for bits in (15, 31, 63))
    for name, words in (("packed", ["a", "", *NUMBERS]), ("wide", TEXTS), ("many", [f"e{n}" for n in range(many)])):
        yield "RPUSH", f"list:{name}", *words
        yield "SADD", f"set:{name}", *words
        yield "HSET", f"hash:{name}", *woven(words, reversed(words))
        yield "ZADD", f"zset:{name}", *woven(SCORES * many, words)
        yield "PEXPIREAT", f"zset:{name}", LATER
        yield from (("XADD", f"stream:{name}", f"{2 ** (at % 2 * 40) + at}-*" if at < 2 else f"{2 ** 41}-*", "f" if at % 9 else word, word)
                    for at, word in enumerate(words))
        yield "XGROUP", "CREATE", f"stream:{name}", "g", 0
        yield "XGROUP", "CREATE", f"stream:{name}", "idle", "$"
        yield from (("XREADGROUP", "GROUP", "g", consumer, "COUNT", 3, "STREAMS", f"stream:{name}", ">") for consumer in (7, "c" * 70))
        yield "XTRIM", f"stream:{name}", "MINID", 2
        yield "XDEL", f"stream:{name}", f"{2 ** 41}-1"
    yield "XADD", "stream:empty", "MAXLEN", 0, "5-5", "f", "v"
    yield from (("SADD", "flat:set", *range(300)), ("SUNIONSTORE", "flat:set", "flat:set"),
                ("ZUNIONSTORE", "flat:zset", 1, "flat:set"), ("SORT", "flat:set", "STORE", "flat:list"))
    yield from (("SETRANGE", "chunked", offset, "part") for offset in (9000, 1022))
    yield "SET", "mortal", "v", "PXAT", LATER
    yield "PFADD", b"\x00\r\n\xff", *NUMBERS


def run(client, commands):
    replies = client.pipeline(list(commands))
    for reply in replies:
        if isinstance(reply, ReplyError):
            raise reply
    return replies


def timeless(full):
    """What all releases say alike of a stream and its groups."""
    def pick(flat, names):
        return [flat[flat.index(name) + 1] for name in names.split()]
    *head, groups = pick(full, b"length last-generated-id max-deleted-entry-id entries-added groups")
    for group in groups:
        *own, pending, consumers = pick(group, b"name last-delivered-id entries-read pending consumers")
        head += [own, [(name, owner, count) for name, owner, _, count in pending], [pick(one, b"name pel-count") for one in consumers]]
    return head


def filter_of(client, key):
    """The header of a Bloom filter, and a digest of its bits. Servers cut those into different pieces."""
    cursor, header = client.call("BF.SCANDUMP", key, 0)
    bits = hashlib.sha256()
    while cursor != 0:
        cursor, data = client.call("BF.SCANDUMP", key, cursor)
        bits.update(data)
    return header, bits.digest()


def value_of(client, key, kind, reply):
    if kind == "MBbloom--":
        return reply, filter_of(client, key)
    if kind == "zset":
        return reply[::2], [float(score) for score in reply[1::2]]
    if kind == "stream":
        return reply, timeless(client.call("XINFO", "STREAM", key, "FULL", "COUNT", 0))
    if kind == "hash":
        ends = client.pipeline([("HPEXPIRETIME", key, "FIELDS", len(reply) // 2, *reply[::2])])[0]
        ends = [-1] * len(reply) if isinstance(ends, ReplyError) else ends  # Before Redis 7.4 no field expires.
        return set(zip(reply[::2], reply[1::2], ends, strict=False))
    return set(reply) if kind == "set" else reply


def content(client):
    """All keys of all databases. Database 0 is selected afterwards."""
    found = {}
    for database in reversed(range(16)):
        keys = run(client, [("SELECT", database), ("KEYS", "*")])[1]
        kinds = dict(zip(keys, run(client, (("TYPE", key) for key in keys)), strict=True))
        ends = run(client, (("PEXPIRETIME", key) for key in keys))
        replies = run(client, ((READS[kind][0], key, *READS[kind][1:]) for key, kind in kinds.items()))
        for key, end, reply in zip(keys, ends, replies, strict=True):
            found[database, key] = kinds[key], end, value_of(client, key, kinds[key], reply)
    return found


@unittest.skipUnless(shutil.which("redis-server"), "redis-server is not installed")
class ImportTest(unittest.TestCase):
    release: str | None = None
    redis_options: tuple[str, ...] = ()

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(max_value="1MB"))

    def setUp(self):
        self.redis = self.enterContext(Redis(self.release, self.redis_options))
        self.url = f"redis://127.0.0.1:{self.redis.port}"
        self.theirs = self.enterContext(Client(self.redis.port, 30))
        self.ours = self.enterContext(self.cluster.followers()[0].client(30))
        self.ours.call("FLUSHALL")
        self.log = pathlib.Path(self.redis.directory, "import.log")

    def fill(self, database=0, many=600):
        run(self.theirs, [("SELECT", database), *every_encoding(many)])
        if self.release == "8.8":
            run(self.theirs, (("HPEXPIREAT", f"hash:{name}", LATER + at, "FIELDS", 1, field) for at, (name, field) in
                              enumerate([("packed", "a"), ("wide", "007"), ("many", "e1"), ("many", "e7")])))
        self.theirs.call("SELECT", 0)

    def assert_same(self, theirs=None):
        theirs, ours = theirs or content(self.theirs), content(self.ours)
        self.assertTrue(theirs)
        self.assertEqual([], [key for key in theirs | ours if theirs.get(key) != ours.get(key)])

    def events(self):
        return self.theirs.call("CONFIG", "GET", EVENTS)[1]

    def saved(self):
        self.theirs.call("SAVE")
        return pathlib.Path(self.redis.directory, "dump.rdb")

    def copy(self, *arguments, code=DONE):
        done = self.cluster.kvctl("import", *arguments, timeout=60)
        self.assertEqual(code, done.returncode, done.stdout + done.stderr)
        return done

    def start(self, *arguments):
        node = f"127.0.0.1:{self.cluster.leader().client_port}"
        process = harness.spawn([os.path.join(harness.BIN, "kvctl"), "--nodes", node, "import", *arguments], self.log,
                                harness.clean_environment())
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def has_walked(self, times=1):
        return self.log.read_text().count("all keys are copied") >= times

    def follow(self):
        process = self.start(self.url, "--follow")
        wait_until("it follows", self.has_walked)
        return process

    def end(self, process, code=DONE):
        self.assertEqual(code, process.wait(60), self.log.read_text())

    def another_redis(self, *options):
        redis = self.enterContext(Redis(self.release, options))
        return redis, self.enterContext(Client(redis.port, 30))
