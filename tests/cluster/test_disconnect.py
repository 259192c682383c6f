#!/usr/bin/env python3
"""How connections end: a blocked client disconnects behind a long pipeline, and a stopping node closes its clients."""

import concurrent.futures
import contextlib
import select
import socket
import unittest

import harness
from certs import Certs, figure
from harness import Client, Lost, ReplyError, wait_until

FILLER = Client.encode(["SET", "filler", "x" * 50000])
# The blocking command, what it waits for, and a command that answers 1 if that was not taken.
WAITS = [
    (["BLPOP", "k", 0], ["RPUSH", "k", "a"], ["LLEN", "k"]),
    (["BLMOVE", "k", "other", "LEFT", "LEFT", 0], ["RPUSH", "k", "a"], ["LLEN", "k"]),
    (["BLMPOP", 0, 1, "k", "LEFT"], ["RPUSH", "k", "a"], ["LLEN", "k"]),
    (["BZPOPMIN", "k", 0], ["ZADD", "k", 1, "a"], ["ZCARD", "k"]),
    (["XREADGROUP", "GROUP", "g", "c", "BLOCK", 0, "STREAMS", "stream", ">"], ["XADD", "stream", "*", "f", "v"],
     ["EVAL", "return #redis.call('xreadgroup', 'group', 'g', 'd', 'streams', 'stream', '>')", 0]),
    (["KV.LOCK", "lock", 600000, "b", "WAIT", 600000], ["KV.UNLOCK", "lock", "a"],
     ["EVAL", "return 1 - redis.call('exists', 'lock')", 0]),
]


class Disconnect:
    """One cluster for all tests; its client ports take both TLS and plain connections."""

    options = {}

    @classmethod
    def setUpClass(cls):
        certs = Certs("node1", "node2", "node3")
        cls.cluster = certs.cluster(allow_plain_clients="yes", tls_auth_clients="optional", max_inflight="32mb",
                                    drain=500, **cls.options).__enter__()
        cls.addClassCleanup(cls.cluster.__exit__, None, None, None)
        cls.kinds = (None, certs.context())

    def connect(self, node, tls=None):
        client = Client(node.client_port, 60, tls=tls)
        self.addCleanup(client.close)
        return client

    def nodes(self):
        return self.cluster.leader(), self.cluster.followers()[0]

    def block(self, node, command, tls=None):
        client = self.connect(node, tls)
        client.send(*command)
        wait_until("it is blocked", lambda: figure(node, "blocked_clients") == 1, pause=0.005)
        return client

    def test_nothing_is_taken_for_a_client_that_has_disconnected(self):
        for number, node in enumerate(self.nodes()):
            admin = self.connect(node)
            for at, (command, supply, check) in enumerate(WAITS, number):
                with self.subTest(node=node.name, command=command[0]):
                    admin.pipeline([["DEL", "k", "stream"], ["XGROUP", "CREATE", "stream", "g", "$", "MKSTREAM"],
                                    ["KV.LOCK", "lock", 600000, "a"]])
                    client = self.block(node, command, self.kinds[at % 2])
                    # 20 MB are more than the socket buffers hold.
                    client.send_raw(FILLER * (400 if command[0] in ("BLPOP", "KV.LOCK") else 20))
                    client.close()
                    wait_until("it is gone", lambda n=node: figure(n, "blocked_clients") == 0, pause=0.005)
                    admin.call(*supply)
                    self.assertEqual(1, admin.call(*check))

    def test_a_client_that_stays_gets_its_element_and_all_replies(self):
        transaction = b"".join(Client.encode(words) for words in (["MULTI"], ["ECHO", "x" * 100], ["EXEC"]))
        for node, tls in zip(self.nodes(), self.kinds):
            client = self.block(node, ["BLPOP", "jobs", 0], tls)
            client.send_raw(transaction * 50 + FILLER * 100)
            node.call("RPUSH", "jobs", "a")
            self.assertEqual([b"jobs", b"a"], client.read())
            socket.socket.shutdown(client.socket, socket.SHUT_WR)
            self.assertEqual(["OK", "QUEUED", [b"x" * 100]] * 50 + ["OK"] * 100, [client.read() for _ in range(250)])

    def test_a_client_is_closed_at_the_limit(self):
        for node in self.nodes():
            node.call("KV.LOCK", "held", 600000, "a")
            for command in (["BLPOP", "never", 0], ["KV.LOCK", "held", 1000, "b", "WAIT", 600000]):
                client = self.block(node, command)
                with contextlib.suppress(Lost):
                    client.send_raw(b"PING\r\n" + FILLER * 800)  # Nothing behind PING is forwarded.
                wait_until("it is gone", lambda n=node: figure(n, "blocked_clients") == 0)
                if command[0] == "BLPOP":
                    reply = client.read()
                    self.assertIsInstance(reply, ReplyError)
                    self.assertEqual("TOOBIG", reply.code)
                self.assertRaisesRegex(Lost, "closed|reset", client.read)
            self.assertEqual(2, node.log().count("behind a blocking command: closed at max-inflight"))

    @staticmethod
    def write_until_closed(client, key):
        """As a pool without retries does: it checks the connection, and then relies on it. Returns the writes."""
        for count in range(1, 1000000):
            if client.call("INCR", key) != count:
                raise AssertionError("a write was lost or repeated")
            if select.select([client.socket], [], [], 0)[0]:
                return count
        raise AssertionError("the connection was never closed")

    def test_stop_of_the_leader_fails_no_write_of_a_client_that_checks_its_connection(self):
        leader, follower = self.nodes()
        keys = [f"count{number}" for number in range(4)]
        clients = [self.connect(leader, tls) for tls in self.kinds * 2]
        with concurrent.futures.ThreadPoolExecutor(len(keys)) as pool:
            writers = [pool.submit(self.write_until_closed, *each) for each in zip(clients, keys)]
            self.assertEqual(0, leader.terminate())
            counts = [writer.result() for writer in writers]
        self.assertEqual(counts, [int(value) for value in follower.call("MGET", *keys)])
        leader.start().wait_serving()


class MainThread(Disconnect, unittest.TestCase):
    options = {"io_threads": 1}


class Workers(Disconnect, unittest.TestCase):
    options = {"io_threads": 2, "batch_sockets": "no"}


if __name__ == "__main__":
    harness.main()
