#!/usr/bin/env python3
"""A program keeps an exact copy of all types from a feed, by the rules of docs/reference/feeds.md, under random commands."""

import contextlib
import json
import os
import random
import unittest

import harness
from harness import Cluster, ReplyError

SEED = int(os.environ.get("SEED", "16"))
# <l> <s> <z> <h> <x>: a key that is mostly of that type. <k>: any key. <m>: a name. <v>: a value. <n>: a small number.
# 9-<any>: the next id. What follows a * is repeated.
FORMS = """RPUSH <l> * <v>, LPUSH <l> * <v>, LPOP <l>, RPOP <l> <n>, LSET <l> <n> <v>, LINSERT <l> BEFORE <v> <v>,
    LREM <l> 0 <v>, LTRIM <l> <n> -2, LTRIM <l> 1 <n>, LMOVE <l> <l> RIGHT LEFT, SORT <l> ALPHA STORE <l>,
    SADD <s> * <m>, SADD <s> * <m>, SREM <s> * <m>, SMOVE <s> <s> <m>, SUNIONSTORE <s> <s> <s>, SDIFFSTORE <s> <s> <s>,
    ZADD <z> * <n> <m>, ZADD <z> * <n> <m>, ZINCRBY <z> 0.5 <m>, ZREM <z> * <m>, ZPOPMIN <z> <n>,
    ZREMRANGEBYSCORE <z> <n> <n>, ZINTERSTORE <z> 2 <z> <s>, ZRANGESTORE <z> <z> <n> -1,
    HSET <h> * <m> <v>, HSET <h> * <m> <v>, HDEL <h> * <m>, HINCRBY <h> <m> 1,
    XADD <x> 9-<any> * <m> <v>, XADD <x> 9-<any> <m> <v>, XADD <x> MAXLEN <n> 9-<any> <m> <v>, XDEL <x> 9-<n> 9-<n>,
    XTRIM <x> MINID 9-<n>, XSETID <x> 9-<n>, XGROUP CREATE <x> g 0 MKSTREAM, XGROUP SETID <x> g 0, XGROUP DESTROY <x> g,
    XGROUP CREATECONSUMER <x> g <n>, XGROUP DELCONSUMER <x> g <n>, XREADGROUP GROUP g <n> STREAMS <x> >,
    XAUTOCLAIM <x> g <n> 0 0, XACK <x> g 9-<n>, RENAME <x> <x>, COPY <x> <x> REPLACE, MOVE <x> 2,
    RENAME <l> <l>, RENAME <z> <z>, COPY <h> <h> REPLACE, MOVE <s> 2, COPY <z> <z> DB 2 REPLACE, DEL <k>,
    EXPIRE <k> 9999, PERSIST <k>""".split(",")
MORE_FORMS = """SPOP <s> <n>, SET h1 <v>, HEXPIRE <h> 9999 FIELDS 2 <m> <m>, HPERSIST <h> FIELDS 1 <m>""".split(",")
KEYS = [f"{kind}{number}".encode() for kind in "hlsxz" for number in range(2)]
LARGE_SCRIPT = """for _, command in ipairs(cjson.decode(ARGV[1])) do redis.pcall(unpack(command)) end
                  for i = 1, 33000 do redis.call('SET', '~pad', i) end"""


def random_command(rng, forms, sizes):
    size = rng.choice(sizes)

    def fill(word):
        if word.startswith("9-"):
            return "9-*" if word == "9-<any>" else f"9-{rng.randrange(8)}"
        if word[0] != "<":
            return word
        if word[1] in "hlsxz":
            return f"{word[1]}{rng.randrange(2)}"
        if word == "<k>":
            return rng.choice(KEYS)
        number = rng.randrange(max(8, 3 * size) if word == "<m>" else 8)
        return "long" * 100 if word == "<v>" and number == 0 else number

    head, _, tail = rng.choice(forms).partition("*")
    return [fill(word) for word in head.split() + tail.split() * size]


