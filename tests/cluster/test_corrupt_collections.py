#!/usr/bin/env python3
"""Collections whose elements disagree with their metadata, as release 0.3 could leave them: kvctl check names and
repairs them, and neither an export nor an import passes over them silently."""

import base64
import json
import os
import subprocess
import threading
import unittest

import harness
from harness import Cluster, ReplyError
from sharding import PATIENT, ShardedCluster
from test_damage import unsealed

COUNT = 300
ID_OFFSET = 12  # The last byte of the id in a collection's metadata (storage/format/metadata.h).
KEYS = {"hash": "größe", "list": "queue", "set": os.fsdecode(b"tags\xff"), "zset": "points", "stream": "events"}
DATABASES = {"hash": 0, "list": 0, "set": 0, "zset": 0, "stream": 3}


def add(kind, key, number):
    return {"hash": ("HSET", key, number, "v"), "list": ("RPUSH", key, number), "set": ("SADD", key, number),
            "zset": ("ZADD", key, number, number), "stream": ("XADD", key, number, "f", "v")}[kind]


def fill(node, numbers, suffix=b""):
    with node.client(30) as client:
        for kind, key in KEYS.items():
            client.call("SELECT", DATABASES[kind])
            commands = [add(kind, os.fsencode(key) + suffix, number) for number in numbers]
            if kind == "hash":  # Each command logs the order of the fields, and plant() needs everything in one segment.
                commands = [(*commands[0][:2], *(word for command in commands for word in command[2:]))]
            replies = client.pipeline(commands)
            assert not any(isinstance(reply, ReplyError) for reply in replies), replies


def plant(cluster):
    """Each key of KEYS loses its elements and then gets two more. The keys that end in :ok stay intact."""
    node, = cluster.nodes
    fill(node, range(1, COUNT + 1))
    fill(node, range(1, COUNT + 1), b":ok")
    node.call("EXPIRE", KEYS["hash"], 9000)
    assert node.terminate() == 0
    for key in KEYS.values():
        subprocess.run([os.path.join(harness.BIN, "differ"), unsealed(node), key, str(ID_OFFSET)],
                       stdout=subprocess.DEVNULL, timeout=20, check=True)
    node.start().wait_serving()
    fill(node, (1001, 1002))
    return node


def findings(report):
    """The rows of all shards by type, with their keys as in KEYS."""
    rows = [row for shard in report.get("shards", [report]) for row in shard["collections"]["corrupt"]]
    for row in rows:
        if "key_base64" in row:
            row["key"] = os.fsdecode(base64.b64decode(row["key_base64"]))
    assert len(rows) == len({row["type"] for row in rows}), rows
    return {row["type"]: row for row in rows}


class Case(unittest.TestCase):
    def kvctl(self, cluster, code, *words):
        done = cluster.kvctl(*words, timeout=60)
        self.assertEqual(code, done.returncode, done.stdout + done.stderr)
        return done

    def check(self, cluster, code, *words):
        return json.loads(self.kvctl(cluster, code, "-o", "json", "check", *words).stdout)


