#!/usr/bin/env python3
"""What scripts see of subscribers and of their node in each shard, changes of scripts and indexes, nested KV.ONCE, and the
order of messages."""

import hashlib
import itertools
import re
import select
import time
import unittest

import harness
import network
from harness import Client, Cluster, ReplyError, wait_until
from sharding import PATIENT, ShardedCluster

PATIENCE = 90
COUNT = 600
LONG = 9000  # Commands that become a job before any key is looked at.
LARGE = 33000  # Commands that do not fit in one request.
KEYS = ("b", "c", "a")  # One in each third of the slots.
CALL = "return redis.call(unpack(ARGV))"
LONG_CALL = f"for i = 1, 300000 do end {CALL}"
LIBRARY = "#!lua name=calls\nredis.register_function('call', function(_, args) return redis.call(unpack(args)) end)"


def sha_of(text):
    return hashlib.sha1(text.encode()).hexdigest().encode()


class Case(unittest.TestCase):
    def connect(self, node):
        return self.enterContext(node.client(PATIENCE))

    def split(self, **options):
        """Node i leads shard i, which has KEYS[i]."""
        cluster = self.enterContext(ShardedCluster(3, 3, [0], **PATIENT, **options))
        cluster.lead(*cluster.nodes)
        return cluster


class Counts(Case):
    def test_a_confirmed_subscription_counts_at_once_in_every_shard(self):
        cluster = self.split()
        cluster.nodes[0].call("FUNCTION", "LOAD", LIBRARY, timeout=PATIENCE)
        clients = [self.connect(node) for node in cluster.nodes]
        subscribers = [self.connect(node) for node in cluster.nodes]
        forms = [("EVAL", CALL), ("EVAL", LONG_CALL), ("FCALL", "call")]
        kinds = [("SUBSCRIBE", "PUBLISH"), ("PSUBSCRIBE", "PUBLISH"), ("SSUBSCRIBE", "SPUBLISH")]
        cases = itertools.product(subscribers, clients, KEYS, forms, kinds)
        for number, (subscriber, client, key, form, (subscribe, publish)) in enumerate(cases):
            subscriber.call(subscribe, number)
            self.assertEqual(client.call(*form, 1, key, publish, number, "news"), 1, (key, form, publish))
            self.assertEqual(subscriber.read()[-1], b"news")
            subscriber.call(subscribe.replace("SUB", "UNSUB"), number)
            self.assertEqual(client.call(*form, 1, key, publish, number, "news"), 0, (key, form, publish))

    def test_a_new_leader_counts_all_of_many_subscriptions(self):
        cluster = self.split()
        first, second, third = cluster.nodes
        subscriber, client = self.connect(first), self.connect(first)
        subscriber.pipeline([("PSUBSCRIBE", f"room:{number}") for number in range(5000)])
        self.connect(second).call("PSUBSCRIBE", "lost")

        def counts():
            return [client.call("EVAL_RO", CALL, 1, key, "PUBSUB", "NUMPAT") for key in KEYS]
        self.assertEqual(counts(), [5001] * 3)
        second.kill()
        cluster.shard_leader(1)
        wait_until("the node's subscriber is gone", lambda: third.call("PUBSUB", "NUMPAT") == first.call("PUBSUB", "NUMPAT") == 5000)
        self.assertEqual(counts(), [5000] * 3)
        second.start().wait_serving(PATIENCE)
        cluster.lead(second, second, second)
        wait_until("the node knows the subscribers", lambda: second.call("PUBSUB", "NUMPAT") == 5000)
        self.assertEqual(counts(), [5000] * 3)

    def test_a_script_on_the_cluster_port_counts_local_subscribers(self):
        cluster = self.split()
        for number, node in enumerate(cluster.nodes):
            for copy in range(number + 1):
                self.connect(node).pipeline([("SSUBSCRIBE", "news"), ("PSUBSCRIBE", f"{number}:{copy}")])
        for number, (node, key) in enumerate(zip(cluster.nodes, KEYS)):
            with Client(node.cluster_client_port, PATIENCE) as client:
                self.assertEqual(client.call("EVAL", CALL, 1, key, "SPUBLISH", "news", 1), number + 1)
                self.assertEqual(client.call("EVAL", CALL, 1, key, "PUBSUB", "NUMPAT"), number + 1)
                self.assertEqual(client.call("EVAL", CALL, 1, key, "PUBSUB", "SHARDNUMSUB", "news"), [b"news", number + 1])
            self.assertEqual(self.connect(node).call("EVAL", CALL, 1, key, "SPUBLISH", "news", 1), 6)


