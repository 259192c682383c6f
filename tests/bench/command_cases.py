"""command_cases.py - a request for every data command, and how its cost may grow with the size n of the data.

A round sends `before`, the request and `after`, each as one pipeline, and measures only the request. It leaves the data
about as it was. " ; " separates commands, and these placeholders are replaced:

    $n      the size                          $i      the request's number within the round
    $r      a rank below n, spread evenly     $u      a number that is unique across rounds
    $m      the member with that rank         $e      the list element with that rank
    $v      a new value of 100 bytes          $whole  a value of n bytes
    $json   a document with n items           $dump   the reply to DUMP k
    $cursor a cursor of the index `index`     $$      a dollar sign
"""

import functools
import hashlib
import json
import random
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

Command = Sequence[object]


@dataclass(frozen=True)
class Case:
    cpu_power: int  # The CPU time grows like n to this power, apart from logarithms.
    log_power: int | None  # The same for the logged bytes; None: nothing is logged.
    request: str
    before: str = ""
    after: str = ""
    is_miss: bool = False  # The reply may be null or empty.
    is_single: bool = False  # A round has only one request.


read = functools.partial(Case, 0, None)
read_all = functools.partial(Case, 1, None)
write = functools.partial(Case, 0, 0)
search_and_write = functools.partial(Case, 1, 0)
write_all = functools.partial(Case, 1, 1)


@dataclass(frozen=True)
class Dataset:
    name: str
    usual_size: int
    load: Callable[[int], list[Command]]
    cases: list[Case]
    has_blocks: bool = False  # Its entries are moved into blocks first, if there are enough.


# These are in an ACL category of data commands, but manage the server or a subscription.
NOT_DATA = {"function", "script", "lolwut", "kv.index", "kv.watch"}


