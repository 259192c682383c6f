#!/usr/bin/env python3
"""Budgets and eviction on real nodes: kvctl, metrics, failover, restore, the memory limit and migrations."""

import json
import os
import unittest

import harness
from harness import SMALL, Cluster, ReplyError, wait_until
from sharding import PATIENT, ShardedCluster

BUDGET = 200 * 1024


def write(node, database, keys, size=100):
    """Repeats a batch that a leader change interrupted. Any other error fails the test."""
    def send(batch):
        with node.client(30) as client:
            client.call("SELECT", database)
            replies = client.pipeline([("SET", key, "v" * size) for key in batch])
        errors = {str(reply) for reply in replies if isinstance(reply, ReplyError)}
        assert all(error.startswith(("UNCERTAIN", "CLUSTERDOWN", "TRYAGAIN")) for error in errors), errors
        return not errors
    for first in range(0, len(keys), 1000):
        wait_until("a batch is written", lambda first=first: send(keys[first:first + 1000]), 90)


def ctl(cluster, *words):
    def attempt():
        done = cluster.kvctl("-o", "json", *words)
        assert done.returncode in (0, 3, 4), done
        return done.returncode == 0 and json.loads(done.stdout)
    return wait_until(f"kvctl {words} succeeds", attempt, 60)


def usage(cluster):
    return {database["db"]: database for database in ctl(cluster, "database", "list")["databases"]}


def settled(cluster):
    return wait_until("the cache fits", lambda: (cache := usage(cluster)[1])["bytes"] <= BUDGET and cache, 60)


class Eviction(unittest.TestCase):
    def test_a_budget_survives_a_failover_and_a_restore(self):
        with Cluster(**SMALL) as cluster, Cluster(1, start=False, **SMALL) as restored:
            ctl(cluster, "database", "set", "1", "--max-bytes", "200kb", "--policy", "allkeys-lru")
            write(cluster.nodes[0], 0, [f"job{n:04d}" for n in range(3000)])
            write(cluster.followers()[0], 1, [f"a{n}" for n in range(5000)])
            killed = cluster.leader()
            killed.kill()
            write(cluster.alive()[0], 1, [f"b{n}" for n in range(5000)])
            killed.start().wait_serving(60)
            cache = settled(cluster)
            self.assertGreater(cache["bytes"], 0.9 * BUDGET)
            self.assertEqual((BUDGET, "allkeys-lru"), (cache["max_bytes"], cache["policy"]))
            self.assertEqual({"db": 0, "keys": 3000, "bytes": 321000, "max_bytes": 0, "policy": "noeviction"}, usage(cluster)[0])
            for node in cluster.nodes:
                wait_until(f"{node.name} reports the same size",
                           lambda node=node: b'flashkv_database_bytes{db="1"} %d\n' % cache["bytes"] in node.http("/metrics")[1], 60)

            path, (node,) = os.path.join(cluster.directory, "backup"), restored.nodes
            wait_until("a backup is saved", lambda: cluster.kvctl("backup", "save", path, timeout=60).returncode == 0, 90)
            done = restored.kvctl("backup", "restore", path, "--data", node.data, "--name", node.name,
                                  "--peer", f"127.0.0.1:{node.peer_port}")
            self.assertEqual(0, done.returncode, done)
            node.start().wait_serving(60)
            self.assertEqual(usage(cluster), usage(restored))
            write(node, 1, [f"c{n}" for n in range(1000)])
            settled(restored)

    def test_kvctl_validates_and_prints_settings(self):
        with Cluster(1, **SMALL) as cluster:
            for words in (["1"], ["16", "--max-bytes", "1"], ["1", "--max-bytes", "much"], ["1", "--policy", "lru"]):
                self.assertEqual(2, cluster.kvctl("database", "set", *words).returncode, words)
            ctl(cluster, "database", "set", "3", "--max-bytes", "1gb")
            cluster.nodes[0].call("CONFIG", "SET", "maxmemory", "2gb", "maxmemory-policy", "volatile-ttl", timeout=30)
            self.assertRegex(cluster.kvctl("database", "list").stdout, r"\n +3 +0 +0 \w+ +1.0 GiB +volatile-ttl\nmaxmemory: 2.0 GiB")
            ctl(cluster, "database", "set", "3", "--max-bytes", "0")
            self.assertEqual([0], list(usage(cluster)))

    def test_a_cache_without_a_budget_stays_within_the_memory_limit(self):
        with Cluster(1, memory_limit="128mb") as cluster:
            ctl(cluster, "database", "set", "1", "--policy", "allkeys-lru")
            write(cluster.nodes[0], 0, ["job"])
            write(cluster.nodes[0], 1, [f"{n:<2000}" for n in range(50_000)], 1)
            self.assertTrue(10_000 < usage(cluster)[1]["keys"] < 50_000)
            self.assertEqual(1, usage(cluster)[0]["keys"])

    def test_a_large_removal_evicts_nothing_and_rejects_no_write(self):
        members = [f"member:{n:040}" for n in range(30_000)]
        with Cluster(1, **PATIENT) as cluster, cluster.nodes[0].client(60) as client:
            for database, policy in enumerate(("allkeys-lru", "noeviction")):
                write(cluster.nodes[0], database, [f"session{n}" for n in range(1000)])
                client.call("SELECT", database)
                client.pipeline([("ZADD", "ranking", *(word for member in members[first:first + 1000] for word in (1, member)))
                                 for first in range(0, len(members), 1000)])
                client.call("KV.BUDGET", database, "MAXBYTES", usage(cluster)[database]["bytes"] + 100, "POLICY", policy)
                client.call("ZREM", "ranking", *members[:25_000])
                for n in range(10):
                    client.call("SET", f"more{n}", "v" * 100)
                self.assertEqual([5000, 1011], client.pipeline([("ZCARD", "ranking"), ("DBSIZE",)]))

    def test_migrations_keep_a_nearly_full_cache_with_uneven_data_and_its_history(self):
        hot = [f"hot{n}" for n in range(300)]
        with ShardedCluster(1, shards=3, **PATIENT) as cluster, cluster.nodes[0].client(60) as client:
            client.call("SELECT", 1)
            client.call("KV.BUDGET", 1, "POLICY", "allkeys-lru")
            write(cluster.nodes[0], 1, hot + [f"cold{n}" for n in range(5000)] + [f"{{tag}}{n}" for n in range(5000)])
            client.pipeline([("SET", f"large{n}", os.urandom(50_000)) for n in range(10)])
            budget = usage(cluster)[1]["bytes"] + 100
            client.call("KV.BUDGET", 1, "MAXBYTES", budget)
            client.pipeline([("GET", key) for key in hot])
            for operation in (("MOVE", 1, 1), ("SPLIT", 1), ("MERGE", 1, 2), ("SPLIT", 1)):
                cluster.run(*operation)
            wait_until("all keys are counted", lambda: client.call("DBSIZE") == 10_310, 30)
            write(cluster.nodes[0], 1, [f"new{n}" for n in range(3000)])
            wait_until("the cache fits", lambda: 0.9 * budget < usage(cluster)[1]["bytes"] <= budget, 60)
            self.assertGreater(client.call("EXISTS", *hot), 270)


if __name__ == "__main__":
    harness.main()
