"""checkout.py - a copy of the source tree, and what people leave in one."""

import os
import pathlib
import shutil
import subprocess
import sys
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness

# No pattern of .gitignore can know these names.
UNUSUAL = ("secret", "notes.md", "my-values.yaml", "node4.conf", ".env", "monday", "deploy/pw", "deploy/.env",
           "deploy/helm/prod.yaml", "deploy/helm/files/pw", "deploy/node4.conf", "docs/pw.txt", "tests/admin.json")
USUAL = ("password", "deploy/password", "users.acl", "node/tls.pem", "build/release/page_files.c", "packages/a_1.deb",
         "flashkv-0.1.0.tar.gz", "data/identity", "data/users", "client/out/CMakeCache.txt", "client/out/CMakeFiles/id.c",
         "tests/mine/.access/requirepass", "tests/mine/cluster.conf", "tests/mine/node1/kvnode.conf",
         "tests/mine/node1/data/users", "tests/node/golden/db/shard-0000/00000001.log", "deploy/.work.AbCdEf/key")
CERTIFICATES = ("certs", ".", "my keys", "deploy", "node/tls", "tests/fuzz/corpus/tls")


def git(top, *words):
    identity = ("-c", "user.name=test", "-c", "user.email=test@flashkv.invalid")
    return subprocess.run(["git", "-C", top, *identity, *words], capture_output=True, text=True, check=True).stdout


def files(top):
    return {str(path.relative_to(top)) for path in pathlib.Path(top).rglob("*") if path.is_file()}


def copy(top):
    """The tracked files as they are now, without a repository."""
    if not shutil.which("git") or not os.path.exists(os.path.join(harness.TOP, ".git")):
        raise unittest.SkipTest("this is no git checkout")
    for name in git(harness.TOP, "ls-files", "-z").split("\0"):
        if os.path.isfile(os.path.join(harness.TOP, name)):
            os.makedirs(os.path.dirname(os.path.join(top, name)), exist_ok=True)
            shutil.copy(os.path.join(harness.TOP, name), os.path.join(top, name))
    return top


def litter(top):
    """Adds keys, passwords, data and build output. Returns their paths."""
    before = files(top)
    for name in UNUSUAL + USUAL:
        path = pathlib.Path(top, name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("secret\n", encoding="ascii")
    for out in CERTIFICATES:
        subprocess.run(["deploy/certs", "--out", out, "--user", "app"], cwd=top, capture_output=True, check=True)
    return files(top) - before
