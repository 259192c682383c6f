#!/usr/bin/env python3
"""Several shards in one process: the shared peer port, TLS, stops, restarts and failures. Also runs under TSan."""

import collections
import concurrent.futures
import contextlib
import json
import os
import signal
import socket
import threading
import unittest

import harness
from certs import NODES, Certs
from harness import ReplyError, wait_until
from sharding import ShardedCluster

KEYS = [f"counter{number}" for number in range(12)]
INCREMENT = "redis.call('publish', 'news', KEYS[1]) return redis.call('incr', KEYS[1])"


class Load:
    """Increments counters in all shards. Only an election may make a write fail."""

    def __init__(self):
        self.least, self.most = collections.Counter(), collections.Counter()

    def write(self, client):
        commands = [("EVAL", INCREMENT, 1, key) if at % 3 == 0 else ("INCR", key) for at, key in enumerate(KEYS)]
        is_whole = True
        for key, reply in zip(KEYS, client.pipeline(commands), strict=True):
            self.most[key] += 1
            if isinstance(reply, ReplyError):
                assert reply.code in ("UNCERTAIN", "CLUSTERDOWN", "TRYAGAIN"), reply
                is_whole = False
            else:
                assert self.least[key] < reply <= self.most[key], (key, self.least[key], reply, self.most[key])
                self.least[key] = reply
        return is_whole

    @contextlib.contextmanager
    def through(self, node):
        stop = threading.Event()

        def run():
            with node.client(60) as client:
                while not stop.wait(0.01):
                    self.write(client)
                wait_until("every shard accepts writes", lambda: self.write(client), 60)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            writer = pool.submit(run)
            try:
                yield
            finally:
                stop.set()
            writer.result()


def wait_line(node, start, *parts):
    wait_until(f"{node.name} logs {parts}",
               lambda: any(all(part in line for part in parts) for line in node.log()[start:].splitlines()), 60)


def restart(node, shards, suffix=""):
    assert node.terminate(60) == 0, node.log_tail()
    start = len(node.log())
    node.start().wait_serving(60)
    for shard in shards:
        wait_line(node, start, f"shard {shard}: connected to", suffix)


class ShardThreads(unittest.TestCase):
    def test_a_rolling_restart_under_load(self):
        with ShardedCluster(3, shards=3, drain=100, io_threads=2, audit="log") as cluster:
            load = Load()
            with load.through(cluster.nodes[0]):
                cluster.run("SPLIT", 0)
                for node in cluster.nodes:
                    node.process.send_signal(signal.SIGHUP)
                    self.assertEqual(node.http("/metrics", 60)[0], 200)
            for at, node in enumerate(cluster.nodes):
                with load.through(cluster.nodes[at - 1]):
                    restart(node, (1, 2))
                self.assertIn("shard 2: stopping", node.log())

    def test_shards_move_to_tls_and_follow_a_revocation(self):
        certs = Certs(*NODES)
        with ShardedCluster(3, shards=2, split=[0], drain=0) as cluster:
            one, two, three = cluster.nodes
            for node in (one, two):
                node.options.update({**certs.for_peers(node.name), "allow-plain-peers": "yes"})
                restart(node, [1], "node3")
            wait_line(one, 0, "shard 1: connected to node2 over TLS")
            one.call("CONFIG", "SET", "allow-plain-peers", "no", timeout=60)
            wait_line(three, 0, "shard 1: node1", "it requires TLS")
            three.options.update(certs.for_peers(three.name))
            restart(three, [1], "node1 over TLS")
            with Load().through(one):
                certs.run("--revoke", "node3-peer")
                for node in (one, two):
                    wait_line(node, 0, "shard 1: node3", "certificate revoked")

    def test_the_preamble_selects_the_shard(self):
        with ShardedCluster(1, shards=2, log_format="json", handshake_timeout=60000) as cluster:
            node = cluster.nodes[0]

            def exchange(*parts):
                with socket.create_connection((node.host, node.peer_port), 60) as connection:
                    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    for part in parts:
                        connection.sendall(part)
                        node.call("PING", timeout=60)
                    return connection.recv(7)
            self.assertEqual(exchange(b"\xf5", b"KS", b"\x01", b"*"), b"-DENIED")
            self.assertEqual(exchange(b"\xf5KS\x01*"), b"-DENIED")
            wait_line(node, 0, "peer_closed")
            closed = [json.loads(line) for line in node.log().splitlines() if "peer_closed" in line]
            self.assertEqual({line["shard"] for line in closed}, {1})
            for absent in (0, 2, 255):
                self.assertEqual(exchange(b"\xf5KS%c*" % absent), b"")

    def test_a_removed_shard_leaves_no_file_or_thread(self):
        with ShardedCluster(1, shards=1) as cluster:
            node = cluster.nodes[0]

            def shard_threads():
                names = []
                for thread in os.listdir(f"/proc/{node.process.pid}/task"):
                    with open(f"/proc/{node.process.pid}/task/{thread}/comm", encoding="ascii") as file:
                        names.append(file.read())
                return [name for name in names if "shard" in name]
            folder = os.path.join(node.data, "shards")
            self.assertFalse(os.path.exists(folder))
            for _ in range(2):
                shard = cluster.add_shard()
                self.assertEqual(os.listdir(folder), [str(shard)])
                wait_until("the shard has threads", shard_threads)
                cluster.run("REMOVE", shard)
                wait_until("the replica is gone", lambda: not os.listdir(folder) and not shard_threads(), 60)
            self.assertEqual(node.terminate(), 0)

    def test_a_shard_that_cannot_start_ends_the_process(self):
        with ShardedCluster(1, shards=2) as cluster:
            node = cluster.nodes[0]
            cluster.run("MOVE", 0, 1)
            node.call("SET", "key", "value", timeout=60)
            self.assertEqual(node.terminate(), 0)
            folder = os.path.join(node.data, "shards", "1")
            os.chmod(folder, 0o750)
            self.assertEqual(node.start().wait_exit(), harness.EXIT_DATA)
            self.assertIn(f"kvnode: shard 1: data: other users can access {folder}", node.log())
            os.chmod(folder, 0o700)
            node.start()
            self.assertEqual(wait_until("the shard serves", lambda: node.call("GET", "key"), 60), b"value")


if __name__ == "__main__":
    harness.main()
