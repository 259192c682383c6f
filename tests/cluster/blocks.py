#!/usr/bin/env python3
"""A list and a stream with blocks. A golden directory holds them, so the rows never change.

    python3 tests/cluster/blocks.py BIN tests/cluster/golden/blocks.tar.gz
"""

import os
import sys

import golden
import harness
import typed
from harness import Cluster, wait_until
from test_damage import metric

TINY = {"block_entries": 3, "block_after": 0}
COUNT = 90
VALUES = [b"job %d;" % at * (200 if at == 50 else 1) for at in range(COUNT)]  # One block is compressed.
ENTRIES = [[b"1-%d" % at, [b"f", value]] for at, value in enumerate(VALUES)]


def rows(_):
    """For typed.fill() and typed.verify()."""
    yield ("RPUSH", "list", *VALUES), ("LRANGE", "list", 0, -1), VALUES
    for name, fields in ENTRIES:
        yield ("XADD", "stream", name, *fields), ("XRANGE", "stream", name, name), [[name, fields]]


def changed_rows(_):
    """These leave masks, a missing block, and loose entries within blocks."""
    yield ("LSET", "list", 10, "set"), ("LINDEX", "list", 6), b"set"
    yield ("LINSERT", "list", "BEFORE", VALUES[20], "new"), ("LINDEX", "list", 16), b"new"
    yield ("LPOP", "list", 4), ("LRANGE", "list", 0, -1), [*VALUES[4:10], b"set", *VALUES[11:20], b"new", *VALUES[20:]]
    yield ("XDEL", "stream", *(name for name, _ in ENTRIES[29:34])), ("XRANGE", "stream", "-", "+"), ENTRIES[:29] + ENTRIES[34:]


def wait_moved(node, count):
    """Until nearly all of `count` entries are in blocks of three."""
    wait_until("the entries are in blocks", lambda: count // 3 <= metric(node, "elements") <= count // 3 + 10, 60)


def fill(node):
    typed.fill(node, 0, None, rows)
    wait_moved(node, 2 * COUNT)
    typed.fill(node, 0, None, changed_rows)


def verify(node):
    typed.verify(node, 0, None, changed_rows)


def main():
    harness.BIN = os.path.abspath(sys.argv[1])
    with Cluster(1, **golden.OPTIONS, **TINY) as cluster:
        node = cluster.nodes[0]
        fill(node)
        node.kill()
        golden.pack(node.data, sys.argv[2])


if __name__ == "__main__":
    main()
