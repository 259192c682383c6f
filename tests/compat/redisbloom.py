#!/usr/bin/env python3
"""What the tests of Bloom filters know of RedisBloom: a conversation, its replies, and an RDB file.

No package repository of ours has the module, so the gate uses recordings of RedisBloom 2.8.2. If REDISBLOOM_MODULE names
a redisbloom.so, the tests also compare with that. To record again:

    REDISBLOOM_MODULE=/path/redisbloom.so python3 tests/compat/redisbloom.py
"""

import hashlib
import os
import pathlib
import random
import shutil

from reference import Raw, Redis

MODULE = os.environ.get("REDISBLOOM_MODULE")
REPLIES = pathlib.Path(__file__).with_name("redisbloom.txt")
RDB = pathlib.Path(__file__).parents[1] / "fuzz/corpus/rdb/file-of-redisbloom"
LATER = 4_000_000_000_000

# The filters in the RDB file. Redis compresses the bits of the sparse one.
FILTERS = [("BF.RESERVE", "empty", "0.01", 50), ("BF.MADD", "grown", *range(1000)),
           ("BF.INSERT", "full", "CAPACITY", 3, "NONSCALING", "ITEMS", 1, 2, 3),
           ("BF.INSERT", "sparse", "CAPACITY", 100_000, "ITEMS", "a", "b"), ("PEXPIREAT", "grown", LATER)]
# Its other keys, and how kvctl names them.
OTHERS = {("CF.ADD", "cuckoo", "a"): "a cuckoo filter (MBbloomCF)",
          ("TOPK.RESERVE", "topk", 2): "a top-k sketch (TopK-TYPE)",
          ("CMS.INITBYDIM", "cms", 4, 2): "a count-min sketch (CMSk-TYPE)",
          ("TDIGEST.CREATE", "tdigest"): "a t-digest sketch (TDIS-TYPE)",
          ("VADD", "vectors", "VALUES", 2, 1, 0, "a"): "a vector set (vectorset)"}

SYNTAX = """
    BF.RESERVE k | BF.RESERVE k 0.1 | BF.RESERVE k x 1 | BF.RESERVE k 0 1 | BF.RESERVE k 1 1 | BF.RESERVE k nan 1
    BF.RESERVE k inf 1 | BF.RESERVE k -0.1 1 | BF.RESERVE k 0.1 x | BF.RESERVE k 0.1 0 | BF.RESERVE k 0.1 1.5
    BF.RESERVE k 0.1 1 EXPANSION | BF.RESERVE k 0.1 1 EXPANSION x | BF.RESERVE k 0.1 1 EXPANSION 0
    BF.RESERVE k 0.1 1 EXPANSION -1 | BF.RESERVE k 0.1 1 NONSCALING EXPANSION 2 | BF.RESERVE k 0.1 1 a b c d
    BF.RESERVE k 0.1 1 NONSCALING EXPANSION | BF.RESERVE k 0.1 1 unknown | BF.RESERVE k 0.1 1 nonscaling
    BF.RESERVE k 1e-300 1 | BF.RESERVE k 0.999 1 NONSCALING | BF.RESERVE k 0x1p-4 7 expansion 40000
    BF.ADD k | BF.ADD k a | BF.ADD k a b | BF.MADD k | BF.MADD k a a b | BF.EXISTS k | BF.EXISTS k a | BF.EXISTS k a b
    BF.MEXISTS k | BF.MEXISTS k a b | BF.CARD | BF.CARD k | BF.CARD k a | BF.DEBUG k | BF.DEBUG k a
    BF.INSERT k ITEMS | BF.INSERT k a b | BF.INSERT k ITEMS a | BF.INSERT k NOCREATE ITEMS a | BF.INSERT k NOCREATE ITEMS
    BF.INSERT k NOCREATE NONSCALING | BF.INSERT k NOCREATE ERROR | BF.INSERT k NOCREATE CAPACITY
    BF.INSERT k ERROR x ITEMS a | BF.INSERT k ERROR 0 ITEMS a | BF.INSERT k ERROR 1 ITEMS a | BF.INSERT k CAPACITY x ITEMS a
    BF.INSERT k CAPACITY 0 ITEMS a | BF.INSERT k EXPANSION x ITEMS a | BF.INSERT k EXPANSION 0 ITEMS a
    BF.INSERT k EXPANSION 4 NONSCALING CAPACITY 2 ITEMS a b c d | BF.INSERT k c 1 er 0.2 ex 3 i a ITEMS b
    BF.INSERT k CAPACITY 5 CAPACITY 1 ITEMS ITEMS NOCREATE
    BF.INFO | BF.INFO k | BF.INFO k capacity | BF.INFO k SIZE | BF.INFO k FILTERS | BF.INFO k ITEMS | BF.INFO k EXPANSION
    BF.INFO k x | BF.INFO k SIZE ITEMS
    BF.SCANDUMP k | BF.SCANDUMP k x | BF.SCANDUMP k -1 | BF.SCANDUMP k 0 | BF.SCANDUMP k 3 | BF.SCANDUMP k 99999
    BF.LOADCHUNK k 1 | BF.LOADCHUNK k 1 a b | BF.LOADCHUNK k x a | BF.LOADCHUNK k 0 a | BF.LOADCHUNK k -1 a | BF.LOADCHUNK k 1 a
    BF.LOADCHUNK k 1 ab | BF.LOADCHUNK k 3 ab | BF.LOADCHUNK k 10 ab | BF.LOADCHUNK k 99999 a
    TYPE k | OBJECT ENCODING k | GET k | STRLEN k | APPEND k a | SETBIT k 0 1 | GETRANGE k 0 1 | BITCOUNT k | PFADD k a
    INCR k | GETDEL k | SET k v GET | MGET k | BITOP NOT other k | LPUSH k a | HGETALL k | SORT k | SETNX k v
"""
STATES = [(), ("SET", "k", "string"), ("SADD", "k", "a"), ("BF.INSERT", "k", "CAPACITY", 1, "NONSCALING", "ITEMS", "z")]
SCRIPT = "redis.setresp(tonumber(ARGV[1])) return {redis.pcall('BF.ADD', KEYS[1], 'a'), redis.pcall('BF.MADD', KEYS[1], 'a', 'b', 'c')}"


