#!/usr/bin/env python3
"""All parts of a search follow the same rules, while the default dialect changes and during an upgrade from 0.5."""

import concurrent.futures
import contextlib
import json
import threading
import unittest

import harness
import redis_mode
from harness import Cluster, ReplyError, wait_until
from sharding import PATIENT, ShardedCluster
from test_upgrade import TODAY, build_release, finalize, replace
from test_upgrade_0_5 import RELEASE_0_5

OPTION = "search-default-dialect"
COUNT = 400
TITLES = "final report", "draft report", "d\u2019Arc", "invoice"
# The dialects give this query different matches, and different numbers of nodes.
AMBIGUOUS = "FT.SEARCH", "i", "-@title:draft report", "WITHSCORES", "RETURN", 1, "title", "LIMIT", 5, 60
# Release 0.5 has other statistics or rows for each of these. The last one fetches its fields in a round of its own.
CORRECTED = [("FT.SEARCH", "i", "@title:$p", "WITHSCORES", "NOCONTENT", "PARAMS", 2, "p", TITLES[2], "DIALECT", 2),
             ("FT.SEARCH", "i", "~@shelf:{top}", "WITHSCORES", "NOCONTENT"),
             ("FT.SEARCH", "i", "*", "SORTBY", "n", "RETURN", 2, "__key", "shelf", "LIMIT", COUNT - 2, 2)]


def fill(node, database=0):
    with node.client(60) as client:
        client.call("SELECT", database)
        client.call(*"FT.CREATE i ON JSON SCHEMA $.title AS title TEXT $.note AS note TEXT $.shelf AS shelf TAG $.n AS n NUMERIC".split())
        client.pipeline([("JSON.SET", f"k{n}", "$", json.dumps({"title": TITLES[n % 4], "shelf": None if n % 2 else "top", "n": n}))
                         for n in range(COUNT)])


def search(node, command, database=0):
    """The replies without locks, and with them in a transaction."""
    with node.client(60) as client:
        _, alone, _, _, queued = client.pipeline([("SELECT", database), command, ("MULTI",), command, ("EXEC",)])
    return [alone, queued[0] if isinstance(queued, list) else queued]


def dialect(node):
    return int(node.call("FT.CONFIG", "GET", "DEFAULT_DIALECT")[0][1])


class Case(unittest.TestCase):
    @contextlib.contextmanager
    def searching(self, nodes, commands):
        """Repeats the commands on each node. Afterwards, the list has the distinct replies to each."""
        stop, seen = threading.Event(), [set() for _ in commands]

        def repeat(node):
            for _ in range(10000):
                is_last = stop.is_set()
                for command, replies in zip(commands, seen, strict=True):
                    replies.update(map(repr, search(node, command)))
                if is_last:
                    return
        with concurrent.futures.ThreadPoolExecutor(len(nodes)) as pool:
            runs = [pool.submit(repeat, node) for node in nodes]
            try:
                wait_until("each command has a reply", lambda: all(seen), 60)
                yield seen
            finally:
                stop.set()
        for run in runs:
            run.result()