def read_at(client, key, revision):
    reply = client.call("KV.GET", key, "AT", revision)
    return {name: (value, expiry) for name, value, expiry in reply[4]}


class Mirror:
    """Key -> (type, a string's value or the elements by name)."""

    def __init__(self, client):
        self.client = client
        self.keys = {}
        self.extents = set()

    def apply_message(self, message_revision, rows):
        final = set()  # Keys that were read as a large transaction left them.
        for row in rows:
            key = row[1]
            if key in final:
                continue
            if row[3] > message_revision and row[9:10] == [b"untold"]:
                final.add(key)
                self.reload(key, row[3])
            else:
                self.apply(*row)
        return final

    def reload(self, key, revision):
        reply = self.client.call("KV.GET", key, "AT", revision)
        if reply is None:
            self.keys.pop(key, None)
        elif reply[0] is None:
            self.keys[key] = (reply[3], {name: (value, expiry) for name, value, expiry in reply[4]})
        else:
            self.keys[key] = (b"string", reply[0])

    def apply(self, kind, key, value, revision, _previous, _expiry, *collection):
        if kind == b"flush":
            self.keys.clear()
        elif kind in (b"delete", b"expired"):
            del self.keys[key]
        elif collection:
            self.apply_elements(key, revision, *collection)
        elif kind == b"put":
            self.keys[key] = (b"string", value)

    def apply_elements(self, key, revision, kind, count, events, extent, elements):
        if extent != b"changes":
            self.keys[key] = (kind, read_at(self.client, key, revision) if extent == b"untold" else {})
        held = self.keys[key][1]
        for name, value, expiry in elements:
            if value is None:
                held.pop(name, None)
            else:
                held[name] = (value, expiry)
        assert len(held) == count, (SEED, key, revision, events, extent, len(held), count)
        self.extents.add((kind, extent))

    def plain(self, key):
        kind, held = self.keys.get(key, (b"none", None))
        if kind == b"list":
            return [held[position][0] for position in sorted(held)]
        return held if kind in (b"none", b"string") else {name: value for name, (value, _) in held.items()}


def plain(client, key):
    """The same, by the commands of Redis."""
    kind = client.call("TYPE", key)
    if kind == "list":
        return client.call("LRANGE", key, 0, -1)
    if kind == "set":
        return dict.fromkeys(client.call("SMEMBERS", key), b"")
    if kind == "stream":
        return {name: b"*%d\r\n" % len(fields) + b"".join(b"$%d\r\n%s\r\n" % (len(one), one) for one in fields)
                for name, fields in client.call("XRANGE", key, "-", "+")}
    if kind in ("none", "string"):
        return client.call("GET", key)
    flat = client.call("HGETALL", key) if kind == "hash" else client.call("ZRANGE", key, 0, -1, "WITHSCORES")
    return dict(zip(flat[::2], flat[1::2]))


def rows_to_mark(feed):
    rows = []
    while not rows or rows[-1][1] != b"~mark":
        message = feed.read()
        assert message[0] == b"kv.watch", message
        rows += message[3]
    return rows


