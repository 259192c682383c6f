#!/usr/bin/env python3
"""Commands and TLS handshakes whose clients have given up are shed, unless they are running writes."""

import contextlib
import functools
import select
import socket
import ssl
import struct
import unittest

import harness
from certs import Certs, figure, wait_log
from harness import Client, Lost, wait_until
from sharding import PATIENT, ShardedCluster

LIBRARY = "#!lua name=l\nredis.register_function('hold', function() redis.call('set', 'c', 1) while true do end end)"
# A node neither forwards CLIENT ID nor reads much more than 256 KiB behind it. The kernel takes the rest.
FILLER = b"CLIENT ID\r\n" + Client.encode(["SET", "b", "x" * 1000]) * 270
LONG_WRITE = "for i = 1, ARGV[1] + 0 do redis.call('incr', '{p}n') for j = 1, 2e5 do end end redis.call('incr', KEYS[1])"


def leave_running_write(connect, resets):
    """A client times out during a script on two keys, which must finish exactly once."""
    with connect() as observer:
        with connect() as client:
            for count in 400, 1600, 6400:
                observer.call("DEL", "{c}n", "{p}n")
                client.send("EVAL", LONG_WRITE, 1, "{c}n", count)
                if not select.select([client.socket], [], [], 0.4)[0]:
                    break
                client.read()
            else:
                raise AssertionError("the script is too short to time out")
            client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", resets, 0))
        wait_until("the script has finished", lambda: observer.call("GET", "{c}n") == b"1", 60)
        assert observer.call("GET", "{p}n") == b"%d" % count


class Abandon(unittest.TestCase):
    """Database 0 is split, with the key b in shard 0 and c in shard 1. Database 1 is whole in shard 0."""

    @classmethod
    def setUpClass(cls):
        certs = Certs("node1", "node2", "node3")
        cls.cluster = ShardedCluster(3, 3, [0], allow_plain_clients="yes", tls_auth_clients="optional",
                                     **PATIENT)
        for number, node in enumerate(cls.cluster.nodes):
            node.options.update({**certs.for_clients(node.name), "io-threads": 1 + number % 2})
        cls.enterClassContext(cls.cluster)
        cls.cluster.leader().call("FUNCTION", "LOAD", LIBRARY, timeout=60)
        cls.tls = certs.context()

    def connect(self, node, database, tls=None):
        client = self.enterContext(Client(node.client_port, 60, tls=tls))
        client.call("SELECT", database)
        return client

    @contextlib.contextmanager
    def locked(self, database):
        """A script holds the key c meanwhile. Nothing may be written once it has ended."""
        node = self.cluster.nodes[0]
        holder, admin = self.connect(node, database), self.connect(node, database)
        holder.send("FCALL", "hold", 1, "c")
        with self.cluster.route(1 - database) as leader:
            wait_until("the function runs", lambda: leader.call("FUNCTION", "STATS")[1])
        try:
            yield
        finally:
            admin.call("FUNCTION", "KILL")
            holder.read()
        self.assertEqual(0, admin.call("DEL", "c", "p", "b"))

    def check_half_closed_clients(self, database):
        requests = (b"INCR c\r\nINCR b\r\n", b"MSET p 1 c 1\r\n", b"EVAL \"redis.call('incr', 'c')\" 1 c\r\n",
                    b"INCR c\r\n" + FILLER)
        clients = [(self.connect(node, database, tls), request)
                   for node in self.cluster.nodes for tls in (None, self.tls) for request in requests]
        before = sum(figure(node, "abandoned_closed") for node in self.cluster.nodes)
        with self.locked(database):
            for client, request in clients:
                client.send_raw(request)
            self.time_out(clients[-1][0])
            for client, _ in clients:
                socket.socket.shutdown(client.socket, socket.SHUT_WR)
            for client, _ in clients:
                self.assertEqual("ABANDONED", client.read().code)
                self.assertRaises(Lost, client.read)
        self.assertEqual(before + len(clients), sum(figure(node, "abandoned_closed") for node in self.cluster.nodes))

    def time_out(self, client):
        client.socket.settimeout(0.5)
        self.assertRaises(TimeoutError, client.socket.recv, 1)
        client.socket.settimeout(60)

    def test_routed_commands_are_shed(self):
        self.check_half_closed_clients(0)

    def test_direct_and_forwarded_commands_are_shed(self):
        self.check_half_closed_clients(1)

    def test_reset_is_noticed_under_backpressure(self):
        node = self.cluster.leader()
        client = self.connect(node, 1)
        shed, paused = figure(node, "abandoned_closed"), figure(node, "reads_paused")
        with self.locked(1):
            client.send_raw(b"INCR c\r\n" + FILLER)
            wait_until("the node stops reading", lambda: figure(node, "reads_paused") > paused)
            self.time_out(client)
            client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            client.close()
            wait_until("the command is shed", lambda: figure(node, "abandoned_closed") > shed)

    def test_running_write_finishes_after_a_timeout(self):
        for node in self.cluster.leader(), self.cluster.followers()[0]:
            for database, resets in (0, False), (0, True), (1, True):
                with self.subTest(node=node.name, database=database, resets=resets):
                    leave_running_write(functools.partial(self.connect, node, database), resets)

    def test_fire_and_forget_is_executed(self):
        for node in self.cluster.nodes:
            with node.client() as client:
                client.send("MSET", "{c}sent", node.name, "{p}sent", node.name)
            wait_until("it is written", lambda n=node: n.call("GET", "{p}sent") == n.name.encode())

    def test_handshake_of_a_client_that_has_left_the_accept_queue_is_not_computed(self):
        node, hello = self.cluster.followers()[0], ssl.MemoryBIO()
        with contextlib.suppress(ssl.SSLWantReadError):
            self.tls.wrap_bio(ssl.MemoryBIO(), hello, server_hostname="localhost").do_handshake()
        with socket.create_connection((node.host, node.client_port), 60) as connection:
            connection.send(hello.read(), socket.MSG_MORE)  # It leaves in one segment with the FIN.
            connection.shutdown(socket.SHUT_WR)
            self.assertEqual(b"", connection.recv(1))
        wait_log(node, "before its TLS handshake was answered")


if __name__ == "__main__":
    harness.main()
