#!/usr/bin/env python3
"""Known issues of restarts, membership and diagnostics."""

import shutil
import signal

from known import PATIENCE, Case, ask, expected_failure, happens, harness

from harness import Node, wait_until

# Stands for any bug that a read can reach.
CRASHING_REGEX = "#include <signal.h>\nvoid pcre2_compile_8(void) { raise(SIGSEGV); }"


class BootedCopy(Case):
    def test_the_original_keeps_its_vote(self):
        cluster = self.cluster(3)
        cluster.wait_connected()
        leader, (original, witness) = cluster.leader(), cluster.followers()
        copy = Node(original.name, self.directory(), original.options)
        original.pause()
        shutil.copytree(original.data, copy.data)
        original.resume()
        for _ in range(50):
            leader.call("INCR", "writes")
        cluster.wait_converged()

        self.addCleanup(copy.start().kill)
        happens(lambda: "outdated" in original.log(), 15)
        copy.kill()
        leader.kill()
        client = self.connect(witness)
        happens(lambda: ask(client, "GET", "writes") == b"50", 15)
        with expected_failure("CLUSTERDOWN"):
            self.assertEqual(ask(client, "GET", "writes"), b"50")


class ChangedAddresses(Case):
    def test_members_that_joined_are_found_by_the_cluster_option(self):
        cluster = self.cluster(election_timeout=1000)
        for name in "second", "third":
            node = cluster.joiner(name).start()
            self.ctl(cluster, "member", "add", name, f"{node.host}:{node.peer_port}", "--wait")
        self.ctl(cluster, "member", "remove", "node1", "--yes")
        founder, *joined = cluster.nodes
        wait_until("the founder has left", lambda: len(joined[0].call("KV.MEMBER", "LIST")) == 2, PATIENCE)
        founder.kill()
        cluster.wait_converged()

        for node in joined:
            node.kill()
            node.peer_port = harness.free_port()
        for node in joined:
            node.start({"join": None, "cluster": ",".join(f"{one.name}={one.host}:{one.peer_port}" for one in joined)})
        client, _ = (wait_until("the node listens", lambda node=node: self.connect(node)) for node in joined)
        happens(lambda: ask(client, "DBSIZE") == 0, 10)
        with expected_failure("CLUSTERDOWN|LOADING"):
            self.assertEqual(ask(client, "DBSIZE"), 0)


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
