#!/usr/bin/env python3
"""Nodes with default options in memory cgroups: no way to grow kills one, and each recovers after deletes.

The nodes have 128 MiB. With --long, the same tests also run with 256 MiB and 2 GiB.
"""

import contextlib
import itertools
import os
import re
import resource
import selectors
import signal
import threading
import time
import unittest

import harness
from cgroup import MemoryGroup, limited_cluster
from harness import Client, Cluster, Lost, ReplyError, Unsent, wait_until

MIB = 1 << 20
ELECTION = ("CLUSTERDOWN", "UNCERTAIN", "TRYAGAIN")
TAKE_JOB = ("local job = redis.call('rpoplpush', 'wait', 'active') "
            "redis.call('set', 'lock:' .. job, 'owner', 'px', 600000) return job")


def attempt(node, *command):
    """The reply or the error of a command, retried after a leader change."""
    def once():
        assert node.alive(), f"{node.name} exited with {node.process.returncode}"
        with node.client(120) as client:
            reply = client.pipeline([command])[0]
        return None if isinstance(reply, ReplyError) and reply.code in ELECTION else [reply]
    return wait_until(f"a reply to {command[0]}", once, 60)[0]


def is_oom(reply):
    return isinstance(reply, ReplyError) and reply.code == "OOM"


def info(node, field):
    return int(re.search(rf"\n{field}:(\d+)", node.call("INFO", "everything", timeout=60).decode())[1])


def option(node, name):
    return int(node.call("CONFIG", "GET", name, timeout=60)[1].removesuffix(b"mb")) * MIB


def keys(batch, width=8):
    return [b"%0*x" % (width, number) for number in range(batch * 500, batch * 500 + 500)]


def mset(batch, width=8):
    return ["MSET", *(word for key in keys(batch, width) for word in (key, b"v"))]


def fill(node, command_of):
    """Sends command_of(0), command_of(1), ... until one gets OOM, and returns how many were sent before."""
    with node.client(120) as client:
        for first in range(0, 200_000, 8):
            for at, reply in enumerate(client.pipeline([command_of(first + i) for i in range(8)])):
                if is_oom(reply):
                    return first + at
                assert not isinstance(reply, ReplyError) or reply.code in ELECTION, reply
    raise AssertionError("no write got OOM")


