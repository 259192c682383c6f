#!/usr/bin/env python3
"""A hash, a set, a sorted set and a string with keyed blocks. A golden directory holds them, so the rows never change.

    python3 tests/cluster/packed.py BIN tests/cluster/golden/packed.tar.gz
"""

import os
import sys

import golden
import harness
import typed
from harness import Cluster, wait_until
from test_damage import metric

EAGER = {"block_entries": 32, "block_after": 0, "string_chunk_size": 16}
COUNT = 160
NAMES = [b"name %03d;" % at * (30 if at % 50 == 7 else 1) for at in range(COUNT)]  # Some are long names.
TEXT = b"".join(NAMES)[:2000]
TRIMMED_COUNT = 5000


def rows(_):
    """For typed.fill() and typed.verify()."""
    yield ("HSET", "hash", *(word for name in NAMES for word in (name, name))), ("HMGET", "hash", *NAMES), NAMES
    yield ("SADD", "set", *NAMES), ("SMISMEMBER", "set", *NAMES), [1] * COUNT
    yield ("ZADD", "zset", *(word for at, name in enumerate(NAMES) for word in (at // 2, name))), ("ZRANGE", "zset", 0, -1), NAMES
    yield ("SETRANGE", "string", 1, TEXT), ("GET", "string"), b"\0" + TEXT


def changed_rows(_):
    """These leave masks, a missing block, and loose subkeys within blocks."""
    yield ("HSET", "hash", NAMES[0], "new"), ("HMGET", "hash", *NAMES), [b"new", *NAMES[1:]]
    yield ("SREM", "set", *NAMES[:9]), ("SMISMEMBER", "set", *NAMES), [0] * 9 + [1] * (COUNT - 9)
    yield ("ZPOPMIN", "zset", 40), ("ZRANGE", "zset", 0, -1), NAMES[40:]
    yield ("SETRANGE", "string", 101, bytes(50)), ("GET", "string"), b"\0" + TEXT[:100] + bytes(50) + TEXT[150:]


def trimmed_rows(_):
    """The last command writes a range tombstone."""
    members = [b"%d" % at for at in range(TRIMMED_COUNT)]
    yield ("ZADD", "trimmed", *(word for pair in enumerate(members) for word in pair)), ("ZSCORE", "trimmed", members[-2]), None
    yield ("ZREMRANGEBYRANK", "trimmed", 1, -2), ("ZRANGE", "trimmed", 0, -1), [members[0], members[-1]]


def wait_packed(node, count=5 * COUNT):
    """Until nearly all of `count` subkeys are in blocks."""
    wait_until("the subkeys are in blocks", lambda: 0 < metric(node, "elements") <= count // 10, 60)


def verify(node):
    typed.verify(node, 0, None, changed_rows)


def main():
    harness.BIN = os.path.abspath(sys.argv[1])
    with Cluster(1, **golden.OPTIONS, **EAGER) as cluster:
        node = cluster.nodes[0]
        (add, *_), (trim, *_) = trimmed_rows(None)
        typed.fill(node, 0, None, rows)
        wait_packed(node)  # Beside the large sorted set, these would be within the tolerance.
        with node.client(60) as client:
            client.call("SELECT", 1)
            client.call(*add)
            wait_packed(node, 5 * COUNT + 2 * TRIMMED_COUNT)
            node.call("CONFIG", "SET", "block-entries", 0)
            typed.fill(node, 0, None, changed_rows)
            client.call(*trim)
        node.kill()  # test_blocks.py checks that this interrupted the purge.
        golden.pack(node.data, sys.argv[2])


if __name__ == "__main__":
    main()
