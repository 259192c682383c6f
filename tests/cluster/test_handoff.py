#!/usr/bin/env python3
"""Client sockets that move between core 0 and the thread of a shard. Also runs under TSan."""

import concurrent.futures
import contextlib
import random
import socket
import struct
import threading
import unittest

import harness
from harness import Lost, ReplyError, wait_until
from sharding import PATIENT, ShardedCluster

OPTIONS = {"handoff_after": 2, "io_threads": 1, **PATIENT}


def stat(node, name):
    return int(node.call("INFO", timeout=60).decode().split(f"\n{name}:")[1].split()[0])


class OneNode(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cluster = cls.enterClassContext(ShardedCluster(1, **OPTIONS))
        cluster.run("MOVE", 0, 1)
        cls.node = cluster.nodes[0]

    def handed_off(self, *setup):
        client = self.enterContext(self.node.client(60))
        client.pipeline(setup)
        before = stat(self.node, "connection_handoffs")
        wait_until("the connection is handed off", lambda: client.pipeline([("EXISTS", "a")] * 20) and
                   stat(self.node, "connection_handoffs") > before)
        return client

    def test_a_pipeline_that_is_cut_anywhere_keeps_its_order(self):
        client, chance = self.handed_off(), random.Random(1)
        commands = [("ECHO", at) if at % 40 == 0 else ("APPEND", "log", f"{at:04},") for at in range(4000)]
        requests, before = b"".join(map(client.encode, commands)), stat(self.node, "connection_handoffs")
        while requests:
            size = chance.randint(1, 300)
            client.send_raw(requests[:size])
            requests = requests[size:]
        for at in range(4000):
            self.assertEqual(b"%d" % at if at % 40 == 0 else 5 * (at - at // 40), client.read())
        self.assertEqual("".join(f"{at:04}," for at in range(4000) if at % 40).encode(), client.call("GET", "log"))
        self.assertGreater(stat(self.node, "connection_handoffs"), before + 50)

    def test_f33_a_client_that_reads_late_gets_every_byte(self):
        for size, count in ((3000, 4000), (3 << 20, 4)):
            value = random.Random(size).randbytes(size)
            client = self.handed_off(("SET", "big", value))
            client.send_raw(client.encode(("GET", "big")) * count + client.encode(("SET", "copy", value)))
            wait_until("core 0 holds the unsent replies", lambda: any(
                word.startswith(b"omem=") and int(word[5:]) > 0 for word in self.node.call("CLIENT", "LIST").split()))
            self.assertTrue(all(client.read() == value for _ in range(count)))
            self.assertEqual("OK", client.read())
            self.assertEqual(value, client.call("GET", "copy"))

    def test_f35_a_large_request_continues_in_core_0(self):
        value = random.Random(2).randbytes(2 << 20)
        self.assertEqual(["OK", value], self.handed_off().pipeline([("SET", "large", value), ("GET", "large")]))

    def test_f37_replies_precede_a_protocol_error_and_follow_a_half_close(self):
        client = self.handed_off()
        client.send_raw(b"INCR ends\r\n*1\r\n$x\r\n")
        self.assertEqual(1, client.read())
        self.assertIn("Protocol error", str(client.read()))
        self.assertRaises(Lost, client.read)
        client = self.handed_off()
        client.send_raw(b"INCR ends\r\n" * 3000)
        client.socket.shutdown(socket.SHUT_WR)
        self.assertEqual(list(range(2, 3002)), [client.read() for _ in range(3000)])
        self.assertRaises(Lost, client.read)

    def test_f17_killed_and_reset_connections_leave_no_descriptor(self):
        count = self.node.open_sockets()
        for _ in range(5):
            reset = self.handed_off()
            reset.send_raw(b"INCR reset\r\n" * 100)
            reset.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            reset.close()
            killed = self.handed_off()
            self.node.call("CLIENT", "KILL", "TYPE", "normal")
            self.assertRaises(Lost, killed.read)
        wait_until("the sockets are closed", lambda: self.node.open_sockets() <= count)

    def test_acl_rules_apply_and_denials_are_logged(self):
        self.node.call("ACL", "SETUSER", "app", "on", "nopass", "+@all", "~a*")
        client = self.handed_off(("AUTH", "app", "x"))
        self.assertRaisesRegex(ReplyError, "NOPERM", client.call, "GET", "secret")
        self.assertIn(b"secret", self.node.call("ACL", "LOG")[0])
        client = self.handed_off(("AUTH", "app", "x"))
        self.node.call("ACL", "SETUSER", "app", "-get")
        self.assertRaisesRegex(ReplyError, "NOPERM", client.call, "GET", "a")
        client = self.handed_off(("AUTH", "app", "x"))
        self.node.call("ACL", "DELUSER", "app")
        self.assertRaises(Lost, client.read)

    def test_statistics_cover_the_commands(self):
        client = self.handed_off()
        names = ("total_commands_processed", "handoff_commands", "total_net_input_bytes", "total_net_output_bytes")
        before = {name: stat(self.node, name) for name in names}
        client.pipeline([("STRLEN", "a")] * 5000)
        wait_until("CLIENT LIST shows the command", lambda: b"cmd=strlen" in self.node.call("CLIENT", "LIST"))
        client.call("PING")
        for name, least in zip(names, (5000, 4900, 5000 * 23, 5000 * 4), strict=True):
            self.assertGreaterEqual(stat(self.node, name) - before[name], least, name)


class ThreeNodes(unittest.TestCase):
    def test_no_write_is_lost_or_repeated_while_leaders_and_slots_move(self):
        stop = threading.Event()

        def count(node):
            total = 0
            with node.client(60) as client:
                while not stop.wait(0.005):
                    self.assertEqual(list(range(total + 1, total + 21)), client.pipeline([("INCR", node.name)] * 20))
                    total += 20

        def is_bypassed(node):
            before = stat(node, "handoff_commands")
            wait_until(f"{node.name} hands its client off", lambda: stat(node, "handoff_commands") > before, 60)

        with ShardedCluster(3, **OPTIONS) as cluster, concurrent.futures.ThreadPoolExecutor(3) as pool:
            cluster.run("MOVE", 0, 1)
            with contextlib.ExitStack() as stack:
                for node in cluster.nodes:
                    stack.callback(pool.submit(count, node).result)
                stack.callback(stop.set)
                first = cluster.shard_leader(1)
                is_bypassed(first)
                second = next(node for node in cluster.nodes if node is not first)
                with cluster.route(1) as admin:
                    admin.call("KV.TRANSFER", second.name)
                is_bypassed(second)
                cluster.run("REMOVE", 1)


if __name__ == "__main__":
    harness.main()