def in_parallel(work, count):
    """The results of work(0) to work(count - 1); an exception for a client that was disconnected."""
    results = [None] * count

    def run(number):
        try:
            results[number] = work(number)
        except (Lost, Unsent, ReplyError) as error:
            results[number] = error
    threads = [threading.Thread(target=run, args=(number,)) for number in range(count)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return results


def flood(node, count, data, seconds=3):
    """Each of `count` connections sends as much of `data` as the node accepts, and reads nothing."""
    with contextlib.ExitStack() as stack, selectors.DefaultSelector() as selector:
        for _ in range(count):
            connection = stack.enter_context(node.client(60)).socket
            connection.setblocking(False)
            selector.register(connection, selectors.EVENT_WRITE, [memoryview(data)])
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            for key, _ in selector.select(0.1):
                try:
                    key.data[0] = key.data[0][key.fileobj.send(key.data[0][:65536]):]
                except BlockingIOError:
                    continue
                except OSError:
                    key.data[0] = b""
                if not key.data[0]:
                    selector.unregister(key.fileobj)
        assert attempt(node, "EXISTS", "absent") == 0


class With128MiB(unittest.TestCase):
    LIMIT = 128 * MIB

    def cluster(self, count=3):
        if self.LIMIT > 128 * MIB and not harness.LONG:
            self.skipTest("needs --long")
        return limited_cluster(*[self.LIMIT] * count)

    def wait_writable(self, cluster):
        wait_until("writes are accepted", lambda: attempt(cluster.nodes[0], "SET", os.urandom(8), "v") == "OK", 120)

    def test_keys_restart_and_join(self):
        with self.cluster() as cluster:
            node = cluster.followers()[0]
            attempt(node, "RPUSH", "wait", *keys(0))
            attempt(node, "SET", "counter", "10")
            count = fill(node, mset)
            size = info(cluster.leader(), "used_memory_index")
            print(f"    {count * 500} keys; the index has {size / self.LIMIT:.1%} of the limit")
            self.assertGreater(size, self.LIMIT * (0.7 if self.LIMIT >= 2048 * MIB else 0.3))
            self.assertIsInstance(attempt(node, "INCR", "counter"), int)
            self.assertIn(attempt(node, "EVAL", TAKE_JOB, 0), keys(0))
            wait_until("doctor reports it", lambda: "index_full" in cluster.kvctl("-o", "json", "doctor").stdout, 60)
            key_count = attempt(node, "DBSIZE")
            for each in cluster.nodes:
                self.assertTrue(each.alive())
                each.kill()
            for each in cluster.nodes:
                each.start({"retention": "1mb"})
            for each in cluster.nodes:
                each.wait_serving(300)
            self.assertEqual(attempt(node, "DBSIZE"), key_count)
            joiner = cluster.joiner("node4")
            with MemoryGroup(joiner, self.LIMIT):
                cluster.member("ADD", joiner.name, f"{joiner.host}:{joiner.peer_port}", seconds=60)
                joiner.start().wait_serving(300)
                wait_until("the new node has all keys", lambda: int(joiner.status(60)["keys"]) == key_count, 600)
                fill(node, lambda batch: mset(count + 8 + batch))
                self.assertEqual(attempt(node, "FLUSHALL"), "OK")
                self.wait_writable(cluster)
                self.assertTrue(joiner.alive())
            cluster.nodes.remove(joiner)

    def test_elements_reuse_the_memory_of_scattered_keys(self):
        with self.cluster() as cluster:
            node = cluster.followers()[0]
            count = fill(node, lambda batch: mset(batch, 200))
            for batch in range(0, count, 8):
                attempt(node, "DEL", *(key for i in range(8) for key in keys(batch + i, 200)[::2]))
            limit = info(node, "max_memory_index")
            wait_until("the index is defragmented",
                       lambda: all(info(each, "used_memory_index") < limit * 0.75 for each in cluster.nodes), 120)
            added = fill(node, lambda batch: ["SADD", "set", *keys(batch, 100)])
            self.assertGreater(added, count / 2)
            self.assertTrue(is_oom(attempt(node, "COPY", "set", "copy")))
            self.assertEqual(len(attempt(node, "SPOP", "set", 100)), 100)
            attempt(node, "DEL", "set")
            self.wait_writable(cluster)

    def test_a_cache_without_a_budget_gives_way(self):
        with self.cluster() as cluster:
            node = cluster.followers()[0]
            self.assertEqual(attempt(node, "KV.BUDGET", 1, "POLICY", "allkeys-lru"), "OK")
            batches = info(node, "max_memory_index") // (500 * 400)
            with node.client(120) as client:
                client.call("SELECT", 1)
                for batch in range(3 * batches):
                    self.assertFalse(is_oom(client.pipeline([mset(batch, 400)])[0]))
            self.assertNotIn("index_", cluster.kvctl("-o", "json", "doctor").stdout)
            self.assertGreater(fill(node, lambda batch: mset(batch, 200)), batches)

    def test_clients_of_a_full_cluster(self):
        with self.cluster() as cluster:
            leader, follower = cluster.leader(), cluster.followers()[0]
            large = os.urandom(option(leader, "max-value"))
            for key, value in (("large", large), ("zeros", bytes(len(large))), ("medium", large[:100_000])):
                self.assertEqual(attempt(leader, "SET", key, value), "OK")
            attempt(leader, "RPUSH", "list", *keys(0, 2000))
            fill(leader, lambda batch: mset(batch, 200))
            scale = self.LIMIT // (128 * MIB)
            floods = {
                "incomplete requests": (min(1000 * scale, 4000), Client.encode(["SET", "k", large[:250_000]])[:-10]),
                "slow readers": (min(200 * scale, 1000), b"GET medium\r\n" * 100),
                "slow readers of large values": (60, b"GET large\r\nGET zeros\r\n" * 5),
                "slow readers of collections": (min(100 * scale, 600), b"LRANGE list 0 -1\r\n" * 10),
                "open transactions": (20, b"MULTI\r\n" + Client.encode(["SET", "k", large[:100_000]]) * 100 * scale),
            }
            for (name, (count, data)), node in itertools.product(floods.items(), (leader, follower)):
                print(f"    {name} at {node.name}")
                flood(node, count, data)

            def overwrite(number):
                with cluster.nodes[number % 3].client(120) as client:
                    return client.call("SET", "large", large) == "OK" and client.call("GET", "large") == large
            for result in in_parallel(overwrite, 24):  # A client may be evicted, or meet an election.
                self.assertTrue(result is True or isinstance(result, Lost) or getattr(result, "code", "") in ELECTION, result)
            self.assertEqual(attempt(follower, "SET", "large", large), "OK")
            self.assertEqual(attempt(follower, "GET", "large"), large)
            attempt(follower, "FLUSHALL")
            self.wait_writable(cluster)

    def test_a_full_follower_slows_its_writers_down(self):
        with self.cluster() as cluster:
            node, value = cluster.followers()[0], os.urandom(MIB)
            attempt(node, "SET", "large", value)
            fill(node, lambda batch: mset(batch, 200))
            self.assertEqual(in_parallel(lambda _: attempt(node, "SET", "large", value), 60), ["OK"] * 60)
            self.assertEqual(info(node, "evicted_clients"), 0)

    def test_scripts_and_long_commands_share_the_free_memory(self):
        with self.cluster(1) as cluster:
            node = cluster.nodes[0]
            # Repetitions of one operand would share its cached value, and fit.
            size = min(option(node, "max-value"), 8 * MIB)
            operands = [f"bits:{number}" for number in range(self.LIMIT // size + 1)]
            for key in operands:
                self.assertEqual(attempt(node, "SET", key, bytes(size)), "OK")
            greedy = [("EVAL", "local t, s = {}, string.rep('x', 1000) for i = 1, 1e9 do t[i] = s .. i end", 0),
                      ("EVAL", "local s = 'x' while true do s = s .. s end", 0),
                      ("EVAL", "local s = string.rep('x', 900) for i = 1, 1e9 do redis.call('set', s .. i, s) end", 0),
                      ("BITOP", "OR", "result", *operands)]
            for is_full in (False, True):
                if is_full:
                    fill(node, lambda batch: mset(batch, 200))
                count = attempt(node, "DBSIZE")
                for reply in in_parallel(lambda number: attempt(node, *greedy[number % 4]), 8):
                    self.assertRegex(str(reply), "^(OOM|TOOBIG) ")
                self.assertEqual(attempt(node, "EVAL", "return redis.call('dbsize')", 0), count)


class With256MiB(With128MiB):
    LIMIT = 256 * MIB


class With2GiB(With128MiB):
    LIMIT = 2048 * MIB


class Limits(unittest.TestCase):
    def test_a_reply_may_use_free_memory_and_a_larger_one_gets_an_error(self):
        with limited_cluster(4096 * MIB, 4096 * MIB, 128 * MIB) as cluster:
            large, small = cluster.nodes[0], cluster.nodes[2]
            value = os.urandom(MIB // 2)
            for number in range(160):
                attempt(large, "HSET", "hash", number, value)
            attempt(large, "SET", "string", value)
            for leader in (large, small):
                wait_until("the transfer", lambda: cluster.kvctl("leader", "transfer", leader.name).returncode == 0, 60)
                for command in (("HMGET", "hash", *range(24)), ("MGET", *["string"] * 24)):
                    self.assertTrue(attempt(small, *command) == [value] * 24, command[0])
                for command in (("HVALS", "hash"), ("MGET", *["string"] * 160)):
                    self.assertRegex(str(attempt(small, *command))[:80], "^(TOOBIG|OOM) ")

    def test_a_reply_is_bounded_while_its_values_come_from_disk(self):
        with limited_cluster(128 * MIB) as cluster:
            node, value = cluster.nodes[0], os.urandom(MIB // 2)
            for _ in range(100):  # More than the cgroup's page cache holds.
                attempt(node, "RPUSH", "list", *[value] * 4)
            with node.client(120) as client:
                self.assertRegex(str(client.pipeline([("LRANGE", "list", 0, -1)])[0])[:80], "^(TOOBIG|OOM) ")

    def test_a_value_from_before_the_node_shrank_is_returned_or_gets_an_error(self):
        with Cluster(1, memory_limit="4gb") as cluster:
            node, value = cluster.nodes[0], bytes(40 * MIB)
            attempt(node, "SET", "fits", value)
            attempt(node, "SET", "too large", bytes(64 * MIB))
            node.terminate()
            node.options["memory-limit"] = "128mb"
            node.start().wait_serving(60)
            self.assertTrue(attempt(node, "GET", "fits") == value)
            self.assertRegex(str(attempt(node, "GET", "too large"))[:80], "^TOOBIG ")
            self.assertEqual(attempt(node, "DEL", "too large"), 1)

    def test_the_smallest_voter_decides_even_while_it_is_paused(self):
        with limited_cluster(2048 * MIB, 2048 * MIB, 128 * MIB) as cluster:
            node, small = cluster.nodes[0], cluster.nodes[2]
            limit = info(small, "max_memory_index")
            wait_until("all know the limit", lambda: all(info(each, "max_memory_index") == limit for each in cluster.nodes))
            small.pause()
            cluster.leader(60, among=cluster.nodes[:2])
            self.assertRegex(str(attempt(node, "SET", "large", bytes(20 * MIB))), "^TOOBIG")
            for _ in range(60):  # More than the small node could buffer while it catches up.
                attempt(node, "SET", "large", os.urandom(3 * MIB))
            fill(node, lambda batch: mset(batch, 200))
            small.resume()
            cluster.wait_converged(120)

    def test_a_node_follows_its_cgroup_and_says_what_it_needs(self):
        with limited_cluster(2048 * MIB) as cluster:
            node = cluster.nodes[0]
            node.group.resize(320 * MIB)
            wait_until("the node notices", lambda: info(node, "memory_limit") == 320 * MIB)
            count = fill(node, lambda batch: mset(batch, 400))
            node.group.resize(400 * MIB)
            wait_until("the node accepts more", lambda: info(node, "index_full") == 0)
            fill(node, lambda batch: mset(count + batch, 400))
            key_count = attempt(node, "DBSIZE")
            node.kill()
            node.group.resize(128 * MIB)
            self.assertEqual(node.start().wait_exit(120), harness.EXIT_CONFIG)
            needed = int(re.search(r"needs at least (\d+) MiB, but has 128 MiB", node.log())[1])
            self.assertLess(needed, 500)
            node.group.resize(needed * MIB)
            node.start().wait_serving(120)
            self.assertEqual(attempt(node, "DBSIZE"), key_count)

    def test_rlimits_count(self):
        if harness.SLOW > 1:
            self.skipTest("a sanitizer reserves terabytes of address space")
        for flag in ("-d", "-v"):
            with self.subTest(flag), Cluster(1, start=False) as cluster:
                node = cluster.nodes[0]
                node.prefix = ["sh", "-c", f'ulimit {flag} {400 * 1024} && exec "$@"', "sh"]
                cluster.start()
                fill(node, lambda batch: mset(batch, 1000))
                self.assertEqual(attempt(node, "DEL", *keys(0, 1000)), 500)

    def test_a_message_reaches_more_subscribers_than_max_output_holds(self):
        with Cluster(1, max_output="8mb", output_limit="4mb") as cluster, contextlib.ExitStack() as stack:
            node, message = cluster.nodes[0], os.urandom(100_000)
            subscribers = [stack.enter_context(node.client(60)) for _ in range(300)]
            for subscriber in subscribers:
                subscriber.call("SUBSCRIBE", "news")
            self.assertEqual(attempt(node, "PUBLISH", "news", message), 300)
            self.assertEqual(set(in_parallel(lambda number: subscribers[number].read()[2] == message, 300)), {True})

    def test_the_option_scales_only_the_defaults(self):
        with Cluster(1, memory_limit="0.5 GiB", output_limit="20mb") as cluster:
            node = cluster.nodes[0]
            node.process.send_signal(signal.SIGHUP)
            self.assertEqual(info(node, "memory_limit"), 512 * MIB)
            self.assertEqual([option(node, name) for name in ("max-inflight", "output-limit")], [8 * MIB, 20 * MIB])


if __name__ == "__main__":
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    harness.main()
