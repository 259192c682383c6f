#!/usr/bin/env python3
"""A cursor exports a result that is larger than memory, and one that fits keeps its snapshot."""

import itertools
import json
import os
import random
import unittest
from concurrent.futures import ThreadPoolExecutor

import harness
from harness import Cluster, ReplyError, wait_until
from importing import run
from sharding import PATIENT, ShardedCluster
from test_router import Client3
from test_upgrade import build_release, make_leader, start_other

PATIENCE = 120.0
COUNT = 400
LIMIT = 128 << 20
SIZE = 20_000  # Together, more than the 3/64 of that limit that a user's cursors may keep.
OPEN = "FT.AGGREGATE i * LOAD 2 @n @body SORTBY 1 @n WITHCURSOR COUNT 30".split()


def setUpModule():
    global LIMIT, SIZE
    if harness.sanitizer_flags():  # Its memory counts too.
        LIMIT, SIZE = 4 * LIMIT, 4 * SIZE
        os.environ["ASAN_OPTIONS"] = harness.small_asan_options(32)


def body(n, size=None):
    return random.Random(n).randbytes((size or SIZE) // 2).hex().encode()


def fill(client, count=COUNT, size=None):
    for index in client.call("FT._LIST"):
        client.call("FT.DROPINDEX", index)
    client.call("FLUSHDB")
    client.call(*"FT.CREATE i PREFIX 1 d: SCHEMA n NUMERIC".split())
    for first in range(0, count, 50):
        run(client, (("HSET", f"d:{n}", "n", n, "body", body(n, size)) for n in range(first, first + 50)))


def pairs(flat):
    return dict(zip(flat[::2], flat[1::2]))


def rows_of(batch):
    """The total, and each row as a dictionary, in either protocol."""
    if isinstance(batch, tuple):
        return pairs(batch)["total_results"], [pairs(pairs(row)["extra_attributes"]) for row in pairs(batch)["results"]]
    return batch[0], [pairs(row) for row in batch[1:]]


def read(reply, clients, between=None):
    """Yields the rows from `reply` on, and reads each batch through the next client."""
    for client in itertools.islice(itertools.cycle(clients), 10_000):
        yield from rows_of(reply[0])[1]
        if reply[1] == 0:
            return
        if between:
            between()
        reply = client.call("FT.CURSOR", "READ", "i", reply[1])
    raise AssertionError("the cursor does not end")


def numbers(rows):
    """Also verifies the bodies."""
    return [int(row[b"n"]) if row[b"body"] == body(int(row[b"n"])) else row[b"body"][:20] for row in rows]


class Cases:
    def databases(self, **sizes):
        """For each filled database: one client for each node."""
        for database in self.numbers:
            clients = [self.enterContext(Client3(node.client_port, PATIENCE)) for node in self.cluster.nodes]
            for client in clients:
                client.call("SELECT", database)
            fill(clients[0], **sizes)
            yield clients

    def test_every_node_opens_and_continues_an_export(self):
        for clients in self.databases():
            for protocol, first in zip((2, 3, 2), clients):
                for client in clients:
                    client.call("HELLO", protocol)
                for reply in first.call(*OPEN), first.pipeline([("MULTI",), OPEN, ("EXEC",)])[-1][0]:
                    total, rows = rows_of(reply[0])
                    self.assertEqual((COUNT, 30), (total, len(rows)))
                    self.assertEqual(list(range(COUNT)), numbers(read(reply, clients)))

    def test_pipelines_select_by_loaded_values(self):
        odd = [n for n in range(COUNT) if body(n)[:1] != b"0"]
        cases = {
            "FILTER substr(@body,0,1)!='0' SORTBY 2 @n DESC": (len(odd), odd[::-1]),
            "APPLY substr(@body,0,9) AS head SORTBY 1 @head": (COUNT, sorted(range(COUNT), key=body)),
            "SORTBY 1 @n LIMIT 20 1000 FILTER substr(@body,0,1)!='0'": (sum(n >= 20 for n in odd), [n for n in odd if n >= 20]),
        }
        for clients in self.databases():
            for steps, expected in cases.items():
                reply = clients[1].call(*f"FT.AGGREGATE i * LOAD 2 @n @body {steps} WITHCURSOR COUNT 70".split())
                self.assertEqual(expected, (reply[0][0], numbers(read(reply, clients))), steps)

    def test_a_result_that_fits_keeps_its_snapshot(self):
        for clients in self.databases(count=0):
            command = [*OPEN, "LIMIT", 250, 130]  # Its rows take several rounds.
            for is_queued in False, True:
                fill(clients[0])
                reply = clients[2].pipeline([("MULTI",), command, ("EXEC",)])[-1][0] if is_queued else clients[1].call(*command)
                clients[0].call("FLUSHDB")
                self.assertEqual(list(range(250, 380)), numbers(read(reply, clients)))

    def test_a_batch_has_its_keys_as_they_are_then(self):
        for clients in self.databases():
            reply = clients[1].call(*OPEN, "FILTER", "@n>=0")
            run(clients[0], [
                ("DEL", *(f"d:{n}" for n in range(60, 130))), ("SET", "d:200", "text"), ("PEXPIRE", "d:201", 1),
                ("HPEXPIRE", "d:202", 1, "FIELDS", 2, "n", "body"), ("HSET", "d:203", "n", -1), ("DEL", "d:204"),
                ("JSON.SET", "d:204", "$", "{}"), ("HSET", "d:205", "n", 9999, "body", "new"), ("HSET", "d:new", "n", 300),
                ("FT.DROPINDEX", "i")])
            wait_until("they have expired", lambda c=clients: c[0].call("EXISTS", "d:201", "d:202") == 0)
            self.assertEqual([*range(60), *range(130, 200), b"new", *range(206, COUNT)], numbers(read(reply, clients)))

    def test_json_documents(self):
        for clients in self.databases(count=0):
            clients[0].call(*"FT.CREATE j ON JSON SCHEMA $.n AS n NUMERIC".split())
            documents = [{"n": n, "body": body(n).decode()} for n in range(COUNT)]
            for document in documents:
                clients[0].call("JSON.SET", f"j:{document['n']}", "$", json.dumps(document))
            reply = clients[2].call(*"FT.AGGREGATE j * LOAD * SORTBY 1 @n WITHCURSOR COUNT 50".split())
            run(clients[0], [("DEL", "j:399"), ("HSET", "j:399", "n", 1)])
            self.assertTrue(documents[:399] == [json.loads(row[b"$"]) for row in read(reply, clients)])

    def test_an_export_ends_when_its_user_loses_a_permission(self):
        admin = self.enterContext(self.cluster.leader().client(PATIENCE))
        for clients in self.databases():
            admin.call(*"ACL SETUSER app reset on nopass ~d:?? ~d:??? +@read".split())
            for client in clients:
                client.call("AUTH", "app", "any")
            self.assertEqual(list(range(10, COUNT)), numbers(read(clients[1].call(*OPEN), clients)))

            cursor = clients[1].call(*OPEN)[1]
            admin.call(*"ACL SETUSER app resetkeys ~d:1?".split())
            for client in clients:
                self.assertRaisesRegex(ReplyError, "^(Cursor not found|NOPERM)", client.call, "FT.CURSOR", "READ", "i", cursor)

    def test_concurrent_readers_get_each_row_once(self):
        def drain(client, cursor):
            rows = []
            try:
                rows += read([[0], cursor], [client])
            except ReplyError as error:
                self.assertEqual("Cursor not found", str(error))
            return rows

        for clients in self.databases():
            batch, cursor = clients[0].call(*OPEN)
            with ThreadPoolExecutor(len(clients)) as pool:
                parts = list(pool.map(drain, clients, itertools.repeat(cursor)))
            self.assertEqual(list(range(COUNT)), sorted(numbers(itertools.chain(rows_of(batch)[1], *parts))))

    def test_clients_may_leave_during_a_read(self):
        for database, clients in zip(self.numbers, self.databases()):
            cursor = clients[0].call(*OPEN)[1]
            for node in self.cluster.nodes * 3:
                with node.client(PATIENCE) as leaver:
                    leaver.call("SELECT", database)
                    leaver.send("FT.CURSOR", "READ", "i", cursor, "COUNT", 1)  # It may be late, but not take the last row.
            self.assertEqual(COUNT - 1, numbers(read([[0], cursor], clients))[-1])


class Unsharded(Cases, unittest.TestCase):
    numbers = (0,)

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(3, memory_limit=LIMIT, **PATIENT))

    def test_an_export_is_lost_with_the_leader(self):
        client = next(self.databases())[0]
        cursor = client.call(*OPEN)[1]
        make_leader(self.cluster, self.cluster.followers()[0])
        self.assertRaisesRegex(ReplyError, "^Cursor not found$", client.call, "FT.CURSOR", "READ", "i", cursor)


