"""event_cases.py - every command on keys in every state, and the keyspace notifications that a server sends for it.

A form is a command whose keys are `a` and `b`. A case is a form and a state for each of its keys. Each case has keys of
its own, so any number of them can run together. test_events_like_redis.py records what Redis sends in
events_of_redis.txt, and test_events.py requires the same of FlashKV.
"""

import collections
import concurrent.futures
import dataclasses
import itertools
import os
import re
import sys
from collections.abc import Callable, Iterable, Sequence

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "..", "cluster"))

from harness import Client, ReplyError  # noqa: E402

RECORDING = os.path.join(HERE, "events_of_redis.txt")
CLASSES = "g$lshztdnm"
FUTURE = 2**33

STREAM = "XADD k 1 f v; XADD k 2 f v; XGROUP CREATE k g 0; XREADGROUP GROUP g c COUNT 1 STREAMS k >"
STATES = {
    "none": "",
    "string": "SET k 1",
    "volatile": "SET k 1 EX 9999",
    "chunked": "SETBIT k 50000 1",
    "hll": "PFADD k m",
    "dense": "PFADD k m *",
    "list1": "RPUSH k m",
    "list": "RPUSH k m n o",
    "set1": "SADD k m",
    "set": "SADD k m n o",
    "zset1": "GEOADD k 1 1 m",
    "zset": "GEOADD k 1 1 m 2 2 n 3 3 o",
    "hash1": "HSET k m 1",
    "hash": "HSET k m 1 n 2 o 3; HEXPIRE k 9999 FIELDS 1 m",
    "subkeys": "SADD k m *; EXPIRE k 9999",
    "stream": STREAM,
}
MANY = [str(number) for number in range(2000)]  # What * stands for.
STRINGS, LISTS, SETS, ZSETS, HASHES = (
    "string volatile chunked", "list1 list", "set1 set", "zset1 zset", "hash1 hash")
ANY = "string volatile chunked list hash subkeys stream"

