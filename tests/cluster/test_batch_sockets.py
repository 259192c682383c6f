#!/usr/bin/env python3
"""batch-sockets: clients of every kind whose bytes the node finds all at once, with io_uring and without."""

import contextlib
import os
import pathlib
import socket
import struct
import unittest

import harness
from certs import Certs, figure
from harness import Client, Cluster, Lost, wait_until

COUNT = 100  # three batches and a rest


def text(node, name):
    return next(line.split(":")[1] for line in node.call("INFO").decode().splitlines() if line.startswith(f"{name}:"))


class Batched(unittest.TestCase):
    OPTION = "yes"
    HAS_TLS = False

    @classmethod
    def setUpClass(cls):
        cls.cluster = (Certs("node1").cluster if cls.HAS_TLS else Cluster)(1, io_threads=1, batch_sockets=cls.OPTION)
        cls.node = cls.cluster.__enter__().nodes[0]
        cls.addClassCleanup(cls.cluster.__exit__, None, None, None)

    def setUp(self):
        self.clients = [self.node.client(60) for _ in range(COUNT)]
        for client in self.clients:
            self.addCleanup(client.close)
            client.call("PING")

    @contextlib.contextmanager
    def at_once(self):
        self.node.pause()
        try:
            stat = pathlib.Path(f"/proc/{self.node.process.pid}/stat")
            wait_until("the node stands", lambda: stat.read_text().rsplit(")", 1)[1].split()[0] == "T", pause=0.005)
            yield
        finally:
            self.node.resume()

    def test_info_tells_the_way(self):
        has_ring = False
        for path in pathlib.Path(f"/proc/{self.node.process.pid}/fdinfo").iterdir():
            with contextlib.suppress(FileNotFoundError):  # libuv may have rings of other sizes.
                has_ring |= "SqMask:\t0x1f\n" in path.read_text()
        way = text(self.node, "socket_io")
        if has_ring or self.OPTION == "no":
            self.assertEqual("uring" if self.OPTION == "yes" else "calls", way)
        else:
            self.assertIn(way, ("uring", "calls"))  # Some kernels do not show a ring's size.

    def test_each_gets_its_own_bytes_at_every_size_around_that_of_a_batch(self):
        for sizes in (range(COUNT), range(7930, 8030), range(8130, 8230), range(100, 300 * COUNT, 300)):
            values = [os.urandom(size) for size in sizes]
            with self.at_once():
                for client, value in zip(self.clients, values):
                    client.send_raw(Client.encode(["ECHO", value]) + Client.encode(["ECHO", value[:3]]))
            self.assertEqual([(value, value[:3]) for value in values],
                             [(client.read(), client.read()) for client in self.clients])

    def test_who_ends_gets_its_last_reply_and_the_others_go_on(self):
        quitting, ending, wrong, resetting, staying = (self.clients[at::5] for at in range(5))
        with self.at_once():
            for number, client in enumerate(self.clients):
                client.send("ECHO", number)
            for client in quitting:
                client.send("QUIT")
            for client in ending:
                socket.socket.shutdown(client.socket, socket.SHUT_WR)
            for client in wrong:
                client.send_raw(b"*x\r\n")
            for client in resetting:
                client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                client.close()
        for number, client in enumerate(self.clients):
            if client not in resetting:
                self.assertEqual(b"%d" % number, client.read())
        self.assertEqual({"OK"}, {client.read() for client in quitting})
        for client in wrong:
            self.assertIn("Protocol error", str(client.read()))
        for client in quitting + ending + wrong:
            self.assertRaises(Lost, client.read)
        self.assertEqual({"PONG"}, {client.call("PING") for client in staying})
        wait_until("the others are gone", lambda: figure(self.node, "connected_clients") == len(staying) + 1, 60)

    def test_small_messages_to_sockets_that_are_full_arrive_whole_and_in_order(self):
        readers, count = self.clients[:3], 900  # 7 MB are more than the system holds for a socket.
        for client in readers:
            client.call("SUBSCRIBE", "news")
        for number in range(count):
            self.assertEqual(3, self.clients[-1].call("PUBLISH", "news", b"%08d" % number * 1000))
        for client in readers:
            for number in range(count):
                self.assertEqual(b"%08d" % number * 1000, client.read()[2])


class Single(Batched):
    OPTION = "no"


class BatchedTls(Batched):
    HAS_TLS = True


if __name__ == "__main__":
    harness.main()
