#!/usr/bin/env python3
"""Gray failures: the cluster routes around one sick node or link, and doctor names the cause."""

import contextlib
import ctypes
import itertools
import os
import pathlib
import random
import re
import threading
import time
import unittest

import faultio
import harness
import network
from certs import Certs
from harness import Cluster, wait_until
from sharding import ShardedCluster

# An election must not do what the probes are to do.
OPTIONS = {"election_timeout": 3000, "memory_limit": "256mb", "segment_size": "4mb"}
# The simulator checks the limit of 15 s. On a loaded machine, all nodes are slow at times, which delays a verdict.
PATIENCE = 40
PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT, WAIT_ALL = 17, 0x4206, 0x4207, 0x40000000


def metric(node, name):
    lines = node.http("/metrics", timeout=10)[1].decode().splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith(f"flashkv_{name} "))


def is_ready(node):
    return node.http("/readyz", timeout=10)[0] == 200


@contextlib.contextmanager
def repeating(*actions):
    """Repeats each action on its own thread."""
    done = threading.Event()

    def run(action):
        while not done.is_set():
            action()
    threads = [threading.Thread(target=run, args=[action]) for action in actions]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        done.set()
        for thread in threads:
            thread.join()


def stall_thread(node, name):
    """Stops the oldest thread of that name for a moment."""
    tasks = pathlib.Path(f"/proc/{node.process.pid}/task")
    thread = min(int(path.parent.name) for path in tasks.glob("*/comm") if path.read_text().strip() == name)

    def trace(request):
        if ctypes.CDLL(None, use_errno=True).ptrace(request, thread, None, None) != 0:
            raise OSError(ctypes.get_errno(), f"cannot trace {name}")
    trace(PTRACE_SEIZE)
    trace(PTRACE_INTERRUPT)
    os.waitpid(thread, WAIT_ALL)
    time.sleep(random.uniform(0.5, 0.9))
    trace(PTRACE_DETACH)
    time.sleep(0.02)


class Case(unittest.TestCase):
    def start(self, **options):
        cluster = self.enterContext(Cluster(3, start=False, **OPTIONS | options))
        self.faults = {node: faultio.Faults(node) for node in cluster.nodes}
        for node, faults in self.faults.items():
            node.environment = faults.environment
        self.sick, self.others = cluster.start().leader(), cluster.followers()
        wait_until("the nodes have baselines", lambda: all(metric(node, "health_disk_read_seconds") for node in cluster.nodes))
        return cluster

    def finds(self, cluster, code):
        begun = time.monotonic()
        wait_until("another node leads", lambda: any(node.status()["role"] == "leader" for node in self.others), PATIENCE)
        print(f"{time.monotonic() - begun:.1f} s ", end="")
        wait_until("the sick node is not ready", lambda: not is_ready(self.sick), PATIENCE)
        wait_until(code, lambda: code in cluster.kvctl("-o", "json", "doctor").stdout, PATIENCE, 0.5)
        for node in self.others:
            self.assertTrue(is_ready(node))
            node.call("INCR", "writes")


class Disk(Case):
    def fill(self):
        """The first values leave memory."""
        values = [random.randbytes(100_000 if key < 20 else 400_000) for key in range(120)]
        for key, value in enumerate(values):
            self.sick.call("SET", key, value)
        return values

    def test_a_read_that_hangs_on_the_leader_gets_its_value(self):
        cluster = self.start()
        values = self.fill()
        cluster.wait_converged()
        self.faults[self.sick].arm(faultio.READ, faultio.HANG)
        with self.others[0].client() as reader:
            reader.send("GET", 0)
            self.finds(cluster, "disk_reads_hang")
            self.assertEqual(reader.read(), values[0])

    def test_a_leader_with_slow_reads_is_avoided_until_it_recovers(self):
        cluster = self.start()
        self.faults[self.sick].arm(faultio.READ, faultio.DELAY, 1, 300)
        self.finds(cluster, "disk_reads_slow")
        self.assertEqual(metric(self.sick, "health_level"), 3)
        self.faults[self.sick].disarm()
        wait_until("it is ready again", lambda: is_ready(self.sick), PATIENCE)
        self.assertEqual(metric(self.sick, "health_transfers_total"), 1)

    def test_a_leader_whose_clients_saturate_its_disk_stays(self):
        cluster = self.start(max_cache_memory=0)
        self.fill()
        with repeating(*[lambda key=key: self.sick.call("GET", key, timeout=20) for key in range(12)]):
            self.faults[self.sick].arm(faultio.READ, faultio.DELAY, 1, 30)
            time.sleep(12)
            self.assertGreater(self.faults[self.sick].hits, 100)
        self.assertIs(cluster.leader(), self.sick, self.sick.log_tail())


