"""random_types.py - random commands on collections, streams, bits, HyperLogLogs and places, good and bad ones.

A line of a grammar is a command. `a|b` is one of them, `[a,b]` both words or none, `a,b...` both one to four times. A word
in small letters is made by WORDS, and any other stands for itself. A command is spoiled now and then, unless its line
begins with `!`: it might then wait for ever, fill the memory, or leave the state to chance."""

import random_strings

DATABASES = [b"0", b"1", b"2", b"15"]
# Elements at the beginning of a round: embedded, about to spread, spread, and more than one turn works on.
SIZES = [4, 12, 120, 300, 8, 30, 5000, 0, 140, 60]
JUNK = [b"foo", b"-1", b"0", b"2", b"1.5", b"nan", b"(", b"NX", b"COUNT", b"LIMIT", b"withscores", b"a\r\nb", b"%s%n"]
BAD_INTEGERS = ["x", "", "1.0", "+1", "9223372036854775808"]
HUGE = [2**63 - 1, -(2**63 - 1), 2**32, -2**31 - 1]

KEYS = """
DEL|UNLINK|EXISTS|TYPE|PERSIST|TTL|GET|INCR|MGET|STRLEN|GETDEL key
RENAME|RENAMENX key key
COPY key key [DB,database] [REPLACE]
MOVE key database
!EXPIRE key seconds
SET key 1 NX|GET
OBJECT ENCODING key
!SCAN 0 COUNT 1000 TYPE LIST|SET|ZSET|HASH|STREAM|STRING
SELECT,database|SWAPDB,database,database|FLUSHDB|DBSIZE|DBSIZE
"""
HASHES = """
HSET|HSET|HMSET key name,value...
HSETNX key name value
HGET|HEXISTS|HSTRLEN key name
HMGET|HDEL key name...
HLEN|HKEYS|HVALS|HGETALL key
HINCRBY key name integer
HINCRBYFLOAT key name decimal
HRANDFIELD key [count] [WITHVALUES]
!HSCAN key 0|0|0|X [MATCH,pattern] [COUNT,count]
"""
# Redis 7 cuts the index of LSET to 32 bits, so it gets no huge one.
LISTS = """
LPUSH|RPUSH|LPUSHX|RPUSHX key name...
LPUSH|RPUSH key value...
LPOP|RPOP key [count]
LLEN key
LINDEX key index
LRANGE|LRANGE|LRANGE|LTRIM key index index
LTRIM key 0|1|2 -1|-2|-3
LSET key count value
LINSERT key BEFORE|AFTER name name|value
LREM key index name
LPOS key name [RANK,index] [COUNT,count] [MAXLEN,count]
RPOPLPUSH key key
LMOVE key key LEFT|RIGHT LEFT|RIGHT
LMPOP keys LEFT|RIGHT [COUNT,count]
!BLPOP,key,key|BRPOP,key,key|BRPOPLPUSH,key,key timeout
!BLMOVE key key LEFT|RIGHT|UP LEFT|RIGHT timeout
!BLMPOP timeout keys LEFT|RIGHT [COUNT,count]
"""
SETS = """
SADD|SADD|SREM|SMISMEMBER key name...
SADD key name...
SISMEMBER key name
SCARD|SMEMBERS key
SMOVE key key name
SINTER|SUNION|SDIFF key...
SINTERSTORE|SUNIONSTORE|SDIFFSTORE key key...
SINTERCARD keys [LIMIT,count]
SRANDMEMBER key [count]
!SPOP key 0|0|-1|X|1,1|100000
!SSCAN key 0|0|0|X [MATCH,pattern] [COUNT,count]
"""
SORTED_SETS = """
ZADD key score,name...
ZADD key [NX|XX] [GT|LT] [CH] score,name...
ZADD key [NX|XX] [GT|LT] INCR score name
ZINCRBY key score name
ZREM|ZMSCORE key name...
ZSCORE key name
!ZRANK|ZREVRANK key name
ZCARD key
ZCOUNT|ZCOUNT|ZREMRANGEBYSCORE key bound bound
ZREMRANGEBYRANK key index index
ZRANGE key index index [REV] [WITHSCORES]
ZRANGE key bound bound BYSCORE [REV] [LIMIT,count,count] [WITHSCORES]
ZREVRANGE key index index [WITHSCORES]
ZRANGEBYSCORE|ZREVRANGEBYSCORE key bound bound [WITHSCORES] [LIMIT,count,count]
ZRANGESTORE key key index,index|bound,bound,BYSCORE [REV] [LIMIT,count,count]
ZPOPMIN|ZPOPMAX key [count]
ZMPOP keys MIN|MAX [COUNT,count]
!BZPOPMIN|BZPOPMAX key... timeout
!BZMPOP timeout keys MIN|MAX [COUNT,count]
ZUNION|ZINTER|ZDIFF keys [WITHSCORES]
ZUNION|ZINTER 2 key key [WEIGHTS,score,score] [AGGREGATE,SUM|AGGREGATE,MIN|AGGREGATE,MAX] WITHSCORES
ZUNIONSTORE|ZINTERSTORE key 2 key key [WEIGHTS,score,score] [AGGREGATE,MIN|AGGREGATE,MAX]
ZUNIONSTORE|ZINTERSTORE|ZDIFFSTORE key keys
ZINTERCARD keys [LIMIT,count]
ZRANDMEMBER key [count] [WITHSCORES]
!ZSCAN key 0|0|0|X [MATCH,pattern] [COUNT,count]
"""
# Ranges of names have a meaning only where all scores are equal.
NAMES = """
!ZADD key 0,name...
ZLEXCOUNT|ZLEXCOUNT|ZREMRANGEBYLEX key edge edge
ZRANGEBYLEX|ZREVRANGEBYLEX key edge edge [LIMIT,count,count]
ZRANGE|ZRANGE|ZRANGESTORE,key key edge edge BYLEX [REV] [LIMIT,count,count]
"""
# No weight is beyond a double: Redis 7 would refuse the next SORT of the pipeline, too.
SORT = """
!RPUSH,key|SADD,SET|ZADD,ZSET,digit digit
!MSET W1 digit W2 digit W3 decimal W4 digit
!HSET H1|H2|H5 F digit
SORT|SORT_RO key [LIMIT,count,count] [ASC|DESC] [ALPHA] [GET,#] [GET,W*|GET,H*->F|GET,X]
!SORT key [BY,W*|BY,H*->F] [LIMIT,count,count] [DESC] [GET,W*] [STORE,OUT]
!SORT LIST|ZSET BY NOSORT [DESC] [LIMIT,count,count] [STORE,OUT]
"""
# Redis 7 saturates a SET of nearly -2^63 at the upper end, so it gets none.
BITS = """
!SET|APPEND key value
SETBIT key offset 0|1|1
GETBIT key offset
BITCOUNT key [index,index|index,index,BIT|index,index,BYTE]
BITPOS key 0|1 [index|index,index|index,index,BIT|index,index,BYTE]
BITOP AND|OR|XOR|NOT key key...
BITFIELD key GET,width,place|SET,width,place,integer|INCRBY,width,place,integer...
BITFIELD key OVERFLOW WRAP|SAT|FAIL SET,width,place,moderate|INCRBY,width,place,integer...
BITFIELD_RO key GET,width,place...
"""
LCS = """
!SET key text
LCS key key [LEN|IDX] [MINMATCHLEN,count] [WITHMATCHLEN]
"""
HYPERLOGLOGS = """
PFADD key name,text...
PFADD|PFCOUNT key
PFCOUNT|PFMERGE key...
"""
PLACES = """
GEOADD key [NX|XX] [CH] point,name...
GEOPOS|GEOHASH key name...
GEODIST key name name [unit]
GEOSEARCH key FROMMEMBER,name|FROMLONLAT,point shape ASC|DESC [COUNT,count] [WITHCOORD] [WITHDIST] [WITHHASH]
GEOSEARCHSTORE key key FROMMEMBER,name|FROMLONLAT,point shape [DESC] [COUNT,count]
!GEOSEARCHSTORE OUT key FROMLONLAT point shape STOREDIST
GEORADIUS|GEORADIUS_RO key point distance unit [WITHDIST] [COUNT,count] ASC|DESC [WITHCOORD|STORE,OUT]
GEORADIUSBYMEMBER|GEORADIUSBYMEMBER_RO key name distance unit [WITHHASH] ASC|DESC [COUNT,count|STOREDIST,OUT]
"""
# No id comes from a clock, and an entry is idle for no time or for hours.
STREAMS = """
XADD key [NOMKSTREAM] top|top|top|id name,value...
XADD key MAXLEN,count|MAXLEN,=,count|MINID,id|LIMIT,count|MAXLEN,1,MINID,1 top name value
XLEN key
XRANGE|XREVRANGE key end end [COUNT,count]
XRANGE,key,-,+|XREVRANGE,key,+,- [COUNT,count]
XDEL key id...
XTRIM key MAXLEN,index|MINID,=,id|MINID,id,LIMIT,count
XSETID key id|top [ENTRIESADDED,count|ENTRIESADDED,9000] [MAXDELETEDID,id]
XREAD [COUNT,count] [NOACK|COUNT,1|COUNT,2] STREAMS key,after|key,key,after,after
!XREAD BLOCK wait STREAMS key,after|key,key,after,after
XGROUP CREATE key group after [MKSTREAM] [ENTRIESREAD,count]
XGROUP SETID key group after|end [ENTRIESREAD,count]
XGROUP CREATECONSUMER,key,group,consumer|DELCONSUMER,key,group,consumer|DESTROY,key,group
XREADGROUP GROUP group consumer [COUNT,count] [NOACK] STREAMS key,>|key,key,>,>
XREADGROUP GROUP group consumer COUNT count STREAMS key,>|key,after|key,key,after,>
!XREADGROUP GROUP group consumer BLOCK wait STREAMS key >|>|after
XACK key group id...
XPENDING key group [end,end,count|-,+,count|-,+,count,consumer]
!XPENDING key group IDLE idle - + count [consumer]
!XCLAIM key group consumer idle id... [FORCE] [JUSTID] [RETRYCOUNT,count] [IDLE,9000000|TIME,1000|IDLE,-5|TIME,X|X] [LASTID,id]
!XAUTOCLAIM key group consumer idle end [COUNT,count] [JUSTID]
XINFO GROUPS,key|GROUPS,key|CONSUMERS,key,group
XINFO STREAM key [FULL|FULL,COUNT,count]
"""
# Blocks are those of Redis while entries are short, none is deleted from the middle, and one always stays.
TRIMS = """
!XADD key [MAXLEN,~,length|MINID,~,length|MAXLEN,~,length,LIMIT,length] top F 1
!XTRIM key MAXLEN|MINID ~ length [LIMIT,length|LIMIT,0]
!XTRIM key MAXLEN length
"""
LAST_ENTRIES = """
XADD key top name value
XDEL key id...
XTRIM key MAXLEN 0|1|length
XREAD [COUNT,count] STREAMS key,+|key,key,+,after|key,key,after,+
!XREAD BLOCK wait STREAMS key,+|key,key,+,$
!XREADGROUP GROUP group consumer STREAMS key +
"""
# Redis applies LIMIT to whole blocks, so ~ comes without one.
REFERENCES = """
XDELEX key [policy] IDS ids
XDELEX key IDS ids [policy] [policy]
XACKDEL key group [policy] IDS ids
XACKDEL key group IDS ids policy
XADD key [policy] [MAXLEN,length|MAXLEN,count|MINID,id] top name value
XTRIM key MAXLEN,length|MAXLEN,count|MINID,id [policy]
!XTRIM key DELREF|ACKED MAXLEN|MINID ~ length
XACK key group id...
!XGROUP CREATE key H 0|$|length
!XGROUP SETID,key,group,length|SETID,key,group,$|DESTROY,key,group
!XREADGROUP GROUP group consumer COUNT 1|3|length [NOACK] STREAMS key >
!XPENDING key group
!XRANGE key - +
"""
CLAIMS = """
XADD key top name value
XNACK key group SILENT|FAIL|FATAL IDS ids [RETRYCOUNT,count] [FORCE]
XNACK key group SILENT|FAIL [FORCE] IDS ids
!XREADGROUP GROUP group consumer COUNT 1|3|length CLAIM idle [NOACK] STREAMS key,>|key,>|key,0|key,key,>,>
!XREADGROUP GROUP group consumer CLAIM idle BLOCK wait COUNT 2 STREAMS key >
!XCLAIM key group consumer idle id... [JUSTID] [IDLE,9000000]
!XAUTOCLAIM key group consumer idle end [COUNT,count] [JUSTID]
XACK,key,group|XDEL,key id
XACKDEL key group [policy] IDS ids
!XGROUP DELCONSUMER key group consumer
!XPENDING key group [-,+,count|-,+,count,consumer|IDLE,3600000,-,+,count]
!XINFO STREAM,key,FULL|CONSUMERS,key,group
"""
# The ids of all streams are far in the future, so they do not come from a clock, and no record expires.
PRODUCERS = """
!XADD key NOMKSTREAM [MAXLEN,length] IDMP consumer name *|*|*|*|1-* name value
!XADD key NOMKSTREAM IDMP consumer digit * F 1
!XADD key NOMKSTREAM IDMPAUTO consumer * F,1|GG,2|G,G2...
!XADD key NOMKSTREAM IDMPAUTO,consumer|IDMP,consumer,digit... * name value
XCFGSET key [IDMP-MAXSIZE,count] [IDMP-DURATION,100|IDMP-DURATION,86401|IDMP-DURATION,count]
!XIDMPRECORD key COPIER|COPIER|COPIER,X 1 99999999999999-0|99999999999999-1|id
!XINFO STREAM key
"""
OPTIONS = """
!SET|APPEND X|Y|Z value
!SETBIT X|Y|Z offset 1
BITOP DIFF|DIFF1|ANDOR|ONE X|OUT|OUT X|Y|Z|X|Y|Z|NONE|key...
!GET OUT
ZUNION|ZINTER 2 key key [WEIGHTS,digit,digit] AGGREGATE COUNT WITHSCORES
ZUNIONSTORE|ZINTERSTORE key keys AGGREGATE COUNT
"""
PAIRS = """
!MSETEX pairs [NX|XX] [EX,seconds|PX,milliseconds|KEEPTTL]
MSETEX pairs [NX|XX|KEEPTTL] [EXAT,future|PXAT,futurems|EXAT,0] [NX|XX|KEEPTTL]
GET|PTTL|DEL key
"""
FIELDS = """
HSET key name,value...
HINCRBY key name digit
HGETALL|HLEN key
!HEXPIRE,key,seconds|HPEXPIRE,key,milliseconds [NX|XX|GT|LT] FIELDS names
HEXPIREAT,key,moment|HPEXPIREAT,key,momentms [NX|XX|GT|LT] FIELDS names
HTTL|HPTTL|HEXPIRETIME|HPEXPIRETIME key FIELDS names
HPERSIST|HGETDEL key FIELDS names
!HGETEX key [EX,seconds|PX,milliseconds] FIELDS names
HGETEX key EXAT,moment|PXAT,momentms|PERSIST FIELDS names
!HSETEX key [FNX|FXX] EX,seconds|PX,milliseconds FIELDS 1 name value
HSETEX key [FNX|FXX] [EXAT,moment|PXAT,momentms|KEEPTTL] FIELDS 2 name value name value
"""
INCREX = """
!SET key integer
GET|PTTL key
INCREX key [BYINT,integer] [SATURATE] [LBOUND,integer] [UBOUND,integer] [EXAT,moment|PXAT,momentms|PERSIST] [ENX]
!INCREX key BYFLOAT decimal [SATURATE] [LBOUND,decimal] [UBOUND,decimal] [EX,seconds|PX,milliseconds]
"""


