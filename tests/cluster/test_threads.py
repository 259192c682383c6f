#!/usr/bin/env python3
"""io-threads: clients of workers, plain and with TLS, that pipeline, flood, read slowly, are killed, or see a stop."""

import contextlib
import os
import pathlib
import signal
import socket
import time
import unittest

import harness
from certs import Certs, figure
from harness import Client, Cluster, Lost, ReplyError, wait_until

VALUE = os.urandom(3 << 20)


def read_by_workers(node):
    """Bytes, for each of them. The system does not count those that are sent."""
    sizes = []
    for task in pathlib.Path(f"/proc/{node.process.pid}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # Threads of io_uring come and go.
            if (task / "comm").read_text() == "kvnode-io\n":
                sizes.append(int((task / "io").read_text().split()[1]))
    return sizes


def read_to_end(client):
    with contextlib.suppress(Lost):
        while True:
            client._more()
    return bytes(client.buffer)


class Workers(unittest.TestCase):
    """One node for all: its port for clients takes both kinds."""

    @classmethod
    def setUpClass(cls):
        cls.certs = Certs("node1", "--user", "gone")
        cls.cluster = cls.certs.cluster(1, io_threads=3, allow_plain_clients="yes", tls_auth_clients="optional")
        cls.node = cls.cluster.__enter__().nodes[0]
        cls.addClassCleanup(cls.cluster.__exit__, None, None, None)
        cls.kinds = (None, cls.certs.context())
        cls.node.call("SET", "large", VALUE, timeout=60)

    def connect(self, tls):
        client = Client(self.node.client_port, 60, tls=tls)
        self.addCleanup(client.close)
        return client

    def test_all_workers_serve_pipelines_and_large_values(self):
        self.assertEqual((3, 1), (figure(self.node, "io_threads"), figure(self.node, "io_threads_active")))
        clients = [self.connect(tls) for tls in self.kinds * 2]
        for client in clients:
            client.call("PING")
        before = sum(read_by_workers(self.node))
        for number, client in enumerate(clients):
            client.send_raw(Client.encode(["INCR", f"count{number}"]) * 2000)
        for number, client in enumerate(clients):
            self.assertEqual(list(range(1, 2001)), [client.read() for _ in range(2000)])
            self.assertEqual(VALUE[number:], client.call("ECHO", VALUE[number:]))
        wait_until("the workers have read it", lambda: sum(read_by_workers(self.node)) > before + (11 << 20))
        self.assertEqual([True, True], [size > 1 << 20 for size in read_by_workers(self.node)])

    def test_workers_parse_commands_and_a_value_that_looks_like_one_stays_a_value(self):
        value = Client.encode(["DEL", "large"]) * 100
        request = Client.encode(["ECHO", value])
        for tls in self.kinds:
            client = self.connect(tls)
            client.call("PING")
            before = figure(self.node, "io_threaded_commands_parsed")
            wait_until("a worker parses", lambda client=client, before=before: client.pipeline([["PING"]] * 100)
                       and figure(self.node, "io_threaded_commands_parsed") >= before + 90)
            cut = request.index(value)
            client.send_raw(request[:cut])
            time.sleep(0.1)
            client.send_raw(request[cut:] + Client.encode(["EXISTS", "large"]))
            self.assertEqual((value, 1), (client.read(), client.read()))

    def test_a_reader_that_waits_after_its_end_gets_everything(self):
        # Whatever the system holds, one of these ends within what a worker may be given beyond that.
        sizes = range(3 << 19, 6 << 20, 1 << 19)
        clients = [self.connect(self.kinds[number % 2]) for number in range(len(sizes))]
        for client, size in zip(clients, sizes):
            client.send_raw(Client.encode(["GETRANGE", "large", 0, size // 2 - 1]) * 2)
            socket.socket.shutdown(client.socket, socket.SHUT_WR)
        time.sleep(1.5)  # longer than a closed connection lingers
        for client, size in zip(clients, sizes):
            self.assertTrue([VALUE[:size // 2]] * 2 == [client.read(), client.read()])
            self.assertEqual(b"", read_to_end(client))

    def test_who_floods_and_does_not_read_is_held_back(self):
        for tls in self.kinds:
            client = self.connect(tls)
            number = client.call("CLIENT", "ID")
            client.send("WAIT", 1, 0)  # for a follower that it does not have
            client.socket.settimeout(0.3)
            with self.assertRaisesRegex(Lost, "timed out"):
                for _ in range(2048):
                    client.send_raw(b"PING\r\n" * 10000)
            line = self.node.call("CLIENT", "LIST", "ID", number, timeout=60).decode()
            fields = dict(field.split("=", 1) for field in line.split())
            self.assertLess(int(fields["qbuf"]), 1 << 20)
            self.assertIn("socket:", os.readlink(f"/proc/{self.node.process.pid}/fd/{fields['fd']}"))
            self.assertEqual(1, self.node.call("CLIENT", "KILL", "ID", number, timeout=60))

    def test_killed_broken_and_vanished_clients_leave_nothing(self):
        admin = self.connect(None)
        for tls in self.kinds:
            killed, wrong, vanished = (self.connect(tls) for _ in range(3))
            numbers = [client.call("CLIENT", "ID") for client in (killed, wrong, vanished)]
            files = [f"/proc/{self.node.process.pid}/fd/{field[3:]}"
                     for field in admin.call("CLIENT", "LIST", "ID", *numbers).decode().split() if field[:3] == "fd="]
            sockets = [os.readlink(file) for file in files]
            admin.call("CLIENT", "KILL", "ID", numbers[0])
            self.assertEqual(b"", read_to_end(killed))
            wrong.send_raw(b"*1\r\n+PING\r\n" + bytes(1000))
            self.assertRegex(read_to_end(wrong), b"^-ERR Protocol error: .*\r\n$")
            vanished.send_raw(Client.encode(["GET", "large"]) * 4)
            vanished._more()
            vanished.close()
            wait_until("they are not listed", lambda n=numbers: not admin.call("CLIENT", "LIST", "ID", *n))
            for file, name in zip(files, sockets):
                wait_until("its handle is closed", lambda f=file, n=name: not os.path.exists(f) or os.readlink(f) != n)
        damaged = self.connect(self.kinds[1])
        number = damaged.call("CLIENT", "ID")
        os.write(damaged.socket.fileno(), b"\x17\x03\x03\x00\x20" + bytes(32))
        self.assertRaisesRegex(Lost, "BAD_RECORD_MAC", damaged.read)
        wait_until("it is not listed", lambda: not admin.call("CLIENT", "LIST", "ID", number))

    def test_new_rules_close_who_is_revoked_or_plain(self):
        stays, plain = self.connect(self.kinds[1]), self.connect(None)
        revoked = self.connect(self.certs.context(self.certs / "user-gone"))
        for client in (stays, plain, revoked):
            client.send("PING")
            client.read()
        self.certs.run("--revoke", "user-gone")
        self.node.process.send_signal(signal.SIGHUP)
        self.assertRaisesRegex(Lost, "closed|reset|EOF", revoked.read)
        self.assertEqual("PONG", plain.call("PING"))
        stays.call("CONFIG", "SET", "allow-plain-clients", "no")
        self.assertRaisesRegex(Lost, "closed|reset", plain.read)
        self.assertEqual("OK", stays.call("CONFIG", "SET", "allow-plain-clients", "yes"))


class Descriptors(unittest.TestCase):
    def test_files_and_clients_take_over_each_others_numbers(self):
        """Under ThreadSanitizer this also shows that it is told of each new descriptor (node/server/host/host_tsan.h)."""
        with Cluster(1, io_threads=3, segment_size="1mb") as cluster:
            for number in range(150):
                with cluster.nodes[0].client(60) as writer, cluster.nodes[0].client(60) as reader:
                    reader.call("PING")
                    value = VALUE[number:number + 200000]
                    writer.call("SET", "key", value)
                    self.assertTrue(value == reader.call("GET", "key"))


class Stop(unittest.TestCase):
    def test_what_a_stopping_node_has_done_was_answered(self):
        with Cluster(1, io_threads=3, drain=0) as cluster, contextlib.ExitStack() as stack:
            node = cluster.nodes[0]
            clients = [stack.enter_context(node.client(60)) for _ in range(8)]
            for client in clients:
                client.call("INCR", "count")
            for client in clients:
                client.send_raw(Client.encode(["INCR", "count"]) * 200)
            replies = [clients[0].read()]
            begin = time.monotonic()
            self.assertEqual(0, node.terminate(60))
            is_patient = time.monotonic() - begin < 1  # A stop does not wait for ever for a disk or a thread.
            for client in clients:
                with contextlib.suppress(Lost):
                    while True:
                        replies.append(client.read())
            done = len(clients) + sum(not isinstance(reply, ReplyError) for reply in replies)
            stored = int(node.start({"io-threads": 1}).wait_serving(60).call("GET", "count", timeout=60))
            self.assertLessEqual(done, stored)
            if is_patient and not any(isinstance(reply, ReplyError) for reply in replies):
                self.assertEqual(done, stored)
            self.assertEqual((1, 0), (figure(node, "io_threads"), figure(node, "io_threads_active")))
            self.assertEqual([], read_by_workers(node))


if __name__ == "__main__":
    harness.main()
