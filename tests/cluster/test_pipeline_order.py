"""test_pipeline_order.py - pipelined commands take effect in the order sent, and their batches are invisible."""

import contextlib
import re
import unittest

import harness
from harness import Client, wait_until
from sharding import PATIENT, ShardedCluster

PATIENCE = 60.0
KEYS = ("{b}", "{c}", "{p}")  # Hash tags of the shards 0, 1 and 2.


def codes(replies):
    return [getattr(reply, "code", reply) for reply in replies]


class Order(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(ShardedCluster(1, shards=3, split=[0], **PATIENT))
        cls.node = cls.cluster.nodes[0]

    def connect(self):
        return self.enterContext(Client(self.node.client_port, PATIENCE))

    def keys(self):
        return [tag + self._testMethodName for tag in KEYS]

    def info(self):
        return self.node.call("INFO", "everything", timeout=PATIENCE)

    def test_a_job_does_not_arrive_before_its_data(self):
        producer, consumer = self.connect(), self.connect()
        _, data, queue = self.keys()
        for size in (10, 1 << 20) * 5:
            consumer.send("BRPOP", queue, 0)
            producer.send_raw(producer.encode(("SET", data, "x" * size)) + producer.encode(("LPUSH", queue, size)))
            self.assertEqual(int(consumer.read()[1]), consumer.call("STRLEN", data))
            self.assertEqual([producer.read(), producer.read()], ["OK", 1])

    def test_a_long_pipeline_needs_few_transactions(self):
        before, keys = self.cluster.cross_shard_writes(), self.keys()
        replies = self.connect().pipeline([("INCR", key) for _ in range(1000) for key in keys])
        self.assertEqual(replies, [count for count in range(1, 1001) for _ in keys])
        wait_until("the batches are counted", lambda: self.cluster.cross_shard_writes() >= before + 5, PATIENCE)
        self.assertLess(self.cluster.cross_shard_writes(), before + 300)

    def test_a_batch_is_not_shown_as_a_transaction(self):
        monitor, client, keys = self.connect(), self.connect(), self.keys()
        client.call("ACL", "SETUSER", "plain", "on", "nopass", "~*", "+append", "+hset", "+echo")
        client.call("AUTH", "plain", "any")
        monitor.call("MONITOR")
        before = self.cluster.cross_shard_writes()
        replies = client.pipeline([("APPEND", key, "x") for key in keys] + [("HSET", keys[1], "f", 1), ("GET", keys[2])])
        self.assertEqual(codes(replies), [1, 1, 1, "WRONGTYPE", "NOPERM"])
        wait_until("the batch is counted", lambda: self.cluster.cross_shard_writes() == before + 1, PATIENCE)
        wait_until("its commands are counted", lambda: b"cmdstat_append:calls=3," in self.info(), PATIENCE)
        self.assertIn(b"errorstat_WRONGTYPE:count=1\r", self.info())
        self.assertIsNone(re.search(rb"cmdstat_(exec|multi|pipeline|\r)|EXECABORT", self.info()))
        client.call("APPEND", keys[0], "last")
        shown = []
        while len(shown) < 5:
            name = monitor.read().split('"')[1]
            shown += [name] if name != "INFO" else []
        self.assertEqual(sorted(shown), ["APPEND"] * 4 + ["HSET"])
        self.assertEqual(codes(self.connect().pipeline([("\r\nbatch.w", "", 0, 2, "DEL", keys[0])])), ["ERR"])

    def slow_entries(self, commands, threshold):
        """Sends one batch. Returns the microseconds of the slow log's entries for each command."""
        client = self.connect()
        client.call("CONFIG", "SET", "slowlog-log-slower-than", threshold)
        self.addCleanup(client.call, "CONFIG", "SET", "slowlog-log-slower-than", 10000)

        def logged():
            entries = [entry for entry in client.call("SLOWLOG", "GET", -1) if entry[5].decode() == name]
            return [[entry[2] for entry in entries if entry[3] == [word.encode() for word in command]]
                    for command in commands]
        # On a loaded machine, a batch may miss its deadline. Its commands then run one by one.
        for attempt in range(10):
            name = f"{self._testMethodName}-{attempt}"
            client.call("CLIENT", "SETNAME", name)
            before = self.cluster.cross_shard_writes()
            client.pipeline(commands)
            with contextlib.suppress(AssertionError):
                wait_until("the batch is counted", lambda before=before: self.cluster.cross_shard_writes() > before, 5)
                break
        else:
            self.fail("no pipeline ran as a batch")
        wait_until("the last command is logged", lambda: logged()[-1], PATIENCE)
        return logged()

    def test_the_slow_log_has_the_slow_commands_of_a_batch(self):
        keys = self.keys()
        for key in keys:  # A much longer read would leave the batch, and run on a snapshot.
            self.connect().call("MSET", key + "1", "ab" * 3000, key + "2", "ba" * 3000)
        commands = [command for key in keys for command in (("INCR", key), ("LCS", key + "1", key + "2", "LEN"))]
        self.assertEqual([len(times) for times in self.slow_entries(commands, 1500)], [0, 1] * 3)

    def test_the_slow_log_can_have_all_commands_of_a_batch(self):
        commands = [("SET", key, "x") for key in self.keys()]
        self.assertEqual([len(times) for times in self.slow_entries(commands, 0)], [1] * 3)

    def test_inline_commands_can_be_batched(self):
        client, keys = self.connect(), self.keys()
        client.send_raw(f'SET {keys[0]} "a b"\r\n'.encode() + client.encode(("INCR", keys[1])) + f"GET {keys[0]}\n".encode())
        self.assertEqual([client.read() for _ in range(3)], ["OK", 1, b"a b"])

    def test_commands_of_a_rejected_batch_get_their_own_errors(self):
        client, keys = self.connect(), self.keys()
        client.pipeline([("SET", key, "x" * 1000) for key in keys])
        client.call("CONFIG", "SET", "maxmemory", 1)
        self.addCleanup(client.call, "CONFIG", "SET", "maxmemory", 0)
        wait_until("all shards are full", lambda: all(
            codes(client.pipeline([("SET", key + "+", "x" * 1000)])) == ["OOM"] for key in keys), PATIENCE)
        commands = [("STRLEN", keys[0]), ("SET", keys[1] + "new", "x" * 1000), ("DEL", keys[2]), ("STRLEN", keys[1])]
        self.assertEqual(codes(client.pipeline(commands)), [1000, "OOM", 1, 1000])


if __name__ == "__main__":
    harness.main()
