"""permissions.py - a call of every command that has keys, and what it needs of each of them.

<r> stands for a key that is read, <w> for one that is written, <rw> for both, <e> for one of which either will do.
Written from what the commands do, and not from the server's table.
"""

import re

UNLOCK = "c3f8721cbb97f72bc19e972846bd7aaf91901658"  # the script with which redis-py gives a lock back

# No TTL may end while a test runs, because same_answers.py compares the replies.
CALLS = [call.split() for call in f"""
    APPEND <w> x, COPY <r> <w>, DECR <rw>, DECRBY <rw> 1, DEL <w> <w>, DELEX <rw> IFEQ x, DELIFEQ <rw> x, DIGEST <r>,
    EVAL x 1 <rw> x, EVAL_RO x 1 <r> x, EVALSHA {UNLOCK} 2 <rw> <rw> x, EVALSHA_RO {"0" * 40} 1 <r> x, EXISTS <e> <e>,
    FCALL x 1 <rw> x, FCALL_RO x 1 <r> x,
    EXPIRE <w> 9000, EXPIREAT <w> 9, EXPIRETIME <r>, GET <r>, GETDEL <rw>, GETEX <rw>, GETRANGE <r> 0 1, GETSET <rw> 1,
    INCR <rw>, INCRBY <rw> 1, INCRBYFLOAT <rw> 1, KV.GET <r>, KV.GET <r> AT 1, KV.HISTORY <r>, KV.LOCK <rw> 1 me,
    KV.NEWER <e> 1, KV.ONCE id 1 GET <r>, KV.RANGE <r> <same>, KV.RENEW <rw> 1 me, KV.REPAIR <rw>, KV.UNLOCK <rw> me,
    KV.TXN IF 1 EXISTS <r> THEN 1 2 DEL <w> ELSE 1 2 GET <r>, KV.WATCH KEY <r>, KV.WATCH PREFIX <r>,
    KV.WATCH RANGE <r> <same>, MEMORY USAGE <e>, MGET <r> <r>, MOVE <rw> 1, MSET <w> 1 <w> 1, MSETNX <w> 1 <w> 1,
    MSETEX 2 <w> 1 <w> 1 EX 9000,
    OBJECT ENCODING <e>, PERSIST <w>, PEXPIRE <w> 9000000, PEXPIREAT <w> 9, PEXPIRETIME <r>, PSETEX <w> 9000000 1, PTTL <r>,
    RENAME <rw> <w>, RENAMENX <rw> <w>, SET <w> 1, SET <w> get NX EX 9000, SET <rw> 1 GET, SET <rw> 1 IFEQ 1,
    SETEX <w> 9000 1, SETNX <w> 1, SETRANGE <w> 0 1, STRLEN <e>, SUBSTR <r> 0 1, TOUCH <e> <e>, TTL <r>, TYPE <e>,
    UNLINK <w> <w>, WATCH <e> <e>,

    BITCOUNT <r>, BITFIELD <r> GET u8 0, BITFIELD <rw> GET u8 0 SET u8 0 1, BITFIELD <rw> INCRBY u8 0 1,
    BITFIELD_RO <r> GET u8 0, BITOP OR <w> <r> <r>, BITPOS <r> 1, DUMP <r>, GETBIT <r> 0, INCREX <rw>, LCS <r> <r>,
    PFADD <w> x, PFCOUNT <r> <r>, PFMERGE <rw> <r> <r>, RESTORE <w> 0 x, SETBIT <rw> 0 1, SORT <r> BY store ALPHA,
    SORT <r> STORE x LIMIT 0 1 STORE <w>, SORT_RO <r>,

    BLMOVE <rw> <w> LEFT LEFT .001, BLMPOP .001 2 <rw> <rw> LEFT, BLPOP <rw> <rw> .001, BRPOP <rw> <rw> .001,
    BRPOPLPUSH <rw> <w> .001, LINDEX <r> 0, LINSERT <w> AFTER x y, LLEN <e>, LMOVE <rw> <w> LEFT LEFT,
    LMPOP 2 <rw> <rw> LEFT, LPOP <rw>, LPOS <r> x, LPUSH <w> x, LPUSHX <w> x, LRANGE <r> 0 1, LREM <w> 0 x, LSET <w> 0 x,
    LTRIM <w> 0 1, RPOP <rw>, RPOPLPUSH <rw> <w>, RPUSH <w> x, RPUSHX <w> x,

    HDEL <w> x, HEXISTS <e> x, HEXPIRE <w> 9000 FIELDS 1 x, HEXPIREAT <w> 9 FIELDS 1 x, HEXPIRETIME <r> FIELDS 1 x,
    HGET <r> x, HGETALL <r>, HGETDEL <rw> FIELDS 1 x, HGETEX <rw> FIELDS 1 x, HINCRBY <rw> x 1, HINCRBYFLOAT <rw> x 1,
    HKEYS <r>, HLEN <e>, HMGET <r> x, HMSET <w> x 1, HPERSIST <w> FIELDS 1 x, HPEXPIRE <w> 9000000 FIELDS 1 x,
    HPEXPIREAT <w> 9 FIELDS 1 x, HPEXPIRETIME <r> FIELDS 1 x, HPTTL <r> FIELDS 1 x, HRANDFIELD <r>, HSCAN <r> 0,
    HSET <w> x 1, HSETEX <w> FIELDS 1 x 1, HSETNX <w> x 1, HSTRLEN <e> x, HTTL <r> FIELDS 1 x, HVALS <r>,

    SADD <w> x, SCARD <e>, SDIFF <r> <r>, SDIFFSTORE <w> <r> <r>, SINTER <r> <r>, SINTERCARD 2 <r> <r> LIMIT 1,
    SINTERSTORE <w> <r> <r>, SISMEMBER <e> x, SMEMBERS <r>, SMISMEMBER <r> x, SMOVE <rw> <w> x, SPOP <rw>,
    SRANDMEMBER <r>, SREM <w> x, SSCAN <r> 0, SUNION <r> <r>, SUNIONSTORE <w> <r> <r>,

    BZMPOP .001 2 <rw> <rw> MIN, BZPOPMAX <rw> <rw> .001, BZPOPMIN <rw> <rw> .001, ZADD <w> 1 x, ZCARD <e>,
    ZCOUNT <r> 0 1, ZDIFF 2 <r> <r>, ZDIFFSTORE <w> 2 <r> <r>, ZINCRBY <rw> 1 x, ZINTER 2 <r> <r> WITHSCORES,
    ZINTERCARD 2 <r> <r>, ZINTERSTORE <w> 2 <r> <r>, ZLEXCOUNT <r> - +, ZMPOP 2 <rw> <rw> MIN, ZMSCORE <r> x,
    ZPOPMAX <rw>, ZPOPMIN <rw>, ZRANDMEMBER <r>, ZRANGE <r> 0 1, ZRANGEBYLEX <r> - +, ZRANGEBYSCORE <r> 0 1,
    ZRANGESTORE <w> <r> 0 1, ZRANK <r> x, ZREM <w> x, ZREMRANGEBYLEX <w> - +, ZREMRANGEBYRANK <w> 0 1,
    ZREMRANGEBYSCORE <w> 0 1, ZREVRANGE <r> 0 1, ZREVRANGEBYLEX <r> + -, ZREVRANGEBYSCORE <r> 1 0, ZREVRANK <r> x,
    ZSCAN <r> 0, ZSCORE <r> x, ZUNION 2 <r> <r>, ZUNIONSTORE <w> 2 <r> <r> WEIGHTS 1 2,

    XACK <w> g 1, XADD <w> 1 f v, XAUTOCLAIM <w> g c 0 0, XCLAIM <w> g c 0 1, XDEL <w> 1, XGROUP CREATE <w> g 0,
    XGROUP CREATECONSUMER <w> g c, XGROUP DELCONSUMER <w> g c, XGROUP DESTROY <w> g, XGROUP SETID <w> g 0,
    XINFO CONSUMERS <r> g, XINFO GROUPS <r>, XINFO STREAM <r>, XLEN <e>, XPENDING <r> g, XRANGE <r> - +,
    XREAD COUNT 1 BLOCK 1 STREAMS <r> <r> 0 0, XREADGROUP GROUP g streams NOACK STREAMS <r> <r> 0 0, XREVRANGE <r> + -,
    XSETID <w> 1, XTRIM <w> MAXLEN 1, XACKDEL <w> g IDS 1 1, XDELEX <w> IDS 1 1, XNACK <w> g FAIL IDS 1 1,
    XCFGSET <w> IDMP-MAXSIZE 1, XIDMPRECORD <w> p i 1,

    GEOADD <w> 0 0 x, GEODIST <r> x y, GEOHASH <r> x, GEOPOS <r> x, GEORADIUS <r> 0 0 1 m,
    GEORADIUS <r> 0 0 1 m ASC STORE <w>, GEORADIUSBYMEMBER <r> store 1 m STOREDIST <w>, GEORADIUSBYMEMBER_RO <r> x 1 m,
    GEORADIUS_RO <r> 0 0 1 m, GEOSEARCH <r> FROMMEMBER x BYRADIUS 1 m,
    GEOSEARCHSTORE <w> <r> FROMMEMBER x BYRADIUS 1 m STOREDIST,

    BF.ADD <rw> x, BF.CARD <r>, BF.EXISTS <r> x, BF.INFO <r>, BF.INSERT <rw> ITEMS x, BF.LOADCHUNK <rw> 2 x, BF.MADD <rw> x,
    BF.DEBUG <r>, BF.MEXISTS <r> x, BF.RESERVE <rw> 0.1 1, BF.SCANDUMP <r> 0,

    JSON.ARRAPPEND <rw> $ 1, JSON.ARRINDEX <r> $ 1, JSON.ARRINSERT <rw> $ 0 1, JSON.ARRLEN <r>, JSON.ARRPOP <rw>,
    JSON.ARRTRIM <rw> $ 0 1, JSON.CLEAR <rw>, JSON.DEBUG MEMORY <r>, JSON.DEL <rw>, JSON.FORGET <rw>, JSON.GET <r>,
    JSON.MERGE <rw> $ 1, JSON.MGET <r> <r> $, JSON.MSET <rw> $ 1 <rw> $ 1, JSON.NUMINCRBY <rw> $ 1,
    JSON.NUMMULTBY <rw> $ 1, JSON.OBJKEYS <r>, JSON.OBJLEN <r>, JSON.RESP <r>, JSON.SET <rw> $ 1, JSON.STRAPPEND <rw> $ x,
    JSON.STRLEN <r>, JSON.TOGGLE <rw> $, JSON.TYPE <r>
""".split(",")]

