"""test_validated_reads.py - MGET, EXISTS and pipelines of reads across shards take no locks."""

import concurrent.futures
import os
import re
import threading
import unittest

import harness
from harness import wait_until
from sharding import PATIENT, ShardedCluster

PATIENCE = 60.0
TAGS = ("{b}", "{c}", "{p}")  # Of the shards 0, 1 and 2.


def counter(node, name):
    found = re.search(rb"\n%s[:=](\d+)" % name.encode(), node.call("INFO", "everything", timeout=PATIENCE))
    return int(found[1]) if found else 0


def outcomes(node):
    return counter(node, "cross_shard_validated_reads"), counter(node, "cross_shard_read_fallbacks")


def codes(replies):
    return [getattr(reply, "code", reply) for reply in replies]


class Reads(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(ShardedCluster(3, shards=3, split=[0], **PATIENT))

    def setUp(self):
        self.node = self.cluster.shard_leader(1)
        self.client = self.connect()
        self.keys = [tag + self._testMethodName for tag in TAGS]
        for value, key in enumerate(self.keys):
            self.client.call("SET", key, value)
        self.before = outcomes(self.node)

    def connect(self, node=None):
        return self.enterContext((node or self.node).client(PATIENCE))

    def expect_outcomes(self, validated, fallbacks):
        self.assertEqual((self.before[0] + validated, self.before[1] + fallbacks), outcomes(self.node))

    def test_replies_keep_the_order_of_keys_and_commands(self):
        b, c, p = self.keys
        commands = [("MGET", p, b, "none", c, p), ("LLEN", c), ("EXISTS", b, p, p, "none"), ("GET", p), ("TOUCH", c, b)]
        self.assertEqual([[b"2", b"0", None, b"1", b"2"], "WRONGTYPE", 3, b"2", 2], codes(self.client.pipeline(commands)))
        self.expect_outcomes(1, 0)
        self.addCleanup(self.client.call, "CONFIG", "SET", "pipeline-order", "connection")
        for order in b"connection", b"key":
            self.client.call("CONFIG", "SET", "pipeline-order", order)
            self.assertEqual(["OK", [b"0", order], 1, 1], self.client.pipeline(
                [("SET", p, order), ("MGET", b, p), ("DEL", p), ("EXISTS", p, c)]))
        self.client.send_raw(f"CLIENT REPLY SKIP\r\nMGET {b} {c}\r\nMGET {c} {b}\r\n".encode())
        self.assertEqual([b"1", b"0"], self.client.read())
        self.expect_outcomes(6, 0)

    def test_a_repeated_read_is_counted_and_shown_once(self):
        monitor = self.connect()
        monitor.call("MONITOR")
        names = "cross_shard_read_conflicts", "cmdstat_touch:calls"
        before = [counter(self.node, name) for name in names]
        self.assertEqual(3, self.client.call("TOUCH", *self.keys))  # All keys are newer than the floors.
        self.assertEqual([count + 1 for count in before], [counter(self.node, name) for name in names])
        self.client.call("EXISTS", *self.keys)
        shown = [line for line in iter(lambda: monitor.read().split('"')[1::2], ["EXISTS", *self.keys]) if line[0] != "INFO"]
        self.assertEqual([["TOUCH", *self.keys]], shown)

    def test_a_user_needs_only_the_permissions_of_its_commands(self):
        b, c, p = self.keys
        self.client.call("ACL", "SETUSER", "reader", "on", "nopass", "~{b}*", "~{c}*", "+mget")
        self.client.call("AUTH", "reader", "any")
        self.assertEqual([[b"0", b"1"], "NOPERM", "NOPERM", "ERR"], codes(self.client.pipeline(
            [("MGET", b, c), ("MGET", b, p), ("EXISTS", b, c), ("\r\nread", bytes(32), bytes(5), 2, "GET", p)])))
        self.expect_outcomes(1, 0)

    def test_a_tracking_client_does_not_keep_the_values(self):
        listener = self.connect()
        self.client.call("CLIENT", "TRACKING", "ON", "REDIRECT", listener.call("CLIENT", "ID"))
        listener.call("SUBSCRIBE", "__redis__:invalidate")
        self.assertEqual([b"0", b"1", b"2"], self.client.call("MGET", *self.keys))
        self.assertEqual([[key.encode()] for key in self.keys], [listener.read()[2] for _ in TAGS])
        self.expect_outcomes(1, 0)

    def test_a_connection_that_was_handed_off_validates_too(self):
        handoffs = counter(self.node, "connection_handoffs")
        wait_until("the shard has the socket", lambda: [self.client.call("GET", self.keys[1]) for _ in range(100)]
                   and counter(self.node, "connection_handoffs") > handoffs, PATIENCE)
        self.assertEqual([b"1", b"2"], self.client.call("MGET", *self.keys[1:]))
        self.expect_outcomes(1, 0)

    def test_large_reads_take_another_path(self):
        b, c, p = self.keys
        for size, fallbacks in (300_000, 0), (5_000_000, 2):
            value = os.urandom(size)
            self.client.call("SET", c, value)
            self.assertEqual([b"0", value], self.client.call("MGET", b, c))
            self.assertEqual([b"0", value, b"2"], self.client.pipeline([("GET", key) for key in (b, c, p)]))
            self.expect_outcomes(2, fallbacks)
        self.assertEqual(40000, self.client.call("EXISTS", *[b, p] * 20000))
        self.expect_outcomes(2, 3)

    def test_large_reads_see_whole_transactions_on_snapshots(self):
        stop = threading.Event()
        self.client.call("MSET", "large", os.urandom(5_000_000), *(word for key in self.keys for word in (key, 0)))

        def write(client):
            while not stop.is_set():
                client.pipeline([("MULTI",), *(("INCR", key) for key in self.keys), ("EXEC",)])

        def snapshot_count():
            return sum(counter(node, "snapshot_reads") for node in self.cluster.nodes)

        def read(filler, seen):
            values = self.client.call("MGET", *self.keys, *filler, *self.keys)
            self.assertEqual({values[0]}, {*values[:3], *values[-3:]})
            seen.add(values[0])
            return len(seen)

        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            writer = pool.submit(write, self.connect())
            try:
                for filler in ["large"], [f"absent:{i}" for i in range(20000)]:
                    before, seen = snapshot_count(), set()
                    wait_until("reads use snapshots", lambda: read(filler, seen) > 5 and snapshot_count() > before + 15, PATIENCE)
            finally:
                stop.set()
            writer.result()

    def test_concurrent_reads_of_many_keys_all_complete(self):
        keys = [*self.keys, *(f"absent:{i}" for i in range(20000))]
        clients = [self.connect() for _ in range(24)]
        for client in clients:
            client.send("EXISTS", *keys)
        for client in clients[::3]:
            client.close()
        self.assertEqual([3] * 16, [client.read() for i, client in enumerate(clients) if i % 3])

    def test_writes_are_seen_in_their_order_while_slots_move(self):
        keys, stop = self.keys, threading.Event()
        self.client.call("MSET", *(word for key in keys for word in (key, 0)))

        def write(client):
            while not stop.is_set():
                for key in keys:
                    client.call("INCR", key)
                client.pipeline([("MULTI",), *(("INCR", key) for key in keys), ("EXEC",)])

        def read(client):
            while not stop.is_set():
                first, second, third = map(int, client.call("MGET", *keys))
                self.assertTrue(third + 1 >= first >= second >= third, (first, second, third))
                values = [third, *map(int, client.pipeline([("GET", key) for key in keys[::-1]]))]
                self.assertEqual(sorted(values), values)

        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            tasks = [pool.submit(write, self.connect()), *(pool.submit(read, self.connect(node)) for node in self.cluster.nodes)]
            try:
                self.cluster.run("MERGE", 0, 0)
                self.cluster.run("SPLIT", 0)
                wait_until("reads are validated", lambda: outcomes(self.node)[0] > self.before[0] + 200 or
                           any(task.done() for task in tasks), PATIENCE)
            finally:
                stop.set()
            for task in tasks:
                task.result()


if __name__ == "__main__":
    harness.main()