# The states that matter to some forms, and those forms. Each key is also missing, and of a wrong type.
OF_7_4 = [
    (STRINGS, f"""SET a v, SET a v NX, SET a v XX, SET a v GET, SET a v KEEPTTL, SET a v EX 9999, SET a v PXAT {FUTURE}000,
        SET a v NX PX 9999999, SET a v GET EX 9999, SETNX a v, SETEX a 9999 v, PSETEX a 9999999 v, GETSET a v, GETDEL a,
        GETEX a, GETEX a EX 9999, GETEX a PERSIST, GETEX a EXAT 1, APPEND a v, APPEND a '', SETRANGE a 1 v,
        SETRANGE a 9000 v, SETRANGE a 1 '', INCR a, DECR a, INCRBY a 0, DECRBY a 2, INCRBYFLOAT a 0.5, SETBIT a 1 0,
        SETBIT a 1 1, SETBIT a 90000 0, BITFIELD a GET u8 0, BITFIELD a SET u8 0 49, BITFIELD a INCRBY u8 0 1,
        BITFIELD a OVERFLOW FAIL INCRBY u2 0 9, BITOP NOT a b, BITOP OR a b b, BITOP AND a a b, MSET a 1 b 2,
        MSETNX a 1 b 2, GET a, MGET a b a, STRLEN a, GETRANGE a 0 1, SUBSTR a 0 1, GETBIT a 0, BITCOUNT a, BITPOS a 1,
        BITFIELD_RO a GET u8 0, LCS a b LEN"""),
    ("hll dense", "PFADD a, PFADD a m, PFADD a other, PFMERGE a, PFMERGE a b, PFCOUNT a, PFCOUNT a b"),
    (ANY, f"""DEL a b, UNLINK a, EXPIRE a 99999, EXPIRE a 99999 NX, EXPIRE a 0, PEXPIRE a 99999999 GT, PEXPIRE a -1,
        EXPIREAT a {FUTURE}, EXPIREAT a 1, PEXPIREAT a {FUTURE}000, PERSIST a, RENAME a b, RENAME a a, RENAMENX a b,
        COPY a b, COPY a b REPLACE, COPY a a DB 1, MOVE a 1, RESTORE a 0 <string>, RESTORE a 9999999 <string> REPLACE,
        RESTORE a 1 <string> REPLACE ABSTTL, RESTORE a 0 <chunked> REPLACE, RESTORE a 9999999 <list> REPLACE,
        RESTORE a 0 <stream> REPLACE, EXISTS a b, TOUCH a b, TYPE a, TTL a, PTTL a, EXPIRETIME a, PEXPIRETIME a, DUMP a,
        OBJECT ENCODING a, OBJECT REFCOUNT a, OBJECT IDLETIME a, OBJECT FREQ a, MEMORY USAGE a"""),
    (LISTS, """LPUSH a x, RPUSH a x y, LPUSHX a x, RPUSHX a x, LPOP a, LPOP a 0, RPOP a 9, LSET a 0 m, LINSERT a BEFORE m x,
        LINSERT a AFTER no x, LREM a 0 m, LREM a 0 no, LTRIM a 0 -1, LTRIM a 1 -1, LMOVE a b LEFT RIGHT,
        LMOVE a a LEFT LEFT, RPOPLPUSH a b, LMPOP 2 a b LEFT, BLPOP a b 0.001, BRPOP a 0.001, BLMOVE a b RIGHT LEFT 0.001,
        BRPOPLPUSH a b 0.001, BLMPOP 0.001 1 a RIGHT COUNT 9, SORT a ALPHA STORE b, SORT a ALPHA STORE a, SORT a ALPHA,
        SORT_RO a ALPHA, LLEN a, LINDEX a 0, LRANGE a 0 1, LPOS a m"""),
    (SETS, """SADD a m, SADD a x, SREM a m, SREM a no, SPOP a, SPOP a 0, SPOP a 2, SPOP a 9, SMOVE a b m, SMOVE a b n,
        SMOVE a a m, SINTERSTORE a b b, SINTERSTORE a a b, SUNIONSTORE a b, SDIFFSTORE a b a, SCARD a, SISMEMBER a m,
        SMISMEMBER a m, SMEMBERS a, SRANDMEMBER a, SSCAN a 0, SINTER a b, SINTERCARD 2 a b, SUNION a b a, SDIFF a b"""),
    (ZSETS, """ZADD a 1 m, ZADD a NX 1 m, ZADD a XX 1 x, ZADD a GT 1 m, ZADD a INCR 1 m, ZADD a INCR 0 m, ZINCRBY a 1 m,
        ZINCRBY a 0 m, ZREM a m, ZREM a no, ZPOPMIN a, ZPOPMAX a 9, ZPOPMIN a 0, ZMPOP 2 a b MIN, BZPOPMIN a b 0.001,
        BZPOPMAX a 0.001, BZMPOP 0.001 1 a MAX, ZREMRANGEBYRANK a 0 0, ZREMRANGEBYRANK a 9 9, ZREMRANGEBYSCORE a 0 +inf,
        ZREMRANGEBYLEX a - +, ZUNIONSTORE a 2 a b, ZINTERSTORE a 1 b, ZDIFFSTORE a 2 b a, ZRANGESTORE a b 1 -1,
        GEOADD a 1 1 m, GEOADD a 9 9 m, GEOSEARCHSTORE a b FROMLONLAT 2 2 BYRADIUS 9 km, GEORADIUS a 2 2 9 km,
        GEORADIUS a 2 2 9 km STORE b, GEORADIUSBYMEMBER a m 9 km STOREDIST b, ZCARD a, ZCOUNT a 0 1, ZLEXCOUNT a - +,
        ZSCORE a m, ZMSCORE a m, ZRANK a m, ZREVRANK a m, ZRANDMEMBER a, ZRANGE a 0 1, ZREVRANGE a 0 1,
        ZRANGEBYSCORE a 0 1, ZREVRANGEBYSCORE a 1 0, ZRANGEBYLEX a - +, ZREVRANGEBYLEX a + -, ZSCAN a 0, ZUNION 2 a b,
        ZINTER 2 a b, ZINTERCARD 2 a b, ZDIFF 2 a b, GEOPOS a m, GEOHASH a m, GEODIST a m m, GEORADIUS_RO a 2 2 9 km,
        GEORADIUSBYMEMBER_RO a m 9 km, GEOSEARCH a FROMLONLAT 2 2 BYRADIUS 9 km"""),
    (HASHES, f"""HSET a m 1, HMSET a x 1, HSETNX a m 1, HDEL a m, HDEL a no, HINCRBY a m 1, HINCRBYFLOAT a m 0.5,
        HEXPIRE a 99999 FIELDS 1 m, HEXPIRE a 99999 NX FIELDS 1 m, HEXPIRE a 0 FIELDS 1 m, HPEXPIRE a 9999999 FIELDS 1 no,
        HEXPIREAT a {FUTURE} FIELDS 2 m n, HPEXPIREAT a 1 FIELDS 1 m, HPERSIST a FIELDS 1 m, HGET a m, HMGET a m, HLEN a,
        HEXISTS a m, HSTRLEN a m, HKEYS a, HVALS a, HGETALL a, HRANDFIELD a, HSCAN a 0, HTTL a FIELDS 1 m,
        HPTTL a FIELDS 1 m, HEXPIRETIME a FIELDS 1 m, HPEXPIRETIME a FIELDS 1 m"""),
    ("stream", """XADD a 9 f v, XADD a NOMKSTREAM 9 f v, XADD a MAXLEN 1 9 f v, XADD a MAXLEN 0 9 f v, XDEL a 1, XDEL a 9,
        XTRIM a MAXLEN 0, XTRIM a MAXLEN 9, XSETID a 9, XGROUP CREATE a h 0 MKSTREAM, XGROUP CREATE a g 0,
        XGROUP SETID a g 0, XGROUP DESTROY a g, XGROUP DESTROY a no, XGROUP CREATECONSUMER a g c,
        XGROUP CREATECONSUMER a g d, XGROUP DELCONSUMER a g c, XGROUP DELCONSUMER a g no,
        XREADGROUP GROUP g c STREAMS a >, XREADGROUP GROUP g d STREAMS a b > >, XREADGROUP GROUP g d STREAMS a 0, XACK a g 1,
        XCLAIM a g d 0 1, XCLAIM a g d 0 9, XAUTOCLAIM a g d 0 0, XLEN a, XRANGE a - +, XREVRANGE a + -, XPENDING a g,
        XREAD STREAMS a b 0 0, XREAD STREAMS a a 0 0, XINFO STREAM a, XINFO GROUPS a, XINFO CONSUMERS a g"""),
]
OF_8_8 = [
    (STRINGS, """SET a v IFEQ 1, SET a v IFNE 1 EX 9999, SET a v EXAT 1, DELEX a, DELEX a IFEQ 1, DIGEST a, MSETEX 2 a 1 b 2,
        MSETEX 2 a 1 b 2 NX EX 9999, MSETEX 1 a 1 KEEPTTL, INCREX a, INCREX a EX 9999, INCREX a EX 9999 ENX,
        INCREX a PERSIST, INCREX a EXAT 1, INCREX a UBOUND 1, INCREX a BYFLOAT 0.5, INCREX a BYFLOAT 0.5 EX 9999,
        INCREX a BYFLOAT 0.5 PERSIST, BITOP DIFF a b a"""),
    (HASHES, """HGETDEL a FIELDS 1 m, HGETDEL a FIELDS 1 no, HGETEX a FIELDS 1 m, HGETEX a EX 9999 FIELDS 1 m,
        HGETEX a PERSIST FIELDS 1 m, HGETEX a EXAT 1 FIELDS 1 m, HSETEX a FIELDS 1 m 1, HSETEX a FNX FIELDS 1 m 1,
        HSETEX a EX 9999 FIELDS 1 m 1, HSETEX a KEEPTTL FIELDS 1 m 1, HSETEX a EXAT 1 FIELDS 1 m 1,
        HSETEX a EXAT 1 FIELDS 1 x 1"""),
    ("stream", """XDELEX a IDS 1 1, XDELEX a ACKED IDS 1 1, XDELEX a DELREF IDS 1 9, XACKDEL a g IDS 1 1, XACKDEL a g IDS 1 2,
        XNACK a g FAIL IDS 1 1, XCFGSET a IDMP-MAXSIZE 9, XIDMPRECORD a p i 1-0, XADD a IDMP p i * f v,
        XREADGROUP GROUP g d CLAIM 0 STREAMS a >"""),
]
OF_VALKEY = [(STRINGS, "DELIFEQ a 1")]
FORMS = {"7.4": OF_7_4, "8.8": OF_8_8, "valkey": OF_VALKEY}

