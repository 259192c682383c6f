#!/usr/bin/env python3
"""The version and defaults that the documents and kvnode.conf name are those of kvnode. tests/tidy.py checks the rest."""

import os
import re
import subprocess
import sys
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness  # noqa: E402

# Shown with an example instead of a default, which depends on the machine.
EXAMPLES = {"name", "cluster", "advertise-client", "advertise-cluster-client", "advertise-peer",
            "advertise-tls-client", "advertise-tls-cluster-client", "internal-clients"}
# Shown without a value: any word would be a password.
SECRETS = {"requirepass", "join-password", "http-password"}
NOT_YET = {"join"}


def read(path):
    with open(os.path.join(harness.TOP, path), encoding="utf-8") as file:
        return file.read()


def defaults():
    """Each option of kvnode with its default, as --help says."""
    done = subprocess.run([os.path.join(harness.BIN, "kvnode"), "--help"], capture_output=True, text=True, check=True)
    texts = {}
    name = None
    for line in done.stdout.splitlines():
        option = re.match(r"  --(\S+) ", line)
        if option:
            name = option.group(1)
            texts[name] = ""
        elif name and line.startswith(" " * 20):
            texts[name] += " " + line.strip()
    return {name: re.search(r"default: (.*)$", text).group(1) for name, text in texts.items() if "default: " in text}


class Version(unittest.TestCase):
    def setUp(self):
        self.version, *self.released = re.findall(r"(?m)^## (\S+)", read("CHANGELOG.md"))

    def test_the_changelog_begins_with_a_new_version(self):
        numbers = [tuple(map(int, version.split("."))) for version in (self.version, *self.released)]
        self.assertEqual(sorted(set(numbers), reverse=True), numbers)

    def test_the_header_and_the_chart_have_that_version(self):
        self.assertEqual(self.version.split("."), re.findall(r"#define KV_VERSION_\w+ (\d+)", read("client/kv.h")))
        self.assertEqual([self.version] * 2, re.findall(r"(?m)^(?:appV|v)ersion: (.*)", read("deploy/helm/Chart.yaml")))

    def test_the_programs_report_it_with_their_commit(self):
        with harness.Cluster(1) as cluster:
            info = dict(re.findall(r"(\w+):(\S+)", cluster.nodes[0].call("INFO", "server").decode()))
        self.assertEqual(self.version, info["flashkv_version"])
        commit = info["flashkv_git_sha1"]
        for program in "kvnode", "kvctl":
            words = subprocess.check_output([os.path.join(harness.BIN, program), "--version"], text=True).split()
            self.assertEqual([program, self.version, "commit", commit], words[:2] + words[-2:])
        if os.path.exists(os.path.join(harness.TOP, ".git")):
            subprocess.run(["git", "cat-file", "-e", commit.removesuffix("-dirty")], cwd=harness.TOP, check=True)


class Documents(unittest.TestCase):
    def test_options_have_the_defaults_that_are_written(self):
        options = defaults()
        self.assertGreater(len(options), 30)
        table = {}
        for line in read("docs/reference/options.md").splitlines():
            row = re.match(r"\| (`[a-z-]+`(?:, `[a-z-]+`)*) \| (.*?) \| ", line)
            names = re.findall(r"`([a-z-]+)`", row.group(1)) if row else []
            found = re.findall(r"(as )?`([^`]+)`", row.group(2)) if row else []
            values = ["".join(parts) for parts in found] * (len(names) if len(found) == 1 else 1)
            for at, name in enumerate(names):
                table.setdefault(name, values[at] if values else row.group(2))
        self.assertEqual(options, {name: table.get(name) for name in options})
        file = dict(re.findall(r"^# ([a-z-]+) = ?(.*)$", read("deploy/kvnode.conf"), re.MULTILINE))
        for name in options.keys() - NOT_YET:
            self.assertIn(name, file)
            if name not in EXAMPLES:
                self.assertEqual("" if name in SECRETS else options[name], file[name], name)
        self.assertEqual(set(), file.keys() - options.keys())


if __name__ == "__main__":
    harness.main()
