#!/usr/bin/env python3
"""Known issues of restarts, membership and diagnostics."""

import signal

from known import Case, expected_failure, happens, harness

from harness import wait_until

# Stands for any bug that a read can reach.
CRASHING_REGEX = "#include <signal.h>\nvoid pcre2_compile_8(void) { raise(SIGSEGV); }"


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
