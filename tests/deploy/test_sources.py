#!/usr/bin/env python3
"""The source archive has all sources and nothing else, with git and without."""

import os
import pathlib
import re
import shutil
import subprocess
import sys
import tarfile
import unittest

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))

import checkout  # noqa: I001 - it finds the others

import harness


class Archive(unittest.TestCase):
    def setUp(self):
        self.folder = harness.work_directory()
        self.addCleanup(shutil.rmtree, self.folder)
        self.top = checkout.copy(os.path.join(self.folder, "my checkout"))
        self.sources = checkout.files(self.top)
        checkout.git(self.top, "init")
        checkout.git(self.top, "add", "--all", "--force")
        checkout.git(self.top, "commit", "--message=all")

    def package(self, has_git):
        variables = {} if has_git else {"GIT_DIR": os.devnull}  # Every command of git fails.
        return subprocess.run(["deploy/package", "--source", "--out", "deploy/out"], cwd=self.top, capture_output=True,
                              text=True, timeout=120, check=False, env=harness.clean_environment(variables))

    def archived(self, has_git):
        done = self.package(has_git)
        self.assertEqual(0, done.returncode, done.stderr)
        with tarfile.open(done.stdout.strip()) as file:
            members = {member.name.partition("/")[2]: member for member in file}
            if has_git:
                commit = file.extractfile(members.pop("COMMIT")).read().decode()
                self.assertEqual(checkout.git(self.top, "rev-parse", "HEAD")[:12], commit[:12])
            return set(members)

    def test_what_people_leave_in_a_checkout_stays_out(self):
        litter = checkout.litter(self.top)
        unignored = checkout.git(self.top, "ls-files", "--others", "--exclude-standard").splitlines()
        self.assertEqual(set(checkout.UNUSUAL), set(unignored))
        pathlib.Path(self.top, "node", "new.c").touch()
        for has_git in (True, False):
            self.assertEqual(self.sources | {"node/new.c"}, self.archived(has_git), "see is_source in deploy/sources")
        keys = [name for name in litter if name.endswith(".key")]
        checkout.git(self.top, "add", "--force", "password", *keys)
        self.assertEqual(self.sources | {"node/new.c"}, self.archived(has_git=True))

    def test_a_key_within_a_source_is_an_error(self):
        key = subprocess.check_output(["openssl", "genpkey", "-algorithm", "ed25519"], text=True)
        with open(os.path.join(self.top, "deploy/helm/values.yaml"), "a", encoding="ascii") as file:
            file.write("key: |\n" + re.sub(r"(?m)^-", "  -", key))
        for has_git in (True, False):
            done = self.package(has_git)
            self.assertEqual(1, done.returncode)
            self.assertIn("deploy/helm/values.yaml", done.stderr)
            self.assertEqual([], os.listdir(os.path.join(self.top, "deploy/out")))


class BuildContext(unittest.TestCase):
    def test_dockerignore_admits_all_code(self):
        """test_containers.py checks the same with Docker."""
        top = pathlib.Path(harness.TOP)
        lines = (top / ".dockerignore").read_text(encoding="utf-8").splitlines()
        admitted = {path for line in lines if line.startswith("!") for path in top.glob(line[1:])}
        code = {path for folder in ("client", "node", "raft", "storage") for pattern in ("*.[ch]", "*.def")
                for path in (top / folder).rglob(pattern)}
        self.assertGreater(len(code), 100)
        self.assertEqual(set(), code - admitted)


class Dependencies(unittest.TestCase):
    def test_deps_installs_what_dpkg_buildpackage_checks(self):
        listed = subprocess.check_output(["deploy/deps", "--package", "--list"], cwd=harness.TOP, text=True)
        control = pathlib.Path(harness.TOP, "deploy/debian/control").read_text(encoding="utf-8")
        depends = re.search(r"^Build-Depends:(.*?)^\S", control, re.MULTILINE | re.DOTALL).group(1)
        # debhelper provides the virtual packages; build-essential is implied.
        needed = {re.sub(r"^(debhelper|dh)-.*", "debhelper", entry.split()[0]) for entry in depends.split(",")}
        self.assertEqual(set(), (needed | {"build-essential"}) - set(listed.split()))


if __name__ == "__main__":
    harness.main()
