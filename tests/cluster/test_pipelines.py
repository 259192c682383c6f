#!/usr/bin/env python3
"""Clients that write a whole pipeline before they read, and clients that never read: on every node, in bounded memory."""

import socket
import unittest

import faultio
import harness
from harness import Client, Cluster, Lost

VALUE = b"v" * 500_000
PAIRS = 40


def info(node, name):
    lines = node.call("INFO", "everything").decode().splitlines()
    return int(next(line.split(":")[1] for line in lines if line.startswith(name + ":")))


class Pipelines(unittest.TestCase):
    def check(self, port, kind):
        """Twenty megabytes of commands and of replies, the last one of them written before the first is read."""
        with self.subTest(kind), Client(port, 20 * harness.SLOW) as client:
            if kind.endswith("RESP3"):
                client.send_raw(b"HELLO 3\r\n")
                while not client.buffer.endswith(b"modules\r\n*0\r\n"):
                    client._more()
                client.buffer.clear()
            commands = [("SET", f"page:{number}", VALUE) for number in range(PAIRS)]
            self.assertEqual(["OK"] * PAIRS, client.pipeline(commands))
            commands = []
            for number in range(PAIRS):
                commands += [("GET", f"page:{number}"), ("SET", f"page:{number}", VALUE)]
            self.assertEqual([VALUE, "OK"] * PAIRS, client.pipeline(commands))
            commands = [("KV.RANGE", "page:", "page;"), ("KEYS", "page:*"), ("MULTI",)]
            commands += [("GET", f"page:{number}") for number in range(PAIRS)]
            commands += [("SET", f"page:{number}", VALUE) for number in range(20)] + [("EXEC",), ("PING",)]
            replies = client.pipeline(commands)
            self.assertEqual([VALUE] * PAIRS, [row[1] for row in replies[0]])
            self.assertEqual(PAIRS, len(replies[1]))
            self.assertEqual([VALUE] * PAIRS + ["OK"] * 20, replies[-2])
            self.assertEqual("PONG", replies[-1])

    def test_a_pipeline_may_be_written_before_it_is_read_on_every_node(self):
        with Cluster(node_options={f"node{at}": {"cluster-client": f"127.0.0.1:{harness.free_port()}"}
                                   for at in (1, 2, 3)}) as cluster:
            leader = cluster.leader()
            follower = cluster.followers()[0]
            self.check(leader.client_port, "leader")
            self.check(follower.client_port, "follower")
            self.check(follower.client_port, "follower, RESP3")
            self.check(int(leader.options["cluster-client"].rsplit(":", 1)[1]), "cluster face")
            self.assertEqual(0, info(follower, "output_limit_closed"))

    def test_a_transaction_may_exceed_one_request_and_one_entry(self):
        with Cluster() as cluster:
            for node in (cluster.leader(), cluster.followers()[0]):
                with node.client(20 * harness.SLOW) as client:
                    loads = [("SET", f"bulk:{number}", number, "EX", 1000) for number in range(40_000)]
                    replies = client.pipeline([("MULTI",), *loads, ("EXEC",)])
                    self.assertEqual(["OK"] * 40_000, replies[-1])
                    self.assertEqual(b"39999", client.call("GET", "bulk:39999"))
                    self.assertEqual(40_000, client.call("DEL", *client.call("KEYS", "bulk:*")))
                    self.assertEqual(0, client.call("DBSIZE"))

    def test_a_command_may_have_very_many_arguments(self):
        keys = [f"k{number}" for number in range(70_000)]
        pairs = [word for key in keys for word in (key, "v")]
        with Cluster() as cluster, cluster.followers()[0].client(20 * harness.SLOW) as client:
            self.assertEqual("OK", client.call("MSET", *pairs))
            self.assertEqual([b"v"] * 70_000 + [None], client.call("MGET", *keys, "absent"))
            self.assertEqual(70_000, client.call("EXISTS", *keys))
            self.assertEqual(140_000, client.call("RPUSH", "list", *pairs))