class Sharded(Case):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(ShardedCluster(3, shards=2, split=[0], **PATIENT))
        cls.nodes = cls.cluster.nodes
        cls.cluster.run("MOVE", 1, 1)
        cls.cluster.lead(*cls.nodes[:2])
        for database in 0, 1:
            fill(cls.nodes[0], database)

    def test_a_change_applies_at_once_everywhere_and_no_search_mixes_dialects(self):
        expected = {number: search(self.nodes[0], (*AMBIGUOUS, "DIALECT", number))[0] for number in (1, 2)}
        self.assertEqual([300, 100], [reply[0] for reply in expected.values()])
        with self.searching(self.nodes, [AMBIGUOUS]) as seen:
            for turn in range(30):
                number = 2 - turn % 2
                words = ("CONFIG", "SET", OPTION) if turn % 4 < 2 else ("FT.CONFIG", "SET", "DEFAULT_DIALECT")
                self.nodes[turn % 3].call(*words, number, timeout=60)
                reader = self.nodes[(turn + 1) % 3]
                self.assertEqual([expected[number]] * 4, search(reader, AMBIGUOUS, 1) + search(reader, AMBIGUOUS))
                self.assertEqual(number, dialect(reader))
        self.assertEqual(set(map(repr, expected.values())), seen[0])

    def test_values_nulls_and_sort_keys_cross_shards(self):
        node = self.nodes[2]
        for command in *CORRECTED, (*CORRECTED[2], "WITHSORTKEYS", "WITHOUTCOUNT"):
            self.assertEqual(search(node, command, 1), search(node, command))
        self.assertEqual(COUNT // 4, node.call(*CORRECTED[0])[0])
        self.assertEqual([COUNT, b"k398", b"#398", [b"__key", b"k398", b"shelf", b"top"],
                          b"k399", b"#399", [b"__key", b"k399", b"shelf", None]], node.call(*CORRECTED[2], "WITHSORTKEYS"))

    def test_a_change_needs_all_databases(self):
        self.nodes[0].call("ACL", "SETUSER", "tenant", "on", ">secret", "~*", "+@all", "db=1", timeout=60)
        with self.nodes[0].client(60) as client:
            client.call("AUTH", "tenant", "secret")
            client.call("SELECT", 1)
            self.assertEqual(1, len(client.call("FT.CONFIG", "GET", "*")))
            self.assertRaisesRegex(ReplyError, "NOPERM", client.call, "FT.CONFIG", "SET", "DEFAULT_DIALECT", 2)


class Upgrade(Case):
    def test_searches_have_the_rules_of_0_5_until_they_all_change(self):
        build_release("release-0.5")
        cluster = self.enterContext(ShardedCluster(3, shards=2, split=[0], start=False, **PATIENT))
        for node in cluster.nodes:
            node.bin = RELEASE_0_5
        new, old, third = nodes = cluster.start().nodes
        fill(old)
        before = [search(old, command)[0] for command in CORRECTED]
        self.assertEqual((0, []), (before[0][0], before[2][-1]))

        replace(new, TODAY)
        for leaders in (new, old), (old, new):
            cluster.lead(*leaders)
            for node in nodes:
                self.assertEqual([[reply] * 2 for reply in before], [search(node, command) for command in CORRECTED])
            self.assertRaisesRegex(ReplyError, f"{OPTION}.*upgrade finalize", new.call, "CONFIG", "SET", OPTION, 2, timeout=60)
            self.assertRaisesRegex(ReplyError, "WITHSORTKEYS", new.call, *CORRECTED[2], "WITHSORTKEYS", timeout=60)

        for node in old, third:
            replace(node, TODAY)
        cluster.lead(new, old)
        with self.searching(nodes, CORRECTED) as seen:
            finalize(cluster)
            wait_until("the rules change", lambda: all(node.call(*CORRECTED[0], timeout=60)[0] > 0 for node in nodes), 60)
        after = [search(old, command)[0] for command in CORRECTED]
        self.assertEqual([{repr(first), repr(last)} for first, last in zip(before, after, strict=True)], seen)
        self.assertEqual("OK", third.call("CONFIG", "SET", OPTION, 2, timeout=60))


class Configured(unittest.TestCase):
    def test_the_option_is_the_first_value_of_a_cluster(self):
        cluster = self.enterContext(ShardedCluster(2, shards=2, split=[0], **PATIENT))
        fill(cluster.nodes[0])
        for expected, count in (2, 100), (1, 300):
            for node in cluster.nodes:
                node.kill()
            for node in cluster.nodes:
                node.start({OPTION: 2})
            for node in cluster.nodes:
                node.wait_serving(60)
                wait_until("all shards have it", lambda node=node, count=count: node.call(*AMBIGUOUS, timeout=60)[0] == count, 60)
                self.assertEqual(expected, dialect(node))
            cluster.nodes[0].call("CONFIG", "SET", OPTION, 1, timeout=60)
        wait_until("a node warns", lambda: f"{OPTION} stays 1" in cluster.nodes[0].log(), 30)

    def test_the_option_applies_at_each_start_of_a_single_node(self):
        node = self.enterContext(Cluster(1, search_default_dialect=2)).nodes[0]
        for _ in range(2):
            wait_until("it is stored", lambda: dialect(node) == 2, 30)
            node.call("CONFIG", "SET", OPTION, 1)
            self.assertEqual(1, dialect(node))
            node.kill()
            node.start().wait_serving()


class RedisServer(redis_mode.Case):
    def test_the_directive_applies_at_each_start(self):
        for flags, expected in (("--" + OPTION, 2), 2), ((), 1):
            server = self.start(*flags)
            self.assertEqual(expected, dialect(server))
            server.call("FT.CONFIG", "SET", "DEFAULT_DIALECT", 2)
            server.stop()
        self.assert_rejected(OPTION, "--" + OPTION, 3)


if __name__ == "__main__":
    harness.main()