# Commands that no Redis at hand has. Each line has a setup, a command and its events. Those of JSON.* are what the
# source of RedisJSON sends.
DOCUMENT = 'JSON.SET a $ {"n":1,"s":"x","b":true,"l":[1,2]}'
FILTER = "BF.ADD a x"
WITHOUT_REFERENCE = [
    ("", DOCUMENT, "a:new a:json.set"),
    (DOCUMENT, "JSON.SET a $.n 2", "a:json.set"),
    (DOCUMENT, "JSON.SET a $.n 2 NX", ""),
    (DOCUMENT, 'JSON.MERGE a $ {"n":2}', "a:json.merge"),
    (DOCUMENT, "JSON.MSET a $.n 2 b $ 1", "a:json.mset b:new b:json.mset"),
    (DOCUMENT, "JSON.DEL a $.n", "a:json.del"),
    (DOCUMENT, "JSON.DEL a $.no", ""),
    (DOCUMENT, "JSON.FORGET a", "a:json.del"),
    (DOCUMENT, "JSON.CLEAR a $.l", "a:json.clear"),
    (DOCUMENT, "JSON.TOGGLE a $.b", "a:json.toggle"),
    (DOCUMENT, "JSON.NUMINCRBY a $.n 1", "a:json.numincrby"),
    (DOCUMENT, "JSON.NUMMULTBY a $.n 2", "a:json.nummultby"),
    (DOCUMENT, 'JSON.STRAPPEND a $.s "y"', "a:json.strappend"),
    (DOCUMENT, "JSON.ARRAPPEND a $.l 3", "a:json.arrappend"),
    (DOCUMENT, "JSON.ARRINSERT a $.l 0 3", "a:json.arrinsert"),
    (DOCUMENT, "JSON.ARRPOP a $.l", "a:json.arrpop"),
    (DOCUMENT, "JSON.ARRTRIM a $.l 0 0", "a:json.arrtrim"),
    (DOCUMENT, "JSON.ARRTRIM a $.l 0 9", "a:json.arrtrim"),
    (DOCUMENT, "JSON.GET b", "b:keymiss"),
    (DOCUMENT, "RENAME a b", "b:new a:rename_from b:rename_to"),
    (DOCUMENT, "COPY a b", "b:new b:copy_to"),
    (DOCUMENT, "DEL a", "a:del"),
    ("", FILTER, "a:new"),
    ("", "BF.RESERVE a 0.1 1", "a:new"),
    (FILTER, "BF.ADD a y", ""),
    (FILTER, "BF.MADD a y z", ""),
    (FILTER, "BF.INSERT a ITEMS y", ""),
    (FILTER, "BF.LOADCHUNK a 2 y", ""),
    (FILTER, "BF.EXISTS b x", "b:keymiss"),
    (FILTER, "BF.CARD b", "b:keymiss"),
    (FILTER, "RENAME a b", "b:new a:rename_from b:rename_to"),
    (FILTER, "DEL a", "a:del"),
]


