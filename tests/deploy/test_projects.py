#!/usr/bin/env python3
"""Other people's projects use the client library as docs/operating/install.md shows: found, fetched, or by pkg-config."""

import json
import os
import shutil
import subprocess
import sys
import unittest

sys.path.insert(
    0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster")
)

import harness
import pages
from harness import Cluster

PROJECT = """cmake_minimum_required(VERSION 3.16)
project(mine C)
add_executable(program counter.c)
install(TARGETS program RUNTIME DESTINATION bin)
"""


class Projects(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.folder = harness.work_directory()
        cls.cluster = Cluster(1).__enter__()

    @classmethod
    def tearDownClass(cls):
        cls.cluster.__exit__(None, None, None)
        shutil.rmtree(cls.folder, ignore_errors=True)

    def run_in(self, folder, *command, **environment):
        done = subprocess.run(
            command,
            cwd=folder,
            capture_output=True,
            text=True,
            check=False,
            timeout=200,
            env={**harness.clean_environment(), **environment},
        )
        self.assertEqual(
            0, done.returncode, f"{command}: {done.stdout[-3000:]}{done.stderr[-3000:]}"
        )
        return done.stdout

    def modules(self):
        """Finds libuv and OpenSSL, and nothing else that the server needs."""
        folder = os.path.join(self.folder, "modules")
        if not os.path.exists(folder):
            os.makedirs(folder)
            for name in ("libuv", "openssl", "libssl", "libcrypto"):
                found = self.run_in(folder, "pkg-config", "--variable=pcfiledir", name)
                shutil.copy(f"{found.strip()}/{name}.pc", folder)
        return folder

    def built_alone(self):
        """A prefix with the library, which was built without the server."""
        prefix = os.path.join(self.folder, "alone")
        build = os.path.join(self.folder, "client")
        for command in pages.commands("The client library"):
            line = command.replace("build/client", build).replace("/usr/local", prefix)
            self.run_in(
                harness.TOP,
                "sh",
                "-c",
                line,
                PKG_CONFIG_LIBDIR=self.modules(),
                CMAKE_GENERATOR="Ninja",
            )
        self.assertFalse(os.path.exists(os.path.join(prefix, "bin")))
        return prefix

    def installed(self):
        """A prefix with the library alone, out of a build of everything."""
        prefix = os.path.join(self.folder, "prefix")
        self.run_in(
            self.folder,
            "cmake",
            "--install",
            os.path.dirname(harness.BIN),
            "--component",
            "client",
            "--prefix",
            prefix,
        )
        self.assertFalse(os.path.exists(os.path.join(prefix, "bin")))
        return prefix

    def project(self, name, text, *options, **environment):
        """Builds a project with this text in its CMake file, and runs its program. Gives its build folder."""
        folder = os.path.join(self.folder, name)
        build = os.path.join(folder, "build")
        os.makedirs(folder)
        shutil.copy(
            os.path.join(harness.TOP, "client", "examples", "counter.c"),
            os.path.join(folder, "counter.c"),
        )
        with open(
            os.path.join(folder, "CMakeLists.txt"), "w", encoding="utf-8"
        ) as file:
            file.write(PROJECT + text)
        self.run_in(
            folder,
            "cmake",
            "-G",
            "Ninja",
            "-B",
            "build",
            "-DCMAKE_EXPORT_COMPILE_COMMANDS=ON",
            *options,
            **environment,
        )
        self.run_in(folder, "cmake", "--build", "build", **environment)
        node = f"127.0.0.1:{self.cluster.nodes[0].client_port}"
        self.run_in(folder, os.path.join(build, "program"), node, name, **environment)
        self.assertEqual(b"1", self.cluster.nodes[0].call("GET", name))
        return build

    def test_find_package(self):
        prefix = self.built_alone()
        text = pages.cmake("With find_package")
        self.project("found", text, f"-DCMAKE_PREFIX_PATH={prefix}")
        build = self.project(
            "archive",
            text.replace("::kvclient", "::kvclient_static"),
            f"-DCMAKE_PREFIX_PATH={prefix}",
        )
        self.assertIn("libssl", self.run_in(build, "readelf", "-d", "program"))

    def test_pkg_config(self):
        libraries = os.path.dirname(
            next(
                os.path.join(folder, name)
                for folder, _, names in os.walk(self.installed())
                for name in names
                if name == "kvclient.pc"
            )
        )
        self.project(
            "listed", pages.cmake("With pkg-config"), PKG_CONFIG_PATH=libraries
        )
        (command,) = pages.commands("With pkg-config")
        self.run_in(
            os.path.join(self.folder, "listed"),
            "sh",
            "-c",
            command,
            PKG_CONFIG_PATH=libraries,
        )
        # A program that is static as a whole cannot load OpenSSL: it has to be inside.
        names = self.run_in(
            os.path.join(self.folder, "listed"),
            "sh",
            "-c",
            "cc -static counter.c $(pkg-config --static --cflags --libs kvclient) -o whole && nm whole",
            PKG_CONFIG_PATH=libraries,
        )
        self.assertTrue(" T SSL_connect\n" in names)

    def test_fetch_content(self):
        if not os.path.exists(os.path.join(harness.TOP, ".git")):
            self.skipTest("these sources are no git repository")
        text = pages.cmake("With FetchContent").replace(
            "https://git.example/flashkv.git", f"file://{harness.TOP}"
        )
        self.assertIn("file://", text)
        build = self.project(
            "fetched",
            text.replace("GIT_TAG main", "GIT_TAG HEAD"),
            PKG_CONFIG_LIBDIR=self.modules(),
        )
        # The project keeps its own flags, sees the public headers alone, and installs only what is its own.
        with open(
            os.path.join(build, "compile_commands.json"), encoding="utf-8"
        ) as file:
            command = next(
                one["command"]
                for one in json.load(file)
                if one["file"].endswith("counter.c")
            )
        self.assertNotIn("-W", command)
        self.assertNotIn("_GNU_SOURCE", command)
        include = os.path.join(build, "_deps", "flashkv-build", "include")
        self.assertIn(include, command)
        self.assertEqual(["client"], os.listdir(include))
        prefix = os.path.join(self.folder, "fetched-prefix")
        self.run_in(self.folder, "cmake", "--install", build, "--prefix", prefix)
        self.assertEqual(
            [(prefix, ["bin"], []), (os.path.join(prefix, "bin"), [], ["program"])],
            list(os.walk(prefix)),
        )


if __name__ == "__main__":
    harness.main()
