"""release_data.py - data in the formats that each release added, for golden backups and upgrades.

Golden backups hold it, so a release's rows never change. A row is a write, a read, and the read's reply after all writes."""

import golden
import typed
from importing import run

DATABASE = 2  # Databases 0 and 1 have the keys of typed.py.
NUMBERS = [b"%d" % number for number in range(300)]
FAR_BIT = 3_000_000_000


def rows_of_0_4():
    yield "FT.CREATE docs ON JSON PREFIX 1 doc: SCHEMA $.tag AS tag TAG".split(), "FT.SEARCH docs @tag:{b} NOCONTENT".split(), [1, b"doc:2"]
    for key, text in golden.DOCUMENTS.items():
        yield ("JSON.SET", key, "$", text), ("JSON.GET", key), text


def rows_of_0_5():
    yield ("SETBIT", "bitmap", FAR_BIT, 1), ("BITPOS", "bitmap", 1), FAR_BIT
    for _ in range(2):
        yield ("APPEND", "text", b"golden " * 250), ("GET", "text"), b"golden " * 500

    yield ("SADD", "{s}ource", *NUMBERS), ("SCARD", "{s}ource"), len(NUMBERS)
    yield ("ZUNIONSTORE", "{s}orted", 1, "{s}ource"), ("ZRANGE", "{s}orted", 0, -1), sorted(NUMBERS)

    for write, read, reply in (
            ("FT.CREATE pages PREFIX 1 page: SCHEMA t TEXT", "FT.SEARCH pages fox NOCONTENT", [1, b"page:1"]),
            ("FT.ALIASADD alias pages", "FT.SEARCH alias fox NOCONTENT", [1, b"page:1"]),
            ("HSET page:1 t foxes", "HGET page:1 t", b"foxes"),
            # The deduplication record has an id that is too late to expire.
            ("XADD jobs 99999999999999 f v", "XLEN jobs", 2),
            ("XADD jobs IDMP p i * f v", "XADD jobs IDMP p i * f v", b"99999999999999-1")):
        yield write.split(), read.split(), reply


def rows_of_0_6():
    yield ("BF.MADD", "filter", *NUMBERS), ("BF.MEXISTS", "filter", *NUMBERS), [1] * len(NUMBERS)
    names = NUMBERS[::-1]
    yield ("HSET", "ordered", *(word for name in names for word in (name, "v"))), ("HKEYS", "ordered"), names

    for write, read, reply in (
            ("BF.RESERVE fixed 0.01 2 NONSCALING", "BF.INFO fixed CAPACITY", [2]),
            ("KV.LOCK mutex 60000 owner", "KV.LOCK mutex 60000 other", None),
            ("PERSIST mutex", "TTL mutex", -1),
            ("FT.CONFIG SET DEFAULT_DIALECT 2", "FT.CONFIG GET DEFAULT_DIALECT", [["DEFAULT_DIALECT", b"2"]])):
        yield write.split(), read.split(), reply


ROWS = {"0.4": [*rows_of_0_4()], "0.5": [*rows_of_0_4(), *rows_of_0_5()], "0.6": [*rows_of_0_4(), *rows_of_0_5(), *rows_of_0_6()]}


def fill(node, release):
    typed.fill(node, 0, f"v{release}")
    typed.fill(node, 1, f"v{release}", typed.stream_rows)
    with node.client(60) as client:
        run(client, [("SELECT", DATABASE), *(write for write, _, _ in ROWS[release])])
        client.call("ACL", "SETUSER", "app", "on", ">golden", "allkeys", "+@all")


def verify(node, release):
    typed.verify(node, 0, f"v{release}")
    typed.verify(node, 1, f"v{release}", typed.stream_rows)
    with node.client(60) as client:
        client.call("AUTH", "app", "golden")
        client.call("SELECT", DATABASE)
        for _, read, wanted in ROWS[release]:
            reply = client.call(*read)
            assert reply == wanted, f"{read[:2]} at {node.name}: {reply}"