class Cpu(Case):
    def test_a_throttled_leader_is_avoided(self):
        cluster = self.start()

        def throttle():
            self.sick.pause()
            time.sleep(0.28)
            self.sick.resume()
            time.sleep(0.02)
        with repeating(throttle):
            self.finds(cluster, "cpu_starved")

    def test_a_leader_with_a_slow_io_thread_is_avoided(self):
        cluster = self.start(io_threads=2)
        with repeating(lambda: stall_thread(self.sick, "kvnode-io")):
            self.finds(cluster, "cpu_starved")

    def test_a_node_with_a_slow_shard_thread_is_avoided(self):
        cluster = self.enterContext(ShardedCluster(3, split=[0], **OPTIONS))
        self.sick, self.others = cluster.leader(), cluster.followers()
        with repeating(lambda: stall_thread(self.sick, "kvnode-shard-1")):
            self.finds(cluster, "cpu_starved")
            for shard in "01":
                self.assertRegex(cluster.kvctl("leader", "transfer", self.sick.name, "--shard", shard).stderr,
                                 f"warning: {self.sick.name} will pass the leadership on.*CPU time")
            self.assertNotIn("warning", cluster.kvctl("leader", "transfer", self.others[0].name).stderr)

    def test_a_busy_leader_stays(self):
        cluster = self.start()
        with repeating(*[lambda: self.sick.call("EVAL", "for _ = 1, 1e7 do end", 0, timeout=30)] * 2):
            time.sleep(12)
        self.assertIs(cluster.leader(), self.sick, self.sick.log_tail())
        self.assertTrue(is_ready(self.sick))


class Links(Case):
    def test_a_leader_that_loses_packets_is_avoided(self):
        cluster = self.start(network=self.enterContext(network.Network()), insecure="yes")
        rules = ["table ip loss {", "chain in {", "type filter hook input priority 0",
                 f"ip saddr {self.sick.host} numgen random mod 100 < 20 drop", "}", "}", ""]
        for node in self.others:
            network.run(*node.prefix, "nft", "-f", "-", stdin="\n".join(rules))
        self.finds(cluster, "network_slow")

    def test_all_nodes_serve_all_shards_despite_a_broken_link(self):
        links = self.enterContext(network.Network())
        cluster = self.enterContext(ShardedCluster(3, split=[0], network=links, insecure="yes", autopilot="on", **OPTIONS))
        first, second, third = cluster.nodes

        def leads(node, shard):
            return cluster.shards(first)[shard]["leader"] == node.name
        wait_until("an end of the link leads",
                   lambda: cluster.kvctl("leader", "transfer", second.name, "--shard", "1") and leads(second, 1))
        links.cut(second, third)
        wait_until("the node that all reach leads", lambda: leads(first, 0) and leads(first, 1), PATIENCE)
        wait_until("all nodes are ready", lambda: all(map(is_ready, cluster.nodes)))
        for node in cluster.nodes:
            for key in range(20):
                node.call("INCR", key)
        self.assertEqual(third.call("MGET", *range(20)), [b"3"] * 20)


