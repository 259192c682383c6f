"""likeness.py - when two replies (reference.py) count as the same: they are equal byte for byte, or differ by time, by
chance, by an order that Redis does not promise, or by what docs/using/compatibility.md lists."""

import math
import re

TOLERANCE_S = 20
STORED_COUNT = re.compile(rb"(?<=\r\nHYLL.{4}).{8}", re.DOTALL)  # which only Redis' PFCOUNT writes


def is_error(reply):
    return reply.raw[:1] == b"-"


def number(reply):
    return int(reply.raw[1:]) if reply.raw[:1] == b":" else None


def head(reply):
    return reply.raw.partition(b"\r\n")[0]


def each(rule, theirs, ours):
    """Aggregates have the same shape, and the rule holds for what differs in them."""
    if theirs.parts is None or ours.parts is None:
        return theirs.raw == ours.raw or (theirs.parts is ours.parts and rule(theirs, ours))
    return head(theirs) == head(ours) and all(each(rule, *pair) for pair in zip(theirs.parts, ours.parts))


def times(per_second):
    def near(theirs, ours):
        one, two = number(theirs), number(ours)
        return min(one, two) >= 0 and abs(one - two) <= TOLERANCE_S * per_second
    return lambda theirs, ours: each(near, theirs, ours)


def pairs(items):
    return list(zip(items[::2], items[1::2]))


def unordered(group=list):
    return lambda theirs, ours: (head(theirs) == head(ours) and
                                 sorted(group(theirs.parts)) == sorted(group(ours.parts)))


def by_chance(theirs, ours):
    return each(lambda one, two: one.raw[:1] == two.raw[:1] and b"$-1\r\n" not in (one.raw, two.raw), theirs, ours)


def is_scan(command):
    return command[0] in (b"HSCAN", b"SSCAN", b"ZSCAN") and len(command) >= 3


def for_redis(command):
    """Pages differ between servers. With this count, Redis returns the complete iteration, even inside a transaction."""
    return [*command, b"COUNT", b"100000000"] if is_scan(command) else command


def scanned(command, items):
    if command[0] == b"ZSCAN":  # Redis prints the scores of a large one with other digits than ZSCORE does.
        return {(member, float(score)) for member, score in zip(items[::2], items[1::2], strict=True)}
    if command[0] == b"HSCAN" and b"NOVALUES" not in command[3:]:
        return set(zip(items[::2], items[1::2], strict=True))
    return set(items)


def same_scan(command, theirs, ours):
    """Our first page is a part of their complete iteration, and all of it if our cursor is 0. The caller checks the
    rest of an iteration that continues."""
    (their_cursor, whole), (our_cursor, page) = ((reply.value[0], scanned(command, reply.value[1])) for reply in (theirs, ours))
    return their_cursor == b"0" and (page == whole if our_cursor == b"0" else page <= whole)


def encodings(theirs, ours):
    kinds = ({b"embstr", b"raw", b"int"}, {b"listpack", b"quicklist"}, {b"listpack", b"skiplist"},
             {b"listpack", b"listpackex", b"intset", b"hashtable"})
    return any({theirs.value, ours.value} <= kind for kind in kinds)


def timed(is_free):
    """Only some numbers may differ. is_free() is given the names and places that lead to one."""
    def compare(theirs, ours, path=()):
        if theirs.parts is None or ours.parts is None:
            if theirs.raw == ours.raw or path[-1:] in ((b"radix-tree-keys",), (b"radix-tree-nodes",)):
                return True
            return is_free(path) and None not in (number(theirs), number(ours)) and times(1000)(theirs, ours)
        names = [None, *(part.value for part in theirs.parts)]
        return head(theirs) == head(ours) and all(
            compare(*pair, (*path, names[at] if names[at] in STREAM_FIELDS else at - len(theirs.parts)))
            for at, pair in enumerate(zip(theirs.parts, ours.parts)))
    return compare


NEWER_FIELDS = {b"idmp-duration": 100, b"idmp-maxsize": 100, b"pids-tracked": 0, b"iids-tracked": 0, b"iids-added": 0,
                b"iids-duplicates": 0, b"nacked-count": 0}


