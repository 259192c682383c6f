#!/usr/bin/env python3
"""Socket buffers, and replies that several shards build, stay within memory-limit."""

import binascii
import contextlib
import itertools
import os
import re
import socket
import unittest

import harness
from harness import Client, Cluster, ReplyError, wait_until
from sharding import ShardedCluster

MIB = 1 << 20
LIMIT = 128 * MIB
SHARDS = 4


def info(node, name):
    return int(re.search(rb"\n%s:(\d+)" % name.encode(), node.call("INFO", "all", timeout=60))[1])


def send_queues(node):
    """The bytes in the send queues of the node's client port, including those of closed sockets."""
    with open("/proc/net/tcp", encoding="ascii") as table:
        rows = [line.split() for line in table.readlines()[1:]]
    return [int(row[4].split(":")[0], 16) for row in rows if int(row[1].split(":")[1], 16) == node.client_port]


def deaf_client(stack, node, request):
    """Sends `request`, and returns once its reply has begun or the connection has ended."""
    client = stack.enter_context(socket.socket())
    client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    client.settimeout(60)
    client.connect(("127.0.0.1", node.client_port))
    with contextlib.suppress(ConnectionError):
        client.sendall(request)
        client.recv(1, socket.MSG_PEEK)
    return client


class Sockets(unittest.TestCase):
    def test_clients_that_do_not_read_leave_little_in_the_kernel(self):
        for threads in (1, 2):
            with Cluster(1, memory_limit=LIMIT, io_threads=threads) as cluster, contextlib.ExitStack() as stack:
                node = cluster.nodes[0]
                node.call("SET", "key", os.urandom(100_000))
                for _ in range(60):
                    deaf_client(stack, node, b"GET key\r\n" * 45)
                wait_until("clients are closed", lambda node=node: (
                    info(node, "max_output_closed") + info(node, "evicted_clients") > 0), 60)
                self.assertLess(sum(send_queues(node)), LIMIT // 6)
                wait_until("closed clients are reset", lambda node=node: (
                    sum(size > 0 for size in send_queues(node)) <= info(node, "connected_clients")), 30)

    def test_replies_that_the_kernel_has_taken_count_toward_the_limit(self):
        with Cluster(1, memory_limit=LIMIT) as cluster, contextlib.ExitStack() as stack:
            node = cluster.nodes[0]
            node.call("SET", "key", os.urandom(200_000))
            for _ in range(800):
                deaf_client(stack, node, b"GET key\r\n")
            self.assertLess(sum(send_queues(node)) + info(node, "used_memory"), LIMIT)

    def test_closed_sockets_hold_little(self):
        with Cluster(1, memory_limit=LIMIT) as cluster, contextlib.ExitStack() as stack:
            node = cluster.nodes[0]
            node.call("SET", "key", os.urandom(200_000))
            for _ in range(100):
                deaf_client(stack, node, b"GET key\r\nQUIT\r\n")
            wait_until("the kernel frees them", lambda: sum(send_queues(node)) < LIMIT // 16, 40)


def peak(node):
    with open(f"/proc/{node.process.pid}/status", encoding="ascii") as status:
        return int(re.search(r"VmHWM:\s*(\d+)", status.read())[1]) << 10


def keys_in(shard, count, prefix="key"):
    names = (f"{prefix}:{number}" for number in itertools.count())
    return list(itertools.islice(
        (name for name in names if binascii.crc_hqx(name.encode(), 0) % 16384 * SHARDS // 16384 == shard), count))


def split_cluster():
    return ShardedCluster(1, shards=SHARDS, split=[0], memory_limit=LIMIT, segment_size=None)


class Replies(unittest.TestCase):
    def assert_refused(self, client: Client, *commands):
        reply = client.pipeline(commands)[-1]
        errors = [part for part in (reply if isinstance(reply, list) else [reply]) if isinstance(part, ReplyError)]
        self.assertTrue(errors, commands[0][0])
        self.assertRegex(str(errors[0]), "TOOBIG|OOM")

    def test_shards_share_one_reply_limit(self):
        with split_cluster() as cluster, cluster.nodes[0].client(120) as client:
            node, value = cluster.nodes[0], os.urandom(MIB)
            owned = [keys_in(shard, 26) for shard in range(SHARDS)]
            keys = [key for row in zip(*owned) for key in row]
            for key in keys:
                client.call("SET", key, value)

            self.assert_refused(client, ["MGET", *keys])
            self.assert_refused(client, ["EVAL", "return #redis.call('mget', unpack(KEYS))", len(keys), *keys])
            self.assert_refused(client, ["MULTI"], *(["MGET", *row] for row in owned), ["EXEC"])
            self.assert_refused(client, ["MULTI"], *(["GET", key] for key in keys), ["EXEC"])
            self.assert_refused(client, ["MULTI"], ["KV.RANGE", "a", "z"], ["EXEC"])
            self.assertLess(peak(node), LIMIT - 8 * MIB)

            for some in (keys[:24], *(row[:23] + [keys[(shard + 1) % SHARDS]] for shard, row in enumerate(owned))):
                self.assertTrue(client.call("MGET", *some) == [value] * 24)
            replies = client.pipeline([["MGET", *row[:20]] for row in owned])
            self.assertTrue(replies == [[value] * 20] * SHARDS)
            rows = client.pipeline([["MULTI"], ["KV.RANGE", "a", "z", "LIMIT", 12], ["EXEC"]])[-1][0]
            self.assertEqual([row[0].decode() for row in rows], sorted(keys)[:12])
            self.assertLess(peak(node), LIMIT)

    def test_streams_share_one_reply_limit(self):
        with split_cluster() as cluster, cluster.nodes[0].client(120) as client:
            streams, value = [keys_in(shard, 1)[0] for shard in range(SHARDS)], os.urandom(MIB)
            for stream in streams * 20:
                client.call("XADD", stream, "*", "field", value)
            self.assert_refused(client, ["XREAD", "STREAMS", *streams, *[0] * SHARDS])
            reply = client.call("XREAD", "STREAMS", *streams, "$", "$", 0, "$")
            self.assertEqual([len(entries) for _, entries in reply], [20])
            self.assertLess(peak(cluster.nodes[0]), LIMIT - 8 * MIB)

    def test_shards_list_many_keys_one_after_another(self):
        with split_cluster() as cluster, cluster.nodes[0].client(120) as client:
            keys = [b"%-1000d" % number for number in range(15_000)]
            for at in range(0, len(keys), 500):
                client.call("MSET", *(word for key in keys[at:at + 500] for word in (key, "v")))
            self.assertTrue(sorted(client.call("KEYS", "*")) == sorted(keys))

    def test_a_large_command_runs_or_gets_oom(self):
        with split_cluster() as cluster, cluster.nodes[0].client(120) as client:
            for count in (40_000, 130_000, 130_000):
                reply = client.pipeline([["MSET", *(word for number in range(count) for word in (f"k{number}", "v"))]])[0]
                self.assertIn(getattr(reply, "code", reply), ("OK", "OOM"))


if __name__ == "__main__":
    harness.main()
