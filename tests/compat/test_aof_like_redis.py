#!/usr/bin/env python3
"""Redis executes random commands, and redis-server mode loads its append-only file and its RDB file."""

import contextlib
import os
import random
import shutil
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness  # noqa: E402
import random_types  # noqa: E402
from redis_files import FilesCase  # noqa: E402
from reference import Raw  # noqa: E402

COMMANDS = 1500


def elements(raw, kind, key):
    value = raw.ask(random_types.whole(kind, key)).value
    if kind == b"string" and value.startswith(b"HYLL"):
        return raw.ask([b"PFCOUNT", key]).raw
    return sorted(value) if kind in (b"set", b"hash") else value


def stream(raw, key):
    """The entries, and each group's position and pending entries, without idle times."""
    groups = [dict(zip(group[::2], group[1::2])) for group in raw.ask([b"XINFO", b"GROUPS", key]).value]
    pending = [raw.ask([b"XPENDING", key, group[b"name"], b"-", b"+", b"100000"]).value for group in groups]
    return (raw.ask([b"XRANGE", key, b"-", b"+"]).raw, [(group[b"name"], group[b"last-delivered-id"]) for group in groups],
            [[(entry[0], entry[1], entry[3]) for entry in entries] for entries in pending])


def state(port):
    """Each key's type and elements. Keys that are about to expire are left out."""
    found = {}
    with contextlib.closing(Raw(port, 2)) as raw:
        for database in random_types.DATABASES:
            raw.ask([b"SELECT", database])
            for key in raw.ask([b"KEYS", b"*"]).value:
                if 0 <= int(raw.ask([b"PTTL", key]).raw[1:]) < 300_000:
                    continue
                kind = raw.ask([b"TYPE", key]).raw[1:-2]
                found[database, key] = (kind, raw.ask([b"PEXPIRETIME", key]).raw,
                                        stream(raw, key) if kind == b"stream" else elements(raw, kind, key))
    return found


class Files(FilesCase):
    def check(self, release, families):
        seed = int(os.environ.get("SEED", "1"))
        for number, family in enumerate(families):
            rng = random.Random(f"{seed} {family.name}")
            self.dir = self.top / f"{release}-{family.name}"
            self.dir.mkdir()
            options = ("--appendonly", "yes", "--aof-use-rdb-preamble", "no" if (seed + number) % 2 else "yes")
            with self.subTest(family.name):
                with self.redis(release, *options) as redis, contextlib.closing(Raw(redis.port, 2)) as raw:
                    for command in family.begin(rng, 0):
                        raw.ask(command)
                    for count in range(COMMANDS):
                        raw.ask(family.make(rng))
                        if count == COMMANDS // 2:
                            redis.rewrite()
                    redis.call("SAVE")
                # The reference is what Redis loads, which differs from what it had in a few details of streams.
                for appendonly in ("no", "yes"):
                    with self.redis(release, "--appendonly", appendonly) as redis:
                        expected = state(redis.port)
                    server = self.start("--appendonly", appendonly)
                    loaded = state(server.port)
                    server.kill()
                    shutil.rmtree(self.dir / "flashkv-data")  # The append-only file would not replace it.
                    for key in expected.keys() | loaded.keys():
                        self.assertEqual(loaded.get(key), expected.get(key), (appendonly, key))

    def test_redis_7_4(self):
        self.check("7.4", [random_types.Strings(), *random_types.OF_7_4])

    def test_redis_8_8(self):
        self.check("8.8", [*random_types.OF_8, *random_types.OF_8_8])


if __name__ == "__main__":
    harness.main()