class NodeState(Case):
    def test_every_shard_reports_on_the_whole_node(self):
        cluster = self.enterContext(ShardedCluster(1, 3, [0], **PATIENT))
        (node,) = cluster.nodes
        client = self.connect(node)
        self.connect(node).call("SUBSCRIBE", "news")
        client.call("MSET", *(word for key in KEYS for word in (key, 1)))
        client.call("CONFIG", "SET", "slowlog-log-slower-than", 0)
        client.call("CONFIG", "SET", "slowlog-log-slower-than", 60_000_000)

        def fields(text):
            return re.findall(rb"\n((?:connected_clients|pubsub_channels|run_id|tcp_port|db0):[^,\r]*)", text)
        wait_until("all keys are reported", lambda: {b"db0:keys=3", b"connected_clients:2"} <= set(fields(client.call("INFO"))))
        wanted, slow_count = fields(client.call("INFO")), client.call("SLOWLOG", "LEN")
        self.assertGreater(slow_count, 0)
        many = "local n = 0 for i = 1, 50 do redis.call('incr', KEYS[1]) n = n + redis.call('slowlog', 'len') end return n"
        for key in KEYS:
            for script in CALL, LONG_CALL:
                self.assertEqual(fields(client.call("EVAL", script, 1, key, "INFO")), wanted)
            self.assertEqual((client.call("EVAL", many, 1, key), client.call("GET", key)), (50 * slow_count, b"51"))
            replies = client.pipeline([("MULTI",), ("INCR", key), *[("EVAL", CALL, 1, key, "SLOWLOG", "LEN")] * 2, ("EXEC",)])
            self.assertEqual(replies[-1], [52, slow_count, slow_count])
            with Client(node.cluster_client_port, PATIENCE) as other:
                for name in "MYID", "SLOTS", "MYSHARDID":
                    self.assertEqual(other.call("EVAL", CALL, 1, key, "CLUSTER", name), other.call("CLUSTER", name))
            wait_until("that connection is closed", lambda: fields(client.call("INFO")) == wanted)
        reset = "return {redis.call('slowlog', 'len'), redis.call('slowlog', 'reset'), redis.call('slowlog', 'len')}"
        self.assertEqual(client.call("EVAL", reset, 1, KEYS[1]), [slow_count, "OK", 0])

    def test_a_call_with_random_arguments_ends(self):
        client = self.connect(self.enterContext(ShardedCluster(1, 3, [0], **PATIENT)).nodes[0])
        script = "return redis.call('slowlog', 'get', math.random(1e9))"
        for key in KEYS:
            self.assertIsInstance(client.call("EVAL", script, 1, key), list)

    def test_function_stats_shows_the_function_of_any_shard(self):
        cluster = self.enterContext(ShardedCluster(1, 3, [0], script_time_limit=60_000, **PATIENT))
        client, runner = (self.connect(cluster.nodes[0]) for _ in range(2))
        client.call("FUNCTION", "LOAD", "#!lua name=slow\nredis.register_function('spin', function() while true do end end)")
        for key in KEYS:
            self.assertIsNone(client.call("FUNCTION", "STATS")[1])
            runner.send("FCALL", "spin", 1, key)
            running = wait_until("the function is shown", lambda: client.call("FUNCTION", "STATS")[1])
            self.assertEqual(running[3], [b"FCALL", b"spin", b"1", key.encode()])
            client.call("FUNCTION", "KILL")
            self.assertRegex(str(runner.read()), "killed")

    def test_a_kill_counts_once_and_fails_only_if_no_shard_runs_a_script(self):
        cluster = self.enterContext(ShardedCluster(1, 3, [0], script_time_limit=60_000, **PATIENT))
        client, runner = (self.connect(cluster.nodes[0]) for _ in range(2))
        with self.assertRaisesRegex(ReplyError, "NOTBUSY"):
            client.call("FUNCTION", "KILL")
        runner.send("EVAL", "while true do end", 1, KEYS[1])
        replies = []
        wait_until("the script is killed", lambda: replies.extend(client.pipeline([("SCRIPT", "KILL")])) or replies[-1] == "OK")
        self.assertRegex(str(runner.read()), "killed")

        # A shard's statistics arrive together, so those of the kills come with these.
        for key in KEYS:
            client.call("STRLEN", key)
        wait_until("all shards have reported", lambda: b"cmdstat_strlen:calls=3," in client.call("INFO", "commandstats"))
        text = client.call("INFO", "commandstats", "errorstats").decode()
        self.assertRegex(text, r"function\|kill:calls=1,.*failed_calls=1\b")
        self.assertRegex(text, rf"script\|kill:calls={len(replies)},.*failed_calls={len(replies) - 1}\b")
        self.assertIn(f"errorstat_NOTBUSY:count={len(replies)}\r", text)