@functools.lru_cache(maxsize=256)
def text(size: int, seed: int = 0) -> str:
    """LZ4 cannot compress it."""
    return hashlib.shake_128(b"%d" % seed).hexdigest(size // 2)


def member(rank: int) -> str:
    return f"{rank:012}"


@functools.cache
def document(size: int) -> str:
    items = [{"id": at, "name": text(20, at)} for at in range(size)]
    return json.dumps({"items": items, "count": 1, "flag": True, "name": "a", "tags": [1, 2], "owner": {"id": 1}})


def fill(start: str, count: int, item: Callable[[int], Iterable[object]]) -> list[Command]:
    return [[*start.split(), *(word for at in range(first, min(first + 500, count)) for word in item(at))]
            for first in range(0, count, 500)]


def each(kind: Callable[..., Case], requests: str, **more: object) -> list[Case]:
    return [kind(request.strip(), **more) for request in requests.split(" | ")]


def places(key: str, count: int, degrees: float) -> list[Command]:
    """Points in a square around 13.5 E, 52.5 N."""
    offset = functools.partial(random.Random(1).uniform, -degrees / 2, degrees / 2)
    return fill(f"GEOADD {key}", count, lambda at: [13.5 + offset(), 52.5 + offset(), member(at)])


def load_hash(size: int) -> list[Command]:
    return fill("HSET k", size, lambda at: [member(at), text(100, at)])


def load_list(size: int) -> list[Command]:
    return fill("RPUSH k", size, lambda at: [text(100, at)])


def load_stream(size: int) -> list[Command]:
    return [["XADD", "k", f"{at}-1", "body", text(100, at)] for at in range(size)]


def load_sets(command: str, item: Callable[[int], list[object]], size: int) -> list[Command]:
    """k and other share half of their members, and so do few and k."""
    return [*fill(f"{command} k", size, item), *fill(f"{command} other", size, lambda at: item(2 * at)),
            *fill(f"{command} few", 10, lambda at: item(size - 5 + at))]


SCRIPT = "return redis.call('GET', KEYS[1])"
SHA = hashlib.sha1(SCRIPT.encode()).hexdigest()
LIBRARY = ("#!lua name=bench\nredis.register_function{function_name = 'get', flags = {'no-writes'}, "
           "callback = function(keys) return redis.call('GET', keys[1]) end}")
LATER = 4_000_000_000  # Unix time

KEYS = Dataset("keys", 100, lambda n: [
    *fill("MSET", n, lambda at: [member(at), text(100, at)]), ["SCRIPT", "LOAD", SCRIPT],
    ["FUNCTION", "LOAD", "REPLACE", LIBRARY],
], [
    *each(read, "GET $m | MGET $m $m $m $m | EXISTS $m | TYPE $m | TOUCH $m | OBJECT ENCODING $m | RANDOMKEY | DBSIZE"),
    *each(read, "SCAN 0 COUNT 20 | KV.GET $m | KV.RANGE $m z LIMIT 3 | WATCH $m ; UNWATCH | MULTI ; GET $m ; DISCARD"),
    *each(read, f'EVAL "{SCRIPT}" 1 $m | EVAL_RO "{SCRIPT}" 1 $m | EVALSHA {SHA} 1 $m | EVALSHA_RO {SHA} 1 $m'),
    read("KV.NEWER $m 1"), read("KV.RECEIPTNOTE 1"), write("KV.RECEIPT PREPARE 1", is_single=True),
    *each(read, "FCALL get 1 $m | FCALL_RO get 1 $m"),
    *each(read_all, "KEYS *7 | KV.HISTORY $m COUNT 1"),
    *each(write, "SET $m $v | GETSET $m $v | MSET $m $v a $v | SETEX $m 9000 $v | PSETEX $m 9000000 $v"),
    *each(write, "MSETEX 2 $m $v a $v EX 9000 | MULTI ; SET $m $v ; INCR c ; EXEC"),
    *each(write, "KV.TXN THEN 1 3 SET $m $v | KV.ONCE client$i $u SET $m $v"),
    *each(write, "INCR c | DECR c | INCRBY c 2 | DECRBY c 2 | INCRBYFLOAT f 0.5 | INCREX c EX 9000"),
    *each(write, f"EXPIRE $m 9000 | PEXPIRE $m 9000000 | EXPIREAT $m {LATER} | PEXPIREAT $m {LATER}000 | GETEX $m EX 9000",
          before="PERSIST $m"),
    *each(read, "TTL $m | PTTL $m | EXPIRETIME $m | PEXPIRETIME $m", before="EXPIRE $m 9000"),
    write("PERSIST $m", before="EXPIRE $m 9000"),
    *each(write, "SETNX new$i $v | MSETNX new$i $v", after="DEL new$i"),
    *each(write, "DEL new$i | UNLINK new$i | GETDEL new$i | DELEX new$i IFEQ $v | DELIFEQ new$i $v", before="SET new$i $v"),
    write("KV.LOCK lock$i 60000 me", after="KV.UNLOCK lock$i me"),
    write("KV.RENEW lock$i 90000 me", before="KV.LOCK lock$i 60000 me", after="KV.UNLOCK lock$i me"),
    write("KV.UNLOCK lock$i me", before="KV.LOCK lock$i 60000 me"),
    write("SWAPDB 0 1", after="SWAPDB 0 1", is_single=True),
    *each(search_and_write, "FLUSHDB | FLUSHALL", is_single=True,
          before="""EVAL "for i = 1, ARGV[1] do redis.call('SET', i, i) end" 0 $n"""),
])

# For a key k of any type.
WHOLE_KEY = [
    read_all("DUMP k"), write("EXPIRE k 9000 ; PERSIST k"),
    *each(write_all, "COPY k new$i | RESTORE new$i 0 $dump", after="DEL new$i"),
]
RENAME = "RENAME k new ; RENAMENX new k"
COLLECTION = [*WHOLE_KEY, read("MEMORY USAGE k"), write(RENAME)]

STRING = Dataset("string", 10_000, lambda n: [["SET", "k", text(n)]], [
    *each(read, "STRLEN k | GETRANGE k -200 -100 | SUBSTR k -200 -100 | GETBIT k $r | BITFIELD_RO k GET u8 $r"),
    *each(read_all, "GET k | DIGEST k | BITCOUNT k"),
    write_all("SET k $whole"), write_all(RENAME), *WHOLE_KEY,
])

TEXTS = Dataset("texts", 100, lambda n: [["MSET", "k", text(n), "other", text(100, 1)]],
                each(read_all, "LCS k other | LCS k other LEN | LCS k other IDX"))

BITMAP = Dataset("bitmap", 10_000, lambda n: [
    ["SETRANGE", "k", 0, text(n)], ["SETRANGE", "other", 0, text(n, 1)], ["SETBIT", "sparse", 8 * n, 1],
], [
    *each(read, "STRLEN k | GETBIT k $r | GETRANGE k -200 -100 | BITFIELD_RO k GET u8 $r | BITCOUNT k -200 -100 | BITPOS k 1"),
    *each(read_all, "GET k | BITCOUNT k 1 -2 | BITPOS sparse 1"),
    read("BITCOUNT k"), write("SETBIT k $r 1", before="SETBIT k $r 0"),
    *each(write, "BITFIELD k INCRBY u8 #$r 1 | SETRANGE k $r $u | APPEND k 0123456789"),
    *each(write_all, "BITOP XOR out k other | BITOP DIFF out k other | BITOP ONE out k other"), write(RENAME), *WHOLE_KEY,
])

HYPERLOGLOG = Dataset("hyperloglog", 1500, lambda n: load_sets("PFADD", lambda at: [at], n), [
    *each(read, "PFCOUNT k | PFCOUNT k other | PFADD k $r"),
    write("PFADD k a$u b$u c$u"), write("PFMERGE new$i k other", after="DEL new$i"),
])

HASH = Dataset("hash", 100, load_hash, [
    *each(read, "HGET k $m | HMGET k $m $m $m | HEXISTS k $m | HSTRLEN k $m | HLEN k | HSCAN k 0 COUNT 50"),
    *each(read, "HRANDFIELD k | HRANDFIELD k 20 WITHVALUES | HRANDFIELD k -20"),
    *each(read_all, "HGETALL k | HKEYS k | HVALS k"),
    *each(write, "HSET k $m $v | HMSET k $m $v | HINCRBY k count 1 | HINCRBYFLOAT k sum 0.5"),
    write("HSETNX k new$i $v", after="HDEL k new$i"),
    *each(write, "HDEL k $m | HGETDEL k FIELDS 1 $m", after="HSET k $m $v"),
    *COLLECTION, write_all("DEL new$i", before="COPY k new$i"),
    write_all("MOVE new$i 1", before="COPY k new$i", after="SELECT 1 ; DEL new$i ; SELECT 0"),
])

EXPIRING_HASH = Dataset("expiring-hash", 100, lambda n: [
    *load_hash(n), *(["HEXPIRE", "k", 9000 + at, "FIELDS", 1, member(at)] for at in range(n)),
], [
    *(read(f"{name} k FIELDS 1 $m") for name in ("HTTL", "HPTTL", "HEXPIRETIME", "HPEXPIRETIME")),
    *each(read, "HGET k $m | HLEN k | HRANDFIELD k"), read_all("HGETALL k"),
    *(write(f"{start} FIELDS 1 $m", before="HEXPIRE k 8000 FIELDS 1 $m") for start in (
        "HPERSIST k", "HEXPIRE k 9000", "HPEXPIRE k 9000000", f"HEXPIREAT k {LATER}", f"HPEXPIREAT k {LATER}000",
        "HGETEX k EX 9000")),
    write("HSETEX k EX 9000 FIELDS 1 $m $v"),
])

LARGE_FIELD = Dataset("large-field", 10_000, lambda n: [["HSET", "k", "body", text(n)]], [
    *each(read, "HSTRLEN k body | HEXISTS k body | HKEYS k | HTTL k FIELDS 1 body"),
    read_all("HGET k body"), read("HRANDFIELD k"),
    write("HINCRBY k count 1"), write_all("HEXPIRE k 9000 FIELDS 1 body ; HPERSIST k FIELDS 1 body"),
])

LIST_ACCESS = [
    *each(read, "LINDEX k $r | LRANGE k 0 49"),
    *each(read_all, "LRANGE k 0 -1 | LPOS k $e | LREM k 1 none | LREM k -1 $v"),
    write("LSET k $r $v", after="LSET k $r $e"),
    search_and_write("LINSERT k BEFORE $e $v", after="LREM k 1 $v"),
    search_and_write("LREM k 1 $v", before="LINSERT k BEFORE $e $v"),
    write("LMOVE k k RIGHT LEFT"),
]
LIST = Dataset("list", 100, load_list, [
    read("LLEN k"), read_all("SORT_RO k ALPHA LIMIT 0 10"),
    *each(write, "LPUSH k $v | LPUSHX k $v", after="LPOP k"), *each(write, "RPUSH k $v | RPUSHX k $v", after="RPOP k"),
    *each(write, "LPOP k | BLPOP k 1 | LMPOP 1 k LEFT | BLMPOP 1 1 k LEFT | LTRIM k 1 -1", before="LPUSH k $v"),
    *each(write, "RPOP k | BRPOP k 1", before="RPUSH k $v"),
    write("LPUSH k $v ; LREM k 1 $v"), *LIST_ACCESS,
    *each(write, "RPOPLPUSH k k | BRPOPLPUSH k k 1 | BLMOVE k k LEFT RIGHT 1"), *COLLECTION,
])
OLD_LIST = Dataset("old-list", 500, load_list, LIST_ACCESS, has_blocks=True)
# After a removal in the middle, positions no longer follow from ranks.
OLD_LIST_WITH_GAP = Dataset("old-list-with-gap", 500, lambda n: [*load_list(n), ["LREM", "k", 1, text(100, 1)]],
                            [read("LINDEX k $r"), write("LMOVE k k RIGHT LEFT")], has_blocks=True)

SET = Dataset("set", 100, lambda n: load_sets("SADD", lambda at: [member(at)], n), [
    *each(read, "SCARD k | SISMEMBER k $m | SMISMEMBER k $m a b | SSCAN k 0 COUNT 50"),
    *each(read, "SRANDMEMBER k | SRANDMEMBER k 20 | SRANDMEMBER k -20 | SINTER k few | SDIFF few k"),
    *each(read_all, "SMEMBERS k | SRANDMEMBER k $n | SINTER k other | SINTERCARD 2 k other | SUNION k other | SDIFF k other"),
    *each(read_all, "SORT k | SORT k DESC LIMIT 0 10"),
    write("SADD k new$i", after="SREM k new$i"), write("SREM k $m", after="SADD k $m"),
    write("SMOVE k moved $m", after="SMOVE moved k $m"), write("SPOP k", after="SADD k new$u"), *COLLECTION,
])

WEIGHTS = Dataset("weights", 10, lambda n: [
    *fill("RPUSH k", n, lambda at: [at]), *(["HSET", f"item:{at}", "weight", at * 7 % 11, "name", at] for at in range(n)),
], [read_all("SORT k BY item:*->weight GET # GET item:*->name")])

SORTED_SET = Dataset("sorted-set", 100, lambda n: load_sets("ZADD", lambda at: [at, member(at)], n), [
    *each(read, "ZCARD k | ZSCORE k $m | ZMSCORE k $m a b | ZRANK k $m | ZREVRANK k $m | ZCOUNT k 5 $r | ZSCAN k 0 COUNT 50"),
    *each(read, "ZRANGE k 0 49 WITHSCORES | ZREVRANGE k 0 49 | ZRANGEBYSCORE k $r +inf LIMIT 0 10"),
    *each(read, "ZREVRANGEBYSCORE k +inf 0 LIMIT $r 10 | ZRANDMEMBER k | ZRANDMEMBER k 20 WITHSCORES"),
    *each(read, "ZINTER 2 k few | ZDIFF 2 few k | SORT k BY nosort LIMIT $r 10"),
    *each(read_all, "ZRANGE k 0 -1 | ZINTER 2 k other | ZINTERCARD 2 k other | ZUNION 2 k other | ZDIFF 2 k other"),
    write("ZRANGESTORE top k 0 9"), write("ZADD k $r new$i", after="ZREM k new$i"),
    *each(write, "ZINCRBY k 7.5 $m | ZREM k $m | ZREMRANGEBYSCORE k $r $r", after="ZADD k $r $m"),
    *each(write, "ZPOPMIN k | BZPOPMIN k 1 | ZMPOP 1 k MIN | BZMPOP 1 1 k MIN | ZREMRANGEBYRANK k 0 0", before="ZADD k -1 new$i"),
    *each(write, "ZPOPMAX k | BZPOPMAX k 1", before="ZADD k $n new$i"), *COLLECTION,
    write_all("ZREMRANGEBYRANK new$i 25 -25", before="COPY k new$i", after="DEL new$i"),
])

EQUAL_SCORES = Dataset("equal-scores", 100, lambda n: fill("ZADD k", n, lambda at: [0, member(at)]), [
    *each(read, "ZLEXCOUNT k - [$m | ZRANGEBYLEX k [$m + LIMIT 0 10 | ZREVRANGEBYLEX k [$m - LIMIT 0 10"),
    write("ZREMRANGEBYLEX k [$m [$m", after="ZADD k 0 $m"),
])

LONG_MEMBERS = Dataset("long-members", 100, lambda n: fill("ZADD k", n, lambda at: [at, text(100, at) * 5]), [
    *each(read, "ZRANK k $e$e$e$e$e | ZRANGE k 0 49 | ZSCAN k 0 COUNT 50"),
    write("ZADD k $r $v$v$v$v$v", after="ZREM k $v$v$v$v$v"),
])

# The area grows with the size, so a search finds about as many points.
GEO = Dataset("geo", 100, lambda n: [*places("k", n, (n / 20_000) ** 0.5), ["GEOADD", "k", 13.5, 52.5, "center"]], [
    *each(read, "GEOPOS k $m | GEOHASH k $m | GEODIST k $m center | GEOSEARCH k FROMLONLAT 13.5 52.5 BYRADIUS 1 km ASC"),
    *each(read, "GEORADIUS k 13.5 52.5 1 km | GEORADIUS_RO k 13.5 52.5 1 km WITHCOORD WITHDIST"),
    *each(read, "GEORADIUSBYMEMBER k center 1 km | GEORADIUSBYMEMBER_RO k center 1 km COUNT 3 ANY"),
    read_all("GEOSEARCH k FROMMEMBER center BYBOX 500 500 km COUNT 10"),
    write("GEOADD k 13.5 52.5 new$i", after="ZREM k new$i"),
])

# Results are flat at both sizes of the growth check, and subkeys at 100 times the usual size. COPY checks the growth of those.
SET_RESULTS = Dataset("set-results", 45, SET.load, each(
    write_all, "SINTERSTORE a k other | SUNIONSTORE b k other | SDIFFSTORE c k other | SORT k STORE d"))
SORTED_RESULTS = Dataset("sorted-results", 45, lambda n: [*SORTED_SET.load(n), *places("places", n, 1)], [
    *each(write_all, "ZINTERSTORE a 2 k other | ZUNIONSTORE b 2 k other | ZDIFFSTORE c 2 k other | ZRANGESTORE d k 0 -1"),
    write_all("GEOSEARCHSTORE e places FROMLONLAT 13.5 52.5 BYRADIUS 500 km"),
])

STREAM_ACCESS = [
    *each(read, "XLEN k | XRANGE k $r + COUNT 10 | XREVRANGE k $r - COUNT 10 | XREAD COUNT 10 STREAMS k $r | XINFO STREAM k"),
    read_all("XRANGE k - +"),
]
ADD_ENTRY = "XADD k $n-$u body $v"
STREAM = Dataset("stream", 100, load_stream, [
    *STREAM_ACCESS, write(ADD_ENTRY, after="XDEL k $n-$u"), write("XSETID k $n-$u"),
    write("XCFGSET k IDMP-MAXSIZE 1 ; XCFGSET k IDMP-MAXSIZE 100"),
    *each(write, "XDEL k $n-$u | XDELEX k IDS 1 $n-$u", before=ADD_ENTRY),
    *each(write, f"XADD k MAXLEN $n $n-$u body $v | {ADD_ENTRY} ; XTRIM k MAXLEN $n"), *COLLECTION,
])
OLD_STREAM = Dataset("old-stream", 500, load_stream, [*STREAM_ACCESS, write("XADD k MAXLEN $n * body $v")], has_blocks=True)

# All entries are pending.
DELIVER = "XREADGROUP GROUP g me COUNT 1 STREAMS k >"
CONSUMER_GROUP = Dataset("consumer-group", 100, lambda n: [
    *load_stream(n), ["XGROUP", "CREATE", "k", "g", 0], ["XREADGROUP", "GROUP", "g", "me", "STREAMS", "k", ">"],
], [
    *each(read, "XPENDING k g | XPENDING k g $r + 10 | XPENDING k g $r + 10 me | XINFO GROUPS k | XINFO CONSUMERS k g"),
    read("XINFO STREAM k FULL"), read_all("XPENDING k g IDLE 9000000 - + 10", is_miss=True),
    *each(write, "XREADGROUP GROUP g me COUNT 3 STREAMS k $r | XCLAIM k g me 0 $r-1 | XAUTOCLAIM k g me 0 $r COUNT 3"),
    write(DELIVER, before=ADD_ENTRY, after="XACK k g $n-$u"),
    *each(write, "XACK k g $n-$u | XACKDEL k g IDS 1 $n-$u", before=f"{ADD_ENTRY} ; {DELIVER}"),
    write("XGROUP CREATE k new 0 ; XGROUP SETID k new $r ; XGROUP DESTROY k new"),
    write("XGROUP CREATECONSUMER k g new ; XGROUP DELCONSUMER k g new"),
])

# The same with a delivery index.
CLAIMS = Dataset("claiming-group", 100, lambda n: [
    *load_stream(n), ["XGROUP", "CREATE", "k", "g", 0], ["XREADGROUP", "GROUP", "g", "me", "CLAIM", 0, "STREAMS", "k", ">"],
], [
    *each(write, "XREADGROUP GROUP g me COUNT 3 CLAIM 0 STREAMS k > | XNACK k g FAIL IDS 1 $r-1"),
])

# Each entry is from another producer.
PRODUCERS = Dataset("idempotent-producers", 100, lambda n: [
    ["XADD", "k", "1-1", "body", 0], *(["XADD", "k", "IDMP", at, "first", "*", "body", at] for at in range(n)),
], [
    *each(write, "XADD k IDMP me $u * body $v | XADD k IDMPAUTO me * body $u | XADD k IDMP $r first * body $v"),
    write("XIDMPRECORD k other $u 1-1"),
])

JSON = Dataset("json", 20, lambda n: [["JSON.SET", "k", "$", document(n)]], [
    *each(read_all, "JSON.GET k | JSON.GET k $.count | JSON.GET k $..id | JSON.MGET k k $.name | JSON.TYPE k $.name"),
    *each(read_all, "JSON.ARRLEN k $.items | JSON.ARRINDEX k $.tags 2 | JSON.OBJKEYS k | JSON.OBJLEN k | JSON.RESP k"),
    *each(read_all, "JSON.STRLEN k $.name | JSON.DEBUG MEMORY k"),
    *(write_all(f"JSON.{request}", after="JSON.SET k $ $json") for request in (
        "SET k $ $json", "SET k $.count $u", "MSET k $.count $u", """MERGE k $.owner '{"id":$u}'""", "NUMINCRBY k $..id 1",
        "NUMMULTBY k $.count -1", "TOGGLE k $.flag", """STRAPPEND k $.name '"b"'""", "ARRAPPEND k $.tags 1",
        "ARRINSERT k $.tags 0 1")),
    *each(write_all, "JSON.ARRPOP k $.tags | JSON.ARRTRIM k $.tags 1 -1 | JSON.DEL k $.tags[0] | JSON.FORGET k $.tags[0]",
          before="JSON.ARRAPPEND k $.tags 1"),
    write_all("JSON.CLEAR k $.owner.n$i", before="JSON.SET k $.owner.n$i 1"),
])

BLOOM = Dataset("bloom", 100, lambda n: [
    ["BF.RESERVE", "k", "0.0001", 2000 + 4 * n], *fill("BF.MADD k", n, lambda at: [member(at)]),
], [
    *each(read, "BF.EXISTS k $m | BF.MEXISTS k $m $u | BF.CARD k | BF.DEBUG k | BF.INFO k | BF.SCANDUMP k 0"),
    *each(write, "BF.ADD k new$u | BF.MADD k a$u b$u | BF.INSERT k ITEMS c$u | BF.LOADCHUNK k 200 $v"),
    write("BF.RESERVE new$i 0.01 $n", after="DEL new$i"),
])

CREATE_INDEX = "FT.CREATE new PREFIX 1 none: SCHEMA tag TAG"
SEARCH = Dataset("search", 100, lambda n: [
    ["FT.CREATE", "index", "SCHEMA", "tag", "TAG", "price", "NUMERIC", "body", "TEXT",
     "v", "VECTOR", "FLAT", 6, "TYPE", "INT8", "DIM", 2, "DISTANCE_METRIC", "L2"],
    *(["HSET", member(at), "tag", f"t{at}", "price", at, "body", f"common word{at}", "v", f"{at % 100:02}"]
      for at in range(n)),
], [
    *each(read, "FT.SEARCH index @tag:{t$r} | FT.SEARCH index '@price:[$r $r]' | FT.SEARCH index 'common word$r'"),
    *each(read, "FT.INFO index | FT._LIST"),
    *each(read_all, "FT.SEARCH index common SORTBY price | FT.AGGREGATE index * GROUPBY 1 @tag REDUCE COUNT 0"),
    write("HSET $m price $u"), write(CREATE_INDEX, after="FT.DROPINDEX new", is_single=True),
    write("FT.DROPINDEX new", before=CREATE_INDEX, is_single=True),
    write("FT.ALTER new SCHEMA ADD price NUMERIC", before=CREATE_INDEX, after="FT.DROPINDEX new", is_single=True),
    write("FT.ALIASADD alias index", after="FT.ALIASDEL alias", is_single=True),
    write("FT.ALIASDEL alias", before="FT.ALIASADD alias index", is_single=True),
    write("FT.ALIASUPDATE current index", is_single=True),
    read("FT.CURSOR READ index $cursor", is_single=True),
    *each(read_all, "FT.TAGVALS index tag | FT.HYBRID index SEARCH common VSIM @v $$q PARAMS 2 q ab"),
])

DATASETS = [KEYS, STRING, TEXTS, BITMAP, HYPERLOGLOG, HASH, EXPIRING_HASH, LARGE_FIELD, LIST, OLD_LIST, OLD_LIST_WITH_GAP, SET,
            WEIGHTS, SORTED_SET, EQUAL_SCORES, LONG_MEMBERS, GEO, SET_RESULTS, SORTED_RESULTS, STREAM, OLD_STREAM,
            CONSUMER_GROUP, CLAIMS, PRODUCERS, JSON, BLOOM, SEARCH]
