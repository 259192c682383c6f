#!/usr/bin/env python3
"""deploy/deps on other distributions: the real apt reads a made-up repository, and installations are only recorded."""

import os
import re
import shutil
import subprocess
import sys
import unittest
from pathlib import Path

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness
import pages

UBUNTU = "ID=ubuntu\nID_LIKE=debian\n"
APT_GET = """#!/bin/sh
case " $* " in
*' install '*) echo "$*" >>"$SYSTEM/installed" && cp "$SYSTEM/repository/Packages" "$SYSTEM/status" ;;
*) exec /usr/bin/apt-get "$@" ;;
esac
"""
ENTER = 'for name in os-release debian_version; do mount --bind "$SYSTEM/$name" /etc/$name; done; exec "$@"'


class Distributions(unittest.TestCase):
    def setUp(self):
        if not harness.is_root() or not harness.run_quiet("unshare", "--mount", "apt-get", "--version"):
            self.skipTest("needs root and apt to imitate another distribution")
        self.system = Path(harness.work_directory())
        self.addCleanup(shutil.rmtree, self.system)

    def run_on(self, release, versions, *command):
        """Nothing is installed. The repository has each package in a new version, or in that of `versions`, or not at all."""
        listed = subprocess.check_output(["deploy/deps", "--list"], cwd=harness.TOP, text=True)
        offered = {line.split()[0]: "99-1" for line in listed.splitlines()}
        offered |= {"libraft-dev": "0.22.1-1build1", "libstemmer-dev": "2.2.0-4build1"} | versions
        offered["libraft0"] = offered["libraft-dev"]
        system = self.system
        for name, text in {
            "os-release": release, "debian_version": "trixie/sid\n", "status": "", "installed": "", "bin/apt-get": APT_GET,
            "apt.conf": f'Dir "{system}"; Dir::State "{system}"; Dir::Cache "{system}"; Dir::State::status "{system}/status";\n',
            "etc/apt/sources.list": f"deb [trusted=yes] copy:{system}/repository ./\n",
            "repository/Packages": "".join(f"Package: {name}\nVersion: {version}\nArchitecture: all\nStatus: install ok installed\n\n"
                                           for name, version in offered.items() if version),
        }.items():
            (system / name).parent.mkdir(parents=True, exist_ok=True)
            (system / name).write_text(text)
        (system / "bin/apt-get").chmod(0o755)
        variables = {"PATH": f"{system}/bin:{os.environ['PATH']}", "APT_CONFIG": system / "apt.conf",
                     **dict.fromkeys(("SYSTEM", "DPKG_ADMINDIR", "PKG_CONFIG_LIBDIR"), system)}
        return subprocess.run(["unshare", "--mount", "sh", "-ec", ENTER, "sh", *command], cwd=harness.TOP, env=variables,
                              capture_output=True, text=True, timeout=120, check=False)

    def own_libraft(self, version):
        (self.system / "libraft.a").touch()
        (self.system / "raft.pc").write_text(f"libdir={self.system}\nName: raft\nDescription: Raft\nVersion: {version}\nLibs: -lraft\n")

    def test_a_system_that_has_the_packages_gets_them(self):
        for release in (UBUNTU, "ID=debian\n", "ID=linuxmint\nID_LIKE=ubuntu\n"):
            done = self.run_on(release, {}, "deploy/deps")
            self.assertEqual(0, done.returncode, done.stderr)
            self.assertRegex((self.system / "installed").read_text(), " cmake .* libraft-dev=0.22.1-1build1 ")

    def test_elsewhere_up_changes_nothing_and_prints_the_documented_way(self):
        way = pages.commands("In a container", "tarball") + pages.commands("A local cluster", "tarball")
        for release, versions, reason in (
            (UBUNTU, {"libraft-dev": "0.22.0-1"}, "libraft-dev (exactly 0.22.1): apt offers 0.22.0-1"),
            (UBUNTU, {"libraft-dev": "0.22.10-1"}, "apt offers 0.22.10-1"),
            (UBUNTU, {"cmake": "1:3.22.1-1"}, "cmake (3.25 or newer)"),
            (UBUNTU, {"libstemmer-dev": None}, "libstemmer-dev (exactly 2.2.0): apt offers none"),
            (UBUNTU, {"libstemmer-dev": "3.0.1-1"}, "libstemmer-dev (exactly 2.2.0): apt offers 3.0.1-1"),
            ('ID=rocky\nID_LIKE="rhel fedora"\n', {}, "static libraft 0.22.1"),
        ):
            with self.subTest(reason):
                done = self.run_on(release, versions, "deploy/up", "--dir", self.system / "cluster", "--nodes", "1",
                                   "--client-port", str(harness.free_port()))
                self.assertEqual(1, done.returncode)
                self.assertIn(reason, done.stderr)
                for command in way:
                    self.assertIn(command.replace("$(uname -m)", os.uname().machine), re.sub(r"\\\n +", "", done.stderr))
                self.assertNotIn("building", done.stdout)
                self.assertEqual("", (self.system / "installed").read_text())
                self.assertFalse((self.system / "lists").exists())

    def test_a_libraft_without_a_package_is_used(self):
        self.own_libraft("0.22.1")
        done = self.run_on(UBUNTU, {"libraft-dev": "0.22.0-1"}, "deploy/deps")
        self.assertEqual(0, done.returncode, done.stderr)
        self.assertNotIn("libraft", (self.system / "installed").read_text())

    def test_cmake_rejects_any_other_libraft(self):
        for version in ("0.22.0", "0.22.2"):
            self.own_libraft(version)
            done = subprocess.run(["cmake", "-G", "Ninja", "-S", harness.TOP, "-B", self.system / "build"], capture_output=True,
                                  text=True, timeout=120, check=False, env={**os.environ, "PKG_CONFIG_PATH": self.system})
            self.assertIn(f"Exactly libraft 0.22.1 is needed, found {version}", done.stderr)

    def test_cmake_rejects_a_libstemmer_with_other_algorithms(self):
        archive = self.system / "libstemmer.a"
        shutil.copy(subprocess.check_output(["cc", "-print-file-name=libstemmer.a"], text=True).strip(), archive)
        subprocess.run(["cc", "-xc", "-c", "-o", self.system / "new.o", "-"], input=b"void dutch_porter_UTF_8_stem(void) {}", check=True)
        subprocess.run(["ar", "r", archive, self.system / "new.o"], check=True)
        done = subprocess.run(["cmake", "-G", "Ninja", "-S", harness.TOP, "-B", self.system / "build", f"-DCMAKE_LIBRARY_PATH={self.system}"],
                              capture_output=True, text=True, timeout=120, check=False)
        self.assertIn("Exactly libstemmer 2.2.0 is needed", done.stderr)


class Versions(unittest.TestCase):
    def test_deps_and_cmake_require_the_same(self):
        cmake = re.findall(r"(?m)^kv_need\((?!CRYPTO)\w+ (\S+) (\S+)", Path(harness.TOP, "deploy/cmake/dependencies.cmake").read_text("utf-8"))
        self.assertTrue(cmake)
        self.assertCountEqual(cmake, re.findall(r"-dev:(\S+):([\d.]+)", Path(harness.TOP, "deploy/deps").read_text("utf-8")))


if __name__ == "__main__":
    harness.main()
