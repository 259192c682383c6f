#!/usr/bin/env python3
"""Collections with long names. A golden directory holds them, so rows() never changes.

    python3 tests/cluster/long_names.py BIN tests/cluster/golden/long-names.tar.gz
"""

import hashlib
import os
import sys

import golden
import harness
import typed
from harness import Cluster

TRIMMED_COUNT = 5000


def name(number, size=200):
    """Names have a long common prefix, sort by number, and end in incompressible bytes."""
    return b"job:" + b"x" * 100 + b"%06d" % number + hashlib.shake_128(b"%d" % number).digest(size - 110)


def rows(size):
    """For typed.fill() and typed.verify(). One name has `size` bytes."""
    names = [b"job:short", *(name(number, size if number == 7 else 200) for number in range(40))]
    ties = [word for at in range(41) for word in (1, names[at * 17 % 41])]
    field = ("FIELDS", 1, names[8])
    yield ("ZADD", "zset", *ties), ("ZRANGE", "zset", 0, -1), names[:-1]
    yield ("ZREM", "zset", names[-1]), ("ZRANK", "zset", names[8]), 8
    yield ("SADD", "set", *names), ("SMISMEMBER", "set", name(40), *names), [0] + [1] * 41
    yield ("HSET", "hash", *(word for one in names for word in (one, one[-9:]))), ("HMGET", "hash", *names), [one[-9:] for one in names]
    yield ("HPEXPIREAT", "hash", typed.EXPIRY_MS, *field), ("HPEXPIRETIME", "hash", *field), [typed.EXPIRY_MS]


def trimmed_rows(_):
    """The last command writes a range tombstone."""
    members = [name(at) if at % 500 == 0 else b"%d" % at for at in range(TRIMMED_COUNT)]
    yield ("ZADD", "trimmed", *(word for pair in enumerate(members) for word in pair)), ("ZSCORE", "trimmed", members[-2]), None
    yield ("ZREMRANGEBYRANK", "trimmed", 1, -2), ("ZRANGE", "trimmed", 0, -1), [members[0], members[-1]]


def main():
    harness.BIN = os.path.abspath(sys.argv[1])
    with Cluster(1, **golden.OPTIONS) as cluster:
        node = cluster.nodes[0]
        typed.fill(node, 0, 2000, rows)
        typed.fill(node, 1, None, trimmed_rows)
        node.kill()  # test_long_names.py checks that this interrupted the purge.
        golden.pack(node.data, sys.argv[2])


if __name__ == "__main__":
    main()
