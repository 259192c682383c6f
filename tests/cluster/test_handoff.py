#!/usr/bin/env python3
"""Client sockets that move between core 0 and the thread of a shard. Also runs under TSan."""

import concurrent.futures
import contextlib
import random
import signal
import socket
import struct
import threading
import unittest

import harness
from certs import Certs, wait_log
from harness import Client, Lost, ReplyError, wait_until
from records import Records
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

    def handed_off(self, *setup, client=None):
        client = self.enterContext(client or self.node.client(60))
        client.pipeline(setup)
        before = stat(self.node, "connection_handoffs")
        wait_until("the connection is handed off", lambda: client.pipeline([("EXISTS", "a")] * 20) and
                   stat(self.node, "connection_handoffs") > before)
        return client

    def test_a_pipeline_that_is_cut_anywhere_keeps_its_order(self):
        client, chance = self.handed_off(), random.Random(1)
        commands = [("CLIENT", "SETNAME", at) if at % 40 == 0 else ("APPEND", "log", f"{at:04},") for at in range(4000)]
        requests, before = b"".join(map(client.encode, commands)), stat(self.node, "connection_handoffs")
        while requests:
            size = chance.randint(1, 300)
            client.send_raw(requests[:size])
            requests = requests[size:]
        for at in range(4000):
            self.assertEqual("OK" if at % 40 == 0 else 5 * (at - at // 40), client.read())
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
        socket.socket.shutdown(client.socket, socket.SHUT_WR)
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
        client.call("CLIENT", "ID")
        for name, least in zip(names, (5000, 4900, 5000 * 23, 5000 * 4), strict=True):
            self.assertGreaterEqual(stat(self.node, name) - before[name], least, name)

    def test_the_commands_of_a_worker_bypass_core_0(self):
        script = "return redis.call('lpush', KEYS[1], 'job')"
        self.node.call("FUNCTION", "LOAD", "REPLACE", "#!lua name=jobs\nredis.register_function('add', function(KEYS) "
                       + script + " end)")
        sha = self.node.call("SCRIPT", "LOAD", script)
        client = self.handed_off(("EVAL", script, 1, "jobs"), ("BRPOP", "jobs", 1))
        mix = [(("EVAL", script, 1, "jobs"), 1), (("EVALSHA", sha, 1, "jobs"), 2), (("FCALL", "add", 1, "jobs"), 3),
               (("MULTI",), "OK"), (("RPOP", "jobs", 2), "QUEUED"), (("EXEC",), [[b"job"] * 2]),
               (("BRPOP", "jobs", 1), [b"jobs", b"job"]), (("PING",), "PONG")] * 100
        before = stat(self.node, "handoff_commands")
        self.assertEqual([reply for _, reply in mix], client.pipeline([command for command, _ in mix]))
        client.call("INFO")
        self.assertGreater(stat(self.node, "handoff_commands"), before + 750)

    def test_a_blocked_worker_is_listed_unblocked_and_pops_nothing_after_it_has_left(self):
        client = self.handed_off(("BRPOP", "idle", "0.01"))
        client.send("BRPOP", "idle", 0)
        line = wait_until("it is listed", lambda: [line for line in self.node.call("CLIENT", "LIST").split(b"\n")
                                                   if b"flags=b" in line and b"cmd=brpop" in line])[0]
        self.assertEqual(1, self.node.call("CLIENT", "UNBLOCK", line.split()[0][3:]))
        self.assertIsNone(client.read())
        client = self.handed_off(("BRPOP", "idle", "0.01"))
        client.send("BRPOP", "idle", 0)
        socket.socket.shutdown(client.socket, socket.SHUT_WR)
        self.assertRaises(Lost, client.read)
        self.assertEqual([1, b"job"], [self.node.call("LPUSH", "idle", "job"), self.node.call("RPOP", "idle")])

    def test_pause_and_monitor_reach_an_open_transaction(self):
        client = self.handed_off()
        self.assertEqual(["OK", "QUEUED"], client.pipeline([("MULTI",), ("INCR", "paused")]))
        with self.node.client(60) as admin, self.node.client(60) as monitor:
            monitor.call("MONITOR")
            admin.call("CLIENT", "PAUSE", 60000, "WRITE")
            client.send("EXEC")
            wait_until("it is paused", lambda: b"flags=b" in admin.call("CLIENT", "LIST").replace(b"flags=x", b"flags="))
            self.assertEqual([None, "OK"], admin.pipeline([("GET", "paused"), ("CLIENT", "UNPAUSE")]))
            self.assertEqual([1], client.read())
            self.assertTrue(any("INCR" in monitor.read() for _ in range(10000)))


class TlsAndIoThreads(OneNode):
    @classmethod
    def setUpClass(cls):
        cls.certs = Certs("node1", "--user", "gone")
        cluster = ShardedCluster(1, **{**OPTIONS, "io_threads": 3}, tls_auth_clients="optional")
        cls.node = cluster.nodes[0]
        cls.certs.secure(cls.node)
        cls.enterClassContext(cluster).run("MOVE", 0, 1)

    def test_partial_records_key_updates_and_close_notify_move_with_the_socket(self):
        client = Client(self.node.client_port, 60)
        client.socket = records = Records(client.socket)
        self.handed_off(client=client)
        before = stat(self.node, "connection_handoffs")
        for number in range(20):
            records.write(b"INCR records\r\n" * 20 + b"CLIENT SETNAME a\r\n")
            if number % 4 == 0:
                records.update_keys()
            records.write(b"PING\r\n")
            records.flush(keep=1 + number)
            self.assertEqual(["PONG"] * (number > 0) + [*range(20 * number + 1, 20 * number + 21), "OK"],
                             [client.read() for _ in range(21 + (number > 0))])
        self.assertGreater(stat(self.node, "connection_handoffs"), before + 10)
        records.flush()
        self.assertEqual("PONG", client.read())
        self.assertEqual([0] * 20, client.pipeline([("EXISTS", "a")] * 20))
        records.write(b"INCR records\r\nCLIENT GETNAME\r\n")
        records.notify_close()
        records.flush()
        self.assertEqual([401, b"a"], [client.read(), client.read()])
        self.assertRaisesRegex(Lost, "closed by the server", client.read)

    def test_a_corrupt_record_closes_the_connection(self):
        client = self.handed_off()
        socket.socket.sendall(client.socket, b"\x17\x03\x03\x00\x20" + bytes(32))
        self.assertRaisesRegex(Lost, "BAD_RECORD_MAC", client.read)

    def test_a_reload_closes_only_revoked_connections(self):
        self.node.call("ACL", "SETUSER", "gone", "on", "+@all", "~*")
        stays = self.handed_off()
        revoked = self.handed_off(client=Client(self.node.client_port, 60, tls=self.certs.context(self.certs / "user-gone")))
        self.certs.run("--revoke", "user-gone")
        self.node.process.send_signal(signal.SIGHUP)
        with self.assertRaises(Lost):
            for _ in range(100000):  # It does not become idle, so the shard keeps it.
                revoked.call("EXISTS", "a")
                self.assertEqual(0, stays.call("EXISTS", "a"))
        wait_log(self.node, "certificate was revoked: 1 closed")
        self.assertEqual(0, stays.call("EXISTS", "a"))

    def test_an_idle_connection_goes_back_to_an_io_thread(self):
        value = bytes(2 << 20)  # More than an I/O thread accepts at once.
        client = self.handed_off(("ECHO", value))
        before = stat(self.node, "io_threaded_commands_parsed")
        with self.node.client(60) as admin:
            wait_until("an I/O thread parses its commands", lambda: client.pipeline([("CLIENT", "ID")] * 1000) and int(
                admin.call("INFO").split(b"io_threaded_commands_parsed:")[1].split()[0]) > before + 500, pause=0.3)
        self.assertTrue(value == client.call("ECHO", value))
        self.handed_off(client=client)


class OwnCluster(unittest.TestCase):
    def test_no_write_is_lost_or_repeated_while_leaders_and_slots_move(self):
        stop = threading.Event()

        def count(node):
            total = 0
            script = ("EVAL", "return redis.call('incr', KEYS[1])", 1, node.name)
            with node.client(60) as client:
                while not stop.wait(0.005):
                    self.assertEqual([*range(total + 1, total + 20), "OK", "QUEUED", [total + 20]], client.pipeline(
                        [("INCR", node.name)] * 18 + [script, ("MULTI",), ("INCR", node.name), ("EXEC",)]))
                    total += 20

        def work(node):
            queue = f"{node.name}-jobs"
            with node.client(60) as client:
                while not stop.wait(0.005):
                    self.assertEqual(1, client.call("LPUSH", queue, "job"))
                    self.assertEqual(b"job", client.call("BRPOP", queue, 30)[1])

        def is_bypassed(node):
            before = stat(node, "handoff_commands")
            wait_until(f"{node.name} hands its client off", lambda: stat(node, "handoff_commands") > before, 60)

        certs, cluster = Certs("node1", "node2", "node3"), ShardedCluster(3, **{**OPTIONS, "io_threads": 2})
        for node in cluster.nodes:
            certs.secure(node)
        with cluster, concurrent.futures.ThreadPoolExecutor(6) as pool:
            cluster.run("MOVE", 0, 1)
            with contextlib.ExitStack() as stack:
                for node in cluster.nodes:
                    stack.callback(pool.submit(count, node).result)
                    stack.callback(pool.submit(work, node).result)
                stack.callback(stop.set)
                first = cluster.shard_leader(1)
                is_bypassed(first)
                second = next(node for node in cluster.nodes if node is not first)
                with cluster.route(1) as admin:
                    admin.call("KV.TRANSFER", second.name)
                is_bypassed(second)
                cluster.run("REMOVE", 1)

    def test_a_node_stops_while_shards_have_its_sockets(self):
        certs, cluster = Certs("node1"), ShardedCluster(1, **{**OPTIONS, "io_threads": 2}, drain=100)
        node = cluster.nodes[0]
        certs.secure(node)
        with cluster, contextlib.ExitStack() as stack:
            cluster.run("MOVE", 0, 1)
            clients = [stack.enter_context(node.client(60)) for _ in range(4)]
            for client in clients:
                client.call("BRPOP", "jobs", "0.01")
            wait_until("they are handed off", lambda: all(client.pipeline([("EXISTS", "a")] * 20) for client in clients)
                       and stat(node, "connection_handoffs") >= 4)
            clients[0].send("BRPOP", "jobs", 0)
            clients[1].call("MULTI")
            clients[2].send_raw(b"INCR n\r\n" * 500)
            self.assertEqual(0, node.terminate(60))
            self.assertRaises(Lost, clients[0].read)


if __name__ == "__main__":
    harness.main()
