"""test_cross_shard.py - commands across shards that the random comparison with Redis does not cover."""

import binascii
import itertools
import unittest
from concurrent.futures import ThreadPoolExecutor, wait

import harness
from harness import Client, ReplyError, wait_until
from sharding import PATIENT, ShardedCluster

PATIENCE = 60.0
ACQUIRE = "96da70f7716f27d278a5218544df37fd8b0a5e4c"  # The scripts of node-redlock 5.
RELEASE = "e4612211c9f8f51c257e26e056b0a654b3187242"


def spread(prefix):
    """A key in each third of the slots, away from the boundaries."""
    def third(number):
        names = (b"%s%d" % (prefix.encode(), i) for i in range(10000))
        return next(name for name in names if abs(binascii.crc_hqx(name, 0) % 16384 - 2730 - 5461 * number) < 2000)
    return [third(number) for number in range(3)]


A, B, C = spread("k")


class CrossShard(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(ShardedCluster(3, shards=3, split=[0], **PATIENT))
        cls.pool = cls.enterClassContext(ThreadPoolExecutor(6))
        cls.nodes = itertools.cycle(cls.cluster.nodes)

    def setUp(self):
        self.client = self.connect()
        self.call = self.client.call
        self.call("FLUSHALL")
        writes = self.cluster.cross_shard_writes()
        self.addCleanup(wait_until, "the test has written across shards",
                        lambda: self.cluster.cross_shard_writes() > writes)

    def connect(self):
        return self.enterContext(next(self.nodes).client(PATIENCE))

    def execute(self, *commands):
        return self.client.pipeline([("MULTI",), *commands, ("EXEC",)])[-1]

    def block(self, *command):
        reply = self.pool.submit(self.connect().call, *command)
        self.assertRaises(TimeoutError, reply.result, 0.1)
        return reply

    def test_more_writers_of_one_key_than_a_shard_admits_all_wait_for_their_turn(self):
        # The writers with A as their first key exceed the limit of coordinators.
        writers = [self.connect() for _ in range(600)]
        for number, writer in enumerate(writers):
            first = (A, A, B)[number % 3]
            for command in ("MULTI",), ("SET", b"{%s}%d" % (first, number), 1), ("INCR", C), ("EXEC",):
                writer.send(*command)
        counts = [[writer.read() for _ in range(4)][-1][1] for writer in writers]
        self.assertEqual(list(range(1, len(writers) + 1)), sorted(counts))

    def test_a_push_wakes_a_client_that_waits_in_another_shard(self):
        for key in A, B, C:
            popped = self.block("BLPOP", A, B, C, 0)
            self.call("RPUSH", key, "x")
            self.assertEqual([key, b"x"], popped.result())
        moved, popped = self.block("BLMOVE", A, B, "LEFT", "LEFT", 0), self.block("KV.ONCE", "p", 1, "BRPOP", C, B, 0)
        self.call("RPUSH", A, "y")
        self.assertEqual((b"y", [B, b"y"]), (moved.result(), popped.result()))
        self.assertEqual([B, b"y"], self.call("KV.ONCE", "p", 1, "BRPOP", C, B, 0))
        self.assertIsNone(self.call("BZMPOP", "0.05", 3, A, B, C, "MIN"))
        self.assertEqual(0, self.call("EXISTS", A, B, C))

    def test_a_key_of_another_type_does_not_end_a_wait(self):
        def queue_count():
            return sum(int(node.call("INFO", "clients").split(b"total_blocking_keys:")[1].split()[0])
                       for node in self.cluster.nodes)
        popped = self.block("BLPOP", A, B, C, 0)
        wait_until("the client is queued", queue_count)
        self.call("MSET", A, 1, B, 1)
        self.call("RPUSH", C, "x")
        self.assertEqual([C, b"x"], popped.result())

    def test_clients_wait_for_different_types_of_the_same_keys(self):
        def blocking_keys():
            return sum(int(node.call("INFO", "everything").split(b"total_blocking_keys:")[1].split()[0])
                       for node in self.cluster.nodes)
        wait_until("nobody waits", lambda: blocking_keys() == 0)
        reader = self.block("XREAD", "BLOCK", 0, "STREAMS", A, B, 0, 0)
        wait_until("the reader waits", lambda: blocking_keys() == 2)
        for_list = self.block("BLPOP", A, B, C, 0)
        wait_until("the pop waits", lambda: blocking_keys() == 3)
        for_zset = self.block("BZPOPMIN", A, B, 0)
        self.call("ZADD", B, 1, "z")
        self.assertEqual([B, b"z", b"1"], for_zset.result())
        self.call("RPUSH", A, "x", "y")
        self.assertEqual([A, b"x"], for_list.result())
        self.call("XADD", B, "1-1", "f", "v")
        self.assertEqual([[B, [[b"1-1", [b"f", b"v"]]]]], reader.result())

    def test_only_one_shard_executes_a_keyless_once(self):
        replies = [self.enterContext(self.cluster.route(shard)).pipeline([("KV.ONCE", "s", 1, "SWAPDB", 0, 2)])[0]
                   for shard in range(3)]
        self.assertEqual(2, sum(isinstance(reply, ReplyError) for reply in replies), replies)

    def test_stream_readers_block_on_all_their_shards(self):
        for key in A, B:
            self.call("XADD", key, "1-1", "f", "old")
            self.call("XGROUP", "CREATE", key, "g", "$")
        member = self.block("XREADGROUP", "GROUP", "g", "c", "BLOCK", 0, "STREAMS", A, B, ">", ">")
        wait_until("the consumer exists", lambda: all(self.call("XINFO", "CONSUMERS", key, "g") for key in (A, B)))
        self.call("XADD", B, "2-1", "f", "new")
        self.assertEqual([[B, [[b"2-1", [b"f", b"new"]]]]], member.result())
        reader = self.block("XREAD", "BLOCK", 0, "STREAMS", A, B, "$", "$")
        wait_until("the reader wakes", lambda: self.call("XADD", B, "*", "f", "newer") and reader.done())
        self.assertEqual([(B, [b"f", b"newer"])], [(key, entries[0][1]) for key, entries in reader.result()])

    def test_watch_sees_a_change_in_any_shard(self):
        other = self.connect()
        for changed in A, B, C, None:
            self.call("WATCH", A, B)
            self.call("WATCH", C)
            if changed:
                other.pipeline([("SET", changed, 1), ("DEL", changed)])
            self.assertEqual(None if changed else [1, 1], self.execute(("INCR", C), ("INCR", A)))

    def test_conditions_and_retries(self):
        self.call("MSET", A, 1, B, 2)
        command = ("KV.TXN", "IF", 3, "VALUE", A, "=", 1, "REVISION", B, "=", self.call("KV.GET", B)[1], "ABSENT", C,
                   "THEN", 2, 2, "INCR", B, 2, "INCR", C, "ELSE", 1, 3, "MGET", B, C)
        for client in self.client, self.connect():
            self.assertEqual([1, [3, 1]], client.call("KV.ONCE", "t", 1, *command))
        self.assertEqual([0, [[b"3", b"1"]]], self.call(*command))

    def test_a_lock_script_takes_all_keys_or_none(self):
        self.call("SET", C, "other")
        self.assertEqual(0, self.call("EVALSHA", ACQUIRE, 3, A, B, C, "me", 60000))
        self.assertEqual(2, self.call("EVALSHA", ACQUIRE, 2, A, B, "me", 60000))
        self.assertEqual([b"me", b"me", b"other"], self.call("MGET", A, B, C))
        self.assertEqual(2, self.call("EVALSHA", RELEASE, 3, C, B, A, "me"))
        self.assertEqual([None, None, b"other"], self.call("MGET", A, B, C))

    def test_permissions_hold_in_other_shards(self):
        mine = spread("mine")
        self.call("MSET", A, 1, B, 2, C, 3)
        self.call("RPUSH", mine[0], A[1:], B[1:], C[1:])
        self.assertEqual([b"3", b"2", b"1"], self.call("SORT", mine[0], "BY", "k*", "GET", "k*", "DESC"))
        self.client.pipeline([("ACL", "SETUSER", "u", "on", ">p", "+@all", "~mine*"), ("AUTH", "u", "p")])
        self.assertRaisesRegex(ReplyError, "ACL", self.call, "SORT", mine[0], "GET", "k*", "STORE", mine[1])
        script = "redis.call('SET', ARGV[1], 1) redis.call('SET', ARGV[2], 1) return redis.call('GET', ARGV[3])"
        self.assertRaisesRegex(ReplyError, "ACL", self.call, "EVAL", script, 0, *mine[1:], C)
        self.assertCountEqual(mine, self.call("EVAL", "return redis.call('KEYS', '*')", 0))

    def test_commands_on_all_keys_inside_transactions(self):
        keys = [b"%03d" % i for i in range(200)]
        self.call("MSET", *(word for key in keys for word in (key, 1)))
        self.assertEqual([200, keys[:-6:-1]],
                         self.execute(("DBSIZE",), ("KV.RANGE", "", "", "KEYS", "REVERSE", "LIMIT", 5)))
        self.assertCountEqual(keys, self.call("EVAL", """
            local all, cursor = {}, '0'
            repeat
                local page = redis.call('SCAN', cursor)
                for _, key in ipairs(page[2]) do all[#all + 1] = key end
                cursor = page[1]
            until cursor == '0'
            return all""", 0))
        self.execute(("SET", A, 1), ("FLUSHDB",), ("SET", B, 1))
        self.assertEqual([B], self.call("KEYS", "*"))

    def test_swapdb_exchanges_keys_and_expiries(self):
        self.client.pipeline([("SET", A, 1, "EX", 1000), ("RPUSH", B, *range(500)), ("SELECT", 1),
                              ("SET", B, 2, "PXAT", 2**42), ("HSET", C, "f", "v")])
        self.call("SWAPDB", 0, 1)
        wait_until("each shard reports it",
                   lambda: sum(node.log_tail(10000).count("SWAPDB 0 1 by user") for node in self.cluster.nodes) >= 3)
        self.assertTrue(900 < self.call("TTL", A) <= 1000)
        self.assertEqual([500, 2], self.client.pipeline([("LLEN", B), ("DBSIZE",)]))
        self.call("SELECT", 0)
        self.assertEqual([2**42, b"v", 2], self.client.pipeline([("PEXPIRETIME", B), ("HGET", C, "f"), ("DBSIZE",)]))

    def hold(self, key):
        """Locks the key with an endless script. Returns a function that ends it after a second."""
        pins = (self.enterContext(self.cluster.route(shard)) for shard in range(3))
        owner = next(pin for pin in pins if not isinstance(pin.pipeline([("EXISTS", key)])[0], ReplyError))
        script = self.pool.submit(self.connect().call, "EVAL", "while true do end", 1, key)
        writer = self.connect()
        wait_until("the script has the key", lambda: wait([self.pool.submit(writer.call, "SET", key, 0)], 0.3).not_done)

        def release():
            self.assertRaises(TimeoutError, script.result, 1)
            # On another connection, this would also end the scripts that wait in other shards.
            wait_until("the script is killed", lambda: owner.pipeline([("SCRIPT", "KILL")]) and script.done())

        return release

    def test_equal_ttls_expire_together_after_a_wait(self):
        counter = b"{%s}n" % B
        release = self.hold(counter)
        commands = [("MULTI",), ("SET", A, 1, "EX", 600), ("INCR", counter), ("SET", B, 1, "EX", 600), ("EXEC",)]
        replies = self.pool.submit(self.connect().pipeline, commands)
        release()
        self.assertEqual(3, len(replies.result()[-1]))
        self.assertAlmostEqual(self.call("PEXPIRETIME", A), self.call("PEXPIRETIME", B), delta=700)

    def test_a_rename_after_a_wait_does_not_shorten_the_ttl(self):
        self.call("SET", B, 1, "EX", 600)
        before = self.call("PEXPIRETIME", B)
        release = self.hold(C)
        script = "redis.call('TIME') redis.call('INCR', ARGV[1]) return redis.call('RENAME', ARGV[2], KEYS[1])"
        reply = self.pool.submit(self.connect().call, "EVAL", script, 1, A, C, B)
        release()
        reply.result()
        self.assertGreater(self.call("PEXPIRETIME", A), before - 300)  # The wall clocks of shards differ a little.

    def test_time_does_not_go_back_for_undeclared_keys(self):
        script = """local time = redis.call('TIME') local now = time[1] * 1000 + math.floor(time[2] / 1000)
                    redis.call('INCR', ARGV[2])
                    return now - (redis.call('SET', ARGV[1], string.format('%d', now), 'GET') or 0)"""
        for key in b"{%s}time" % A, B:
            release = self.hold(C)
            first = self.pool.submit(self.connect().call, "EVAL", script, 1, A, key, C)
            self.assertRaises(TimeoutError, first.result, 0.3)
            self.call("EVAL", script, 1, b"{%s}2" % A, key, b"{%s}2" % A)
            release()
            self.assertGreaterEqual(first.result(), 0)

    def reject_large_copies_and_notify(self):
        for node in self.cluster.nodes:
            for name, value in ("transaction-memory-limit", "1mb"), ("notify-keyspace-events", "KA"):
                self.addCleanup(node.call, "CONFIG", "SET", name, node.call("CONFIG", "GET", name)[1])
                node.call("CONFIG", "SET", name, value)

    def test_a_small_result_does_not_copy_a_large_source(self):
        out, few = b"{%s}out" % A, b"{%s}few" % A
        self.call("EVAL", "for i = 1, 3000 do local name = i < 9 and i or string.rep(i, 200) "
                          "redis.call('ZADD', KEYS[1], i, name) redis.call('SADD', KEYS[2], name) end",
                  2, B, b"{%s}set" % B)
        self.client.pipeline([("ZADD", few, 0, 1, 0, 2), ("SADD", C, 1, 2, "x")])
        self.reject_large_copies_and_notify()
        events = self.connect()
        events.call("PSUBSCRIBE", "__keyspace@0__:*")
        self.assertEqual([b"1", b"2"], self.call("ZINTER", 2, few, B))
        self.assertEqual(2, self.call("SINTERCARD", 2, C, b"{%s}set" % B))
        self.assertEqual(2, self.call("ZRANGESTORE", out, B, 1, 2))
        self.assertEqual(2, self.call("ZINTERSTORE", out, 2, out, B, "WEIGHTS", 1, 2))
        self.assertEqual([b"2", b"6", b"3", b"9"], self.call("ZRANGE", out, 0, -1, "WITHSCORES"))
        self.assertEqual(0, self.call("ZDIFFSTORE", out, 2, few, B))
        self.assertEqual(1, self.call("SDIFFSTORE", out, C, b"{%s}set" % B))
        self.assertEqual("OOM", self.client.pipeline([("ZUNIONSTORE", out, 2, few, B)])[0].code)
        self.call("MSET", b"{%s}end" % A, 1, b"{%s}end" % B, 1)
        heard, end_count = [], 0
        while end_count < 2:
            _, _, channel, event = events.read()
            end_count += channel.endswith(b"end")
            if event not in (b"set", b"zadd", b"sadd"):  # Those of the preparation may arrive late.
                heard.append((channel.split(b":")[1], event))
        self.assertEqual([(out, event) for event in (b"zrangestore", b"zinterstore", b"del", b"sdiffstore")], heard)

    def test_sorts_and_searches_of_a_large_source_store_the_same_as_in_a_whole_database(self):
        lines = ["SORT {source} ALPHA LIMIT 2 5 DESC STORE {out}",
                 "SORT {source} STORE {other} ALPHA LIMIT 0 3 STORE {out}",
                 "SORT {source} ALPHA LIMIT 9000 1 STORE {out}",
                 "SORT {source} LIMIT 0 1 STORE {out}",  # Not numbers.
                 "GEOSEARCHSTORE {out} {source} FROMLONLAT 1 1 BYBOX 90 90 km",
                 "GEOSEARCHSTORE {out} {source} FROMMEMBER 1 FROMMEMBER 7 BYRADIUS 90 km DESC COUNT 3 STOREDIST",
                 "GEOSEARCHSTORE {out} {source} FROMMEMBER nobody BYRADIUS 1 km",
                 "GEOSEARCHSTORE {out} {source} FROMLONLAT 180 0 BYRADIUS 1 km",  # Its score has over 52 bits.
                 "GEORADIUS {source} 2 2 900 mi COUNT 4 ANY STOREDIST {out}",
                 "GEORADIUS {source} -90 0 1 m STORE {out}",
                 "GEORADIUS {source} 2 2 1 km WITHDIST STORE {out}",
                 "GEORADIUSBYMEMBER {source} 5 50 km COUNT 2 DESC STORE {out}",
                 "GEORADIUSBYMEMBER {source} twin 1 m COUNT 1 STORE {out}"]  # A tie with another member.
        keys = {"source": B.decode(), "out": A.decode(), "other": C.decode()}
        clients = [self.connect(), self.connect()]
        for database, client in enumerate(clients):
            client.call("SELECT", database)
            client.call("GEOADD", B, 180, 0, "edge", "0.5", 0, "twin", *(
                str(word) for i in range(3000) for word in (i % 50 / 10, i // 50 / 10, i if i < 9 else f"{i:x<800}")))
        self.reject_large_copies_and_notify()

        def observe(database, client):
            events, seen = self.connect(), []
            events.call("SUBSCRIBE", b"__keyspace@%d__:%s" % (database, A))
            for line, is_queued in itertools.product(lines, (False, True)):
                command = line.format(**keys).split()
                read = ("LRANGE", A, 0, -1) if command[0] == "SORT" else ("ZRANGE", A, 0, -1, "WITHSCORES")
                client.call("SET", A, "old", "EX", 6000)
                steps = [command, read, ("EXISTS", C), ("ZCARD", B)]
                replies = (client.pipeline([("MULTI",), *steps, ("EXEC",)]) if is_queued
                           else [client.pipeline([step])[0] for step in steps])
                seen.append((line, repr(replies), client.call("TTL", A) > 0))
            client.call("RENAME", A, b"{%s}end" % A)
            return seen + list(iter(lambda: events.read()[2], b"rename_from"))
        self.assertEqual(observe(1, clients[1]), observe(0, clients[0]))
        self.assertEqual("OOM", self.client.pipeline([("SORT", B, "BY", "w*", "LIMIT", 0, 1, "STORE", A)])[0].code)

    def test_large_transactions(self):
        self.call("ZADD", A, *(word for i in range(20000) for word in (i, f"member{i}")))
        self.call("RENAME", A, B)
        self.assertEqual([0, 19999], self.client.pipeline([("EXISTS", A), ("ZRANK", B, "member19999")]))
        values = [bytes([i]) * 2_000_000 for i in range(2)]
        self.call("MSET", A, values[0], C, values[1])
        self.assertTrue(values == self.call("MGET", A, C))
        self.assertEqual(list(range(10000)), self.execute(*(("INCRBY", f"n{i}", i) for i in range(10000))))
        self.assertEqual(10003, self.call("DBSIZE"))

    def test_a_rejection_in_one_shard_changes_none(self):
        self.call("MSET", A, 1, B, 1)
        self.assertEqual("EXECABORT", self.execute(("INCR", A), ("INCR", B), ("SETRANGE", C, 2**28, "x"), ("GETDEL", C)).code)
        self.assertEqual([b"1", b"1", None], self.call("MGET", A, B, C))

    def test_opposite_lock_orders_all_complete(self):
        def run(client, keys):
            for _ in range(15):
                counts = client.pipeline([("MULTI",), *(("INCR", key) for key in keys), ("EXEC",)])[-1]
                self.assertEqual([1, 1], [len(set(counts)), len(set(client.call("MGET", *keys)))])
        list(self.pool.map(run, [self.connect() for _ in range(6)], itertools.permutations((A, B, C))))
        self.assertEqual([b"90"] * 3, self.call("MGET", A, B, C))

    def test_the_cluster_port_accepts_several_slots(self):
        def attempt():
            with Client(next(self.nodes).cluster_client_port, PATIENCE) as client:
                client.call("CLIENT", "SETINFO", "LIB-NAME", "test")
                replies = client.pipeline([("MSET", A, 1, B, 1, C, 0), ("WATCH", A), ("WATCH", C), ("MULTI",),
                                           ("INCR", A), ("INCR", B), ("INCR", C), ("EXEC",)])
                return replies[-1] == [2, 2, 1] and not any(isinstance(reply, ReplyError) for reply in replies)
        self.cluster.run("REBALANCE")  # Spreads the leaders.
        wait_until("the leader of the first key executes it", attempt)
        for node in self.cluster.nodes:
            with Client(node.cluster_client_port, PATIENCE) as client:
                self.assertRaisesRegex(ReplyError, "cluster mode", client.call, "SWAPDB", 0, 1)


if __name__ == "__main__":
    harness.main()