@dataclasses.dataclass(frozen=True)
class Case:
    form: str
    states: tuple[str, ...]  # Of a, and of b if the form has it.
    setup: str = ""  # Besides the states.

    @property
    def name(self) -> str:
        return "+".join(self.states)


def cases_of(groups: Iterable[tuple[str, str]]) -> list[Case]:
    cases = []
    for usual, forms in groups:
        wrong = "list1" if usual in (STRINGS, "hll dense") else "string"
        states = list(dict.fromkeys(["none", *usual.split(), wrong]))
        for form in (" ".join(form.split()) for form in forms.split(",")):
            others = [["none", "string", "subkeys"] if usual == ANY else states] if "b" in form.split() else []
            cases += [Case(form, combination) for combination in itertools.product(states, *others)]
    return cases


def all_cases() -> list[Case]:
    return [case for groups in FORMS.values() for case in cases_of(groups)]


# ---- running cases ---------------------------------------------------------------------------------------------------

Command = list[str | bytes]
Mode = Callable[[Sequence[Command]], list[Command]]
CALL = "redis.pcall(unpack(ARGV))"
CALL_ALL = """local at = 1
    while at <= #ARGV do
        redis.pcall(unpack(ARGV, at + 1, at + ARGV[at]))
        at = at + 1 + ARGV[at]
    end
    for _ = 1, 33000 do redis.call('SET', KEYS[1], 1) end"""