class Sharded(Cases, unittest.TestCase):
    numbers = (0, 1, 2)  # Split, in shard 1, and in shard 0.

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(ShardedCluster(3, shards=2, split=[0], memory_limit=LIMIT, handoff_after=1, **PATIENT))
        cls.cluster.run("MOVE", 1, 1)

    def test_no_key_is_skipped_while_the_database_is_split_and_merged(self):
        self.numbers = (3,)
        clients = next(self.databases())
        for operation in ("SPLIT", 3), ("MERGE", 3, 1), ("MOVE", 3, 0):
            reply = clients[1].call(*OPEN[:-1], 1)
            submitted = self.cluster.submit(*operation)
            self.assertEqual(list(range(COUNT)), numbers(read(reply, clients)), operation)
            self.cluster.wait(submitted)

        reply = clients[1].call(*OPEN)
        self.cluster.run("SPLIT", 3)
        self.assertEqual(list(range(COUNT)), numbers(read(reply, clients)))

    def test_an_export_survives_new_leaders(self):
        clients = next(self.databases())
        leaders = itertools.cycle(itertools.permutations(self.cluster.nodes, 2))
        reply = clients[0].call(*OPEN[:-1], 150)
        self.assertEqual(list(range(COUNT)), numbers(read(reply, clients, lambda: self.cluster.lead(*next(leaders)))))

    def test_an_export_works_while_a_node_is_down(self):
        first, second, third = self.cluster.nodes
        self.cluster.lead(first, third)
        clients = next(self.databases())[:2]
        reply = clients[1].call(*OPEN)
        third.kill()
        self.addCleanup(third.wait_serving, PATIENCE)
        self.addCleanup(third.start)
        self.assertEqual(list(range(COUNT)), numbers(read(reply, clients)))
        self.assertEqual(list(range(COUNT)), numbers(read(second.call(*OPEN, timeout=PATIENCE), clients)))

    def test_it_opens_while_its_keys_are_written(self):
        clients = next(self.databases())
        with ThreadPoolExecutor(1) as pool:
            reading = pool.submit(lambda: [numbers(read(clients[1].call(*OPEN), clients[1:])) for _ in range(3)])
            while not reading.done():
                clients[0].call("HINCRBY", f"d:{random.randrange(COUNT)}", "visits", 1)
            self.assertEqual([list(range(COUNT))] * 3, reading.result())