def server():
    return Redis("8.8", ["--loadmodule", MODULE])


def pieces(ask, key):
    """The cursors and data of BF.SCANDUMP. `ask` returns a reference.Reply."""
    found, cursor = [], 0
    while True:
        line, data = ask(("BF.SCANDUMP", key, cursor)).value
        cursor = int(line[1:])
        if cursor == 0:
            return found
        found.append((cursor, data))


def converse(connection):
    """Returns a line for each command and its reply."""
    lines = []

    def ask(command):
        reply = connection.ask(command)
        shown = repr(reply.raw)[2:-1] if len(reply.raw) < 160 else hashlib.sha256(reply.raw).hexdigest()[:32]
        words = (f"<{len(word)}>" if isinstance(word, bytes) else str(word)[:20] for word in command[:11])
        lines.append(f"{' '.join(words)} -> {shown}")
        return reply

    def prepare(state):
        for command in filter(None, (("FLUSHALL",), state)):
            connection.ask(command)

    for text in SYNTAX.strip().replace("\n", "|").split("|"):
        command = text.split()
        for state in STATES if command[0].startswith("BF.") else STATES[-1:]:
            prepare(state)
            if not ask(command).raw.startswith(b"-") and connection.ask(("TYPE", "k")).raw == b"+MBbloom--\r\n":
                lines[-1] += " " + hashlib.sha256(repr(pieces(connection.ask, "k")).encode()).hexdigest()[:8]
    for protocol in 2, 3:
        prepare(("BF.RESERVE", "k", "0.01", 2, "NONSCALING"))
        ask(("EVAL", SCRIPT, 1, "k", protocol))

    # False positives, growth, and the exchange of the result.
    generator = random.Random(1)
    for rate, capacity, expansion in (0.3, 10, 2), (0.01, 100, 1), (0.0001, 7, 5), (0.9, 1, 3):
        items = [generator.randbytes(generator.randrange(40)) for _ in range(3000)]
        prepare(("BF.RESERVE", "k", str(rate), capacity, "EXPANSION", expansion))
        ask(("BF.MADD", "k", *items[::2]))
        ask(("BF.MEXISTS", "k", *items))
        ask(("BF.INFO", "k"))
        ask(("BF.DEBUG", "k"))
        for cursor, data in pieces(ask, "k"):
            ask(("BF.LOADCHUNK", "loaded", cursor, data))
        connection.ask(("RESTORE", "restored", 0, connection.ask(("DUMP", "loaded")).value))
        ask(("BF.MADD", "restored", *items))
        pieces(ask, "restored")
    return lines


def transcript(port):
    lines = []
    for protocol in 2, 3:
        connection = Raw(port, protocol)
        lines += converse(connection)
        connection.close()
    half = len(lines) // 2
    return [line for two, three in zip(lines[:half], lines[half:], strict=True)
            for line in ([two] if two == three else [two, "RESP3: " + three])]


def record():
    with server() as redis:
        REPLIES.write_text("\n".join(transcript(redis.port)) + "\n")
    with server() as redis:
        connection = Raw(redis.port, 2)
        for command in (*FILTERS, *OTHERS, ("SAVE",)):
            assert not connection.ask(command).raw.startswith(b"-"), command
        connection.close()
        shutil.copyfile(pathlib.Path(redis.directory, "dump.rdb"), RDB)


if __name__ == "__main__":
    record()