def directly(commands: Sequence[Command]) -> list[Command]:
    return list(commands)


def in_multi(commands: Sequence[Command]) -> list[Command]:
    return [one for command in commands for one in (["MULTI"], command, ["EXEC"])]


def in_scripts(commands: Sequence[Command]) -> list[Command]:
    return [["EVAL", CALL, "0", *command] for command in commands]


def in_a_large_transaction(commands: Sequence[Command]) -> list[Command]:
    return [["EVAL", CALL_ALL, "1", "pad", *(word for command in commands for word in (str(len(command)), *command))]]


class Run:
    """Runs cases through one port, and listens on others. `tags` are the hash tags of the keys a and b."""

    count = itertools.count()
    MARKS = [f"mark{number}" for number in range(32)]  # Some are in each shard.

    def __init__(self, port: int, listeners: Sequence[int] = (), tags: Sequence[str] = ("t", "t")) -> None:
        self.port, self.listeners, self.tags = port, listeners or [port], tags
        self.payloads: dict[str, bytes] = {}

    def command(self, line: str, number: int) -> Command:
        keys = {key: f"{{{tag}}}{key}{number}" for key, tag in zip("ab", self.tags, strict=True)}
        words: Command = []
        for word in line.split():
            if word == "*" and line.startswith(("PFADD", "SADD")):
                words += MANY if line.startswith("PFADD") else MANY[:200]
            else:
                words.append(self.payloads.get(word) or keys.get(word, "" if word == "''" else word))
        return words

    def setup(self, case: Case, number: int) -> list[Command]:
        lines = [re.sub(r"\bk\b", key, STATES[state]) for key, state in zip("ab", case.states, strict=False)]
        return [self.command(line, number) for line in ";".join([*lines, case.setup]).split(";") if line.strip()]

    def dump_payloads(self, client: Client) -> None:
        for state in ("string", "chunked", "list", "stream"):
            number = next(self.count)
            *_, self.payloads[f"<{state}>"] = client.pipeline(
                [*self.setup(Case("", (state,)), number), self.command("DUMP a", number)])

    def send(self, commands: Sequence[Command], mode: Mode, connections: int) -> None:
        def send_share(first: int) -> None:
            share = mode(commands[first::connections])
            with Client(self.port, 120) as client:
                for at in range(0, len(share), 300):
                    for reply in client.pipeline(share[at:at + 300]):
                        assert not isinstance(reply, ReplyError) or re.match(
                            "WRONGTYPE|NOGROUP|BUSY(KEY|GROUP)|ERR (?!unknown|syntax|wrong n)", str(reply)), reply

        with concurrent.futures.ThreadPoolExecutor(connections) as pool:
            list(pool.map(send_share, range(connections)))

    def receive(self, client: Client, listeners: Sequence[Client]) -> list[list[tuple[int, str, str]]]:
        """What each listener has got so far: database, key, event."""
        marks = {f"{mark}:{next(self.count)}" for mark in self.MARKS}
        client.pipeline([("SET", mark, 1) for mark in marks])
        results = []
        for listener in listeners:
            events, awaited = [], set(marks)
            while awaited:
                channel, key = (part.decode() for part in listener.read()[2:])
                database, event = re.fullmatch(r"__keyevent@(\d+)__:(.*)", channel).groups()  # type: ignore[union-attr]
                awaited -= {key} if event == "set" else set()
                events.append((int(database), key, event))
            results.append(events)
        return results

    def events(self, cases: Sequence[Case], mode: Mode = directly, classes: str = CLASSES,
               connections: int = 1) -> list[dict[Case, str]]:
        """For each listener, the events of each case, such as `a:set a:expire`. A key of database 1 is `a@1`."""
        numbered = {next(self.count): case for case in cases}
        with Client(self.port, 120) as client:
            client.call("CONFIG", "SET", "notify-keyspace-events", "")
            self.dump_payloads(client)
            self.send([one for number, case in numbered.items() for one in self.setup(case, number)], directly, 1)
            client.call("CONFIG", "SET", "notify-keyspace-events", "E$" + classes)
            listeners = [Client(port, 120) for port in self.listeners]
            try:
                for listener in listeners:
                    listener.call("PSUBSCRIBE", "__keyevent@*")
                self.receive(client, listeners)  # A follower may also send the events of earlier writes.
                self.send([self.command(case.form, number) for number, case in numbered.items()], mode, connections)
                # A shard applies its part of a transaction after the reply. Only commands on its keys wait for that.
                reads = [self.command(f"OBJECT REFCOUNT {key}", number) for number in numbered for key in "ab"]
                self.send([*reads, ["SELECT", "1"], *reads], directly, 1)
                return [self.by_case(events, numbered) for events in self.receive(client, listeners)]
            finally:
                for listener in listeners:
                    listener.close()

    @staticmethod
    def by_case(events: Iterable[tuple[int, str, str]], numbered: dict[int, Case]) -> dict[Case, str]:
        found = collections.defaultdict(list)
        for database, key, event in events:
            if match := re.fullmatch(r"\{.*\}([ab])(\d+)", key):
                found[int(match[2])].append(f"{match[1]}{f'@{database}' if database else ''}:{event}")
        return {case: " ".join(found[number]) for number, case in numbered.items()}


