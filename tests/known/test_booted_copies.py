#!/usr/bin/env python3
"""Known issues of booted copies of a node."""

import shutil

from known import Case, ask, expected_failure, happens, harness

from harness import Node, wait_until
from test_upgrade import build_release


class CopyBesideOldVoter(Case):
    def test_an_acknowledged_write_survives(self):
        build_release("release-0.5")
        cluster = self.cluster(3, start=False)
        old, original, last = cluster.nodes
        old.bin = f"{harness.TOP}/build/release-0.5/bin"
        cluster.start().wait_connected()
        wait_until("a write succeeds", lambda: old.call("SET", "key", "old"), 60)
        cluster.wait_converged()
        last.kill()
        original.kill()

        copy = Node(original.name, str(self.directory()), original.options)
        self.addCleanup(copy.kill)
        shutil.copytree(original.data, copy.data)
        copy.start()
        client = self.connect(old)
        is_written = happens(lambda: ask(client, "SET", "key", "new", "GET") in (b"old", b"new"), 30)
        copy.kill()
        old.kill()

        original.start()
        last.start()
        value = wait_until("a read succeeds", lambda: last.call("GET", "key"), 60)
        with expected_failure("^b'old' != b'new'"):
            self.assertEqual(value, b"new" if is_written else b"old")


if __name__ == "__main__":
    harness.main()