class Check(Case):
    def test_corrupt_collections_migrate_and_are_found_and_repaired_in_every_shard(self):
        with ShardedCluster(1, shards=1, segment_size="16mb", **PATIENT) as cluster:
            node = plant(cluster)
            cluster.add_shard(node)
            cluster.run("SPLIT", 0, "SHARDS", "0,1")
            cluster.run("MOVE", 3, 1)

            done = self.kvctl(cluster, 1, "check")
            self.assertIn("corrupt hash in database 0: größe (", done.stdout)
            self.assertIn("kvctl check --repair", done.stderr)
            report = self.check(cluster, 1)
            self.assertEqual([("equal", "corrupt")] * 2,
                             [(shard["result"], shard["collections"]["result"]) for shard in report["shards"]])
            self.assertEqual(10, sum(shard["collections"]["checked"] for shard in report["shards"]))
            self.assertEqual({kind: (DATABASES[kind], key, False) for kind, key in KEYS.items()},
                             {kind: (row["db"], row["key"], row["repaired"]) for kind, row in findings(report).items()})
            for command in "HGETALL", "KV.GET":
                self.assertRaisesRegex(ReplyError, "kvctl check --repair", node.call, command, KEYS["hash"])
            self.assertIn("kvctl check --repair", self.kvctl(cluster, 1, "get", KEYS["list"]).stderr)

            self.assertEqual({kind: (True, 2, COUNT) for kind in KEYS},
                             {kind: (row["repaired"], row["kept"], row["lost"])
                              for kind, row in findings(self.check(cluster, 0, "--repair")).items()})
            self.assertEqual(["intact"] * 2, [shard["collections"]["result"] for shard in self.check(cluster, 0)["shards"]])
            self.assertEqual([b"1001", b"1002"], sorted(node.call("HKEYS", KEYS["hash"])))
            self.assertGreater(node.call("TTL", KEYS["hash"]), 8000)
            self.assertEqual([b"1001", b"1002"], node.call("LRANGE", KEYS["list"], 0, -1))
            self.kvctl(cluster, 0, "export", os.path.join(node.directory, "all.rdb"))

    def test_a_user_without_the_keys_gets_no_names_and_repairs_nothing(self):
        with Cluster(1) as cluster:
            node = plant(cluster)
            node.call("ACL", "SETUSER", "auditor", "on", ">secret", "%R~queue", "+kv.check", "+kv.shard")
            login = ("--user", "auditor", "--pass", "secret")
            done = self.kvctl(cluster, 1, *login, "-o", "json", "check", "--repair")
            self.assertIn("NOPERM", done.stderr)
            self.assertIn("as a user who may read and write", done.stderr)
            self.assertEqual({kind: ("queue" if kind == "list" else None, False) for kind in KEYS},
                             {kind: (row.get("key"), row["repaired"])
                              for kind, row in findings(json.loads(done.stdout)).items()})

    def test_writes_repairs_expiry_and_migrations_raise_no_alarm(self):
        with ShardedCluster(1, shards=2, split=[0], block_after=0, block_entries=8, range_tombstone_above=10,
                            **PATIENT) as cluster:
            node, = cluster.nodes
            stop, errors, rounds = threading.Event(), [], []

            def write():
                with node.client(60) as client:
                    while not stop.is_set() and not errors:
                        first = len(rounds) * 200 + 1
                        commands = [add(kind, f"{kind}{len(rounds) % 3}", number)
                                    for kind in KEYS for number in range(first, first + 200)]
                        commands += [("ZREMRANGEBYRANK", "zset0", 5, 90), ("LTRIM", "list0", 70, -1),
                                     ("PEXPIRE", "set1", 5), ("DEL", "hash2"),
                                     ("HPEXPIRE", "hash0", 5, "FIELDS", 1, first)]
                        replies = client.pipeline([("MULTI",), *commands, ("EXEC",)])
                        replies += client.pipeline([("KV.REPAIR", f"{kind}0") for kind in KEYS])
                        errors.extend(reply for reply in replies if isinstance(reply, ReplyError))
                        rounds.append(first)
            writer = threading.Thread(target=write)
            writer.start()
            try:
                harness.wait_until("the collections exist", lambda: len(rounds) >= 3, 60)
                for operation in (("MERGE", 0, 1), ("SPLIT", 0, "SHARDS", "0,1")):
                    submitted = cluster.submit(*operation)

                    def is_checked_until_the_end():
                        is_over = cluster.listing()["operation"]["state"] != "running"
                        done = cluster.kvctl("check", timeout=60)
                        errors.extend([done.stdout + done.stderr] if done.returncode != 0 else [])
                        return is_over
                    harness.wait_until("the migration ends", is_checked_until_the_end, 120)
                    cluster.wait(submitted)
            finally:
                stop.set()
                writer.join()
            self.assertEqual([], errors)
            self.assertEqual(200 * len(rounds[::3]), len(node.call("XRANGE", "stream0", "-", "+")))


class Copy(Case):
    def expect_named(self, done, verb):
        self.assertEqual(len(KEYS), done.stderr.count(f'not {verb}: "'), done.stderr)
        self.assertIn(f'not {verb}: "events" of database 3: the collection is corrupt', done.stderr)

    def expect_only_intact_keys(self, cluster):
        node, = cluster.nodes
        self.assertEqual(sorted(os.fsencode(key) + b":ok" for kind, key in KEYS.items() if DATABASES[kind] == 0),
                         sorted(node.call("KEYS", "*")))
        self.assertEqual(COUNT, len(node.call("LRANGE", "queue:ok", 0, -1)))
        self.assertEqual(len(KEYS), self.check(cluster, 0)["collections"]["checked"])

    def test_an_export_names_them_and_omits_them_only_on_request(self):
        with Cluster(1) as source, Cluster(1) as target:
            path = os.path.join(plant(source).directory, "dump.rdb")
            done = self.kvctl(source, 1, "export", path)
            self.expect_named(done, "exported")
            self.assertIn("--skip-corrupt", done.stderr)
            self.assertFalse(os.path.exists(path))
            self.kvctl(source, 0, "export", path + ".ok", "--prefix", "queue:")

            done = self.kvctl(source, 1, "export", path, "--skip-corrupt")
            self.expect_named(done, "exported")
            self.assertRegex(done.stdout, "5 copied .*, 5 skipped")
            self.kvctl(target, 0, "import", path)
            self.expect_only_intact_keys(target)

            piped = subprocess.run([os.path.join(harness.BIN, "kvctl"), "--nodes",
                                    f"127.0.0.1:{source.nodes[0].client_port}", "export", "-", "--skip-corrupt"],
                                   capture_output=True, timeout=60, env=harness.clean_environment(), check=False)
            self.assertEqual((1, os.path.getsize(path)), (piped.returncode, len(piped.stdout)))

    def test_an_import_of_a_backup_does_the_same(self):
        with Cluster(1) as source, Cluster(1) as target:
            path = os.path.join(plant(source).directory, "backup")
            self.kvctl(source, 0, "backup", "save", path)
            self.expect_named(self.kvctl(target, 1, "import", path), "imported")
            self.assertEqual([], target.nodes[0].call("KEYS", "*"))
            self.expect_named(self.kvctl(target, 1, "import", path, "--skip-corrupt"), "imported")
            self.expect_only_intact_keys(target)
            self.assertIn("--repair", self.kvctl(target, 2, "import", "file:///none", "--follow", "--skip-corrupt").stderr)


if __name__ == "__main__":
    harness.main()