def with_newer_fields_last(reply):
    """Moves the fields that Redis 8 has added to XINFO to the end, and drops those that have their default."""
    if reply.parts is None:
        return reply
    newer = [at for at, part in enumerate(reply.parts) if part.parts is None and part.value in NEWER_FIELDS]
    parts = [with_newer_fields_last(part) for at, part in enumerate(reply.parts) if at not in newer and at - 1 not in newer]
    for name, value in (reply.parts[at:at + 2] for at in newer):
        parts += [name, value] if number(value) != NEWER_FIELDS[name.value] else []
    kind = reply.raw[:1]
    raw = b"%s%d\r\n" % (kind, len(parts) // (2 if kind == b"%" else 1)) + b"".join(part.raw for part in parts)
    return reply._replace(raw=raw, value=[part.value for part in parts], parts=parts)


STREAM_TIMES = (b"idle", b"inactive", b"seen-time", b"active-time")
STREAM_FIELDS = (*STREAM_TIMES, b"pending", b"radix-tree-keys", b"radix-tree-nodes")

RULES = {name: rule for names, rule in (
    (b"TTL EXPIRETIME HTTL HEXPIRETIME", times(1)),
    (b"PTTL PEXPIRETIME HPTTL HPEXPIRETIME", times(1000)),
    (b"KEYS HKEYS HVALS SMEMBERS SINTER SUNION SDIFF SPOP", unordered()),
    (b"HGETALL", unordered(pairs)),
    (b"RANDOMKEY HRANDFIELD SRANDMEMBER ZRANDMEMBER MEMORY WAIT OBJECT|REFCOUNT", by_chance),
    (b"SCAN", lambda theirs, ours: theirs.value[0] == ours.value[0] and unordered()(theirs.parts[1], ours.parts[1])),
    (b"OBJECT|ENCODING", encodings),
    (b"XPENDING", timed(lambda path: len(path) == 2 and path[1] == -2)),
    (b"XREADGROUP", timed(lambda path: path[-1] == -2)),  # The idle time of a claimed entry.
    (b"XINFO", timed(lambda path: path[-1] in STREAM_TIMES or (path[-3:-2], path[-1]) == ((b"pending",), -2))),
) for name in names.split()}


def same_zero(theirs, ours):
    """Redis keeps a score of -0 in a large sorted set."""
    return (theirs.value, ours.value) in ((b"-0", b"0"), (b",-0\r\n", b",0\r\n"))


def same(command, theirs, ours):
    if theirs.raw == ours.raw or STORED_COUNT.sub(b"", theirs.raw) == STORED_COUNT.sub(b"", ours.raw):
        return True
    name = b"|".join(command[:2 if command[0] == b"OBJECT" else 1]).upper()
    if name.startswith((b"Z", b"BZ")) and each(same_zero, theirs, ours):
        return True
    if is_scan(command) and theirs.parts and ours.parts:
        return same_scan(command, theirs, ours)
    if name == b"XINFO":
        theirs, ours = map(with_newer_fields_last, (theirs, ours))
    if name == b"SETRANGE":  # Limits: max-value here.
        return theirs.raw.startswith(b"-ERR string exceeds maximum") and ours.raw.startswith(b"-TOOBIG")
    if name == b"OBJECT|IDLETIME":
        return theirs.raw[:1] == ours.raw[:1] == b":"  # Redis has no idle time for its shared integers.
    return not is_error(theirs) and not is_error(ours) and name in RULES and RULES[name](theirs, ours)


def same_in_any_release(command, theirs, ours):
    """Releases of Redis differ in the words of errors, and in the digits of scores and places."""
    def same_number(one, two):
        try:
            return one.raw[:1] == two.raw[:1] and math.isclose(*(float(it.value.lstrip(b",")) for it in (one, two)))
        except ValueError:
            return False
    if command[0] in (b"BITCOUNT", b"BITPOS") and theirs.raw in (b":0\r\n", b":-1\r\n") and is_error(ours):
        return True  # Before 7.4, Redis does not check the range of a missing key.
    return (same(command, theirs, ours) or (is_error(theirs) and is_error(ours)) or
            (command[0].startswith((b"Z", b"BZ", b"GEO")) and each(same_number, theirs, ours)))
