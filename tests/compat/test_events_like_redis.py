#!/usr/bin/env python3
"""Keyspace notifications, compared with real servers: the recording that test_events.py uses, and random commands.

RECORD=1 rewrites the recording."""

import os
import random
import sys
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import event_cases
import harness
from harness import Client, Cluster
from reference import Redis
from test_mirror import FORMS, SEED, random_command


def events_of(port, letters, commands):
    """For each command what was told of it, and a mark, which every choice of letters tells."""
    mark = [("SET", "mark", 1)]
    with Client(port, 30) as client, Client(port, 30) as listener:
        client.pipeline([("FLUSHALL",), ("CONFIG", "SET", "notify-keyspace-events", letters + "E$"), ("SELECT", 12)])
        listener.call("PSUBSCRIBE", "*")
        client.pipeline([one for command in commands for one in [command, *mark]])
        for _ in commands:
            events = [listener.read()[2:]]
            while events[-1] != [b"__keyevent@12__:set", b"mark"]:
                events.append(listener.read()[2:])
            yield events


class Recording(unittest.TestCase):
    def test_is_what_redis_sends(self):
        events, classes = {}, {}
        for release, groups in event_cases.FORMS.items():
            with Redis(release) as redis:
                run, cases = event_cases.Run(redis.port), event_cases.cases_of(groups)
                (sent,) = run.events(cases)
                for mode in event_cases.in_multi, event_cases.in_scripts:
                    self.assertEqual(event_cases.differences(sent, run.events(cases, mode)[0]), [])
                classes = classes or event_cases.classes_of(run, event_cases.examples(sent))
                events |= sent
        text = event_cases.format_recording(events, classes)
        if os.environ.get("RECORD"):
            with open(event_cases.RECORDING, "w", encoding="ascii") as file:
                file.write(text)
        self.assertEqual(event_cases.format_recording(*event_cases.read_recording()), text)


class LikeRedis(unittest.TestCase):
    def test_random_commands_tell_the_same(self):
        rng = random.Random(SEED)
        with Redis("7.4") as redis, Cluster(1) as cluster:
            for letters, count in {"KAnm": 10_000 if harness.LONG else 1000, **dict.fromkeys("glshzt", 100)}.items():
                commands = [random_command(rng, [*FORMS, "SWAPDB 2 12"], (1, 1, 1, 2, 5, 170)) for _ in range(count)]
                told = [list(events_of(port, letters, commands)) for port in (redis.port, cluster.nodes[0].client_port)]
                for command, theirs, ours in zip(commands, *told):
                    self.assertEqual(theirs, ours, (SEED, letters, command[:8]))


if __name__ == "__main__":
    harness.main()
