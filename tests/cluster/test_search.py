#!/usr/bin/env python3
"""Searches are exact and linearizable across shards, migrations and failovers. tests/node/test_search.c has the syntax."""

import json
import random
import struct
import threading
import unittest

import harness
from harness import Cluster, ReplyError, wait_until
from search_oracle import SCHEMA, Oracle, document
from sharding import PATIENT, ShardedCluster

PATIENCE = 60.0
ORIGIN = ("PARAMS", 2, "q", struct.pack("<40f", *[0] * 40), "DIALECT", 2)


def fill(client, count, seed=1):
    chance = random.Random(seed)
    documents = {f"doc:{number}".encode(): document(chance) for number in range(count)}
    replies = client.pipeline([("JSON.SET", key, "$", json.dumps(value)) for key, value in documents.items()])
    assert set(replies) == {"OK"}, replies
    return documents


def info(client, name="i"):
    reply = client.call("FT.INFO", name)
    return dict(zip(reply[::2], reply[1::2], strict=True))


class Sharded(unittest.TestCase):
    """Database 0 is split over two shards."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(ShardedCluster(2, shards=2, split=[0], **PATIENT))

    def connect(self, database=0):
        leader = self.cluster.shard_leader(0)
        client = self.enterContext(next(node for node in self.cluster.nodes if node is not leader).client(PATIENCE))
        client.call("SELECT", database)
        return client

    def indexed(self, database, count):
        client = self.connect(database)
        documents = fill(client, count)
        client.call("FT.CREATE", "i", *SCHEMA)
        self.addCleanup(client.call, "FT.DROPINDEX", "i", "DD")
        return client, documents

    def test_random_queries_agree_with_a_scan_and_with_a_whole_database(self):
        count = 2200  # Each shard evaluates more than one window of slots.
        (split, documents), (whole, _) = self.indexed(0, count), self.indexed(1, count)
        oracle = Oracle(documents.values(), random.Random(2))
        for _ in range(150):
            query, score = oracle.query()
            scores = {key: found for key, value in documents.items() if (found := score(value)) is not None}
            keys = sorted(scores)
            by_number = sorted(keys, key=lambda key: -documents[key]["n"])
            nearest = sorted(keys, key=lambda key: sum(x * x for x in documents[key]["v"]))[:5]
            commands = [("FT.SEARCH", "i", query, "NOCONTENT", "SORTBY", "n", "DESC", "LIMIT", 3, 7, *ORIGIN),
                        ("FT.SEARCH", "i", f"({query})=>[KNN 5 @v $q]", "NOCONTENT", *ORIGIN),
                        ("FT.SEARCH", "i", query, "WITHSCORES", *ORIGIN),
                        ("FT.AGGREGATE", "i", query, "GROUPBY", 1, "@tag", "REDUCE", "AVG", 1, "n", *ORIGIN),
                        ("FT.SEARCH", "i", query, "WITHSCORES", "NOCONTENT", "LIMIT", 0, count, *ORIGIN),
                        ("FT.SEARCH", "i", query, "WITHSCORES", "SCORER", "TFIDF", "FILTER", "n", "(20", "inf", *ORIGIN)]
            replies = split.pipeline(commands)
            self.assertEqual([[len(keys), *by_number[3:10]], [len(nearest), *nearest]], replies[:2], query)
            self.assertEqual(whole.pipeline(commands), replies, query)
            self.assertEqual(len({documents[key]["tag"] for key in keys}), replies[3][0], query)
            self.assertEqual(keys, sorted(replies[4][1::2]), query)
            for key, found in zip(replies[4][1::2], replies[4][2::2], strict=True):
                self.assertAlmostEqual(scores[key], float(found), msg=query)
            self.assertEqual(replies[4][1:21:2], replies[2][1::3], query)
            self.assertEqual(sum(documents[key]["n"] > 20 for key in keys), replies[5][0], query)
        self.assertEqual(count, info(split)["num_docs"])

    def test_a_search_never_sees_half_a_transaction_while_slots_move(self):
        client, documents = self.indexed(2, 40)
        writer, stop, errors = self.connect(2), threading.Event(), []
        client.pipeline([("JSON.SET", key, "$.tag", '"x"' if key == b"doc:0" else '"a"') for key in documents])

        def pass_the_token():
            for step in range(1_000_000):
                reply = writer.pipeline([("MULTI",), ("JSON.SET", f"doc:{step % 40}", "$.tag", '"a"'),
                                         ("JSON.SET", f"doc:{(step + 1) % 40}", "$.tag", '"x"'), ("EXEC",)])[-1]
                errors.extend([reply] if reply != ["OK", "OK"] else [])
                if stop.is_set() or errors:
                    return
        thread = threading.Thread(target=pass_the_token)
        thread.start()
        self.addCleanup(thread.join)
        self.addCleanup(stop.set)
        holders = set()

        def check():
            total, key, fields = client.call("FT.SEARCH", "i", "@tag:{x}", "RETURN", 1, "tag")
            self.assertEqual((1, [b"tag", b"x"]), (total, fields))
            self.assertEqual([40], client.call("FT.SEARCH", "i", "*", "LIMIT", 0, 0))
            holders.add(key)
        for operation in ("SPLIT", 2), ("MERGE", 2, 1):
            submitted = self.cluster.submit(*operation)
            for _ in range(20_000):
                check()
                if self.cluster.listing()["operation"]["state"] != "running" and len(holders) > 3:
                    break
            self.cluster.wait(submitted)
            check()
        self.assertEqual([], errors)
        self.assertGreater(len(holders), 3)

    def test_permissions_apply_before_the_limit_in_every_shard(self):
        client, documents = self.indexed(0, 100)
        client.call("ACL", "SETUSER", "reader", "on", ">secret", "%R~doc:?7", "+@search", "(+exists ~*)")
        reader = self.connect()
        reader.call("AUTH", "reader", "secret")
        keys = sorted(key for key in documents if len(key) == 6 and key.endswith(b"7"))
        self.assertEqual([9, *keys[:4]], reader.call("FT.SEARCH", "i", "*", "NOCONTENT", "LIMIT", 0, 4))
        self.assertRaisesRegex(ReplyError, "NOPERM", reader.call, "FT.DROPINDEX", "i", "DD")
        self.assertRaisesRegex(ReplyError, "NOPERM|unknown", client.call, "\r\nft-delete", "i")

    def test_a_search_that_times_out_releases_all_shards(self):
        client, documents = self.indexed(0, 2000)
        query = " ".join(["-@text:*zz*"] * 4000)
        self.assertRaisesRegex(ReplyError, "Timeout limit", client.call, "FT.SEARCH", "i", query, "TIMEOUT", 1, "DIALECT", 2)
        self.assertEqual(20, client.call("DEL", *list(documents)[:20]))
        self.assertEqual([1980], client.call("FT.SEARCH", "i", "-*zz*", "LIMIT", 0, 0))

    def test_a_search_works_in_a_transaction_that_only_reads(self):
        client, _ = self.indexed(0, 20)
        count = ("FT.SEARCH", "i", "*", "LIMIT", 0, 0)
        self.assertEqual([[20], 1, [20]], client.pipeline([("MULTI",), count, ("EXISTS", "doc:1"), count, ("EXEC",)])[-1])
        self.assertIn("cannot write", str(client.pipeline([("MULTI",), ("DEL", "none"), count, ("EXEC",)])))

    def test_dropping_with_dd_deletes_the_documents_of_all_shards(self):
        client = self.connect()
        client.call("FT.CREATE", "i", *SCHEMA)
        keys = fill(client, 50)
        client.call("SET", "doc:string", 1)
        self.assertEqual("OK", client.call("FT.DROPINDEX", "i", "DD"))
        self.assertEqual([0, 1, []], client.pipeline([("EXISTS", *keys), ("DEL", "doc:string"), ("FT._LIST",)]))
        self.assertRaisesRegex(ReplyError, "no such index", client.call, "FT.SEARCH", "i", "*")

    def test_dropping_with_dd_works_when_shard_0_has_none_of_the_database(self):
        self.cluster.run("MOVE", 3, 1)
        client = self.connect(3)
        client.call("FT.CREATE", "i", *SCHEMA)
        fill(client, 50)
        self.assertEqual("OK", client.call("FT.DROPINDEX", "i", "DD"))
        self.assertEqual([0, []], client.pipeline([("DBSIZE",), ("FT._LIST",)]))
        self.assertRaisesRegex(ReplyError, "no such index", client.call, "FT.SEARCH", "i", "*")


class Failures(unittest.TestCase):
    def test_a_new_leader_needs_no_build_and_a_restart_builds_again(self):
        with Cluster(3, segment_size="1mb", park=60000) as cluster:
            query = ("FT.SEARCH", "i", "(fox)=>[KNN 20 @v $q]", "LIMIT", 0, 20, *ORIGIN)
            leader = cluster.leader()
            with cluster.followers()[0].client(PATIENCE) as client:
                client.call("FT.CREATE", "i", *SCHEMA)
                fill(client, 2000)
                expected = client.call(*query)
                self.assertEqual(41, len(expected))
                cluster.wait_converged()
                leader.kill()
                state = wait_until("a new leader replies", lambda: info(client), PATIENCE)
                self.assertEqual((0, 2000), (state["indexing"], state["num_docs"]))
                self.assertEqual(expected, client.call(*query))
            for node in cluster.alive():
                node.kill()
            cluster.start()
            self.assertEqual(expected, cluster.leader().call(*query, timeout=PATIENCE))

    def test_a_cache_keeps_the_documents_that_fit_with_their_index(self):
        with Cluster(3, max_index_memory="4mb", park=60000) as cluster, cluster.followers()[0].client(PATIENCE) as client:
            client.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
            for batch in range(30):
                replies = client.pipeline([("HSET", f"k{batch}:{key}", "t", " ".join(f"w{batch}x{key}x{n}" for n in range(100)))
                                           for key in range(50)])
                self.assertEqual({1}, set(replies))
                if batch == 15:
                    client.call("FT.CREATE", "i", "SCHEMA", "t", "TEXT")
                if batch == 22:
                    cluster.leader().kill()
                    cluster.leader()
            wait_until("all remaining keys are indexed",
                       lambda: client.call("FT.SEARCH", "i", "*", "LIMIT", 0, 0) == [client.call("DBSIZE")], PATIENCE)
            self.assertIn(client.call("DBSIZE"), range(200, 400), "each document takes about 14 KB")


if __name__ == "__main__":
    harness.main()