def examples(events: dict[Case, str]) -> list[Case]:
    """A few cases that have every event between them."""
    return list(dict.fromkeys({one.split(":")[1]: case for case, text in events.items() for one in text.split()}.values()))


def classes_of(run: Run, cases: Sequence[Case]) -> dict[str, list[str]]:
    """The events that each letter of notify-keyspace-events enables. The marks always need $."""
    def names(letter: str) -> set[str]:
        return {one.split(":")[1] for text in run.events(cases, classes=letter)[0].values() for one in text.split()}

    of_strings = names("")
    return {letter: sorted(names(letter) - of_strings if letter != "$" else of_strings) for letter in CLASSES}


# ---- the recording ---------------------------------------------------------------------------------------------------

def format_recording(events: dict[Case, str], classes: dict[str, list[str]]) -> str:
    """A line for each form has the states that lead to each sequence of events. All other states send none."""
    outcomes: dict[str, dict[str, list[str]]] = collections.defaultdict(lambda: collections.defaultdict(list))
    for case, text in events.items():
        outcomes[case.form][text].append(case.name)
    lines = ["# Written by RECORD=1 tests/compat/test_events_like_redis.py"]
    lines += [" ".join(["class", letter, *names]) for letter, names in classes.items()]
    lines += [" | ".join([form, *(f"{' '.join(states)} -> {text}" for text, states in by_text.items() if text)])
              for form, by_text in outcomes.items()]
    return "\n".join(lines) + "\n"


def read_recording() -> tuple[dict[Case, str], dict[str, list[str]]]:
    with open(RECORDING, encoding="ascii") as file:
        lines = file.read().splitlines()[1:]
    classes = {line.split()[1]: line.split()[2:] for line in lines if line.startswith("class ")}
    forms = {}
    for form, *outcomes in (line.split(" | ") for line in lines):
        pairs = [outcome.split(" -> ") for outcome in outcomes]
        forms[form] = {state: text for states, text in pairs for state in states.split()}
    missing = {case.form for case in all_cases()} - set(forms)
    assert not missing, f"record these with RECORD=1 tests/compat/test_events_like_redis.py: {sorted(missing)}"
    return {case: forms[case.form].get(case.name, "") for case in all_cases()}, classes


def differences(wanted: dict[Case, str], got: dict[Case, str], shown: Callable[[str], object] = str) -> list[str]:
    """At most two for each form."""
    lines = collections.defaultdict(list)
    for case, text in got.items():
        if shown(text) != shown(wanted[case]):
            lines[case.form].append(f"{case.form} on {case.name}: [{text}] instead of [{wanted[case]}]")
    return [line for of_form in lines.values() for line in of_form[:2]]
