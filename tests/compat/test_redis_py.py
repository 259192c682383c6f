#!/usr/bin/env python3
"""redis-py, unmodified and in the version of requirements.txt, in standalone mode against any node and in cluster mode.

It is installed into an environment of its own (clients.py); where that is not possible the tests are skipped."""

import os
import sys
import threading
import time
import unittest

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, HERE)
sys.path.insert(0, os.path.join(HERE, "..", "cluster"))

import clients  # noqa: E402
import harness  # noqa: E402
from harness import wait_until  # noqa: E402
from layout import new_cluster  # noqa: E402


class RedisPy(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.redis = clients.import_redis_py()

    def connect(self, node, **more):
        return self.redis.Redis(port=node.client_port, decode_responses=True, socket_timeout=10, **more)

    def each_node_and_protocol(self, cluster):
        for node in cluster.nodes:
            for protocol in (2, 3):
                with self.subTest(node=node.name, protocol=protocol):
                    client = self.connect(node, protocol=protocol)
                    client.flushall()
                    yield client
                    client.close()

    def test_bloom_filters(self):
        with new_cluster() as cluster:
            for client in self.each_node_and_protocol(cluster):
                bloom = client.bf()
                self.assertTrue(bloom.reserve("k", 0.01, 2, expansion=4))
                self.assertEqual([1, 1, 0, 1], bloom.madd("k", "a", "b", "a", "c"))
                self.assertEqual([0, 1], bloom.insert("k", ["c", "d"], noCreate=True))
                self.assertEqual((1, [1, 0], 4), (bloom.add("other", "a"), bloom.mexists("k", "d", "e"), bloom.card("k")))
                info = bloom.info("k")
                self.assertEqual(10, info["Capacity"] if isinstance(info, dict) else info.capacity)
                cursor, data = bloom.scandump("k", 0)
                while cursor != 0:
                    bloom.loadchunk("copy", cursor, data)
                    cursor, data = bloom.scandump("k", cursor)
                self.assertEqual((1, 0), (bloom.exists("copy", "c"), bloom.exists("copy", "e")))

    def test_strings_numbers_and_expiry(self):
        with new_cluster() as cluster:
            for client in self.each_node_and_protocol(cluster):
                self.assertTrue(client.ping())
                self.assertTrue(client.set("k", "v"))
                self.assertEqual("v", client.get("k"))
                self.assertIsNone(client.get("nothing"))
                self.assertIsNone(client.set("k", "w", nx=True))
                self.assertEqual("v", client.set("k", "w", get=True))
                self.assertEqual(2, client.append("k", "!"))
                self.assertEqual(2, client.strlen("k"))
                self.assertEqual(1, client.incr("n"))
                self.assertEqual(11, client.incrby("n", 10))
                self.assertEqual(10, client.decr("n"))
                self.assertTrue(client.mset({"a": "1", "b": "2"}))
                self.assertEqual(["1", "2", None], client.mget("a", "b", "c"))
                self.assertEqual(2, client.exists("a", "b", "c"))
                self.assertTrue(client.expire("a", 100))
                self.assertIn(client.ttl("a"), (99, 100))
                self.assertTrue(client.persist("a"))
                self.assertEqual(-1, client.ttl("a"))
                self.assertEqual(-2, client.ttl("nothing"))
                self.assertEqual("1", client.getdel("a"))
                self.assertEqual(2, client.delete("b", "k", "nothing"))
                self.assertEqual(["n"], list(client.scan_iter()))
                self.assertEqual(1, client.dbsize())
                with self.assertRaises(self.redis.ResponseError):
                    client.lpush("n", "x")
                self.assertTrue(client.ping())

    def test_pipeline_without_transaction(self):
        with new_cluster() as cluster:
            for client in self.each_node_and_protocol(cluster):
                with client.pipeline(transaction=False) as pipeline:
                    for number in range(500):
                        pipeline.set(f"p:{number}", number).get(f"p:{number}")
                    replies = pipeline.execute()
                self.assertEqual([part for number in range(500) for part in (True, str(number))], replies)

    def test_transactions(self):
        with new_cluster() as cluster:
            for client in self.each_node_and_protocol(cluster):
                with client.pipeline(transaction=True) as pipeline:
                    pipeline.set("a", 1).incr("a").get("a").mget("a", "none").delete("a").exists("a")
                    self.assertEqual([True, 2, "2", ["2", None], 1, 0], pipeline.execute())
                with client.pipeline() as pipeline:
                    pipeline.set("a", "word").incr("a").set("b", 1)
                    replies = pipeline.execute(raise_on_error=False)
                    self.assertEqual([True, True], [replies[0], replies[2]])
                    self.assertIsInstance(replies[1], self.redis.ResponseError)
                with client.pipeline() as pipeline:
                    pipeline.set("a", 1).execute_command("NOSUCH", "x")
                    with self.assertRaises(self.redis.ResponseError):
                        pipeline.execute()
                self.assertEqual("word", client.get("a"))

    def test_watch(self):
        with new_cluster() as cluster:
            for client in self.each_node_and_protocol(cluster):
                other = self.connect(cluster.nodes[0])
                with client.pipeline() as pipeline:
                    pipeline.watch("n", "none")
                    pipeline.multi()
                    pipeline.set("n", 1)
                    self.assertEqual([True], pipeline.execute())
                    pipeline.watch("n")
                    value = int(pipeline.get("n"))
                    other.incr("n")
                    pipeline.multi()
                    pipeline.set("n", value + 10)
                    with self.assertRaises(self.redis.WatchError):
                        pipeline.execute()
                    pipeline.watch("n")
                    other.incr("n")
                    pipeline.unwatch()
                    pipeline.multi()
                    pipeline.incr("n")
                    self.assertEqual([4], pipeline.execute())
                # The usual way to use it: a function that is called again until nobody interferes.
                interferences = [1, 1]

                def change(pipeline):
                    value = int(pipeline.get("n"))
                    if interferences:
                        interferences.pop()
                        other.incr("n")
                    pipeline.multi()
                    pipeline.set("n", value * 2)

                self.assertEqual([True], client.transaction(change, "n"))
                self.assertEqual("12", client.get("n"))
                other.close()

    def test_counters_with_watch_lose_nothing(self):
        """Clients of all nodes count together with WATCH, GET, SET."""
        with new_cluster() as cluster:
            def increment(pipeline):
                value = int(pipeline.get("n") or 0)
                pipeline.multi()
                pipeline.set("n", value + 1)

            def count(node):
                with self.connect(node) as client:
                    for _ in range(25):
                        client.transaction(increment, "n")

            threads = [threading.Thread(target=count, args=(node,)) for node in cluster.nodes for _ in range(2)]
            for thread in threads:
                thread.start()
            for thread in threads:
                thread.join()
            self.assertEqual(b"150", cluster.nodes[0].call("GET", "n"))

    def test_transactions_of_the_cluster_client(self):
        with new_cluster() as cluster:
            client = self.redis.RedisCluster(host="127.0.0.1", port=cluster.followers()[0].cluster_client_port,
                                             decode_responses=True, socket_timeout=10)
            with client.pipeline(transaction=True) as pipeline:
                pipeline.set("{a}1", 1).incr("{a}1").get("{a}1")
                # This client hands on what SET answers as it is.
                self.assertEqual(["OK", 2, "2"], pipeline.execute())
            client.close()

    def test_cluster_mode_asks_where_keys_are(self):
        """Of a command whose keys are not at fixed places: COMMAND GETKEYS answers."""
        with new_cluster() as cluster:
            client = self.redis.RedisCluster(host="127.0.0.1", port=cluster.followers()[0].cluster_client_port,
                                             decode_responses=True, socket_timeout=10)
            transaction = ["KV.TXN", "IF", 1, "ABSENT", "{a}1", "THEN", 1, 3, "SET", "{a}2", "x"]
            self.assertEqual([1, ["OK"]], client.execute_command(*transaction))
            self.assertEqual("x", client.execute_command("KV.ONCE", "me", 1, "GET", "{a}2"))
            self.assertEqual("x", client.execute_command("GET", "{a}2"))
            client.close()

    def messages(self, pubsub, count):
        """The next messages, without confirmations."""
        found = []
        deadline = time.monotonic() + 10 * harness.SLOW
        while len(found) < count and time.monotonic() < deadline:
            message = pubsub.get_message(ignore_subscribe_messages=True, timeout=0.5)
            if message is not None:
                found.append((message["type"], message["pattern"], message["channel"], message["data"]))
        return found

    def test_locks(self):
        """Lock with its three scripts, on each node, while somebody else wants the lock too."""
        with new_cluster() as cluster:
            for client in self.each_node_and_protocol(cluster):
                self.check_lock(client)

    def check_lock(self, client):
        lock = client.lock("lock", timeout=5)
        self.assertTrue(lock.acquire())
        self.assertFalse(client.lock("lock", timeout=5).acquire(blocking=False))
        lock.extend(3)
        self.assertGreater(client.pttl("lock"), 5000)
        lock.extend(20, replace_ttl=True)
        self.assertGreater(client.pttl("lock"), 15000)
        lock.reacquire()
        self.assertLessEqual(client.pttl("lock"), 5000)
        lock.release()
        self.assertIsNone(client.get("lock"))
        short = client.lock("lock", timeout=0.1)
        self.assertTrue(short.acquire())
        time.sleep(0.3)
        self.assertRaises(self.redis.exceptions.LockNotOwnedError, short.release)

    def test_scripts_and_functions(self):
        """What is loaded through one node is called through each."""
        with new_cluster() as cluster:
            loader = self.connect(cluster.followers()[0])
            sha = loader.script_load("return redis.call('INCRBY', KEYS[1], ARGV[1])")
            loader.function_load("#!lua name=words\n"
                                 "redis.register_function('swap', function(_, args) return {args[2], args[1]} end)")
            for client in self.each_node_and_protocol(cluster):
                client.set("count", 1)
                self.assertEqual(3, client.evalsha(sha, 1, "count", 2))
                self.assertEqual(["b", "a"], client.fcall("swap", 0, "a", "b"))
                double = client.register_script("return redis.call('INCRBY', KEYS[1], redis.call('GET', KEYS[1]))")
                with client.pipeline() as pipeline:
                    double(["count"], client=pipeline)
                    self.assertEqual([6, "6"], pipeline.get("count").execute())
                self.assertRaises(self.redis.exceptions.NoScriptError, client.evalsha, "0" * 40, 0)

    def test_publish_and_subscribe(self):
        with new_cluster() as cluster:
            cluster.wait_connected()
            for number, client in enumerate(self.each_node_and_protocol(cluster)):
                # The message and the unsubscriptions of the previous round may still be on their way to this node.
                channel, pattern = f"{number}:news", f"{number}:n*"
                wait_until("no subscriber is left", lambda c=client: not c.pubsub_channels() and not c.pubsub_numpat())
                publisher = self.connect(cluster.nodes[0])
                with client.pubsub() as pubsub:
                    pubsub.subscribe(channel)
                    pubsub.psubscribe(pattern)
                    self.assertIsNotNone(pubsub.get_message(timeout=5))
                    self.assertIsNotNone(pubsub.get_message(timeout=5))
                    publisher.publish(channel, "hello")
                    self.assertEqual([("message", None, channel, "hello"), ("pmessage", pattern, channel, "hello")],
                                     self.messages(pubsub, 2))
                    self.assertEqual([(channel, 1)], client.pubsub_numsub(channel))
                    self.assertEqual([channel], client.pubsub_channels())
                    self.assertEqual(1, client.pubsub_numpat())
                    pubsub.unsubscribe()
                    pubsub.punsubscribe()
                publisher.close()

    def test_keyspace_notifications(self):
        with new_cluster() as cluster:
            for client in self.each_node_and_protocol(cluster):
                writer = self.connect(cluster.nodes[0])
                cluster.wait_converged()  # A lagging node would send the events of the previous round.
                self.assertTrue(client.config_set("notify-keyspace-events", "KEA"))
                self.assertEqual({"notify-keyspace-events": "AKE"}, client.config_get("notify-keyspace-events"))
                with client.pubsub() as pubsub:
                    pubsub.psubscribe("__keyevent@0__:*")
                    self.assertIsNotNone(pubsub.get_message(timeout=5))
                    writer.set("k", "v", px=50)
                    self.assertEqual([f"__keyevent@0__:{event}" for event in ("set", "expire", "expired")],
                                     [message[2] for message in self.messages(pubsub, 3)])
                self.assertTrue(client.config_set("notify-keyspace-events", ""))
                writer.close()

    def test_binary_values_survive(self):
        with new_cluster() as cluster:
            client = self.redis.Redis(port=cluster.nodes[2].client_port, socket_timeout=10)
            value = bytes(range(256)) * 400
            self.assertTrue(client.set(b"\x00bin\xff", value))
            self.assertEqual(value, client.get(b"\x00bin\xff"))
            client.close()

    def test_cluster_client_follows_the_leader(self):
        with new_cluster() as cluster:
            client = self.redis.RedisCluster(host="127.0.0.1", port=cluster.followers()[0].cluster_client_port,
                                             decode_responses=True, socket_timeout=10)
            for number in range(50):
                self.assertTrue(client.set(f"key:{number}", number))
                self.assertEqual(str(number), client.get(f"key:{number}"))
            self.assertEqual(1, client.incr("n"))
            cluster.leader().call("KV.TRANSFER", cluster.followers()[0].name)
            self.assertEqual(2, client.incr("n"))
            cluster.leader().kill()
            cluster.leader(among=cluster.alive())
            self.assertTrue(client.set("after", "1"))
            self.assertEqual("1", client.get("after"))
            client.close()

    def test_client_of_a_follower_sees_a_pause_and_no_error_when_the_leader_dies(self):
        with new_cluster() as cluster:
            client = self.connect(cluster.followers()[0])
            for number in range(20):
                client.set("k", number)
            cluster.leader().kill()
            # redis-py repeats what a lost connection left open; this connection is to a node that lives on.
            for number in range(20, 40):
                try:
                    self.assertTrue(client.set("k", number))
                except self.redis.ResponseError as error:
                    self.assertTrue(str(error).startswith("UNCERTAIN"), error)
                    client.set("k", number)
                self.assertEqual(str(number), client.get("k"))
            client.close()

    def test_cache_of_a_client_of_a_follower_follows_writes_across_a_change_of_leader(self):
        from redis.cache import CacheConfig

        def hears_of(value):
            harness.wait_until(f"the cache gives {value}", lambda: cached.get("k") == value)

        with new_cluster() as cluster:
            first, second = cluster.followers()
            writer = self.connect(second)
            cached = self.connect(first, protocol=3, cache_config=CacheConfig())
            writer.set("k", "before")
            hears_of("before")
            # It is a cache: these do not reach the node.
            before = self.connect(first).info("stats")["total_commands_processed"]
            for _ in range(200):
                self.assertEqual("before", cached.get("k"))
            self.assertLess(self.connect(first).info("stats")["total_commands_processed"] - before, 100)
            writer.set("k", "changed")
            hears_of("changed")
            cluster.leader().kill()
            cluster.leader()
            second.wait_serving()
            writer.set("k", "after")
            hears_of("after")
            writer.flushall()
            hears_of(None)
            writer.close()
            cached.close()


if __name__ == "__main__":
    harness.main()