class Mirrors(unittest.TestCase):
    def cluster(self, count, **options):
        return Cluster(count, **options)

    def connect(self, node):
        client = self.enterContext(node.client(30))
        client.call("SELECT", 1)
        return client

    def write(self, client, rng):
        commands = [random_command(rng, FORMS + MORE_FORMS, (1, 1, 2, 5, 170)) for _ in range(40)]
        commands[10:30] = [["MULTI"], *commands[10:30], ["EXEC"]]
        commands.append(random_command(rng, [form for form in FORMS if "*" in form], (300, 300, 6000)))
        commands.append(random_command(rng, FORMS, (1,)))
        if rng.random() < 0.1:
            commands.insert(0, ["FLUSHDB"])
        for reply in client.pipeline([*commands, ("SET", "~mark", 1)]):
            if isinstance(reply, ReplyError):
                self.assertRegex(str(reply), "WRONGTYPE|no such key|out of range|not an integer|the same|TOOBIG|GROUP|XSETID")

    def check_reads(self, client, mirror, rows, commit=None):
        for key in KEYS:
            self.assertTrue(plain(client, key) == mirror.plain(key), (SEED, key))
        for key, _, revision, *summary in client.call("KV.RANGE", "", "~"):
            kind, held = mirror.keys[key]
            self.assertEqual([] if kind == b"string" else [kind, len(held)], summary)
            if summary:
                self.assertTrue(held == read_at(client, key, revision), (SEED, key))
            told = [[commit or row[3], row[0], row[2], *row[5:]] for row in reversed(rows) if row[1] == key]
            if told:
                self.assertTrue(told == client.call("KV.HISTORY", key, "COUNT", len(told)), (SEED, key))

    def test_copy_is_exact(self):
        rng = random.Random(SEED)
        with self.cluster(3, election_timeout=3000) as cluster:
            follower, other = cluster.followers()
            client, feed = self.connect(follower), self.connect(follower)
            harness.wait_until("all members are known", lambda: client.call("SET", "~mark", 0))
            mirror = Mirror(client)
            feed.call("KV.WATCH", "PREFIX", "", "PREV")

            def is_covered():
                return ({b"whole", b"changes", b"untold"} == {extent for _, extent in mirror.extents} and
                        sum(extent == b"changes" for _, extent in mirror.extents) == 5)

            for number in range(300):
                if number >= 15 and is_covered() and not harness.LONG:
                    break
                self.write(client, rng)
                rows = rows_to_mark(feed)
                for row in rows:
                    mirror.apply(*row)
                self.check_reads(client, mirror, rows)
                # Just before a row lie the effects on its elements.
                at = rng.randrange(len(rows))
                with self.connect(other) as resumed:
                    resumed.call("KV.WATCH", "PREFIX", "", "PREV", "FROM", rows[at][3] - 1)
                    self.assertTrue(rows[at:] == rows_to_mark(resumed), SEED)
            self.assertTrue(is_covered(), mirror.extents)

    def test_copy_is_exact_with_large_transactions(self):
        rng = random.Random(SEED)
        with self.cluster(1) as cluster:
            client, feed = self.connect(cluster.nodes[0]), self.connect(cluster.nodes[0])
            mirror = Mirror(client)
            feed.call("KV.WATCH", "RANGE", "", "~pad")
            reloaded = set()
            for _ in range(50 if harness.LONG else 4):
                commands = [random_command(rng, FORMS, (1, 2, 5, 170, 170, 2500)) for _ in range(60)]
                # With any seed, some round starts with a list that is long enough for blocks.
                key = rng.choice(KEYS)
                commands += [["DEL", key], ["RPUSH", key, *range(170)]]
                commands = [[word.decode() if isinstance(word, bytes) else str(word) for word in command]
                            for command in commands]
                client.call("EVAL", LARGE_SCRIPT, 0, json.dumps(commands))
                client.call("SET", "~mark", 1)
                _, _, revision, rows = feed.read()
                self.assertLess(revision, rows[0][3])
                reloaded |= mirror.apply_message(revision, rows)
                self.assertEqual(1, len(rows_to_mark(feed)))
                self.check_reads(client, mirror, rows, revision)
            self.assertTrue(reloaded)


class MirrorsOfBlocks(Mirrors):
    """The same with blocks, long names and range tombstones wherever they are possible."""

    @contextlib.contextmanager
    def cluster(self, count, **options):
        with Cluster(count, block_entries=3, block_after=0, name_on_disk_above=8, range_tombstone_above=0, **options) as cluster:
            yield cluster
            self.assertRegex(b"".join(node.call("INFO", "everything") for node in cluster.nodes), b"blocks_written:[1-9]")


if __name__ == "__main__":
    harness.main()
