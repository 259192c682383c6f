#!/usr/bin/env python3
"""Cursors, aliases and FT.ALTER work through every node, with and without shards."""

import itertools
import unittest
from concurrent.futures import ThreadPoolExecutor

import harness
from harness import Cluster, ReplyError
from sharding import PATIENT, ShardedCluster
from test_upgrade import make_leader

PATIENCE = 60.0
COUNT = 30
OPEN = "FT.AGGREGATE a * LOAD 1 @n SORTBY 1 @n LIMIT 0 100 WITHCURSOR COUNT 4".split()
EVERYTHING = ("NOCONTENT", "SORTBY", "n", "LIMIT", 0, 100)


def fill(client):
    for name in "ab":
        client.pipeline([("HSET", f"{name}:{n}", "n", n, "tag", "x") for n in range(COUNT)])
        client.call("FT.CREATE", name, "PREFIX", 1, f"{name}:", "SCHEMA", "n", "NUMERIC")


def keys_of(name):
    return [COUNT, *(f"{name}:{n}".encode() for n in range(COUNT))]


class Cases:
    def databases(self):
        """For each filled database: one client for each node."""
        for database in self.numbers:
            clients = [self.enterContext(node.client(PATIENCE)) for node in self.cluster.nodes]
            for client in clients:
                client.call("SELECT", database)
            for index in clients[0].call("FT._LIST"):
                clients[0].call("FT.DROPINDEX", index, "DD")
            fill(clients[0])
            yield clients

    def read_all(self, reply, clients):
        (_, *rows), cursor = reply
        self.assertIn(cursor, range(1, 2**53))
        for client in itertools.islice(itertools.cycle(clients), COUNT):
            (_, *batch), following = client.call("FT.CURSOR", "READ", "a", cursor)
            rows += batch
            if following == 0:
                break
        self.assertRaisesRegex(ReplyError, "^Cursor not found$", clients[0].call, "FT.CURSOR", "READ", "a", cursor)
        return [int(row[1]) for row in rows]

    def test_every_node_continues_and_deletes_a_cursor_of_every_other(self):
        for clients in self.databases():
            for first, second in itertools.permutations(clients, 2):
                for reply in first.call(*OPEN), first.pipeline([("MULTI",), OPEN, ("EXEC",)])[-1][0]:
                    self.assertEqual(list(range(COUNT)), self.read_all(reply, clients))
                cursor = first.call(*OPEN)[1]
                read, delete = (("FT.CURSOR", word, "a", cursor) for word in ("READ", "DEL"))
                replies = second.pipeline([("HGET", "a:1", "n"), (*read, "COUNT", 1), ("HGET", "a:2", "n"), delete, delete])
                self.assertEqual([b"1", [[COUNT, [b"n", b"4"]], cursor], b"2", "OK"], replies[:4])
                self.assertEqual("Cursor does not exist", str(replies[4]))

    def test_large_rows_come_in_smaller_batches(self):
        clients = next(self.databases())
        clients[0].pipeline([("HSET", f"a:{n}", "text", bytes(300_000)) for n in range(COUNT)])
        self.addCleanup(clients[0].call, "FT.DROPINDEX", "a", "DD")
        reply = clients[2].call(*"FT.AGGREGATE a * LOAD 2 @n @text SORTBY 1 @n LIMIT 0 100 WITHCURSOR".split())
        self.assertEqual(14, len(reply[0][1:]), "a batch ends at 4 MiB")
        self.assertEqual(list(range(COUNT)), self.read_all(reply, clients))

    def test_clients_may_leave_during_a_read(self):
        clients = next(self.databases())
        for node in self.cluster.nodes * 10:
            with node.client(PATIENCE) as leaver:
                leaver.send_raw(leaver.encode(("FT.CURSOR", "READ", "a", clients[0].call(*OPEN)[1])) * 8)
        self.assertEqual(list(range(COUNT)), self.read_all(clients[0].call(*OPEN), clients))

    def test_an_id_that_was_never_issued_is_not_found(self):
        for node, cursor in itertools.product(self.cluster.nodes, (0, -1, 1, 63, 64, 65, 127, 128, 2047, 2**63 - 1)):
            self.assertRaisesRegex(ReplyError, "^Cursor not found$", node.call, "FT.CURSOR", "READ", "a", cursor, timeout=PATIENCE)

    def test_only_its_user_reads_a_cursor(self):
        self.cluster.leader().call(*"ACL SETUSER teens on nopass ~a:1? +@read".split(), timeout=PATIENCE)
        for clients in self.databases():
            foreign = clients[0].call(*OPEN)[1]
            for client in clients:
                client.call("AUTH", "teens", "any")
                self.assertRaisesRegex(ReplyError, "^Cursor not found$", client.call, "FT.CURSOR", "READ", "a", foreign)
            for client in clients:
                self.assertEqual(list(range(10, 20)), self.read_all(client.call(*OPEN), clients))

    def test_a_search_never_mixes_the_indexes_of_a_moving_alias(self):
        search = ("FT.SEARCH", "current", "*", *EVERYTHING)

        def move(writer, reader):
            for name in "ba" * 10:
                writer.call("FT.ALIASUPDATE", "current", name)
                self.assertEqual(keys_of(name), reader.call(*search))

        for first, second, third in self.databases():
            first.call("FT.ALIASADD", "current", "a")
            with ThreadPoolExecutor(1) as pool:
                moving = pool.submit(move, first, second)
                while not moving.done():
                    for reply in third.call(*search), third.pipeline([("MULTI",), search, ("EXEC",)])[-1][0]:
                        self.assertIn(reply, (keys_of("a"), keys_of("b")))
                moving.result()

    def test_an_index_is_altered_and_dropped_by_its_alias(self):
        for clients in self.databases():
            clients[0].call("FT.ALIASADD", "current", "a")
            clients[1].call(*"FT.ALTER current SCHEMA ADD tag TAG".split())
            for client in clients:
                self.assertEqual(keys_of("a"), client.call("FT.SEARCH", "current", "@tag:{x}", *EVERYTHING))
                info = client.call("FT.INFO", "current")
                self.assertEqual((b"a", COUNT, [b"current"]), (info[1], info[9], info[info.index("aliases") + 1]))
            clients[2].call("FT.DROPINDEX", "current", "DD")
            self.assertCountEqual(keys_of("b")[1:], clients[0].call("KEYS", "*"))
            clients[0].call(*"FT.CREATE a SCHEMA n NUMERIC".split())
            for client in clients:
                self.assertRaisesRegex(ReplyError, "^Unknown index name$", client.call, "FT.INFO", "current")
                self.assertRaisesRegex(ReplyError, "no such index", client.call, "FT.SEARCH", "current", "*")

    def test_a_cursor_is_lost_with_its_node_but_an_alias_is_not(self):
        owner, other = self.cluster.leader(), self.cluster.followers()[0]
        client = next(self.databases())[self.cluster.nodes.index(owner)]
        client.call("FT.ALIASADD", "current", "b")
        cursor = client.call(*OPEN)[1]
        owner.kill()
        self.addCleanup(self.cluster.wait_converged)
        self.addCleanup(owner.start)
        self.cluster.leader(PATIENCE)
        self.assertEqual(keys_of("b"), other.call("FT.SEARCH", "current", "*", *EVERYTHING, timeout=PATIENCE))
        self.assertRaisesRegex(ReplyError, "^Cursor not found$", other.call, "FT.CURSOR", "READ", "a", cursor, timeout=PATIENCE)


class Unsharded(Cases, unittest.TestCase):
    numbers = (0,)

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(3, **PATIENT))

    def test_a_reelected_leader_does_not_continue_a_cursor(self):
        leader, follower = self.cluster.leader(), self.cluster.followers()[0]
        client = next(self.databases())[0]
        cursor = client.call(*OPEN)[1]
        for node in follower, leader:
            make_leader(self.cluster, node)
        self.assertRaisesRegex(ReplyError, "^Cursor not found$", client.call, "FT.CURSOR", "READ", "a", cursor)


class Sharded(Cases, unittest.TestCase):
    numbers = (0, 1, 2)  # Split, in shard 1, and in shard 0.

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(ShardedCluster(3, shards=2, split=[0], handoff_after=1, **PATIENT))
        cls.cluster.run("MOVE", 1, 1)


if __name__ == "__main__":
    harness.main()