class Commands(unittest.TestCase):
    def test_probes_are_invisible_and_pass_acls_a_connection_limit_and_a_database_lock(self):
        cluster = self.enterContext(ShardedCluster(3, split=[0], **OPTIONS))
        node = cluster.followers()[0]
        admin, monitor, script = (self.enterContext(node.client(30)) for _ in range(3))

        def traces():
            lines = admin.call("INFO", "everything").decode().splitlines()
            return [line for line in lines
                    if re.match("total_connections|rejected_conn|total_error|commands_forwarded|cmdstat_.*health", line)]
        admin.call("ACL", "SETUSER", "default", "-@all", "+@connection", "+@admin", "+@scripting", "+info", "+flushdb")
        admin.call("CONFIG", "SET", "max-connections", 3)
        script.send("EVAL", "redis.call('flushdb') while true do end", 0)
        time.sleep(2)
        monitor.call("MONITOR")
        before = traces()
        for _ in range(40):
            time.sleep(0.25)
            self.assertNotIn(b"probe", admin.call("CLIENT", "LIST"))
            self.assertEqual([metric(each, "health_failing_replicas") for each in cluster.nodes], [0] * 3)
        self.assertEqual(traces(), before)
        self.assertEqual(admin.call("ACL", "LOG"), [])

        admin.call("ECHO", "last")
        while "last" not in (line := str(monitor.read())):
            self.assertNotIn("probe", line)
        admin.call("SCRIPT", "KILL")

    def test_probes_pass_on_public_listeners_that_require_credentials(self):
        cluster = self.enterContext(Cluster(3, start=False, network=self.enterContext(network.Network()),
                                            tls_auth_clients="yes", **OPTIONS))
        certs = Certs(*(f"{node.name}={node.host}" for node in cluster.nodes))
        for node in cluster.nodes:
            node.environment = {}
            node.options.pop("insecure", None)
            certs.secure(node)
        leader = cluster.start().leader()

        time.sleep(16)
        for node in cluster.nodes:
            self.assertEqual([metric(node, name) for name in ("insecure", "health_level", "health_transfers_total")], [0] * 3)
        self.assertIs(cluster.leader(), leader)


class Quorum(unittest.TestCase):
    def test_a_minority_with_half_of_the_shards_is_ready_only_if_the_majority_is_down(self):
        links = self.enterContext(network.Network())
        cluster = self.enterContext(ShardedCluster(5, shards=1, network=links, insecure="yes"))
        minority, majority = cluster.nodes[:2], cluster.nodes[2:]
        cluster.run("MOVE", 0, cluster.add_shard(*cluster.nodes[:3]))
        wait_until("all nodes are ready", lambda: all(map(is_ready, cluster.nodes)))
        for one, other in itertools.product(minority, majority):
            links.cut(one, other)
        time.sleep(8)
        wait_until("only the majority is ready", lambda: list(filter(is_ready, cluster.nodes)) == majority, PATIENCE)
        for node in majority:
            node.kill()
        links.heal()
        wait_until("the survivors are ready", lambda: all(map(is_ready, minority)), PATIENCE)

    def test_nodes_stay_ready_and_serve_without_shard_0(self):
        cluster = self.enterContext(ShardedCluster(4, shards=1))
        survivors = cluster.nodes[:2]
        cluster.run("MOVE", 0, cluster.add_shard(*cluster.nodes[:3]))
        wait_until("all nodes are ready", lambda: all(map(is_ready, cluster.nodes)))
        for node in cluster.nodes[2:]:
            node.kill()
        for node in survivors:
            wait_until("the alert's metric names shard 0",
                       lambda node=node: metric(node, 'shard_has_leader{shard="0"}') == 0, PATIENCE)
        time.sleep(6)
        wait_until("both are ready", lambda: all(map(is_ready, survivors)))
        self.assertEqual([node.call("INCR", "writes") for node in survivors], [1, 2])
        survivors[1].kill()
        wait_until("a node that serves nothing is not ready", lambda: not is_ready(survivors[0]), PATIENCE)


if __name__ == "__main__":
    network.enter()
    if network.is_entered():
        network.run("ip", "link", "set", "lo", "up")
    harness.main()
