"""What the tests of kvctl export and of standby clusters share: a kvctl that follows, traffic, and comparison."""

import itertools
import json
import os
import pathlib
import random
import re
import sys
import time
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "compat"))

import harness  # noqa: E402
import random_types  # noqa: E402
from harness import wait_until  # noqa: E402
from importing import DONE, LATER, content, every_encoding, run  # noqa: E402
from test_like_redis import pipeline  # noqa: E402

LIBRARY = "#!lua name=lib\nredis.register_function('answer', function() return %d end)"
MARKER = b"kvctl-import:"
FAMILIES = [*random_types.OF_7_4, *random_types.OF_8]
ELECTION_MS = 3000  # A loaded machine must not cause elections of its own.
_serials = itertools.count()


def timeout_option():
    return "--timeout", f"{30 * harness.SLOW}s"


def fill(client, field_ttls=False, many=600):
    run(client, [("SELECT", 3), *every_encoding(many), ("SET", "relative", 1, "EX", 90_000),
                 ("FUNCTION", "LOAD", "REPLACE", LIBRARY % 42)])
    if field_ttls:
        run(client, [("HPEXPIREAT", "hash:packed", LATER, "FIELDS", 1, "a"), ("HEXPIRE", "hash:many", 90_000, "FIELDS", 2, "e1", "e7")])
    run(client, [("SELECT", 0), ("SET", "swapped", 1), ("SWAPDB", 0, 3)])


def is_same(ours, theirs):
    """A relative TTL's absolute time moves slightly with each leader's clock."""
    if ours is None or theirs is None or ours[0] != theirs[0] or abs(ours[1] - theirs[1]) > 1000:
        return False
    if ours[0] != "hash":
        return ours[2] == theirs[2]
    return len(ours[2]) == len(theirs[2]) and all(
        a[:2] == b[:2] and abs(a[2] - b[2]) <= 1000 for a, b in zip(sorted(ours[2]), sorted(theirs[2]), strict=True))


class Background:
    """A kvctl process with JSON output."""

    def __init__(self, test, cluster, *arguments, environment=None):
        self.test = test
        directory = harness.work_directory("kvctl")
        self.path = pathlib.Path(directory, "kvctl.log")
        nodes = ",".join(f"{node.host}:{node.client_port}" for node in cluster.nodes)
        command = [os.path.join(harness.BIN, "kvctl"), "--nodes", nodes, *timeout_option(), "-o", "json", *map(str, arguments)]
        self.process = harness.spawn(command, self.path, {**(environment or harness.clean_environment()), "TMPDIR": str(directory)})
        test.addCleanup(self.kill)

    def log(self):
        return self.path.read_text()

    def wait(self, what, condition):
        def check():
            self.test.assertIsNone(self.process.poll(), "kvctl has exited")
            return condition()
        try:
            wait_until(what, check, 60, 0.005)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.log()}") from error

    def wait_for(self, text, times=1):
        self.wait(f"kvctl reports '{text}'", lambda: self.log().count(text) >= times)
        return self

    def is_following(self):
        log = self.log()
        return log.rfind("following changes") > log.rfind("copying all keys again")

    def kill(self):
        self.process.kill()
        self.process.wait()

    def result(self, code=DONE):
        self.test.assertEqual(code, self.process.wait(90 * harness.SLOW), self.log())
        return json.loads(self.log().splitlines()[-1])

    def stop(self, code=DONE):
        self.process.terminate()
        return self.result(code)

    def finish(self, copies=1):
        """Stops it and checks the number of full copies. One cause of a copy depends on timing: a long batch that
        ends with SWAPDB exceeds a standby's limit."""
        report = self.stop()
        copies += len(re.findall("(?i)TOOBIG a transaction or script with 'swapdb'", self.log()))
        self.test.assertEqual(copies, report["full_copies"], self.log())


class MirrorTest(unittest.TestCase):
    def kvctl(self, cluster, *arguments, code=DONE):
        done = cluster.kvctl(*timeout_option(), *map(str, arguments), timeout=90)
        self.assertEqual(code, done.returncode, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def assert_same(self, source, target, ignored=None):
        ours, theirs = (side if isinstance(side, dict) else wait_until("the keys are read", lambda side=side: content(side), 60)
                        for side in (source, target))
        self.assertTrue(ours)
        for name in ours | theirs:
            if not (ignored and name[1].startswith(ignored)) and not is_same(ours.get(name), theirs.get(name)):
                a, b = repr(ours.get(name)), repr(theirs.get(name))
                at = max(0, len(os.path.commonprefix([a, b])) - 200)
                self.fail(f"{name} differs:\n{a[at:]:.600}\n{b[at:]:.600}")

    def catch_up(self, follower, source, target, key="barrier"):
        """Both clients have selected the same database. In a full copy, the key arrives before others."""
        serial = b"%d" % next(_serials)
        wait_until("the source accepts a write", lambda: source.call("SET", key, serial), 60)
        follower.wait("the target catches up", lambda: target.pipeline([("GET", key)]) == [serial] and follower.is_following())

    def restart_leader(self, cluster):
        leader = cluster.leader()
        leader.kill()
        leader.start()
        leader.wait_serving(60)

    def random_rounds(self, sizes):
        """For each family of commands and each index into random_types.SIZES: a name, the commands that create the
        keys, and pipelines."""
        seed = int(os.environ.get("SEED", time.time() if harness.LONG else 1))
        for number in range(len(random_types.SIZES)) if harness.LONG else sizes:
            for family in FAMILIES:
                name = f"SEED={seed} {number} {family.name}"
                rng = random.Random(name)
                yield name, family.begin(rng, number), [pipeline(rng, family.make) for _ in range(12)]
