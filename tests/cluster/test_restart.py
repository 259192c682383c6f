#!/usr/bin/env python3
"""Planned stops: a rolling restart costs clients of the other nodes nothing."""

import os
import signal
import time
import unittest

import data
import harness
from harness import EXIT_CLEAN, Cluster
from history import Load


class Restart(unittest.TestCase):
    def test_rolling_restart_fails_no_operation_on_other_nodes(self):
        with Cluster(node_options={"node2": {"io-threads": 3}}) as cluster:
            for node in list(cluster.nodes):
                others = [other for other in cluster.nodes if other is not node]
                with Load(others, seed=int(node.name[-1]), move=False) as load:
                    load.wait_ok(100)
                    self.assertEqual(EXIT_CLEAN, node.terminate(), node.log_tail())
                    load.wait_ok(100)
                    node.start().wait_serving()
                    load.wait_ok(100)
                    load.stop()
                    troubled = [op for op in load.operations if op.outcome != "ok"]
                    self.assertEqual([], troubled[:5])
                    load.check(cluster.nodes)

    def test_stopping_leader_hands_leadership_over(self):
        with Cluster(election_timeout=3000) as cluster:
            leader = cluster.leader()
            others = [node for node in cluster.nodes if node is not leader]
            begin = time.monotonic()
            leader.process.send_signal(signal.SIGTERM)
            cluster.leader(among=others)
            # An election by timeout takes at least 3 s: this one was handed over.
            self.assertLess(time.monotonic() - begin, harness.time_limit(2.5))
            self.assertEqual(EXIT_CLEAN, leader.wait_exit())

    def test_all_stop_at_once_and_keep_everything(self):
        with Cluster() as cluster:
            with Load(cluster.nodes) as load:
                load.wait_ok(300)
                load.stop()
            for node in cluster.nodes:
                node.process.send_signal(signal.SIGTERM)
            for node in cluster.nodes:
                self.assertEqual(EXIT_CLEAN, node.wait_exit(), node.log_tail())
            cluster.start()
            load.check(cluster.nodes)

    def test_more_files_than_may_be_open(self):
        """A node with more data files than it may open serves them all, and opens each when it is needed."""
        options = {"segment_size": "64kb", "max_value": "16kb", "retention": "64kb", "compaction_rate": "0"}
        with Cluster(**options) as cluster:
            data.fill(cluster.leader(), "k", 8000, 1000)
            cluster.wait_converged()
            for node in cluster.nodes:
                self.assertEqual(EXIT_CLEAN, node.terminate(), node.log_tail())
                self.assertGreater(len(os.listdir(os.path.join(node.data, "shard-0000"))), 200)
                node.process = harness.spawn(["sh", "-c", 'ulimit -n 100; exec "$0" "$@"', *node.command()],
                                             node.log_path, harness.clean_environment())
                node.wait_serving()
                data.verify(node, "k", 8000, 1000)
                self.assertEqual("ok", node.status()["health"])
                self.assertNotIn("QUARANTINE", node.log())
                self.assertLess(len(os.listdir(f"/proc/{node.process.pid}/fd")), 100)

    def test_second_signal_ends_at_once(self):
        with Cluster(drain=10000) as cluster:
            node = cluster.followers()[0]
            client = node.client()
            client.call("PING")
            for name in (signal.SIGTERM, signal.SIGINT):
                node.process.send_signal(name)
                time.sleep(0.1)
            begin = time.monotonic()
            node.wait_exit()
            self.assertLess(time.monotonic() - begin, harness.time_limit(2))
            client.close()

    def test_a_stopping_node_that_serves_nobody_refuses_connections(self):
        """Every client library tries another node then; an error reply it would take for its program's mistake."""
        with Cluster(drain=0, election_timeout=3000) as cluster:
            leader, follower = cluster.leader(), cluster.followers()[0]
            with follower.client(20) as client:
                client.call("PING")
                leader.pause()
                client.send("SET", "k", "v")  # What has no answer yet keeps the node for a while.
                time.sleep(0.2)
                follower.process.send_signal(signal.SIGTERM)
                time.sleep(0.3)
                for port in (follower.client_port, follower.cluster_client_port):
                    with self.assertRaises(harness.Unsent):
                        harness.Client(port)
                self.assertTrue(follower.alive())
            leader.resume()
            self.assertEqual(EXIT_CLEAN, follower.wait_exit())

    def test_accepted_writes_of_a_stopping_leader_are_answered(self):
        with Cluster() as cluster:
            leader = cluster.leader()
            with leader.client(20) as client:
                client.call("PING")
                client.send_raw(b"".join(client.encode(("SET", f"stop:{n}", n)) for n in range(500)))
                leader.process.send_signal(signal.SIGTERM)
                answers = []
                try:
                    for _ in range(500):
                        answers.append(client.read())
                except harness.Lost:
                    pass
            self.assertEqual(EXIT_CLEAN, leader.wait_exit())
            other = cluster.leader(among=cluster.alive())
            for number, answer in enumerate(answers):
                if answer == "OK":
                    self.assertEqual(str(number).encode(), other.call("GET", f"stop:{number}"))
                else:
                    self.assertIsInstance(answer, harness.ReplyError)


if __name__ == "__main__":
    harness.main()
