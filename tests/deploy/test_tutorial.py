#!/usr/bin/env python3
"""Types the commands of docs/tutorial.md into one shell, and compares their output with what the page shows."""

import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness  # noqa: E402
from test_up import free_range  # noqa: E402

END = "-- end of output --\n"


def steps(page):
    """Returns (command, expected output) pairs. Lines that start with > are the command's input."""
    found = []
    for command, rest in re.findall(r"^    \$ (.*)\n((?:    (?!\$ ).*\n)*)", re.sub(r"\\\n +", "", page), re.MULTILINE):
        lines = [line[4:] for line in rest.splitlines(keepends=True)]
        if typed := "".join(line[2:] for line in lines if line.startswith("> ")):
            command += " <<<" + shlex.quote(typed.rstrip())
        found.append((command, "".join(line for line in lines if not line.startswith("> "))))
    return found


class Tutorial(unittest.TestCase):
    def checkout(self):
        """A directory that looks like a checkout in which the programs under test are already built."""
        top = pathlib.Path(harness.work_directory())
        (top / "build/release").mkdir(parents=True)
        (top / "build/release/bin").symlink_to(harness.BIN)
        (top / "deploy").mkdir()
        for name in ("up", "down", "common.sh"):
            shutil.copy(os.path.join(harness.TOP, "deploy", name), top / "deploy")
        for name in ("deploy/deps", "cmake"):
            (top / name).symlink_to(shutil.which("true"))
        self.addCleanup(shutil.rmtree, top)
        self.addCleanup(subprocess.run, [top / "deploy/down"], stdout=subprocess.DEVNULL, timeout=120, check=True)
        return top

    def test_every_command_prints_what_the_page_shows(self):
        top, port = self.checkout(), free_range(3)
        page = pathlib.Path(harness.TOP, "docs/tutorial.md").read_text(encoding="utf-8")
        plan = steps(re.sub(r"-p 700([123])", lambda found: f"-p {port + int(found[1]) - 1}", page))
        self.assertEqual(page.count("\n    $ "), len(plan))
        self.assertEqual("deploy/up", plan[0][0])
        ports = "".join(f" --{kind}-port {free_range(3)}" for kind in ("peer", "http", "cluster"))
        plan[0] = (f"deploy/up --client-port {port}{ports}", "")

        # redis-cli formats replies as on a terminal. The timeouts are for a loaded machine.
        script = ['set -eo pipefail; redis-cli() { command redis-cli --no-raw "$@"; }',
                  'kvctl() { command kvctl --timeout 60s "$@"; }', *(f"{command}\necho {END}" for command, _ in plan)]
        variables = {"PATH": f"{top}:{os.environ['PATH']}", "KVNODE_ELECTION_TIMEOUT": "3000", "KVNODE_PARK": "60000",
                     "KVCTL_NODES": ",".join(f"127.0.0.1:{port + at}" for at in range(3))}
        done = subprocess.run(["bash", "-c", "\n".join(script)], cwd=top, env=harness.clean_environment(variables),
                              stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=600, check=False)
        self.assertEqual(0, done.returncode, done.stdout + done.stderr)
        for (command, expected), output in zip(plan, done.stdout.split(END)[:-1], strict=True):
            if expected:
                self.assertEqual(expected, output, command)
        self.assertFalse((top / ".cluster").exists())


if __name__ == "__main__":
    harness.main()