def mostly(rng, usual, rare):
    return rng.choice(rare) if rng.random() < 0.08 else usual


def counted(rng, size, word):
    count = rng.randint(1, 3)
    return [count, *(WORDS[word](rng, size) for _ in range(count))]


def near(rng, size):
    """A small number as often as one of the size of the collections."""
    return rng.randrange(rng.choice([6, size + 3]))


def score(rng, size):
    return mostly(rng, (near(rng, size) - 4) / 4, ["inf", "-inf", "+inf", "nan", "", "x", "1e3", "1e400", " 1", 2**40])


def name(rng, size):
    return mostly(rng, near(rng, size), ["", "a", "ab", "-7", "a\0\r\n", "n" * 70, "n" * 1100])


def point(rng):
    return [f"{rng.gauss(13, 2):.6f}", f"{rng.gauss(52, 2):.6f}"]


def entry_id(rng, size):
    usual = rng.choice([near(rng, size), f"{near(rng, size)}-{rng.choice([0, 0, 1])}", f"{size + 5}-{rng.randrange(9)}"])
    return mostly(rng, usual, ["", "x", "-", "+", "1-", "-1", "1-2-3", "01-+0", 2**64, "0-0", f"1-{2**64 - 1}", "1-*"])


# Each gives a word or a list of them.
WORDS = {
    "key": lambda rng, _: mostly(rng, rng.choice("aabbc"), ["STRING", "LIST", "SET", "ZSET", "HASH", "none"]),
    "keys": lambda rng, size: counted(rng, size, "key"),
    "database": lambda rng, _: mostly(rng, rng.choice(DATABASES), [16, -1, "x"]),
    "name": name,
    "names": lambda rng, size: counted(rng, size, "name"),
    "value": lambda rng, _: rng.choice(random_strings.WORDS),
    "text": lambda rng, _: "".join(rng.choices("abc", k=rng.randrange(30))),
    "pattern": lambda rng, _: rng.choice(["*", "1*", "?", "[2-4]*", "a*"]),
    "digit": lambda rng, _: rng.randrange(10),
    "moderate": lambda rng, _: mostly(rng, rng.randint(-200, 200), [2**32, -2**32]),
    "integer": lambda rng, _: mostly(rng, rng.choice([rng.randint(-200, 200)] * 5 + [rng.choice(HUGE)]), BAD_INTEGERS),
    "decimal": lambda rng, _: mostly(rng, rng.randint(-999, 999) / 10, ["1e20", "1e-7", "nan", "x", ""]),
    "index": lambda rng, size: mostly(rng, near(rng, size) * rng.choice([1, -1]), BAD_INTEGERS + HUGE),
    "count": lambda rng, size: mostly(rng, rng.choice([1, 2, near(rng, size)]), BAD_INTEGERS + [-1, -2, -20] * 3),
    "timeout": lambda rng, _: mostly(rng, "0.002", ["-1", "x", ""]),
    "score": score,
    "bound": lambda rng, size: rng.choice(["-inf", "+inf", *[rng.choice(["", "("]) + str(score(rng, size))] * 4]),
    "edge": lambda rng, size: rng.choice(["-", "+", *[mostly(rng, rng.choice("[("), ["", "+"]) + str(name(rng, size))] * 4]),
    "offset": lambda rng, size: mostly(rng, near(rng, 8 * size), BAD_INTEGERS + [-1, 2**32, 70_000]),
    "place": lambda rng, size: rng.choice(["", "#"]) + str(mostly(rng, near(rng, size), ["x", -1])),
    "width": lambda rng, _: rng.choice("iu") + str(mostly(rng, rng.choice([1, 3, 8, 13, 32, 63]), [0, 64, 64, 65, "x"])),
    "point": lambda rng, _: mostly(rng, point(rng), [[181, 0], [0, 86], ["x", 1], [rng.uniform(-180, 180), rng.uniform(-85, 85)]]),
    "distance": lambda rng, _: mostly(rng, rng.choice([1, 50, 200, 900]), [0, -1, "x", 30_000]),
    "unit": lambda rng, _: mostly(rng, rng.choice(["km", "KM", "mi"]), ["m", "ft", "x"]),
    "shape": lambda rng, size: expand(rng, size, "BYRADIUS,distance|BYBOX,distance,distance unit"),
    "id": entry_id,
    "ids": lambda rng, size: counted(rng, size, "id"),
    "policy": lambda rng, _: rng.choice(["KEEPREF", "DELREF", "delref", "ACKED", "ACKED"]),
    "pairs": lambda rng, size: (lambda words: [len(words) // 2, *words])(expand(rng, size, "key,value...")),
    "future": lambda rng, _: 2**33 + random_strings.far(rng),
    "futurems": lambda rng, _: 2**43 + random_strings.far(rng) * 1000,
    "top": lambda _, size: f"{size + 5}-*",
    "after": lambda rng, size: rng.choice([0, "$", entry_id(rng, size), entry_id(rng, size)]),
    "end": lambda rng, size: rng.choice(["-", "+", *[rng.choice(["", "", "("]) + str(entry_id(rng, size))] * 4]),
    "group": lambda rng, _: mostly(rng, rng.choice("GGGH"), ["", "STREAMS", "g" * 90]),
    "consumer": lambda rng, _: mostly(rng, rng.choice("CCD"), ["", "BLOCK", "c" * 90]),
    "wait": lambda rng, _: mostly(rng, 2, [-1, "x", 0.5, 2**63 - 1]),
    "idle": lambda rng, _: mostly(rng, rng.choice([0, 0, 3_600_000]), [-1, "x"]),
    "length": lambda rng, size: rng.randint(size // 3 + 1, size + 4),
    "seconds": lambda rng, _: mostly(rng, random_strings.far(rng), [0, -1, "x", 2**63 - 1]),
    "milliseconds": lambda rng, _: mostly(rng, random_strings.far(rng) * 1000, [0, -1, "x", 2**63 - 1]),
    "moment": lambda rng, _: mostly(rng, 2**33 + random_strings.far(rng), [1, 0, -1, 2**62]),
    "momentms": lambda rng, _: mostly(rng, 2**43 + random_strings.far(rng) * 1000, [1, 0, -1, 2**62]),
}


def encode(words):
    return [word if isinstance(word, bytes) else str(word).encode() for word in words]


def expand(rng, size, line):
    words = []
    for part in line.split():
        times = rng.randint(0, 1) if part.startswith("[") else rng.randint(1, 4) if part.endswith("...") else 1
        for _ in range(times):
            for word in rng.choice(part.strip("![].").split("|")).split(","):
                made = WORDS[word](rng, size) if word.islower() else word
                words += made if isinstance(made, list) else [made]
    return encode(words)


def spoil(rng, words):
    at = rng.randint(1, len(words))
    return rng.choice([words[:at], [*words, rng.choice(JUNK)], [*words[:at], rng.choice(JUNK), *words[at + 1:]]])


def whole(kind, key):
    """The command that reads all of a key."""
    read = {b"string": b"GET", b"list": b"LRANGE 0 -1", b"set": b"SMEMBERS", b"zset": b"ZRANGE 0 -1 WITHSCORES", b"hash": b"HGETALL"}
    if kind == b"stream":
        return [b"XINFO", b"STREAM", key, b"FULL", b"COUNT", b"0"]
    command, *rest = read[kind].split()
    return [command, key, *rest]


class Family:
    """The commands of a grammar. `fill` is the command that adds elements, and `element` makes its words for a number."""

    OTHERS = [line.split() for line in (b"SET STRING 1", b"RPUSH LIST 3 1 2", b"SADD SET 1 2 5", b"ZADD ZSET 0 1", b"HSET HASH 1 2")]

    def __init__(self, title, grammar, fill, element):
        self.name, self.fill, self.element = title, fill, element
        self.lines = grammar.strip().splitlines()
        self.names = {one.split(",")[0].encode() for line in self.lines for one in line.split()[0].lstrip("!").split("|")}
        self.size = 0

    def begin(self, rng, number):
        """The commands that make the keys of a round."""
        self.size = SIZES[number % len(SIZES)]
        commands = list(self.OTHERS)
        for key, count in (("a", self.size), ("b", self.size // 2)) if self.fill else ():
            numbers = rng.sample(range(self.size), count)
            commands.append(encode([self.fill, key, *(word for one in numbers for word in self.element(rng, one))]))
        return commands

    def make(self, rng):
        line = rng.choice(KEYS.strip().splitlines() if rng.random() < 0.04 else self.lines)
        words = expand(rng, self.size, line)
        if rng.random() >= 0.08 or line.startswith("!"):
            return words
        spoiled = spoil(rng, words)
        if (b"AGGREGATE", b"COUNT") in zip(spoiled, spoiled[1:], strict=False) and b"COUNT" not in words:
            return words  # Only Redis 8.8 has that option.
        return words if words[0] == b"HSETEX" and b"NX" in spoiled else spoiled  # That is an option of Valkey.


class Streams(Family):
    """Two streams whose ids are 1 and so on, each with a group that has read half of them."""

    def begin(self, rng, number):
        commands = super().begin(rng, number)
        for key, count in (("a", self.size), ("b", self.size // 2)):
            commands += [encode(["XADD", key, one + 1, "F", one]) for one in range(count)]
            commands.append(encode(["XGROUP", "CREATE", key, "G", 0, "MKSTREAM"]))
            commands.append(encode(["XREADGROUP", "GROUP", "G", "C", "COUNT", count // 2 + 1, "STREAMS", key, ">"]))
        return commands


class Claims(Streams):
    """The groups have a delivery index from the start, so deliveries within one millisecond keep their order."""

    def begin(self, rng, number):
        return [*super().begin(rng, number), *(encode(["XNACK", key, "G", "FAIL", "IDS", 1, 1]) for key in "ab")]


class Producers(Family):
    def begin(self, rng, number):
        return [*super().begin(rng, number), *(encode(["XADD", key, 99999999999999, "F", 1]) for key in "ab")]


class Strings:
    """The same for random_strings.py, where some keys begin as collections."""

    name, names = "strings", set()
    make = staticmethod(random_strings.make)

    @staticmethod
    def begin(*_):
        return [[command, key, *rest] for (command, _, *rest), key in zip(Family.OTHERS, random_strings.KEYS)]


def scored(rng, number):
    return [rng.randint(-4, number) / 4, number]


OF_7_0 = [
    Family("hashes", HASHES, "HSET", lambda rng, number: [number, mostly(rng, number, ["v" * 80])]),
    Family("lists", LISTS, "RPUSH", lambda rng, number: [mostly(rng, number, [1, 2, "n" * 70])]),
    Family("sets", SETS, "SADD", lambda _, number: [number]),
    Family("sorted sets", SORTED_SETS, "ZADD", scored),
    Family("names", NAMES, "ZADD", lambda _, number: [0, number]),
    Family("sort", SORT, "RPUSH", lambda _, number: [number]),
    Family("bits", BITS, None, None),
    Family("lcs", LCS, None, None),
    Family("hyperloglogs", HYPERLOGLOGS, "PFADD", lambda _, number: [number]),
    Family("places", PLACES, "GEOADD", lambda rng, number: [*point(rng), number]),
]
OF_7_4 = [*OF_7_0, Family("scores", "ZINCRBY key decimal name\nZRANK|ZREVRANK key name [WITHSCORE]", "ZADD", scored),
          Streams("streams", STREAMS, None, None), Streams("trims", TRIMS, None, None),
          Streams("last entries", LAST_ENTRIES, None, None)]
OF_8 = [Family("fields", FIELDS, "HSET", lambda _, number: [number, number]), Family("increx", INCREX, None, None),
        Family("pairs", PAIRS, None, None), Streams("references", REFERENCES, None, None), Family("options", OPTIONS, "ZADD", scored)]
# These leave state that older releases cannot store.
OF_8_8 = [Claims("claims", CLAIMS, None, None), Producers("producers", PRODUCERS, None, None)]
