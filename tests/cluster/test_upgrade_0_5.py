#!/usr/bin/env python3
"""Nodes of release 0.5 run in one cluster with today's, and a cluster can return to 0.5 even after its last upgrade."""

import itertools
import os
import pathlib
import secrets
import shutil
import unittest

import data
import harness
import release_data
import test_encryption
import test_upgrade_0_3
from harness import wait_until
from history import Load
from sharding import PATIENT, ShardedCluster
from test_upgrade import TODAY, RollingUpgrade, addresses, build_release, kvctl, replace

RELEASE_0_5 = os.path.join(harness.TOP, "build/release-0.5/bin")
REDISBLOOM_RDB = os.path.join(harness.TOP, "tests/fuzz/corpus/rdb/file-of-redisbloom")


def setUpModule():
    build_release("release-0.5")


class Unsharded(RollingUpgrade):
    def test_every_node_leads_while_one_after_the_other_is_upgraded(self):
        self.upgrade_in_use(RELEASE_0_5)


class BloomFilters(unittest.TestCase):
    def test_filters_are_rejected_and_skipped_until_the_upgrade_is_finalized(self):
        def expect_skipped():
            done = cluster.kvctl("import", REDISBLOOM_RDB)
            self.assertEqual(4, done.stderr.count("it is a Bloom filter; upgrade all nodes"), done.stderr)
            self.assertEqual([b"older"], node.call("KEYS", "*"))

        cluster = self.enterContext(harness.Cluster(1, start=False))
        node = cluster.nodes[0]
        node.bin = RELEASE_0_5
        node.start().wait_serving().call("SET", "older", 1)
        expect_skipped()
        replace(node, TODAY)
        expect_skipped()
        self.assertRaisesRegex(harness.ReplyError, "upgrade finalize", node.call, "BF.ADD", "k", "a")
        self.assertEqual(0, cluster.kvctl("upgrade", "finalize", "--yes").returncode)
        cluster.kvctl("import", REDISBLOOM_RDB)
        self.assertEqual([1, 0], node.call("BF.MEXISTS", "sparse", "a", "c"))


class RegularExpressions(unittest.TestCase):
    def test_a_definition_has_only_the_syntax_of_0_5_until_the_upgrade_is_finalized(self):
        old, new = r'$[?(@ =~ "\\Qa.\\E|^b++$")]', r'$[?(@ =~ "\\u0063")]'
        cluster = self.enterContext(harness.Cluster(1, start=False))
        node = cluster.nodes[0]
        node.bin = RELEASE_0_5
        node.start().wait_serving().call("JSON.SET", "k", "$", '["a.", "ab", "bb", "c"]')
        node.call("FT.CREATE", "old", "ON", "JSON", "SCHEMA", old, "AS", "f", "TAG")
        changes = ("FT.CREATE", "new", "ON", "JSON", "SCHEMA"), ("FT.ALTER", "old", "SCHEMA", "ADD")

        replace(node, TODAY)
        self.assertCountEqual([b"a.", b"bb"], node.call("FT.TAGVALS", "old", "f"))
        self.assertEqual(b'["c"]', node.call("JSON.GET", "k", new))
        node.call("FT.CREATE", "common", "ON", "JSON", "SCHEMA", '$[?(@ =~ "^c")]', "AS", "f", "TAG")
        for change in changes:
            self.assertRaisesRegex(harness.ReplyError, "release 0.6.*upgrade finalize", node.call, *change, new, "AS", "g", "TAG")

        replace(node, RELEASE_0_5)
        self.assertEqual([b"c"], node.call("FT.TAGVALS", "common", "f"))
        replace(node, TODAY)
        self.assertEqual(0, cluster.kvctl("upgrade", "finalize", "--yes").returncode)
        for change in changes:
            node.call(*change, new, "AS", "g", "TAG")
            self.assertEqual([b"c"], node.call("FT.TAGVALS", change[1], "g"))