class Unread(unittest.TestCase):
    def stalled(self, node, channel):
        client = Client.__new__(Client)
        client.buffer = bytearray()
        client.socket = socket.socket()
        client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        client.socket.connect(("127.0.0.1", node.client_port))
        client.socket.settimeout(5)
        client.call("SUBSCRIBE", channel)
        return client

    def test_clients_that_do_not_read_have_a_bound_together(self):
        message = b"m" * 200_000
        with Cluster(1, output_limit="16mb", max_output="64mb") as cluster:
            node = cluster.nodes[0]
            base = node.memory()
            with node.client(20 * harness.SLOW) as good:
                same = [self.stalled(node, "same") for _ in range(30)]
                for _ in range(70):  # 14 MB, for all of them together
                    good.call("PUBLISH", "same", message)
                self.assertLess(node.memory() - base, 48 << 20)
                own = [self.stalled(node, f"own:{number}") for number in range(12)]
                for number in range(12):  # 168 MB
                    for _ in range(70):
                        good.call("PUBLISH", f"own:{number}", message)
                self.assertLess(node.memory() - base, 160 << 20)
                self.assertGreater(info(node, "max_output_closed"), 30)
                self.assertLessEqual(info(node, "unread_bytes"), 64 << 20)
                self.assertIn("to free output buffer space (max-output)", node.log())
                # Who reads is not concerned, also when it writes first.
                commands = [("ECHO", message)] * 60
                self.assertEqual([message] * 60, good.pipeline(commands))
            for client in same + own:
                client.close()

    def test_who_writes_on_and_never_reads_is_told_so(self):
        with Cluster(1, output_limit="4mb", io_threads=2) as cluster:
            node = cluster.nodes[0]
            with node.client(30 * harness.SLOW) as client:
                with self.assertRaises(Lost):
                    client.send_raw(Client.encode(("ECHO", VALUE)) * 100)
                harness.wait_until("the log", lambda: "keeps sending commands and does not read" in node.log())
                self.assertEqual(1, info(node, "output_limit_closed"))


class Sharing(unittest.TestCase):
    def test_writes_share_fsyncs_through_a_follower(self):
        with Cluster() as cluster, cluster.followers()[0].client(30) as client:
            leader = cluster.leader()
            before = info(leader, "syncs")
            commands, replies = [], []
            for i in range(200):
                commands += [("SELECT", i % 2), ("MULTI",), ("INCR", "n"), ("EXEC",), ("PUBLISH", "news", i), ("PING",)]
                replies += ["OK", "OK", "QUEUED", [i // 2 + 1], 0, "PONG"]
            self.assertEqual(replies, client.pipeline(commands))
            self.assertLess(info(leader, "syncs") - before, 40)

    def test_cold_values_are_requested_together_with_io_threads(self):
        with Cluster(1, start=False, io_threads="2", scrub_rate="0") as cluster:
            node = cluster.nodes[0]
            faults = faultio.Faults(node)
            values = [b"%0200d" % i for i in range(8)]
            node.start().wait_serving()
            for i, value in enumerate(values):
                node.call("MSET", f"read:{i}", value, f"unread:{i}", value)
            node.kill()
            node.start(environment=faults.environment).wait_serving()
            before = info(node, "value_reads_background")
            faults.arm(faultio.READ, faultio.DELAY, 1, 1000)
            with node.client(60) as client:
                for i in range(len(values)):
                    client.send("GET", f"read:{i}")
                    client.send("EXISTS", f"unread:{i}")
                self.assertEqual(values[0], client.read())
                self.assertEqual(len(values), info(node, "value_reads_background") - before)
                faults.disarm()
                self.assertEqual(values[1:], [client.read() for _ in range(2 * len(values) - 1)][1::2])


if __name__ == "__main__":
    harness.main()