class Changes(Case):
    def transaction(self, client, *commands):
        return client.pipeline([("MULTI",), *commands, ("EXEC",)])[-1]

    def test_a_transaction_changes_functions_wherever_its_keys_are(self):
        cluster = self.split()
        subscriber = self.connect(cluster.nodes[0])
        subscriber.call("SUBSCRIBE", "news")
        for version, (node, key) in enumerate(itertools.product(cluster.nodes, KEYS)):
            client = self.connect(node)
            library = (f"#!lua name=versions\n--{'-' * 5000}\nredis.register_function('version', "
                       f"function(keys) redis.call('set', keys[1], {version}) return {version} end)")
            replies = self.transaction(client, ("FCALL", "version", 1, key), ("FUNCTION", "LOAD", "REPLACE", library),
                                       ("FCALL", "version", 1, key), ("PUBLISH", "news", version))
            self.assertEqual(replies[1:], [b"versions", version, 1])
            self.assertRegex(str(replies[0]), f"^{version - 1}$" if version else "Function not found")
            self.assertEqual(int(subscriber.read()[2]), version)
            self.assertEqual([client.call("FCALL", "version", 1, other) for other in KEYS], [version] * 3)

        client.call("WATCH", KEYS[1])
        client.call("SET", KEYS[1], "changed")
        self.assertIsNone(self.transaction(client, ("FUNCTION", "FLUSH")))
        endless = "#!lua name=endless\nwhile true do end"
        self.assertRegex(str(self.transaction(client, ("DEL", KEYS[1]), ("FUNCTION", "LOAD", endless))), "timeout")
        replies = self.transaction(client, ("FCALL", "version", 1, KEYS[1]), ("FUNCTION", "DELETE", "versions"),
                                   ("FUNCTION", "LIST"), ("FCALL", "version", 1, KEYS[2]))
        self.assertEqual(replies[:3], [version, "OK", []])
        for reply in replies[3], *client.pipeline([("FCALL", "version", 1, key) for key in KEYS]):
            self.assertRegex(str(reply), "Function not found")

    def test_an_aborted_transaction_waits_for_no_shard(self):
        cluster = self.enterContext(ShardedCluster(3, 1, **PATIENT))
        first, _, third = cluster.nodes
        cluster.add_shard(third)
        cluster.lead(first)
        client = self.connect(first)
        third.kill()
        client.call("WATCH", "watched")
        first.call("SET", "watched", 1, timeout=PATIENCE)
        self.assertIsNone(self.transaction(client, ("SCRIPT", "FLUSH"), ("INCR", "count")))

    def test_a_transaction_flushes_scripts_wherever_its_keys_are(self):
        client = self.connect(self.split().nodes[2])
        for key in KEYS:
            old, new = client.call("SCRIPT", "LOAD", "return 1"), sha_of("return 2")
            replies = self.transaction(client, ("SET", key, 1), ("EVALSHA", old, 0), ("SCRIPT", "FLUSH"), ("EVALSHA", old, 0),
                                       ("SCRIPT", "LOAD", "return 2"), ("SCRIPT", "EXISTS", old, new))
            self.assertRegex(str(replies.pop(3)), "NOSCRIPT")
            self.assertEqual(replies, ["OK", 1, "OK", new, [0, 1]])
            for other in KEYS:
                self.assertRegex(str(client.pipeline([("EVALSHA", old, 1, other)])), "NOSCRIPT")
                self.assertEqual(client.call("EVALSHA", new, 1, other), 2)

    def test_a_flush_lets_an_index_be_created_again_in_any_shard(self):
        cluster = self.enterContext(ShardedCluster(1, 2, **PATIENT))
        client = self.connect(cluster.nodes[0])
        create = "FT.CREATE index SCHEMA tag TAG".split()
        flushes = [[("FLUSHALL",)], [("FLUSHDB",)], [("MULTI",), ("FLUSHDB",), ("EXEC",)],
                   [("SELECT", 1), ("MULTI",), ("SELECT", 0), ("FLUSHDB",), ("EXEC",)],
                   *([("EVAL", CALL, 1, key, flush)] for flush in ("FLUSHDB", "FLUSHALL") for key in "ab"),
                   [("EVAL", LONG_CALL, 0, "FLUSHDB")]]
        for move in ("MOVE", 0, 1), ("SPLIT", 0):
            cluster.run(*move)
            for number, flush in enumerate(flushes):
                if number % 2:
                    client.call("MSET", "a", 1, "b", 2)
                self.assertEqual(client.pipeline([*flush, create])[-1], "OK", (move, flush))
                client.pipeline([("SELECT", 1), ("FLUSHDB",), ("SELECT", 0)])
                client.call("WATCH", "a")
                client.call("SET", "a", 1)
                self.assertIsNone(self.transaction(client, ("FLUSHDB",)))
                self.assertRaisesRegex(ReplyError, "already exists", client.call, *create)
                client.call("DEL", "a")

        client.call("EVAL", CALL, 1, "a", "FLUSHDB")
        cluster.run("MERGE", 0, 0)
        cluster.nodes[0].kill()
        cluster.nodes[0].start().wait_serving()
        self.assertEqual(self.connect(cluster.nodes[0]).call(*create), "OK")

    def test_the_order_of_a_flush_and_an_index_counts_within_a_pipeline(self):
        client = self.connect(self.enterContext(Cluster(1)).leader())
        create = "FT.CREATE index SCHEMA tag TAG".split()
        for database in 0, 1:
            client.call("SELECT", database)
            replies = client.pipeline([create, ("FLUSHDB",), create, ("FLUSHDB",)])
            self.assertEqual([*replies, client.call(*create)], ["OK"] * 5)
            self.assertRaisesRegex(ReplyError, "already exists", client.call, *create)

    def test_a_transaction_changes_functions_while_shard_0_has_no_slots(self):
        cluster = self.enterContext(ShardedCluster(1, 2, **PATIENT))
        for database in range(16):
            cluster.run("MOVE", database, 1)
        client = self.connect(cluster.nodes[0])
        replies = self.transaction(client, ("INCR", "k"), ("FUNCTION", "LOAD", LIBRARY), ("FCALL", "call", 0, "INCR", "k"))
        self.assertEqual(replies, [1, b"calls", 2])
        client.call("WATCH", "k")
        self.assertEqual(self.transaction(client, ("SCRIPT", "FLUSH"), ("INCR", "k")), ["OK", 3])
        cluster.nodes[0].kill()
        cluster.nodes[0].start().wait_serving()
        self.assertEqual(self.connect(cluster.nodes[0]).call("FCALL", "call", 1, "k", "GET", "k"), b"3")

    def test_a_script_from_a_transaction_reaches_every_shard(self):
        client = self.connect(self.split().nodes[2])
        forms = [lambda key, text: self.transaction(client, ("SET", key, 1), ("SCRIPT", "LOAD", text)),
                 lambda key, text: self.transaction(client, ("SET", key, 1), ("EVAL", text, 0)),
                 lambda key, text: self.transaction(client, ("SET", key, 1), ("SCRIPT", "FLUSH"), ("EVAL", text, 0)),
                 lambda key, text: self.transaction(client, *[("SET", key, 1)] * LONG, ("SCRIPT", "LOAD", text)),
                 lambda key, text: self.transaction(client, *[("SET", key, 1)] * LARGE, ("SCRIPT", "LOAD", text)),
                 lambda key, text: client.call("KV.ONCE", text, 1, "EVAL", text, 1, key),
                 lambda key, text: client.call("KV.TXN", "THEN", 2, 3, "SET", key, 1, 3, "SCRIPT", "LOAD", text)]
        for number, (form, key) in enumerate(itertools.product(forms, KEYS[:2])):
            text = f"return {number}"
            self.assertNotIsInstance(form(key, text), ReplyError)
            self.assertEqual(client.pipeline([("EVALSHA", sha_of(text), 1, other) for other in KEYS]), [number] * 3)
            self.assertEqual(client.call("SCRIPT", "EXISTS", sha_of(text)), [1])

        # Only the commit loads it.
        sha, load = sha_of("return -1"), ("SCRIPT", "LOAD", "return -1")
        client.call("WATCH", KEYS[1])
        client.call("SET", KEYS[1], "changed")
        self.assertIsNone(self.transaction(client, load))
        replies = self.transaction(client, ("DEL", KEYS[1]), ("SCRIPT", "EXISTS", sha), load, ("EVALSHA", sha, 1, KEYS[2]))
        self.assertEqual(replies, [1, [0], sha, -1])

    def test_a_large_transaction_that_changes_functions_fails_as_without_shards(self):
        single, split = self.connect(self.enterContext(Cluster(1)).leader()), self.connect(self.split().nodes[1])
        for change in ("FUNCTION", "LOAD", LIBRARY), ("SCRIPT", "FLUSH"):
            wanted, *got = (str(self.transaction(client, ("SET", first, 1), change, *[("GET", "c")] * LARGE))
                            for client, first in ((single, "b"), (split, "b"), (split, "c")))
            self.assertRegex(wanted, "^TOOBIG")
            self.assertEqual(got, [wanted] * 2)
        self.assertEqual(split.pipeline([("EXISTS", *KEYS), ("FUNCTION", "LIST")]), [0, []])