OF_REDIS_8 = """HEXPIRE HEXPIREAT HEXPIRETIME HGETDEL HGETEX HPERSIST HPEXPIRE HPEXPIREAT HPEXPIRETIME HPTTL HSETEX HTTL
    INCREX MSETEX XACKDEL XCFGSET XDELEX XIDMPRECORD XNACK""".split()

RULES = ("%R~r:*", "%W~w:*", "~rw:*")
ALLOWED = {"r": ("r", "rw"), "w": ("w", "rw"), "rw": ("rw",), "e": ("r", "w", "rw")}


def is_of_redis_7(call):
    """Redis 7 has the command, and asks as much for it as is asked here (docs/operating/acl.md)."""
    others = ("KV.", "BF.", "JSON.", "DELEX", "DELIFEQ", "DIGEST", "EVAL", "FCALL", "IFEQ", *OF_REDIS_8)
    return not any(word.startswith(others) for word in call)


def cases():
    """(command, whether a user with RULES may): each key of each call in turn lies under each prefix."""
    for call in CALLS:
        places = [at for at, word in enumerate(call) if re.fullmatch("<(r|w|rw|e)>", word)]
        for place in places:
            for prefix in ("r", "w", "rw", "other"):
                words = [f"rw:{at}" if at in places else word for at, word in enumerate(call)]
                words[place] = f"{prefix}:{place}"
                words = [f"{prefix}:z" if word == "<same>" else word for word in words]
                yield words, prefix in ALLOWED[call[place][1:-1]]