class Sharded(RollingUpgrade):
    lead = test_upgrade_0_3.Sharded.lead
    expect_transactions = test_upgrade_0_3.Sharded.expect_transactions

    def start(self, split, *programs):
        self.cluster = self.enterContext(ShardedCluster(3, shards=2, split=split, start=False, **PATIENT))
        for node, program in zip(self.cluster.nodes, programs):
            node.bin = program
        self.sequences = itertools.count(1)
        return self.cluster.start().nodes

    def test_long_searches_cross_both_releases(self):
        count = ("FT.AGGREGATE", "i", "*", "GROUPBY", 0, "REDUCE", "SUM", 1, "@n", "AS", "sum")
        total = [1, [b"sum", b"6000"]]
        first, _, last = nodes = self.start([0], TODAY, RELEASE_0_5, RELEASE_0_5)
        clients = [self.enterContext(node.client(60)) for node in nodes]
        clients[0].call("FT.CREATE", "i", "PREFIX", 1, "doc:", "SCHEMA", "n", "NUMERIC")
        clients[0].pipeline([("HSET", f"doc:{n}", "n", 1) for n in range(6000)])
        for leaders in (first, last), (last, first):
            self.lead(*leaders)
            for client in clients:
                self.assertEqual(total, client.call(*count, "TIMEOUT", 30_000))
                self.assertEqual([total, total], client.pipeline([("MULTI",), count, count, ("EXEC",)])[-1])

    def test_transactions_cross_both_releases_during_an_upgrade_and_a_complete_rollback(self):
        first, second, last = nodes = self.start([0], *[RELEASE_0_5] * 3)
        with Load(nodes, clients=3, pause=0.01) as load:
            for program in TODAY, RELEASE_0_5:
                replace(first, program)
                for leaders in (first, last), (last, first):
                    self.lead(*leaders)
                    self.expect_transactions()
                    load.wait_ok(50)
                for node in second, last:
                    replace(node, program)
                self.expect_transactions()
            load.check(nodes)

    def test_a_stream_with_a_delivery_index_is_renamed_between_the_releases(self):
        new, old, _ = self.start([0], TODAY, RELEASE_0_5, RELEASE_0_5)
        self.lead(new, old)
        lines = "XADD KEY 1 f v, XADD KEY 2 f v, XGROUP CREATE KEY g 0, XREADGROUP GROUP g c CLAIM 0 STREAMS KEY >, XCLAIM KEY g c 0 2 1"
        wait_until("both shards support the index", lambda: all(new.call("SETBIT", key, release_data.FAR_BIT, 1) < 2 for key in "ab"), 60)
        for source, target in "ab", "ba":
            with new.client(60) as client:
                client.call("DEL", source, target)
                for line in lines.replace("KEY", source).split(","):
                    client.call(*line.split())
                client.call("RENAME", source, target)
                self.assertEqual([2, b"1-0", b"2-0", [[b"c", b"2"]]], client.call("XPENDING", target, "g"))

    def test_a_scan_beside_a_write_is_rejected_before_anything_is_written(self):
        new, old, _ = self.start([0], TODAY, RELEASE_0_5, RELEASE_0_5)
        self.lead(new, old)
        with new.client(60) as client:
            replies = client.pipeline([("MULTI",), ("SET", "a", 1), ("DBSIZE",), ("EXEC",), ("GET", "a")])
        self.assertRegex(str(replies[2]), "while a node runs release 0.5")
        self.assertIsNone(replies[-1])

    def test_every_format_migrates_between_the_releases(self):
        old, new, _ = nodes = self.start([], RELEASE_0_5, TODAY, TODAY)
        self.lead(old, new)
        wait_until("the leader knows that all members support chunks",
                   lambda: old.call("SETBIT", "probe", release_data.FAR_BIT, 1) in (0, 1), 60)
        old.call("DEL", "probe")
        release_data.fill(new, "0.5")
        for shard in 1, 0:
            for database in 0, 1, release_data.DATABASE:
                self.cluster.run("MOVE", database, shard)
            for node in old, new:
                release_data.verify(node, "0.5")
        for program in RELEASE_0_5, TODAY:
            kvctl(program, "--timeout", "60s", "--nodes", addresses(nodes), "check")

    def test_the_releases_agree_on_expiry_whoever_leads(self):
        old, new, _ = nodes = self.start([0], RELEASE_0_5, TODAY, TODAY)
        for number, (writer, successor) in enumerate(((old, new), (new, old))):
            short, long, lock = (f"{name}:{number}" for name in ("short", "long", "lock"))
            self.lead(writer, writer)
            for command in ("SET", long, 1, "EX", 86400), ("KV.LOCK", lock, 86_400_000, "me"), ("SET", short, 1, "PX", 500):
                writer.call(*command, timeout=60)
            self.lead(successor, successor)
            for node in nodes:
                wait_until("the key expires", lambda node=node, short=short: node.call("GET", short) is None, 60)
                for key in long, lock:
                    self.assertAlmostEqual(86400, node.call("TTL", key, timeout=60), delta=900)


