#!/usr/bin/env python3
"""`reads = lease`: the leader reads locally, and reads stay linearizable."""

import re
import unittest

import harness
from harness import Cluster, ReplyError, wait_until
from history import Load


def info(node, name):
    return int(re.search(rf"^{name}:(\d+)", node.call("INFO", "everything").decode(), re.M)[1])


def lease_holder(cluster):
    return wait_until("a lease", lambda: next((n for n in cluster.alive() if info(n, "raft_lease_held")), None), 60)


def lease_reads(cluster):
    return sum(info(node, "raft_lease_reads") for node in cluster.nodes)


def configure(cluster, reads):
    for node in cluster.nodes:
        node.call("CONFIG", "SET", "reads", reads)


def succeed(node, *command):
    """Retries an idempotent command across leader changes."""
    return wait_until(command[0], lambda: [node.call(*command)], 60)[0]


class Lease(unittest.TestCase):
    def test_config_set_turns_lease_reads_on_and_off(self):
        with Cluster() as cluster:
            def uses_lease(node, command):
                before = lease_reads(cluster)
                succeed(node, command, "k")
                return lease_reads(cluster) > before

            reads = [(node, command) for node in cluster.nodes for command in ("GET", "KV.GET")]
            self.assertFalse(any(uses_lease(*read) for read in reads))
            configure(cluster, "lease")
            for read in reads:
                wait_until("a lease read", lambda read=read: uses_lease(*read), 60)
            configure(cluster, "quorum")
            self.assertFalse(any(uses_lease(*read) for read in reads))

    def test_paused_leader_serves_no_stale_read(self):
        with Cluster(reads="lease") as cluster:
            succeed(cluster.nodes[0], "SET", "k", "before")
            old = lease_holder(cluster)
            others = [node for node in cluster.nodes if node is not old]
            with old.client(60) as client:
                client.call("PING")
                old.pause()
                succeed(cluster.leader(60, others), "SET", "k", "after")
                client.send("GET", "k")
                old.resume()
                reply = client.read()
                if not isinstance(reply, ReplyError):
                    self.assertEqual(b"after", reply)

    def test_load_is_linearizable_across_transfers_and_restarts(self):
        with Cluster(reads="lease") as cluster, Load(cluster.nodes) as load:
            for stop in (harness.Node.terminate, harness.Node.kill) * (20 if harness.LONG else 1):
                leader = lease_holder(cluster)
                load.wait_ok(100)
                stop(leader)
                leader.start().wait_serving()
            lease_holder(cluster)
            load.wait_ok(100)
            load.check(cluster.nodes, ok_min=300)


if __name__ == "__main__":
    harness.main()
