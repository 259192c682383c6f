"""random_strings.py - random commands on strings, keys and expiry, good and bad ones."""

import time

KEYS = [b"k%d" % n for n in range(6)] + [b"a{tag}b", b"\x00\xff\r\n", b"long-" + b"k" * 300]
WORDS = [b"", b"0", b"1", b"-1", b"10", b"007", b"+5", b" 1", b"1 ", b"-0", b"3.25", b"-1.5e3", b"1e400", b"0x10", b"inf",
         b"nan", b"abc", b"Hello world", b"9223372036854775807", b"-9223372036854775808", b"9223372036854775808",
         b"99999999999999999999999", b"x" * 44, b"x" * 45, b"\x00\x01\xfe", b"y" * 700, b"0.1", b"1.0", b"5e-324", b"1e-20"]
NUMBERS = [b"0", b"1", b"-1", b"2", b"3", b"5", b"-3", b"100", b"-100", b"600", b"abc", b"", b"1.5", b"9223372036854775807",
           b"-9223372036854775808", b"9223372036854775808", b"4294967296", b"2147483648", b"-2147483649"]
JUNK = [b"", b"foo", b"NX", b"xx", b"GT", b"lt", b"EX", b"px", b"KEEPTTL", b"GET", b"PERSIST", b"-1", b"1000000000", b"REPLACE",
        b"DB", b"COUNT", b"MATCH", b"TYPE", b"a\r\nb", b"%s%n"]


def glob(rng):
    if rng.random() < 0.5:
        return bytes(rng.choice(b"**??k012[]^-\\ag") for _ in range(rng.randrange(2, 9)))
    return rng.choice([b"*", b"k*", b"k?", b"k[0-2]", b"k[^0-2]", b"*g*", b"", b"[", b"\\k1", b"k\\", b"nothing", b"*[", b"[z-a]*"])


def far(rng):
    """Seconds, never two alike: which of two equal ones was said a millisecond later is not for GT and LT to tell."""
    return 1000 + 100 * rng.randrange(1 << 24)


def seconds(rng):
    """Far away, past, or nonsense: nothing that expires while the test looks."""
    return rng.choice([b"%d" % far(rng), b"%d" % far(rng), b"%d" % far(rng), b"0", b"-1", b"abc", b"", b"9223372036854775807", b"9223372036854775",
                       b"-9223372036854775808", b"-9223372036854775", b"9223372036854776", b"1.5", b"+1000"])


def milliseconds(rng):
    return b"%d" % (far(rng) * 1000)


def moment(rng, unit):
    when = rng.choice([int(time.time()) + far(rng), 1 << 33, 1 << 34])
    return rng.choice([b"%d" % (when * unit), b"1", b"0", b"-5", b"abc", b"9223372036854775807", b"9223372036854775"])


def expiry(rng, may_be_past=True):
    """Redis goes on counting a key that a SET made with a past time, until somebody asks for it."""
    kind = rng.choice([b"EX", b"px", b"EXAT", b"PXAT"])
    if kind == b"EX":
        return [kind, seconds(rng)]
    if kind == b"px":
        return [kind, rng.choice([milliseconds(rng), milliseconds(rng), b"0", b"-1", b"x", b"9223372036854775807"])]
    when = moment(rng, 1 if kind == b"EXAT" else 1000)
    return [kind, b"0" if when == b"1" and not may_be_past else when]


def set_command(rng):
    words = [b"SET", rng.choice(KEYS), rng.choice(WORDS)]
    for _ in range(rng.choice([0, 0, 0, 1, 1, 2, 3])):
        words += rng.choice([[b"NX"], [b"xx"], [b"GET"], [b"KEEPTTL"], expiry(rng, False), expiry(rng, False)])
    return words


def getex(rng):
    words = [b"GETEX", rng.choice(KEYS)]
    for _ in range(rng.choice([0, 1, 1, 1, 2])):
        words += rng.choice([[b"PERSIST"], [b"KEEPTTL"], expiry(rng), expiry(rng)])
    return words


def expire(rng):
    name = rng.choice([b"EXPIRE", b"PEXPIRE", b"EXPIREAT", b"PEXPIREAT"])
    when = {b"EXPIRE": lambda: seconds(rng), b"PEXPIRE": lambda: rng.choice([milliseconds(rng), milliseconds(rng), b"0", b"-7", b"q"]),
            b"EXPIREAT": lambda: moment(rng, 1), b"PEXPIREAT": lambda: moment(rng, 1000)}[name]()
    return [name, rng.choice(KEYS), when] + [rng.choice([b"NX", b"xx", b"GT", b"Lt", b"zz"])
                                             for _ in range(rng.choice([0, 0, 1, 1, 2]))]


def copy(rng):
    words = [b"COPY", rng.choice(KEYS), rng.choice(KEYS)]
    for _ in range(rng.choice([0, 0, 1, 2])):
        words += rng.choice([[b"REPLACE"], [b"DB", rng.choice(NUMBERS)], [b"DB"]])
    return words