class BesideRelease05(unittest.TestCase):
    def test_small_results_work_throughout_and_exports_once_all_nodes_are_upgraded(self):
        build_release("release-0.5")
        cluster = self.enterContext(ShardedCluster(3, shards=2, split=[0], start=False, memory_limit=LIMIT, **PATIENT))
        new, _, old = cluster.nodes
        old.bin = os.path.join(harness.TOP, "build/release-0.5/bin")
        cluster.start()
        clients = [self.enterContext(node.client(PATIENCE)) for node in cluster.nodes]
        fill(clients[0])
        small = [*OPEN, "LIMIT", 5, 50]
        for leaders in (new, old), (old, new), (new, new):
            cluster.lead(*leaders)
            for client in clients:
                for reply in client.call(*small), client.pipeline([("MULTI",), small, ("EXEC",)])[-1][0]:
                    self.assertEqual(list(range(5, 55)), numbers(read(reply, clients)))
                self.assertRaisesRegex(ReplyError, "^(OOM|TOOBIG)", client.call, *OPEN)

        start_other(old, harness.BIN)
        old.wait_serving(PATIENCE)
        clients[2] = self.enterContext(old.client(PATIENCE))

        def export():
            reply = clients[0].pipeline([OPEN])[0]
            return not isinstance(reply, ReplyError) and numbers(read(reply, clients))
        self.assertEqual(list(range(COUNT)), wait_until("the upgrade is known", export, PATIENCE))


class LargerThanMemory(unittest.TestCase):
    def test_cold_documents_of_three_times_the_memory_limit(self):
        count, size, limit = 2000, 200_000, LIMIT
        cluster = self.enterContext(ShardedCluster(1, shards=1, memory_limit=limit, segment_size=None, **PATIENT))
        (node,) = cluster.nodes
        client = self.enterContext(node.client(PATIENCE))
        fill(client, count, size)
        for is_split in False, True:
            if is_split:
                cluster.add_shard()
                cluster.run("SPLIT", 0, seconds=600)
            node.terminate()
            node.start().wait_serving(PATIENCE)
            client = self.enterContext(node.client(PATIENCE))
            rows = read(client.call(*"FT.AGGREGATE i * LOAD * SORTBY 1 @n WITHCURSOR".split()), [client])
            self.assertEqual([True] * count, [row[b"body"] == body(n, size) for n, row in enumerate(rows)])
            with open(f"/proc/{node.process.pid}/status", encoding="ascii") as status:
                peak = next(int(line.split()[1]) << 10 for line in status if line.startswith("VmHWM"))
            if not harness.sanitizer_flags():
                self.assertLess(peak, limit)


if __name__ == "__main__":
    harness.main()
