#!/usr/bin/env python3
"""FT.ALTER and SWAPDB fail if their indexes would not fit, and the names of indexes. All sizes are far from the limit."""

import concurrent.futures
import os
import random
import subprocess
import time
import unittest

import harness
from harness import Cluster, ReplyError
from importing import run
from sharding import PATIENT, ShardedCluster
from test_import_verify import Proxy
from test_upgrade import TODAY, build_release, replace

RELEASE_0_4 = os.path.join(harness.TOP, "build/release-0.4/bin")
RELEASE_0_5 = os.path.join(harness.TOP, "build/release-0.5/bin")
COUNT = 2500
SMALL = {"memory_limit": "128mb", **PATIENT}
TOO_LARGE = r"OOM the search index(es)? would grow by about [\d.]+ MiB.*nothing was changed"
ADD_TEXT = "FT.ALTER notes SCHEMA ADD text TEXT".split()
ADD_TEXT_TO_COPY = "FT.ALTER copy SCHEMA ADD text TEXT".split()
COUNT_NOTES = "FT.SEARCH notes @kind:{note} LIMIT 0 0".split()


def setUpModule():
    os.environ["ASAN_OPTIONS"] = harness.small_asan_options(8)


def fill(client):
    """Writes 5 million words that all differ, which take far more than the memory limit in an index."""
    chooser = random.Random(1)
    for first in range(0, COUNT, 100):
        run(client, (("HSET", key, "kind", "note", "text", chooser.randbytes(8000).hex(" ", 4), "title", f"note {key % 100}")
                     for key in range(first, first + 100)))