class EncryptedMembers(test_encryption.Case):
    def test_a_node_of_0_5_joins_only_while_a_member_runs_that_release(self):
        cluster = self.cluster(3, start=False)
        for node in cluster.nodes:
            node.bin = RELEASE_0_5
        first, second, last = cluster.start().nodes
        first.call("SET", "key", 1)

        def restart(node, program):
            self.assertEqual(0, node.terminate())
            node.bin = program
            node.start().wait_serving(60)
        for node in first, second, last:
            restart(node, None)
        new = cluster.joiner("node4")
        new.bin = RELEASE_0_5
        new.start({test_encryption.OPTION: None})
        done = cluster.kvctl("member", "add", new.name, f"{new.host}:{new.peer_port}", "--learner", "--wait")
        self.assertEqual((1, True), (done.returncode, "whether it has a key" in done.stderr), done)
        new.kill()
        self.assertEqual({"LOCK", "JOINING"}, set(os.listdir(new.data)))

        shutil.rmtree(new.data)
        restart(last, RELEASE_0_5)
        self.assertEqual(b"1", new.start().wait_serving(60).call("GET", "key"))

    def test_a_node_without_a_key_does_not_join_and_a_reencrypted_one_rolls_back(self):
        cluster, key = self.cluster(start=False), secrets.token_hex(32)
        old = cluster.nodes[0]
        old.bin = RELEASE_0_5
        data.fill(cluster.start().leader(), "k", 200, 2000)
        new = cluster.joiner("node2")
        cluster.member("ADD", new.name, f"{new.host}:{new.peer_port}", "LEARNER")
        new.start({test_encryption.OPTION: None})
        wait_until("the node waits", lambda: "this node has no key" in new.log())
        new.kill()

        new.start({test_encryption.OPTION: self.key_file}).wait_serving(60)
        self.put_keys(key, self.key)
        wait_until("the key is dropped", lambda: "depends on a retired key any more" in new.log(), 60)
        self.assertEqual(0, new.terminate())
        new.bin = RELEASE_0_5
        data.verify(new.start().wait_serving(60), "k", 200, 2000)


class Options(RollingUpgrade):
    def test_an_upgrade_keeps_a_config_set_and_warns_of_the_option_that_it_hides(self):
        node = self.enterContext(harness.Cluster(1, start=False, max_connections=500)).nodes[0]
        node.bin = RELEASE_0_5
        node.start().wait_serving().call("CONFIG", "SET", "maxclients", 900)
        self.assertEqual(0, node.terminate())
        node.bin = None
        node.start()
        wait_until("the node warns", lambda: "warn  max-connections is '900'" in node.log())
        self.assertEqual(b"900", node.call("CONFIG", "GET", "maxclients")[1])

    def test_redis_parameters_reach_the_new_nodes_and_lrm_waits_for_the_old_one(self):
        cluster = self.enterContext(harness.Cluster(3, start=False))
        old, one, other = cluster.nodes
        old.bin = RELEASE_0_5
        cluster.start()
        for leader in old, other:
            cluster.kvctl("leader", "transfer", leader.name).check_returncode()
            cluster.wait_converged()
            one.call("CONFIG", "SET", "hz", leader.client_port, "slowlog-max-len", leader.client_port % 1000)
            self.assertEqual((leader.client_port, leader.client_port % 1000), (
                int(other.call("CONFIG", "GET", "hz")[1]), int(old.call("CONFIG", "GET", "slowlog-max-len")[1])))
            self.assertRaisesRegex(harness.ReplyError, "version 9", one.call, "CONFIG", "SET", "maxmemory-policy", "allkeys-lrm")
        self.assertRaisesRegex(harness.ReplyError, "version 9", one.call, "KV.BUDGET", 0, "POLICY", "volatile-lrm")


class Files(test_encryption.Case):
    def test_0_5_opens_what_today_has_compacted_rotated_and_backed_up(self):
        cluster, key = self.cluster(start=False, max_value="64mb", retention="256kb", **PATIENT), secrets.token_hex(32)
        node, backup = cluster.nodes[0], self.folder / "backup"
        node.bin = RELEASE_0_5
        release_data.fill(node.start().wait_serving(), "0.5")
        replace(node, TODAY)
        self.put_keys(key, self.key)
        self.wait_key([node], key)
        self.put_keys(key)

        first, appended = min(pathlib.Path(node.data).rglob("*.log")), []
        with node.client(60) as client:
            def is_compacted():
                for _ in range(50):
                    appended.append(data.value("log", len(appended), 300))
                    client.call("APPEND", "log", appended[-1])
                    client.call("SET", "garbage", appended[-1] * 20)
                client.call("KV.COMPACT")
                return not first.exists()
            client.call("SELECT", 3)
            wait_until("the first segment is compacted", is_compacted, 60, 0.3)
        kvctl(TODAY, "--nodes", addresses([node]), "backup", "save", backup, "--plaintext")

        def verify():
            release_data.verify(node, "0.5")
            with node.client(60) as client:
                self.assertTrue(["OK", b"".join(appended)] == client.pipeline([("SELECT", 3), ("GET", "log")]))
        verify()
        replace(node, RELEASE_0_5)
        verify()

        node.kill()
        shutil.rmtree(node.data)
        kvctl(RELEASE_0_5, "backup", "restore", backup, "--data", node.data, "--name", node.name,
              "--peer", f"{node.host}:{node.peer_port}", "--encryption-key-file", self.key_file)
        node.start().wait_serving()
        verify()


if __name__ == "__main__":
    harness.main()
