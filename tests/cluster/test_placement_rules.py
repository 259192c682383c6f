"""test_placement_rules.py - keys that rules keep together, in all clients and tools."""

import pathlib
import unittest

import harness
from archiving import kvctl
from harness import Client
from sharding import PATIENT, ShardedCluster
from test_split_ranges import repeating

PATIENCE = 60.0
QUEUES = [[b"bull:q%d:%s" % (queue, part) for part in (b"id", b"meta", b"a:b", b"1")] for queue in range(12)]
KEYS = sorted(key for queue in QUEUES for key in queue)
ITEMS = [b"%0200d" % number for number in range(1500)]  # Import stages a list of this size.


class PlacementRules(unittest.TestCase):
    def start(self, count=1, **options):
        self.cluster = self.enterContext(ShardedCluster(count, **options, **(PATIENT if count > 1 else {"park": 60000})))
        self.client = self.connect()

    def connect(self):
        return self.enterContext(self.cluster.nodes[0].client(PATIENCE))

    def kvctl(self, *words, code=0):
        return kvctl(*words, cluster=self.cluster, code=code)

    def owners(self, keys, cluster=None):
        """The shards that store any of the keys."""
        cluster, found = cluster or self.cluster, set()
        for shard in cluster.shards():
            with cluster.route(shard) as client:
                if set(client.call("KEYS", "*")) & set(keys):
                    found.add(shard)
        return found

    def fill(self):
        self.client.pipeline([("SET", key, key) for key in KEYS])
        self.client.call("RPUSH", "bull:q0:wait", *ITEMS)

    def expect_grouped(self, cluster):
        with cluster.nodes[0].client(PATIENCE) as client:
            self.assertEqual(KEYS, client.call("MGET", *KEYS))
            self.assertEqual(ITEMS, client.call("LRANGE", "bull:q0:wait", 0, -1))
        self.assertEqual([1] * len(QUEUES), [len(self.owners(queue, cluster)) for queue in QUEUES])
        self.assertGreater(len(self.owners(KEYS, cluster)), 1)

    def test_kvctl_sets_lists_and_removes_rules(self):
        self.start(shards=1)
        self.assertIn("bull:*:", self.kvctl("database", "group", 0, "bull:*:", "--dry-run")["steps"][0])
        self.assertEqual([], self.kvctl("shard", "list")["rules"])
        self.kvctl("database", "group", 0, "queues:*:")
        self.kvctl("database", "group", 0, "--as", "jobs", "celery", "unacked")
        self.assertEqual(0, self.kvctl("database", "group", 0, "queues:*:")["operation"])
        self.assertIn("delimiter", self.kvctl("database", "group", 0, "a**", code=1))
        self.assertIn("32 rules", self.kvctl("database", "group", 0, *(f"p{i}" for i in range(30)), code=1))
        self.assertIn("no rule", self.kvctl("database", "ungroup", 0, "other", code=1))
        self.assertIn("db 0: group 'celery' as jobs\n", self.cluster.kvctl("database", "list").stdout)
        self.cluster.add_shard()
        self.kvctl("database", "split", 0, "--only", "cache:", "session:")
        rules = self.kvctl("database", "list")["rules"]
        self.assertEqual(rules, self.kvctl("shard", "list")["rules"])
        self.assertEqual(["session:", "queues:*:", "unacked", "cache:", "celery", ""], [rule["pattern"] for rule in rules])
        for patterns, count in (((b"cache:%d",), 2), ((b"session:%d",), 2), ((b"other%d", b"%d"), 1), ((b"other{%d}",), 2),
                                ((b"celery%d", b"unacked%d", b"{jobs}%d"), 1), ((b"queues:a:%d", b"{queues:a}%d"), 1)):
            keys = [pattern % number for pattern in patterns for number in range(20)]
            self.client.pipeline([("SET", key, 1) for key in keys])
            self.assertEqual(count, len(self.owners(keys)), patterns)
        self.kvctl("database", "ungroup", 0, "jobs")
        self.kvctl("database", "ungroup", 0, "")
        self.assertEqual(2, len(self.owners([b"celery%d" % number for number in range(20)])))
        self.assertEqual(200, self.client.call("DBSIZE"))

    def test_doubtful_patterns_get_a_warning(self):
        self.start(shards=1)
        self.assertIn("still whole", self.cluster.kvctl("database", "split", "0", "--only", "cache:").stdout)
        for words, hint in ((("split", 0, "--only", "a:,b:"), "separate arguments"), (("group", 0, "q?:"), "only wildcard"),
                            (("group", 0, "{q}:"), "ignores all rules"), (("ungroup", 0, "cache:"), "in one shard")):
            self.assertIn(hint, " ".join(self.kvctl("database", *words, "--dry-run")["warnings"]))
        only = ("database", "split", 1, "--only", "cahce:", "cache:*:", "zone:", "--dry-run")
        self.assertEqual([], self.kvctl(*only)["advice"]["warnings"], "the database is empty")
        self.client.pipeline([("SET", "zone:1", 1), ("SELECT", 1), ("MSET", "cache:a:1", 1, "other", 1)])
        self.assertEqual([f"no key begins with '{prefix}' yet: check its spelling" for prefix in ("cahce:", "zone:")],
                         self.kvctl(*only)["advice"]["warnings"])

    def test_a_change_of_rules_keeps_the_shards_and_the_keys(self):
        self.start(shards=3)
        self.kvctl("database", "split", 0, "--shards", "1,2")
        keys = [b"cache:%d" % number for number in range(150)]
        self.client.pipeline([("SET", key, "v" * 1000) for key in keys])
        self.client.call("CONFIG", "SET", "maxmemory", "128kb", "maxmemory-policy", "allkeys-lru")
        self.assertIn("exceed maxmemory", self.kvctl("database", "group", 0, "other:", code=1))
        self.assertIn("exceed maxmemory", self.kvctl("database", "merge", 0, 1, "--dry-run")["warnings"][0])
        self.client.call("CONFIG", "SET", "maxmemory", "1mb")
        for _ in range(2):
            self.kvctl("database", "split", 0, "--only", "cache:")
            self.assertEqual(({1, 2}, len(keys)), (self.owners(keys), self.client.call("DBSIZE")))
        self.client.pipeline([("KV.SHARD", "GROUP", 0, 1, "other:"), ("KV.SHARD", "CANCEL")])
        harness.wait_until("the operation fails", lambda: self.cluster.listing()["operation"]["state"] != "running", PATIENCE)
        self.assertIn("`kvctl database split 0 --shards 1,2`", self.cluster.listing()["operation"]["error"])

    def test_a_split_database_adopts_a_rule_while_it_serves_clients(self):
        self.start(3, shards=3, split=[0])
        self.fill()
        old = self.client.call("KV.RANGE", "b", "c", "REVISION", "COUNT")[0]
        fence = self.client.call("KV.LOCK", "bull:q1:lock", 600000, "me")
        blocked, writer, counts = self.connect(), self.connect(), []
        blocked.send("BLPOP", "bull:q2:wait", 0)
        with repeating(lambda _: counts.append(writer.call("INCR", "bull:q3:count"))):
            self.kvctl("database", "group", 0, "bull:*:")
        self.assertEqual(list(range(1, len(counts) + 1)), counts)
        self.expect_grouped(self.cluster)
        self.client.call("RPUSH", "bull:q2:wait", "job")
        self.assertEqual([b"bull:q2:wait", b"job"], blocked.read())
        self.client.call("KV.UNLOCK", "bull:q1:lock", "me")
        self.assertGreater(self.client.call("KV.LOCK", "bull:q1:lock", 600000, "me"), fence)
        self.assertEqual(["COMPACTED"] * 3, [reply.code for reply in self.client.pipeline([
            ("KV.RANGE", "b", "c", "AT", old), ("KV.GET", KEYS[0], "AT", old), ("KV.WATCH", "PREFIX", "b", "FROM", old)])])

        writes = self.cluster.cross_shard_writes()
        for queue in QUEUES:
            self.client.call("MSET", *(word for key in queue for word in (key, key)))
        self.assertEqual(writes, self.cluster.cross_shard_writes())

        for node in self.cluster.nodes:
            with Client(node.cluster_client_port, PATIENCE) as client:
                client.call("CLIENT", "SETINFO", "LIB-NAME", "test")
                self.assertEqual(["OK"] * len(KEYS), client.pipeline([("SET", key, key) for key in KEYS]))
                self.assertNotEqual(*client.pipeline([("CLUSTER", "KEYSLOT", key) for key in QUEUES[0][:2]]))

    def test_ranges_feeds_and_other_databases(self):
        self.start(shards=3)
        self.fill()
        self.kvctl("database", "group", 0, "bull:*:")
        self.cluster.run("SPLIT", 0)
        self.cluster.run("SPLIT", 1)
        client, feed, tracked = self.client, self.connect(), self.connect()
        everything = sorted([*KEYS, b"bull:q0:wait"])
        token, keys = client.call("KV.RANGE", "b", "c", "REVISION", "KEYS")
        self.assertEqual([everything] * 2, [keys, sorted(client.call("SCAN", 0, "COUNT", 100000)[1])])
        listener = self.connect()
        tracked.call("CLIENT", "TRACKING", "ON", "REDIRECT", listener.call("CLIENT", "ID"))
        listener.call("SUBSCRIBE", "__redis__:invalidate")
        tracked.call("GET", KEYS[0])
        client.pipeline([("APPEND", key, "+") for key in KEYS])
        self.assertIn(listener.read()[2], ([KEYS[0]], None))
        self.assertEqual(KEYS, [row[0] for row in client.pipeline([("KV.GET", key, "AT", token) for key in KEYS])])
        self.cluster.run("SPLIT", 0, "SHARDS", "1,2")
        client.pipeline([("SET", key, key) for key in KEYS])
        feed.call("KV.WATCH", "PREFIX", "bull:", "FROM", token)
        seen = []
        while len(seen) < 2 * len(KEYS):
            seen += [(key, value) for _, key, value, *_ in feed.read()[3]]
        self.assertEqual([(key, key + end) for key in KEYS for end in (b"+", b"")], sorted(seen, key=lambda row: row[0]))

        for words in (("RENAME", "bull:q0:wait", "bull:q1:wait"), ("RENAME", "bull:q1:wait", "bull:q0:wait"),
                      ("MOVE", "bull:q0:wait", 1), ("SWAPDB", 0, 1), ("SWAPDB", 0, 1), ("SELECT", 1),
                      ("MOVE", "bull:q0:wait", 0), ("SELECT", 0)):
            client.call(*words)
        self.cluster.run("SPLIT", 0, "SHARDS", "0,1")
        self.expect_grouped(self.cluster)

        feed = self.connect()
        feed.call("KV.WATCH", "PREFIX", "bull:")
        client.call("FLUSHDB")
        self.assertEqual([b"kv.closed", b"COMPACTED"], feed.read()[0:3:2])

    def test_backups_copies_and_undo(self):
        self.start(shards=2)
        self.kvctl("database", "group", 0, "bull:*:")
        self.cluster.run("SPLIT", 0)
        self.fill()
        folder = pathlib.Path(harness.work_directory("-rules"))
        self.kvctl("backup", "save", folder / "backup")
        self.assertEqual(len(KEYS) + 1, kvctl("backup", "verify", folder / "backup")["keys"])
        self.kvctl("export", folder / "dump.rdb")
        self.client.call("DEL", *KEYS[1::2])
        self.kvctl("undo", "key", KEYS[1].decode(), "--yes")
        self.expect_grouped(self.cluster)
        for source in ("backup", "dump.rdb"):
            self.client.call("FLUSHDB")
            self.kvctl("import", folder / source)
            self.expect_grouped(self.cluster)
        with ShardedCluster(1, 1, start=False) as restored:
            node = restored.nodes[0]
            kvctl("backup", "restore", folder / "backup", "--data", node.data, "--name", node.name,
                  "--cluster", f"{node.name}={node.host}:{node.peer_port}")
            restored.start()
            self.assertEqual(self.cluster.listing()["rules"], restored.listing()["rules"])
            self.expect_grouped(restored)


if __name__ == "__main__":
    harness.main()
