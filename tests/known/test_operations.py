#!/usr/bin/env python3
"""Known issues of restarts, membership and diagnostics."""

import os
import shutil
import signal

from known import Case, expected_failure, happens, harness

from harness import Node, wait_until
from test_upgrade import build_release

# Stands for any bug that a read can reach.
CRASHING_REGEX = "#include <signal.h>\nvoid pcre2_compile_8(void) { raise(SIGSEGV); }"


class AdmittedCopies(Case):
    def stopped(self, count, first_release=None):
        cluster = self.cluster(count, start=False)
        if first_release:
            build_release(first_release)
            cluster.nodes[0].bin = os.path.join(harness.TOP, "build", first_release, "bin")
        cluster.start().wait_connected()
        cluster.leader().call("SET", "key", "old")
        cluster.wait_converged()
        for node in cluster.nodes:
            node.kill()
        return cluster.nodes

    def copy(self, node):
        copy = Node(node.name, os.path.join(node.directory, "copy"), node.options)
        self.addCleanup(copy.kill)
        shutil.copytree(node.data, copy.data)
        return copy

    def write_and_read(self, writers, readers):
        for node in writers:
            node.start()
        wait_until("a write succeeds", lambda: writers[0].call("SET", "key", "new"), 40)
        for node in writers:
            node.kill()
        for node in readers:
            node.start()
        return wait_until("a read succeeds", lambda: readers[0].call("GET", "key"), 40)

    def test_a_copy_at_the_listed_address(self):
        first, second, third = self.stopped(3)
        copy = self.copy(second)
        copy.peer_port = second.peer_port
        value = self.write_and_read([first, copy], [second, third])
        with expected_failure("b'old' != b'new'"):
            self.assertEqual(value, b"new")

    def test_a_voter_of_release_0_5(self):
        first, second, third = self.stopped(3, "release-0.5")
        value = self.write_and_read([first, self.copy(second)], [second, third])
        with expected_failure("b'old' != b'new'"):
            self.assertEqual(value, b"new")

    def test_copies_of_both_voters_of_a_pair(self):
        first, second = self.stopped(2)
        value = self.write_and_read([first, self.copy(second)], [second, self.copy(first)])
        with expected_failure("b'old' != b'new'"):
            self.assertEqual(value, b"new")


class Crashes(Case):
    def test_one_request_crashes_at_most_one_node(self):
        cluster = self.cluster(3, start=False, park=30_000)
        environment = self.preload(CRASHING_REGEX)
        for node in cluster.nodes:
            node.environment = environment
        client = self.connect(cluster.start().followers()[0])
        client.call("JSON.SET", "words", "$", '["word"]')
        client.send("JSON.GET", "words", '$[?(@ =~ "w")]')
        wait_until("the leader crashes", lambda: len(cluster.alive()) < 3)
        happens(lambda: len(cluster.alive()) < 2, 30)
        with expected_failure("^1 != 2"):
            self.assertEqual(len(cluster.alive()), 2)

    def test_a_fatal_signal_is_logged(self):
        (node,) = self.cluster().nodes
        node.process.send_signal(signal.SIGBUS)
        node.wait_exit()
        with expected_failure("not found"):
            self.assertRegex(node.log(), "SIGBUS|signal 7")


if __name__ == "__main__":
    harness.main()