class Case(unittest.TestCase):
    def connect(self, node):
        return self.enterContext(node.client(120))

    def assert_too_large(self, client, *command):
        self.assertRaisesRegex(ReplyError, TOO_LARGE, client.call, *command)

    def assert_only_the_title_fits(self, client):
        self.assert_too_large(client, *ADD_TEXT)
        self.assertEqual([COUNT], client.call(*COUNT_NOTES))
        client.call(*"FT.ALTER notes SCHEMA ADD title TEXT".split())
        self.assertEqual([COUNT // 100], client.call(*"FT.SEARCH notes @title:17 LIMIT 0 0".split()))
        self.assertEqual(COUNT, client.call("DBSIZE"))


class AlteredIndex(Case):
    def test_old_fields_stay_searchable_if_a_new_one_does_not_fit(self):
        for policy in "noeviction", "allkeys-lru":
            with self.subTest(policy), Cluster(1, **SMALL) as cluster:
                (node,) = cluster.nodes
                with node.client(120) as client:
                    client.call("CONFIG", "SET", "maxmemory-policy", policy)
                    client.call(*"FT.CREATE notes SCHEMA kind TAG".split())
                    fill(client)
                node.terminate()  # The values are cold afterwards.
                self.assert_only_the_title_fits(self.connect(node.start().wait_serving(60)))

    def fill_twins(self, client, names=("notes", "copy")):
        """The field `text` fits in one of the two indexes."""
        chooser = random.Random(1)
        run(client, [("FT.CREATE", name, "SCHEMA", "kind", "TAG") for name in names])
        run(client, (("HSET", key, "kind", "note", "text", chooser.randbytes(66).hex(" ", 6)) for key in range(15_000)))

    def test_an_estimate_includes_the_backfill_of_another_index(self):
        client = self.connect(self.enterContext(Cluster(1, **SMALL)).nodes[0])
        self.fill_twins(client)
        first, second = client.pipeline([ADD_TEXT, ADD_TEXT_TO_COPY])
        self.assertEqual("OK", first)
        self.assertRegex(str(second), TOO_LARGE)
        self.assertEqual([0], client.call("FT.SEARCH", "notes", "word"))

    def test_an_estimate_includes_the_backfill_in_another_database(self):
        client = self.connect(self.enterContext(Cluster(1, **SMALL)).nodes[0])
        for database in 1, 0:
            client.call("SELECT", database)
            self.fill_twins(client, ["notes"])
        first, _, second = client.pipeline([ADD_TEXT, ("SELECT", 1), ADD_TEXT])
        self.assertEqual("OK", first)
        self.assertRegex(str(second), TOO_LARGE)

    def test_fields_that_no_longer_fit_cost_nothing_after_a_restart_either(self):
        """Both estimates begin before either command is executed."""
        def check(client):
            replies = client.pipeline([("FT.SEARCH", name, "word") for name in ("notes", "copy")])
            self.assertIn("OOM the fields", str(replies))
            self.assertEqual([[15_000], [15_000], 15_000],
                             client.pipeline([COUNT_NOTES, "FT.SEARCH copy @kind:{note} LIMIT 0 0".split(), ("DBSIZE",)]))

        for policy in "noeviction", "allkeys-lru":
            with self.subTest(policy), Cluster(1, **SMALL) as cluster:
                (node,) = cluster.nodes
                client, other = self.connect(node), self.connect(node)
                other.call("PING")
                client.call("CONFIG", "SET", "maxmemory-policy", policy)
                self.fill_twins(client)
                node.pause()
                client.send_raw(" ".join(ADD_TEXT).encode() + b"\r\n")
                other.send_raw(" ".join(ADD_TEXT_TO_COPY).encode() + b"\r\n")
                node.resume()
                self.assertEqual(["OK", "OK"], [client.read(), other.read()])
                check(client)
                time.sleep(0.5)  # The leader logs the backfill at its next tick.
                node.terminate()
                check(self.connect(node.start().wait_serving(60)))

    def test_a_large_text_with_a_small_vocabulary_fits(self):
        """If each word were new, as nearly all are in the first documents, the index would take 200 MB."""
        client = self.connect(self.enterContext(Cluster(1, memory_limit="256mb", **PATIENT)).nodes[0])
        chooser, words = random.Random(1), [f"w{n}" for n in range(30_000)]
        client.call(*"FT.CREATE notes SCHEMA kind TAG".split())
        run(client, (("HSET", key, "kind", "note", "text", " ".join(chooser.choices(words, k=60))) for key in range(20_000)))
        client.call(*ADD_TEXT)
        self.assertEqual([20_000], client.call(*"FT.SEARCH notes -@text:absent LIMIT 0 0".split()))

    def test_concurrent_commands_through_followers_get_their_own_verdicts(self):
        cluster = self.enterContext(Cluster(3, **SMALL))
        client = self.connect(cluster.leader())
        client.call(*"FT.CREATE notes SCHEMA kind TAG".split())
        fill(client)

        def alter(number):
            with cluster.followers()[number % 2].client(120) as own:
                return own.pipeline([("FT.ALTER", "notes", "SCHEMA", "ADD", "title" if number < 2 else "text", "AS", f"f{number}", "TEXT")])[0]
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            replies = list(pool.map(alter, range(4)))
        self.assertEqual(["OK", "OK", "OOM", "OOM"], [str(reply).split()[0] for reply in replies])


class Shards(Case):
    def start(self, split=(), programs=(TODAY, TODAY)):
        self.cluster = self.enterContext(ShardedCluster(2, shards=2, split=split, start=False, **{**SMALL, "memory_limit": "192mb"}))
        for node, program in zip(self.cluster.nodes, programs, strict=True):
            node.bin = program
        self.cluster.start().lead(*self.cluster.nodes)
        return self.connect(self.cluster.nodes[1])

    def test_an_index_in_a_split_database_and_in_another_shard(self):
        client = self.start(split=[0])
        self.cluster.run("MOVE", 1, 1)
        for database in 0, 1:
            run(client, [("SELECT", database), "FT.CREATE notes SCHEMA kind TAG".split()])
            fill(client)
            self.assert_only_the_title_fits(client)

    def test_an_estimate_includes_the_backfills_of_all_shards(self):
        """Each field fits by itself."""
        for split in (), (0, 1):
            with self.subTest(split), ShardedCluster(1, shards=2, split=split, **{**SMALL, "memory_limit": "160mb"}) as cluster:
                if not split:
                    cluster.run("MOVE", 1, 1)
                client, chooser = self.connect(cluster.nodes[0]), random.Random(1)
                for database in 1, 0:
                    run(client, [("SELECT", database), "FT.CREATE notes SCHEMA kind TAG".split()])
                    run(client, (("HSET", key, "kind", "note", "text", chooser.randbytes(66).hex(" ", 6)) for key in range(19_000)))
                first, _, second, _ = client.pipeline([ADD_TEXT, ("SELECT", 1), ADD_TEXT, ("SELECT", 0)])
                self.assertEqual("OK", first)
                self.assertRegex(str(second), TOO_LARGE)
                self.assertEqual([0], client.call("FT.SEARCH", "notes", "word"))

    def test_a_swap_does_not_wait_for_another_shard_that_has_no_leader(self):
        cluster = self.enterContext(ShardedCluster(3, shards=1, park=30_000))
        first, second, third = cluster.nodes
        cluster.add_shard(second, third)
        cluster.run("MOVE", 5, 1)
        cluster.lead(first, third)
        client = self.connect(first)
        run(client, ["FT.CREATE notes SCHEMA kind TAG".split(), ("HSET", "k", "kind", "note")])
        third.kill()
        harness.wait_until("shard 1 has no leader", lambda: not cluster.shards(first)[1]["leader"])
        begun = time.monotonic()
        for _ in range(4):
            self.assertEqual("OK", client.call("SWAPDB", 0, 2))
        self.assertLess(time.monotonic() - begun, 15)  # Each would wait 6 seconds for a report.

    def test_old_fields_are_searched_and_written_while_new_ones_are_indexed(self):
        client = self.start(split=[0])
        client.call(*"FT.CREATE notes SCHEMA kind TAG".split())
        text = " ".join(f"w{n}" for n in range(1000))
        run(client, (("HSET", key, "kind", "note", "text", text) for key in range(COUNT)))
        client.call(*ADD_TEXT)
        waiting = self.connect(self.cluster.nodes[0])
        waiting.send_raw(b"MULTI\r\nFT.SEARCH notes w7 LIMIT 0 0\r\nEXEC\r\n")
        for key in range(100):
            self.assertEqual([0, [key + 1]], client.pipeline([("HSET", key, "kind", "draft"), "FT.SEARCH notes @kind:{draft} LIMIT 0 0".split()]))
        self.assertEqual(["OK", "QUEUED", [[COUNT]]], [waiting.read() for _ in range(3)])
        self.assertEqual([100], client.call("FT.SEARCH", "notes", "w999 @kind:{draft}", "LIMIT", 0, 0))

    def test_swaps_within_a_shard_between_shards_and_with_a_split_database(self):
        client = self.start(split=[3])
        for database in 1, 2:
            self.cluster.run("MOVE", database, 1)
        client.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        client.call("SELECT", 1)
        fill(client)
        for database in 0, 2, 3:
            run(client, [("SELECT", database), "FT.CREATE notes SCHEMA text TEXT".split()])
            self.assert_too_large(client, "SWAPDB", 1, database)
            self.assert_too_large(client, "EVAL", "redis.call('SET', KEYS[1], 1) return redis.call('SWAPDB', ARGV[1], 1)", 1, "k", database)
            self.assertRegex(str(client.pipeline([("MULTI",), ("SET", "k", 1), ("SWAPDB", database, 1), ("EXEC",)])[-1]), "^EXECABORT.*" + TOO_LARGE)
            self.assertEqual(0, client.call("DBSIZE"))
        self.assertEqual(COUNT, run(client, [("SELECT", 1), ("DBSIZE",)])[1])

        run(client, [("DEL", *range(10, COUNT)), ("SWAPDB", 1, 3), ("SELECT", 3)])
        self.assertEqual([10], client.call(*"FT.SEARCH notes * LIMIT 0 0".split()))

    def test_a_shard_with_an_old_leader_is_assumed_to_be_like_the_others(self):
        build_release("release-0.5")
        self.start(split=[0], programs=(RELEASE_0_5, RELEASE_0_5)).close()
        replace(self.cluster.nodes[0], TODAY)
        self.cluster.lead(*self.cluster.nodes)
        client = self.connect(self.cluster.nodes[1])
        client.call(*"FT.CREATE notes SCHEMA kind TAG".split())
        fill(client)
        self.assert_only_the_title_fits(client)


class IndexNames(Case):
    def test_an_alias_takes_the_name_of_an_index_only_by_an_update_and_is_copied(self):
        source, target = (self.enterContext(Cluster(1, cluster_token=name)) for name in ("source", "target"))
        ours, theirs = self.connect(source.nodes[0]), self.connect(target.nodes[0])
        run(ours, [("FT.CREATE", name, "SCHEMA", "title", "TEXT") for name in ("books", "films")])
        self.assertRaisesRegex(ReplyError, "^Alias conflicts with an existing index name", ours.call, "FT.ALIASADD", "books", "films")
        ours.call("FT.ALIASUPDATE", "books", "films")

        backup = os.path.join(source.directory, "backup")
        for cluster, words in (source, ("backup", "save", backup)), (target, ("import", backup)), (target, ("import", backup)):
            done = cluster.kvctl(*words)
            self.assertEqual(0, done.returncode, done)
        for client in ours, theirs:
            self.assertEqual(b"books", client.call("FT.INFO", "books")[1])
            client.call("FT.DROPINDEX", "books")
            self.assertEqual(b"films", client.call("FT.INFO", "books")[1])

    def test_an_index_that_was_pipelined_with_a_flush_can_be_created_again(self):
        client = self.connect(self.enterContext(Cluster(3)).followers()[0])
        for number in range(5):
            create = "FT.CREATE", f"i{number}", "SCHEMA", "t", "TEXT"
            run(client, [create, ("FLUSHDB",)])
            self.assertEqual("OK", client.call(*create))


class OldKvctl(Case):
    def test_only_a_client_that_probes_all_databases_gets_both_texts(self):
        cluster = self.enterContext(ShardedCluster(2, shards=1, **PATIENT))
        for is_sharded in False, True:
            if is_sharded:
                cluster.add_shard()
            for node in cluster.nodes:
                for databases, text in (range(16), "Unknown Index name: no such index"), (range(15), "Unknown Index name"), \
                                       ([3, *range(16)], "Unknown Index name"):
                    replies = self.connect(node).pipeline([*(("SELECT", number) for number in databases), ("SELECT", 0), ("FT.DROPINDEX", "gone")])
                    self.assertEqual(text, str(replies[-1]))

    def test_kvctl_0_4_continues_after_a_drop_that_was_executed_already(self):
        def old_kvctl(node, *words):
            return subprocess.run([os.path.join(RELEASE_0_4, "kvctl"), "--nodes", f"{node.host}:{node.client_port}", *words],
                                  env=harness.clean_environment(), capture_output=True, text=True, check=False, timeout=60 * harness.SLOW)

        build_release("release-0.4")
        source, target = (self.enterContext(Cluster(1, start=False, cluster_token=name)) for name in ("source", "target"))
        (old,), (new,) = source.nodes, target.nodes
        old.bin = RELEASE_0_4
        old.start().wait_serving().call("SET", "k", 1)
        backup = os.path.join(source.directory, "backup")
        self.assertEqual(0, old_kvctl(old, "backup", "save", backup).returncode)

        drops = []
        proxy = self.enterContext(Proxy(new.client_port, b"FT.DROPINDEX", lambda: drops.append(new.call("FT.DROPINDEX", "stale"))))
        new.start({"advertise_client": proxy.url.removeprefix("redis://")}).wait_serving().call(*"FT.CREATE stale SCHEMA t TEXT".split())
        done = old_kvctl(new, "import", backup, "--prune", "--yes")
        self.assertEqual((0, ["OK"]), (done.returncode, drops), done)


if __name__ == "__main__":
    harness.main()
