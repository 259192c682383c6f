#!/usr/bin/env python3
"""No command of kvctl loses an acknowledged write that it was not asked to change.

Each row of kvctl_commands.py runs beside a writing application: once, again, and again after an interruption. The first
run must do its job. A later one may refuse instead."""

import contextlib
import dataclasses
import os
import re
import signal
import unittest
from pathlib import Path

import harness
from harness import TOP, wait_until
from importing import DONE, REFUSED
from kvctl_commands import CHANGING, FILE_SIZE_LIMIT, READ_ONLY, Row
from kvctl_world import DATABASES, KINDS, PATIENCE, LostWrites, World
from test_upgrade_0_5 import RELEASE_0_5, build_release


def commands_of_kvctl():
    """The rows of the command table, including those that the help omits."""
    table = re.search(r"(?s)struct ctl_command commands\[\] = \{(.*?)\n\};", Path(TOP, "client/kvctl/kvctl.c").read_text())[1]
    table = re.sub(r'#include "(.*)"', lambda match: Path(TOP, match[1]).read_text(), table)
    return {f"{name} {second}".strip() for name, second in re.findall(r'\{\s*"([\w-]+)",\s*(?:NULL|"([\w-]+)"),', table)}


COMMANDS = commands_of_kvctl()


def setUpModule():
    build_release("release-0.5")


def command_of(row):
    words = row.line.split()
    return " ".join(words[:2]) if " ".join(words[:2]) in COMMANDS else words[0]


def name_of(row):
    return f"{command_of(row)} {row.variant}".strip()


@contextlib.contextmanager
def prepare(row, release):
    with World(RELEASE_0_5 if row.is_upgraded else release) as world:
        world.start(row.node_count)
        for step in row.setup:
            step(world)
        if row.is_upgraded:
            world.upgrade()
        world.start_application()
        try:
            yield world
        except AssertionError as error:
            error.add_note(world.log()[-3000:])
            raise


def run(world, row, *codes):
    size = len(world.log())
    process = world.spawn(row.line, row.stdin)
    if row.runs_until:
        wait_until(row.runs_until, lambda: process.poll() is not None or row.runs_until in world.log()[size:], PATIENCE)
        process.terminate()
    code = process.wait(2 * PATIENCE * harness.SLOW)
    world.check()
    assert code in codes, f"exit code {code}"
    # Only a copy may give up, because a client has written to its target.
    if code == DONE or (DONE in codes and command_of(row) not in ("import", "export")):
        wait_until("the command has its effect", lambda: row.is_done(world), PATIENCE)


def interrupt(world, row):
    if row.interrupt_after == FILE_SIZE_LIMIT:
        process = world.spawn(row.line, wrapper=("prlimit", "--fsize=4096", "--core=0"))
        assert process.wait(PATIENCE * harness.SLOW) != DONE, "kvctl has ended before the interruption"
    else:
        world.tripwire.arm([row.interrupt_after] if isinstance(row.interrupt_after, str) else row.interrupt_after)
        process = world.spawn(row.line, row.stdin)
        wait_until("kvctl sends the request", lambda: world.tripwire.executed.is_set() or process.poll() is not None, PATIENCE, 0.005)
        process.kill()
        assert process.wait() == -signal.SIGKILL, "kvctl has ended before the interruption"
        world.tripwire.reset()
    world.check()


def use_keys(world):
    """A client takes over keys that the command has written, and adds some next to them."""
    written = sorted(key.decode() for key in world.target.call("KEYS", "data:*"))
    world.target.write(dict.fromkeys([*written[:1], "data:new"], b"by a client"))
    if written:
        world.target.delete(written[1])
    for database in DATABASES:
        models = [world.target.model(database, f"data:new:{kind}", kind) for kind in KINDS]
        world.target.run(database, [*(model.add(1) for model in models), *(model.expire(1) for model in models[::2])])


def settle(world):
    """An operation on shards continues without kvctl."""
    wait_until("the operation ends", lambda: (world.cluster.listing()["operation"] or {}).get("state") != "running", PATIENCE)
    world.check()


def repeated(row, release=None):
    with prepare(row, release) as world:
        run(world, row, DONE)
        row.afterwards(world)
        run(world, row, DONE, REFUSED)
        use_keys(world)
        run(world, row, DONE, REFUSED)
        settle(world)


def interrupted(row, release=None):
    with prepare(row, release) as world:
        interrupt(world, row)
        use_keys(world)
        run(world, row, DONE, REFUSED)
        settle(world)


def refused(row, release=None):
    with prepare(row, release) as world:
        for _ in range(2):
            run(world, row, REFUSED)


class Commands(unittest.TestCase):
    def test_the_table_is_complete(self):
        self.assertCountEqual([*READ_ONLY, *set(map(command_of, CHANGING))], COMMANDS, "update tests/cluster/kvctl_commands.py")

    def test_an_interrupted_undo_key_keeps_a_write_to_that_key(self):
        row, = (row for row in CHANGING if name_of(row) == "undo key")
        interrupted(dataclasses.replace(row, line="undo key data:0000 --yes"))


def generate_tests():
    for row in CHANGING:
        for scenario in (refused,) if row.interrupt_after is None else (repeated, interrupted):
            name = f"test {name_of(row)} {scenario.__name__}".replace(" ", "_")
            assert not hasattr(Commands, name), f"{name} needs a variant"
            setattr(Commands, name, lambda self, row=row, scenario=scenario: scenario(row))


class Oracle(unittest.TestCase):
    def test_it_finds_the_writes_that_release_0_5_loses(self):
        rows = {name_of(row): row for row in CHANGING}
        for scenario, name in ((repeated, "undo since"), (interrupted, "import from a backup"), (interrupted, "export to Redis"),
                               (refused, "undo since after a rename"), (refused, "import from an empty Redis")):
            with self.subTest(name), self.assertRaises(LostWrites), open(os.devnull, "w") as null, contextlib.redirect_stdout(null):
                scenario(rows[name], RELEASE_0_5)

    def test_it_finds_each_kind_of_lost_change(self):
        with prepare(Row("", ""), None) as world:
            world.application.stop()
            for kind in KINDS:
                model = world.main.model(DATABASES[-1], kind, kind)
                for change, *arguments in (model.add, 1), (model.expire, 1), (model.persist,), (model.delete,), (model.add, 2), (model.add, 3), (model.remove_first,):
                    command = change(*arguments)
                    self.assertRaises(LostWrites, world.main.check)
                    world.main.run(DATABASES[-1], [command])
                    world.main.check()

    def test_maintenance_has_no_effect_before_it_runs(self):
        for row in (row for row in CHANGING if command_of(row) in ("check", "compact")):
            with self.subTest(row.line), prepare(row, None) as world:
                self.assertFalse(row.is_done(world))

    def test_it_finds_evicted_keys(self):
        with self.assertRaises(LostWrites), open(os.devnull, "w") as null, contextlib.redirect_stdout(null):
            repeated(Row("database set 0 --max-bytes 512 --yes", ""))


generate_tests()

if __name__ == "__main__":
    harness.main()
