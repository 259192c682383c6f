"""info_fields.py - the fields of INFO, and the form of each value. info_of_redis.txt has those of Redis 7.4."""

import os
import re

RECORDING = os.path.join(os.path.dirname(os.path.abspath(__file__)), "info_of_redis.txt")
# What these commands do makes every section have a line. The error is intended.
PREPARATION = [("SET", "key", 1, "EX", 9999), ("LPUSH", "key", 1)]
FORMS = {"integer": r"-?\d+", "decimal": r"-?\d+\.\d+", "percent": r"\d+\.\d+%", "size": r"[\d.]+[BKMGT]"}
TEXTS = re.compile(r".*(sha1|build_id|run_id|replid2?|version|executable|file)$")  # They may happen to have another form.


def parse(text):
    """Section -> field -> value."""
    sections = {}
    for line in filter(None, text.decode().split("\r\n")):
        if line.startswith("# "):
            fields = sections.setdefault(line[2:], {})
        else:
            name, _, value = line.partition(":")
            assert name == "module" or name not in fields, f"{name} comes twice"
            fields[name] = value
    return sections


def form_of(name, value):
    if TEXTS.match(name):
        return "text"
    if "=" in value:
        return ",".join(dict.fromkeys(part.split("=")[0] for part in value.split(",")))
    return next((form for form, pattern in FORMS.items() if re.fullmatch(pattern, value)), "text")


def describe(client):
    """A line for each field. Each section is requested alone, as some clients do."""
    lines = []
    for title in parse(client.call("INFO", "everything")):
        for name, value in parse(client.call("INFO", title)).get(title, {}).items():
            if title not in ("Commandstats", "Latencystats") or name.endswith("_set"):
                lines.append(f"{title} {name} {form_of(name, value)}")
    return lines


def recorded(role):
    with open(RECORDING, encoding="ascii") as file:
        lines = [line.split(" ", 1) for line in file.read().splitlines()[1:]]
    return [rest for roles, rest in lines if roles in (role, "both")]
