#!/usr/bin/env python3
"""Known issues of booted copies of a node."""

import shutil

from known import Case, ask, expected_failure, happens, harness

from harness import Node, wait_until
from test_booted_copy import listing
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


class DrillWithSameToken(Case):
    def test_an_original_without_a_leader_stays_out_of_the_drill(self):
        cluster = self.cluster(3)
        *stopped, last = cluster.nodes
        cluster.wait_connected()
        wait_until("a write succeeds", lambda: last.call("SET", "key", "real"), 60)
        cluster.wait_converged()
        for node in cluster.nodes:
            node.kill()

        copies = [Node(node.name, str(self.directory()), node.options) for node in stopped]
        for node, copy in zip(stopped, copies):
            self.addCleanup(copy.kill)
            shutil.copytree(node.data, copy.data)
            copy.start({"cluster": listing([*copies, last])})
        wait_until("the drill serves", lambda: copies[0].call("SET", "key", "drill"), 60)
        for copy in copies:
            done = cluster.kvctl("member", "address", copy.name, f"{copy.host}:{copy.peer_port}", nodes=copies)
            self.assertEqual(0, done.returncode, done.stderr)

        wait_until("it has started", last.start().status, 60)
        client = self.connect(last)
        has_joined = happens(lambda: ask(client, "GET", "key") == b"drill", 60)
        with expected_failure("serves the drill's data"):
            self.assertFalse(has_joined, "the original serves the drill's data")


if __name__ == "__main__":
    harness.main()