def scan(rng):
    words = [b"SCAN", b"0", b"COUNT", b"1000"]
    for _ in range(rng.choice([0, 0, 1, 2])):
        words += rng.choice([[b"MATCH", glob(rng)], [b"TYPE", rng.choice([b"string", b"list", b"STRING", b"hash"])],
                             [b"COUNT", rng.choice([b"1000", b"0", b"-1", b"x"])], [b"MATCH"]])
    return words


def one_of(*names):
    return lambda rng: [rng.choice(names), rng.choice(KEYS)]


def many(*names):
    return lambda rng: [rng.choice(names)] + [rng.choice(KEYS) for _ in range(rng.randrange(1, 5))]


def pairs(*names):
    return lambda rng: [rng.choice(names)] + [word for _ in range(rng.randrange(1, 4))
                                              for word in (rng.choice(KEYS), rng.choice(WORDS))]


COMMANDS = [
    (8, set_command),
    (8, one_of(b"GET", b"get", b"STRLEN", b"TYPE", b"GETDEL", b"PERSIST")),
    (4, one_of(b"TTL", b"PTTL", b"EXPIRETIME", b"PEXPIRETIME")),
    (3, one_of(b"INCR", b"DECR")),
    (3, lambda rng: [rng.choice([b"INCRBY", b"DECRBY"]), rng.choice(KEYS), rng.choice(NUMBERS)]),
    (4, lambda rng: [b"INCRBYFLOAT", rng.choice(KEYS), rng.choice(WORDS + NUMBERS)]),
    (3, lambda rng: [rng.choice([b"SETNX", b"GETSET", b"APPEND"]), rng.choice(KEYS), rng.choice(WORDS)]),
    (2, lambda rng: [rng.choice([b"SETEX", b"PSETEX"]), rng.choice(KEYS),
                     rng.choice([milliseconds(rng), milliseconds(rng), b"0", b"-1", b"x", b"9223372036854775807"]),
                     rng.choice(WORDS)]),
    (4, getex),
    (5, expire),
    (4, lambda rng: [rng.choice([b"GETRANGE", b"SUBSTR"]), rng.choice(KEYS), rng.choice(NUMBERS), rng.choice(NUMBERS)]),
    (4, lambda rng: [b"SETRANGE", rng.choice(KEYS), rng.choice(NUMBERS), rng.choice(WORDS)]),
    (2, many(b"DEL", b"UNLINK", b"EXISTS", b"TOUCH", b"MGET")),
    (2, pairs(b"MSET", b"MSETNX")),
    (3, lambda rng: [rng.choice([b"RENAME", b"RENAMENX"]), rng.choice(KEYS), rng.choice(KEYS)]),
    (3, copy),
    (1, lambda rng: [b"MOVE", rng.choice(KEYS), rng.choice(NUMBERS)]),
    (1, lambda rng: [b"SWAPDB", rng.choice(NUMBERS), rng.choice(NUMBERS)]),
    (1, lambda rng: [b"SELECT", rng.choice(NUMBERS)]),
    (1, lambda rng: [b"RANDOMKEY"]),
    (1, lambda rng: [b"DBSIZE"]),
    (2, scan),
    (2, lambda rng: [b"KEYS", glob(rng)]),
    (1, lambda rng: [b"PUBLISH", rng.choice(KEYS), rng.choice(WORDS)]),
    (2, lambda rng: [b"OBJECT", rng.choice([b"ENCODING", b"encoding", b"REFCOUNT", b"FREQ", b"IDLETIME", b"nothing"]),
                     rng.choice(KEYS)]),
    (1, lambda rng: [b"MEMORY", rng.choice([b"USAGE", b"nothing"]), rng.choice(KEYS)] +
     rng.choice([[], [b"SAMPLES", rng.choice(NUMBERS)], [b"SAMPLES"], [b"x"]])),
    (1, lambda rng: [b"WAIT", rng.choice([b"0", b"-1", b"abc", b""]), rng.choice([b"0", b"10", b"-1", b"x"])]),
    (1, lambda rng: rng.choice([[b"FLUSHALL"], [b"FLUSHDB"], [b"FLUSHALL", b"ASYNC"], [b"FLUSHDB", b"sync"],
                                [b"FLUSHALL", b"x"], [b"FLUSHDB", b"SYNC", b"ASYNC"]])),
]
WEIGHTS = [weight for weight, _ in COMMANDS]


def make(rng):
    words = rng.choices(COMMANDS, WEIGHTS)[0][1](rng)
    change = rng.random()
    if change < 0.04:
        words = words[:rng.randrange(1, len(words) + 1)]
    elif change < 0.08:
        words = words + [rng.choice(JUNK) or b"foo"]
    elif change < 0.11 and len(words) > 2:
        # Never the key: an empty one is refused here, which docs/using/compatibility.md says.
        words[rng.randrange(2, len(words))] = rng.choice(JUNK) or b"foo"
    if words[0] in (b"WAIT", b"SCAN") and change < 0.11:
        words = words[:1]  # A cursor is another one in each server; and who waits, waits.
    if words[0] in (b"OBJECT", b"MEMORY") and len(words) > 2 and not words[2]:
        words[2] = KEYS[0]
    return words
