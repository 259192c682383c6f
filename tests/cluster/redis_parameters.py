"""redis_parameters.py - the CONFIG parameters of Redis 7.4, as recorded in redis_parameters.txt."""

import collections
import json
import pathlib

Parameter = collections.namedtuple("Parameter", "is_live default")  # `default` is None if it depends on the process.


def recorded():
    lines = pathlib.Path(__file__).with_suffix(".txt").read_text(encoding="ascii").splitlines()
    rows = [line.split(" ", 2) for line in lines if not line.startswith("#")]
    return {name: Parameter(kind == "live", None if value == "-" else json.loads(value)) for name, kind, value in rows}


def get(client, pattern="*"):
    words = [word.decode() for word in client.call("CONFIG", "GET", pattern)]
    assert len(set(words[::2])) == len(words) // 2, "a name occurs twice"
    return dict(zip(words[::2], words[1::2]))


def set_one(client, name, value):
    """Returns "OK", or the text of the error."""
    return str(client.pipeline([("CONFIG", "SET", name, value)])[0])
