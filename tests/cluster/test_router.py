"""test_router.py - any node takes any command of a cluster with several shards."""

import binascii
import hashlib
import itertools
import re
import socket
import threading
import unittest

import harness
from harness import Client, Lost, ReplyError, wait_until
from sharding import PATIENT, ShardedCluster

PATIENCE = 60.0
WHOLE = 5  # A database that lives whole in shard 1.


def slot_of(key):
    return binascii.crc_hqx(key.encode(), 0) % 16384


class Client3(Client):
    """Reads RESP3. Push messages become tuples."""

    def read(self):
        while not self.buffer:
            self._more()
        kind = self.buffer[:1]
        if kind not in b">%_":
            return super().read()
        count = int(self._line()[1:] or 0) * (2 if kind == b"%" else 1)
        return None if kind == b"_" else tuple(self.read() for _ in range(count))


class Base(unittest.TestCase):
    """Four nodes. The last one has no replica of shard 1, the first one none of shard 2."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(ShardedCluster(4, shards=1, **PATIENT))
        cls.nodes = cls.cluster.nodes
        cls.ports = [node.cluster_client_port for node in cls.nodes]
        cls.cluster.add_shard(*cls.nodes[:3])
        cls.cluster.add_shard(*cls.nodes[1:])
        cls.cluster.run("SPLIT", 0, "SHARDS", "0,1,2")
        cls.cluster.run("MOVE", WHOLE, 1)
        wait_until("all nodes know the map and the leaders", lambda: all(
            row["version"] == cls.cluster.listing()["version"] and all(shard["leader"] for shard in row["shards"])
            for row in map(cls.cluster.listing, cls.nodes)), PATIENCE)

    def connect(self, node=3, database=0, protocol=2):
        client = self.enterContext(Client3(self.nodes[node].client_port, PATIENCE))
        client.pipeline([("HELLO", protocol), ("SELECT", database)])
        return client

    def key(self, shard, prefix=""):
        """A key of database 0 in the shard, unique to the test."""
        ranges = [row for row in self.cluster.shards()[shard]["slots"] if row["database"] == 0]
        names = (f"{prefix}{self._testMethodName}{i}" for i in range(1000))
        return next(name for name in names if any(row["first"] <= slot_of(name) <= row["last"] for row in ranges))

    def block(self, client, *words, node=3):
        number = client.call("CLIENT", "ID")
        client.send(*words)
        wait_until("the client is blocked", lambda: b"flags=b" in self.nodes[node].call("CLIENT", "LIST", "ID", number))
        return number

    def scan(self, client, count=50):
        keys, cursor = [], b"0"
        for _ in range(100000):
            cursor, page = client.call("SCAN", cursor, "COUNT", count)
            keys += page
            if cursor == b"0":
                return sorted(keys)
        raise AssertionError("SCAN does not end")


class Commands(Base):
    def test_pipeline_keeps_the_order_of_replies(self):
        for node in range(4):
            commands, expected = [], []
            for i in range(1500):
                commands.append(("INCRBY", f"order{node}:{i % 100}", i))
                expected.append(sum(range(i % 100, i + 1, 100)))
                if i % 301 == 0:
                    commands += [("ECHO", i), ("GET",), ("NOSUCH",)]
                    expected += [b"%d" % i, "ERR", "ERR"]
            replies = self.connect(node).pipeline(commands)
            self.assertEqual([getattr(reply, "code", reply) for reply in replies], expected)

    def test_half_close_gets_all_replies(self):
        client = self.connect()
        client.send_raw(b"".join(b"INCR half%d\r\n" % i for i in range(50)) + b"DBSIZE\r\n")
        client.socket.shutdown(socket.SHUT_WR)
        self.assertEqual([client.read() for _ in range(50)], [1] * 50)
        self.assertGreaterEqual(client.read(), 50)
        self.assertRaisesRegex(Lost, "closed", client.read)

    def test_large_replies_are_not_interrupted_by_messages(self):
        client, other = self.connect(protocol=3), self.connect()
        values = {self.key(shard): bytes([65 + shard]) * 900000 for shard in range(3)}
        client.pipeline([("SET", key, value) for key, value in values.items()])
        client.call("SUBSCRIBE", "news")
        client.send_raw(b"".join(client.encode(("GET", key)) for key in values) * 8)
        other.pipeline([("PUBLISH", "news", i) for i in range(5)])
        replies = [client.read() for _ in range(29)]
        self.assertTrue([reply for reply in replies if isinstance(reply, bytes)] == list(values.values()) * 8)

    def test_commands_on_all_keys(self):
        client, whole = self.connect(), self.connect(database=WHOLE)
        client.call("FLUSHALL")
        self.assertIsNone(client.call("RANDOMKEY"))
        keys = sorted(b"all%d" % i for i in range(500))
        client.pipeline([("SET", key, 1) for key in keys])
        whole.call("MSET", "a", 1, "b", 2)
        for node in range(4):
            other = self.connect(node)
            self.assertEqual(self.scan(other), keys)
            self.assertEqual(sorted(other.call("KEYS", "*")), keys)
            self.assertEqual(other.call("DBSIZE"), 500)
            self.assertIn(other.call("RANDOMKEY"), keys)
            sizes = [self.connect(node).pipeline([("KV.ROUTE", shard), ("DBSIZE",)])[1] for shard in range(3)]
            self.assertEqual((sum(sizes), min(sizes) > 0), (500, True))
        self.assertRaisesRegex(ReplyError, "invalid cursor", client.call, "SCAN", "x")
        self.assertEqual(client.pipeline([("FLUSHDB",), ("DBSIZE",)]), ["OK", 0])
        self.assertEqual(self.scan(whole), [b"a", b"b"])
        self.connect(database=9).call("FLUSHALL")
        self.assertEqual(whole.call("DBSIZE"), 0)

    def test_commands_across_shards(self):
        for node, shards in zip(itertools.cycle(range(4)), itertools.permutations(range(3))):
            a, b, c = map(self.key, shards)
            self.assertEqual(self.connect(node).pipeline([
                ("SET", b, 0), ("MSET", a, 1, b, 2), ("INCR", b), ("RENAME", b, c), ("INCR", c), ("MGET", a, b, c),
                ("DEL", a, b, c), ("GET", c),
            ]), ["OK", "OK", 3, "OK", 4, [b"1", None, b"4"], 2, None])
        whole = self.connect(database=WHOLE)
        self.assertEqual(whole.pipeline([
            ("MSET", "here", 1, "moved", 2), ("MOVE", "moved", 9), ("COPY", "here", "there", "DB", 9), ("GET", "moved"),
        ]), ["OK", 1, 1, None])
        self.assertEqual(self.connect(database=9).call("MGET", "there", "moved"), [b"1", b"2"])
        self.assertEqual(whole.pipeline([("SWAPDB", WHOLE, 9), ("MGET", "here", "moved")] * 2),
                         ["OK", [None, b"2"], "OK", [b"1", None]])
        self.assertEqual(whole.call("KV.RANGE", "here", "herf", "KEYS"), [b"here"])

    def test_a_blocked_client_counts_only_on_its_own_node(self):
        client, key, leader = self.connect(), self.key(1), self.cluster.shard_leader(1)
        self.block(client, "BLPOP", key, 0)
        wait_until("the shard has the key, but not the client", lambda: {
            b"total_blocking_keys:1", b"blocked_clients:0"} <= set(leader.call("INFO", "clients").split()))
        self.assertIn(b"blocked_clients:1", self.nodes[3].call("INFO", "clients").split())

    def test_keys_in_any_position(self):
        client = self.connect()
        for shard in range(3):
            key = self.key(shard)
            self.assertEqual(client.pipeline([
                ("KV.ONCE", key, 1, "RPUSH", key, "a", "b"), ("KV.ONCE", key, 1, "RPUSH", key, "a", "b"),
                ("OBJECT", "REFCOUNT", key), ("LMPOP", 1, key, "LEFT"), ("KV.TXN", "THEN", 1, 2, "LLEN", key),
                ("KV.TXN", "IF", 1, "EXISTS", key, "THEN", 1, 2, "DEL", key),
            ]), [2, 2, 1, [key.encode(), [b"a"]], [1, [1]], [1, [1]]])
        self.assertEqual(client.call("WAIT", 2, 0), 2)

    def test_transactions(self):
        for node, shard in itertools.product((0, 1, 3), range(3)):
            client, key = self.connect(node), self.key(shard, str(node))
            body = [("MULTI",), ("INCR", key), ("EXEC",)]
            self.assertEqual(client.pipeline([("WATCH", key), *body]), ["OK", "OK", "QUEUED", [1]])
            self.assertIsNone(client.pipeline([("WATCH", key), ("INCR", key), *body])[-1])
        listener = self.connect()
        listener.call("SUBSCRIBE", "done")
        replies = client.pipeline([("MULTI",), ("SELECT", WHOLE), ("SET", key, "x"), ("PUBLISH", "done", key),
                                   ("EXEC",), ("GET", key)])
        self.assertEqual(replies[-2:], [["OK", "OK", 1], b"x"])
        self.assertEqual(listener.read()[2], key.encode())

    def test_large_transaction(self):
        for node in (3, next(i for i in range(3) if self.nodes[i] is not self.cluster.shard_leader(1))):
            client, key = self.connect(node), self.key(1, str(node))
            replies = client.pipeline([("WATCH", key), ("MULTI",), *[("SADD", key, *"a" * 1000)] * 201, ("EXEC",)])
            self.assertEqual(replies[-1], [1] + [0] * 200)

    def test_scripts_are_known_to_all_shards(self):
        client, text = self.connect(), "return redis.call('INCR', KEYS[1])"
        sha = hashlib.sha1(text.encode()).hexdigest()
        for count in (1, 2):
            client.call("SCRIPT", "FLUSH")
            replies = client.pipeline([("EVAL", text, 1, self.key(1)), ("EVALSHA", sha, 1, self.key(2)),
                                       ("EVALSHA", sha, 1, self.key(0)), ("SCRIPT", "EXISTS", sha)])
            self.assertEqual(replies, [count, count, count, [1]])
        self.assertEqual(client.call("EVAL", "return 7", 0), 7)
        key = self.key(1, "own")
        replies = client.pipeline([("EVAL", "redis.call('INCR', KEYS[1]) return {err='WRONGSHARD 2'}", 1, key),
                                   ("GET", key)])
        self.assertEqual((replies[0].code, replies[1]), ("WRONGSHARD", b"1"))

    def test_script_kill(self):
        client = self.connect()
        self.assertRaisesRegex(ReplyError, "NOTBUSY", client.call, "SCRIPT", "KILL")
        client.send("EVAL", "while true do end", 1, self.key(1))
        wait_until("the script is killed", lambda: self.nodes[0].call("SCRIPT", "KILL"), PATIENCE)
        self.assertIn("killed", str(client.read()))

    def test_connection_state(self):
        client, key = self.connect(), self.key(1)
        client.call("HSET", key, "f", "v")
        client.call("ACL", "SETUSER", "reader", "on", "nopass", "~*", "+@read", "+eval")
        self.assertEqual(client.pipeline([("HELLO", 3), ("HGETALL", key)])[1], (b"f", b"v"))
        client.call("AUTH", "reader", "any")
        self.assertRaisesRegex(ReplyError, "reader", client.call, "EVAL", "return redis.call('DEL', KEYS[1])", 1, key)
        self.assertEqual(client.pipeline([("RESET",), ("HGETALL", key), ("DEL", key)]), ["RESET", [b"f", b"v"], 1])
        client.send_raw(f"CLIENT REPLY OFF\r\nINCR {key}\r\nDBSIZE\r\nCLIENT REPLY ON\r\n"
                        f"CLIENT REPLY SKIP\r\nINCR {key}\r\nINCR {key}\r\n".encode())
        self.assertEqual([client.read(), client.read()], ["OK", 3])
        client.pipeline([("CLIENT", "SETNAME", "only"), ("DBSIZE",)])
        self.assertEqual(client.call("CLIENT", "LIST").count(b"name=only"), 1)

    def test_blocking_commands(self):
        client, other, key = self.connect(), self.connect(), self.key(1)
        self.assertIsNone(client.call("BLPOP", key, "0.01"))
        number = self.block(client, "BLPOP", key, 0)
        self.assertEqual(other.call("CLIENT", "UNBLOCK", number, "ERROR"), 1)
        self.assertEqual(client.read().code, "UNBLOCKED")
        self.block(client, "BLPOP", key, 0)
        other.call("RPUSH", key, "a")
        self.assertEqual(client.read(), [key.encode(), b"a"])
        self.block(client, "BLPOP", key, 0)
        client.socket.shutdown(socket.SHUT_WR)
        self.assertRaisesRegex(Lost, "closed", client.read)
        self.assertEqual(other.pipeline([("RPUSH", key, "b"), ("LLEN", key)]), [1, 1])

    def test_tracking_across_shards(self):
        def until_reply(client, *words):
            """Returns the keys that are invalidated before the reply. None stands for all."""
            client.send(*words)
            pushes = itertools.takewhile(lambda message: isinstance(message, tuple), (client.read() for _ in range(100)))
            return {key for push in pushes for key in push[1] or [None]}
        script = "return {redis.call('get', KEYS[1]), redis.call('get', KEYS[2])}"
        # The nodes include the coordinator's leader, its followers, and one without a replica.
        for node, shard in itertools.product(range(4), (0, 1)):
            own, other = self.key(shard), self.key(2)
            for mode, commands in (((), [("MGET", own, other)]), (("BCAST", "PREFIX", other), [("MGET", own, other)]),
                                   ((), [("EVAL_RO", script, 2, own, other)]),
                                   ((), [("MULTI",), ("GET", own), ("GET", other), ("EXEC",)])):
                client = self.connect(node, protocol=3)
                for command in [("CLIENT", "TRACKING", "ON", *mode), *commands]:
                    until_reply(client, *command)
                self.assertTrue(any(client.read()[1] in ([other.encode()], None) for _ in range(9)), commands)
            until_reply(client, "GET", other)
            self.assertTrue(until_reply(client, "MSET", own, 1, other, 1) & {other.encode(), None})

    def test_a_pool_sees_its_own_writes_across_shards(self):
        cached = self.key(2)
        for node, shard in itertools.product(range(4), (0, 1)):
            first, listener, reader, writer = self.key(shard), self.connect(node, protocol=3), self.connect(node), self.connect(node)
            reader.call("CLIENT", "TRACKING", "ON", "REDIRECT", listener.call("CLIENT", "ID"))
            for commands in ([("SET", first, 1), ("SET", cached, 1)], [("MSET", first, 2, cached, 2)],
                             [("EVAL", "redis.call('incr', ARGV[1])", 1, first, cached)]):
                reader.call("GET", cached)
                writer.pipeline(commands)
                self.assertIsInstance(listener.call("PING"), tuple, (node, commands))
                self.assertTrue(any(listener.read() == "PONG" for _ in range(100)))

    def test_a_pipeline_outlives_its_client(self):
        keys = [f"gone{i}" for i in range(900)]
        with Client(self.nodes[3].client_port, PATIENCE) as client:
            client.call("PING")
            client.send_raw(b"".join(b"SET %s 1\r\n" % key.encode() for key in keys))
        reader = self.connect()
        wait_until("the last write", lambda: reader.call("EXISTS", keys[-1]), PATIENCE)
        self.assertEqual(reader.call("DEL", *keys), len(keys))

    def test_notifications_across_shards(self):
        first, second = self.key(1), self.key(2)
        writer, listener = self.connect(), self.connect()
        writer.call("CONFIG", "SET", "notify-keyspace-events", "KA")
        self.addCleanup(writer.call, "CONFIG", "SET", "notify-keyspace-events", "")
        listener.call("PSUBSCRIBE", f"__keyspace@0__:{self._testMethodName}*")
        for command in (("MSET", first, 1, second, 2), ("DEL", second, first), ("RPUSH", first, 1, 2),
                        ("LMOVE", first, second, "LEFT", "LEFT"), ("RENAME", first, second), ("MSET", first, 1, second, 2)):
            writer.call(*command)
        events = {first: [], second: []}
        while any(seen.count("set") < 2 for seen in events.values()):
            _, _, channel, event = listener.read()
            events[channel.decode().split(":")[1]].append(event.decode())
        self.assertEqual(events, {first: ["set", "del", "rpush", "lpop", "rename_from", "set"],
                                  second: ["set", "del", "lpush", "rename_to", "set"]})

    def test_monitoring_across_shards(self):
        hot, other = self.key(1, "a,b=\r\n"), self.key(2)
        clients = [self.connect(node) for node in range(4)]
        clients[0].call("ACL", "SETUSER", "observer", "on", "nopass", "+info", "~b*")
        self.addCleanup(clients[0].call, "ACL", "DELUSER", "observer")

        def find_contention():
            for client in clients:
                client.send("MSET", hot, 1, other, 1)
            self.assertEqual([client.read() for client in clients], ["OK"] * 4)
            line = rb"\ncontended_key\d+:shard=1,db=0,waits=\d+,key=a\\x2cb\\x3d\\x0d\\x0atest\w+\r"
            return next((node for node in self.nodes if re.search(line, node.call("INFO", "contention"))), None)
        node = wait_until("INFO names the key", find_contention, PATIENCE)
        for name in (b"writes", b"lock_waits"):
            wait_until("the metric counts", lambda name=name: re.search(
                rb"\nflashkv_cross_shard_%s_total [1-9]" % name, node.http("/metrics")[1]), PATIENCE)
        with node.client() as observer:
            observer.call("AUTH", "observer", "any")
            self.assertNotIn(b"x2cb", observer.call("INFO", "contention"))
        node.call("CONFIG", "SET", "slowlog-log-slower-than", 0)
        self.addCleanup(node.call, "CONFIG", "SET", "slowlog-log-slower-than", 10000)
        node.call("EXISTS", hot, other)
        entry, = wait_until("the slow log has the command", lambda: [
            entry for entry in node.call("KV.SLOWLOG", -1) if entry[7][:2] == [b"EXISTS", hot.encode()]])
        self.assertEqual(entry[16:18], [b"shards", [1, 2]])
        self.assertEqual({len(entry) for entry in node.call("SLOWLOG", "GET", -1)}, {6})

    def test_tracking(self):
        def invalidates_only(key):
            opted, broadcast = self.connect(protocol=3), self.connect(protocol=3)
            writer, plain, listener = self.connect(0), self.connect(), self.connect()
            opted.pipeline([("CLIENT", "TRACKING", "ON", "OPTIN"), ("GET", f"{{{key}}}"), ("CLIENT", "CACHING", "YES"),
                            ("GET", key)])
            number = listener.pipeline([("CLIENT", "ID"), ("SUBSCRIBE", "__redis__:invalidate")])[0]
            plain.pipeline([("CLIENT", "TRACKING", "ON", "REDIRECT", number), ("GET", key)])
            broadcast.call("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", key)
            writer.pipeline([("SET", f"{{{key}}}", 1), ("SET", key, 1)])
            return [client.read() for client in (opted, broadcast, listener)] == [
                *[(b"invalidate", [key.encode()])] * 2, [b"message", b"__redis__:invalidate", [key.encode()]]]
        for shard in range(3):  # A leader change invalidates all keys instead.
            wait_until("only the key is invalidated", lambda shard=shard: invalidates_only(self.key(shard)))

    def test_feeds(self):
        keys, writer = [self.key(shard) for shard in (1, 0, 2)], self.connect(0)
        for protocol in (2, 3):
            client = self.connect(protocol=protocol)
            replies = client.pipeline([("KV.WATCH", "KEY", key) for key in keys])
            self.assertEqual([reply[0] for reply in replies], [1, 2, 3])
            for number, key in enumerate(keys, 1):
                writer.call("SET", key, protocol)
                message = client.read()
                self.assertEqual((message[1], message[3][0][1]), (number, key.encode()))
            self.assertEqual(client.pipeline([("KV.UNWATCH", number) for number in (1, 2, 3)]), ["OK"] * 3)
            self.assertEqual(client.call("GET", keys[0]), b"%d" % protocol)

    def test_function_changes_can_be_sent_to_every_master(self):
        clients = [self.enterContext(Client(port, PATIENCE)) for port in self.ports[:2]]
        code = "#!lua name=twice\nredis.register_function('twice', function() return 1 end)"
        self.assertEqual([b"twice"] * 2, [client.call("FUNCTION", "LOAD", code) for client in clients])
        self.assertRaisesRegex(harness.ReplyError, "already exists", clients[0].call, "FUNCTION", "LOAD", code + " ")
        self.assertEqual("OK", clients[1].call("FUNCTION", "RESTORE", clients[0].call("FUNCTION", "DUMP")))
        self.assertEqual(["OK"] * 2, [client.call("FUNCTION", "DELETE", "twice") for client in clients])

    def test_cluster_port(self):
        clients = [self.enterContext(Client(port, PATIENCE)) for port in self.ports]
        for client in clients:  # Unnamed clients are not redirected right after a change.
            client.call("CLIENT", "SETINFO", "LIB-NAME", "test")

        def is_redirected(shard, key):
            leader = self.nodes.index(self.cluster.shard_leader(shard))
            moved = f"MOVED {slot_of(key)} 127.0.0.1:{self.ports[leader]}"
            return [str(client.pipeline([("SET", key, 1)])[0]) for client in clients] == [
                "OK" if i == leader else moved for i in range(4)]
        for shard in range(3):
            wait_until("only the leader serves the key", lambda shard=shard: is_redirected(shard, self.key(shard)))
            key = self.key(shard)
            self.assertIn(key.encode(), clients[3].call("CLUSTER", "GETKEYSINSLOT", slot_of(key), 99))
        keys = self.scan(self.connect())

        def masters():
            return [clients[self.ports.index(port)] for port in {row[2][1] for row in clients[0].call("CLUSTER", "SLOTS")}]
        wait_until("each key is on one master",
                   lambda: sorted(key for each in masters() for key in self.scan(each)) == keys)

    def test_route_rejects_an_unknown_shard(self):
        self.assertRaisesRegex(ReplyError, "no shard 9", self.connect().call, "KV.ROUTE", 9)


class Changes(Base):
    def under_load(self, nodes, database, action):
        """Runs the action while clients check their counters, and that all keys are listed once."""
        is_over, problems = threading.Event(), []
        keys = {node: [b"load%d:%d" % (node, i) for i in range(30)] for node in nodes}
        every = sorted(key for own in keys.values() for key in own)
        self.connect(nodes[0], database).pipeline([("FLUSHDB",)] + [("SET", key, 0) for key in every])

        def work(client, own):
            try:
                for count in itertools.count(0, 3):
                    replies = client.pipeline([("INCR", key) for key in own] * 3)
                    self.assertEqual(replies, [count + i for i in (1, 2, 3) for _ in own])
                    self.assertEqual((self.scan(client), client.call("DBSIZE")), (every, len(every)))
                    if is_over.wait(0.01):
                        return
            except (AssertionError, Lost, ReplyError) as error:
                problems.append(error)
        threads = [threading.Thread(target=work, args=(self.connect(node, database), keys[node])) for node in nodes]
        for thread in threads:
            thread.start()
        try:
            action()
        finally:
            is_over.set()
            for thread in threads:
                thread.join()
        self.assertEqual(problems, [])

    def test_migration_is_invisible(self):
        def migrate():
            for words in (("MOVE", 6, 1), ("MOVE", 6, 0), ("SPLIT", 6), ("MERGE", 6, 2)):
                self.cluster.run(*words)
        self.under_load(range(4), 6, migrate)

    def test_stopping_replica_is_invisible(self):
        feed = self.connect(database=WHOLE)
        leader = self.cluster.shard_leader(1)

        def stop():
            feed.call("KV.WATCH", "KEY", "watched")
            leader.terminate()
        self.under_load([3], WHOLE, stop)
        self.connect(database=WHOLE).call("SET", "watched", "after")
        self.assertEqual(feed.read()[3][0][2], b"after")
        leader.start()
        leader.wait_serving()


if __name__ == "__main__":
    harness.main()