class NestedOnce(Case):
    def exercise(self, client, anchor):
        """Returns the replies to each command in a transaction, to its retries there and on its own, and the data."""
        script = "return {redis.call('incr', KEYS[1]), redis.call('incr', KEYS[2]), false}"
        commands = [("EVAL", script, 2, "c", "a"), ("EVAL", "return redis.call('incr', 'a')", 1, "c"), ("DEL", "c", "a"),
                    ("COPY", "c", "{a}copy"), ("SORT", "{c}list", "STORE", "{a}sorted"), ("RENAME", "c", "a"), ("LPUSH", "c", 1),
                    ("KV.TXN", "THEN", 2, 2, "INCR", "c", 2, "INCR", "a"), ("KV.TXN", "IF", 1, "EXISTS", "c", "THEN", 1, 2, "INCR", "a"),
                    ("EVAL", "return redis.call('incr', 'a')", 0), ("EVAL", "return redis.call('incr', 'b')", 0)]
        replies = []
        for number, command in enumerate(commands):
            name, sequence = (f"timed:{anchor}{number}", time.time_ns() // 1000) if number % 2 else (f"{anchor}{number}", 1)
            once = ("KV.ONCE", name, sequence)
            client.pipeline([("FLUSHDB",), ("MSET", "a", 10, "c", 20), ("RPUSH", "{c}list", 2, 1)])
            for nested in command, command, ("INCRBY", "b" if command[-1] == 0 else "c", 5):  # Slot 0 is with "b".
                replies.append(client.pipeline([("MULTI",), ("EXISTS", anchor), (*once, *nested), ("EXEC",)])[-1][1])
                replies.append(client.pipeline([(*once, *command), ("MGET", "a", "c"), ("DBSIZE",)]))
        stale = client.pipeline([("MULTI",), ("EXISTS", anchor), ("KV.ONCE", "timed:old", 1, "DEL", "c", "a"), ("EXEC",)])[-1]
        self.assertRegex(str(stale[1]), "^STALE")
        return list(map(repr, replies))

    def test_it_answers_as_without_shards_whichever_shard_coordinates(self):
        wanted = self.exercise(self.connect(self.enterContext(Cluster(1)).leader()), "b")
        self.assertEqual(wanted[0], "[21, 11, None]")
        cluster = self.split()
        for node, anchor in zip(cluster.nodes, KEYS):
            self.assertEqual(self.exercise(self.connect(node), anchor), wanted)

    def test_a_reply_that_is_too_long_to_store_changes_nothing(self):
        client = self.connect(self.split().nodes[0])
        script = "redis.call('incr', KEYS[1]) return string.rep('x', 20000)"
        reply = client.pipeline([("MULTI",), ("INCR", "b"), ("KV.ONCE", "id", 1, "EVAL", script, 1, "c"), ("EXEC",)])[-1]
        self.assertRegex(str(reply), "^EXECABORT.*too long for KV.ONCE")
        self.assertEqual(client.pipeline([("EXISTS", *KEYS), ("KV.ONCE", "id", 1, "INCR", "c")]), [0, 1])


class Order(Case):
    def expect_order(self, client, subscribers, keys):
        """A key of None stands for a plain message. A large message travels in fragments, so the next would overtake it."""
        for subscriber in subscribers:
            subscriber.call("SUBSCRIBE", "events")
        texts = [f"{number}{' ' * (300_000 if number % 25 == 0 else 0)}" for number in range(COUNT)]
        commands = [("EVAL", CALL, 1, key, "PUBLISH", "events", text) if key else ("PUBLISH", "events", text)
                    for text, key in zip(texts, itertools.cycle(keys))]
        for first in range(0, COUNT, 100):
            self.assertEqual([len(subscribers)] * 100, client.pipeline(commands[first:first + 100]))
        for subscriber in subscribers:
            numbers = [int(subscriber.read()[2]) for _ in range(COUNT)]
            self.assertEqual([], [pair for pair in enumerate(numbers) if pair[0] != pair[1]][:10])

    def test_one_connection_on_different_leaders(self):
        cluster = self.split()
        self.expect_order(self.connect(cluster.nodes[1]), [self.connect(node) for node in cluster.nodes], [*KEYS, None])

    def test_one_connection_on_a_follower_without_shards(self):
        cluster = self.enterContext(Cluster(**PATIENT))
        cluster.wait_connected()
        self.expect_order(self.connect(cluster.followers()[0]), [self.connect(node) for node in cluster.nodes], ["k", None])

    def test_messages_that_pile_up_for_a_paused_node(self):
        cluster = self.enterContext(Cluster(**PATIENT))
        cluster.wait_connected()
        near, far = cluster.followers()
        publisher, subscriber = self.connect(near), self.connect(far)
        subscriber.call("SUBSCRIBE", "news")
        far.pause()
        for number in 0, 2, 4:
            publisher.call("PUBLISH", "news", number)
            publisher.call("EVAL", CALL, 0, "PUBLISH", "news", number + 1)
        far.resume()
        self.assertEqual([int(subscriber.read()[2]) for _ in range(6)], list(range(6)))

    def test_a_message_on_a_silent_link_is_never_delivered_after_a_later_one(self):
        links = self.enterContext(network.Network())
        cluster = self.split(network=links, insecure="yes")
        leader, near, far = cluster.nodes
        cluster.lead(leader, leader, leader)
        publisher, subscriber = self.connect(near), self.connect(far)
        subscriber.call("SUBSCRIBE", "news")

        links.drop(near, far)
        publisher.pipeline([("PUBLISH", "news", "late"), ("EVAL", CALL, 1, KEYS[1], "PUBLISH", "news", "second")])
        self.assertEqual(subscriber.read()[2], b"second")
        links.heal()
        wait_until("the link works", lambda: publisher.call("PUBLISH", "news", "third") is not None and
                   select.select([subscriber.socket], [], [], 0.2)[0], PATIENCE)
        self.assertEqual(subscriber.read()[2], b"third")

    def test_a_transaction_publishes_in_the_order_of_its_commands(self):
        cluster = self.split()
        subscriber = self.connect(cluster.nodes[2])
        subscriber.call("SUBSCRIBE", "news")
        for node, key, other in itertools.product(cluster.nodes[:2], KEYS, KEYS[:2]):
            replies = self.connect(node).pipeline([
                ("MULTI",), ("PUBLISH", "news", 0), ("EVAL", CALL, 1, key, "PUBLISH", "news", 1), ("PUBLISH", "news", 2),
                ("EVAL", LONG_CALL if node is cluster.nodes[0] else CALL, 1, key, "PUBLISH", "news", 3), ("SET", other, 1),
                ("PUBLISH", "news", 4), ("EXEC",)])
            self.assertEqual(replies[-1], [1, 1, 1, 1, "OK", 1])
            self.assertEqual([int(subscriber.read()[2]) for _ in range(5)], list(range(5)))


if __name__ == "__main__":
    network.enter()
    if network.is_entered():
        network.run("ip", "link", "set", "lo", "up")
    harness.main()
