"""permissions.py - a call of every command that has keys, and what it needs of each of them.

<r> stands for a key that is read, <w> for one that is written, <rw> for both, <e> for one of which either will do.
Written by hand from what the commands do, and not from the server's table.
"""

import re

UNLOCK = "c3f8721cbb97f72bc19e972846bd7aaf91901658"  # the script with which redis-py gives a lock back

CALLS = [call.split() for call in f"""
    APPEND <w> x, COPY <r> <w>, DECR <rw>, DECRBY <rw> 1, DEL <w> <w>, DELEX <rw> IFEQ x, DELIFEQ <rw> x, DIGEST <r>,
    EVAL x 1 <rw> x, EVAL_RO x 1 <r> x, EVALSHA {UNLOCK} 2 <rw> <rw> x, EVALSHA_RO {"0" * 40} 1 <r> x, EXISTS <e> <e>,
    EXPIRE <w> 99, EXPIREAT <w> 9, EXPIRETIME <r>, GET <r>, GETDEL <rw>, GETEX <rw>, GETRANGE <r> 0 1, GETSET <rw> 1,
    INCR <rw>, INCRBY <rw> 1, INCRBYFLOAT <rw> 1, KV.GET <r>, KV.GET <r> AT 1, KV.HISTORY <r>, KV.LOCK <rw> 1 me,
    KV.ONCE id 1 GET <r>, KV.RANGE <r> <same>, KV.RENEW <rw> 1 me, KV.UNLOCK <rw> me,
    KV.TXN IF 1 EXISTS <r> THEN 1 2 DEL <w> ELSE 1 2 GET <r>, KV.WATCH KEY <r>, KV.WATCH PREFIX <r>,
    KV.WATCH RANGE <r> <same>, MEMORY USAGE <e>, MGET <r> <r>, MOVE <rw> 1, MSET <w> 1 <w> 1, MSETNX <w> 1 <w> 1,
    OBJECT ENCODING <e>, PERSIST <w>, PEXPIRE <w> 99, PEXPIREAT <w> 9, PEXPIRETIME <r>, PSETEX <w> 99 1, PTTL <r>,
    RENAME <rw> <w>, RENAMENX <rw> <w>, SET <w> 1, SET <w> get NX EX 9, SET <rw> 1 GET, SET <rw> 1 IFEQ 1,
    SETEX <w> 9 1, SETNX <w> 1, SETRANGE <w> 0 1, STRLEN <e>, SUBSTR <r> 0 1, TOUCH <e> <e>, TTL <r>, TYPE <e>,
    UNLINK <w> <w>, WATCH <e> <e>
""".split(",")]

RULES = ("%R~r:*", "%W~w:*", "~rw:*")
ALLOWED = {"r": ("r", "rw"), "w": ("w", "rw"), "rw": ("rw",), "e": ("r", "w", "rw")}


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
