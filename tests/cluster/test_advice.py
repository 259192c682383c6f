#!/usr/bin/env python3
"""The placement rules and slot moves that kvctl derives from sampled commands."""

import binascii
import json
import re
import shlex
import unittest

import harness
from harness import wait_until
from sharding import PATIENT, ShardedCluster

# As in BullMQ, the script computes the name of the job's key.
ADD_JOB = "local id = redis.call('incr', KEYS[1]) redis.call('hset', ARGV[1] .. id, 'a', 1) redis.call('rpush', ARGV[1] .. 'wait', id)"


def add_jobs(client, queue, count):
    client.pipeline([("EVAL", ADD_JOB, 1, f"bull:{queue}:id", f"bull:{queue}:")] * count)


def use_queues(client):
    add_jobs(client, "mail", 50)
    for _ in range(50):
        client.pipeline([("SADD", "queues", "default"), ("LPUSH", "queue:default", "job")])
        client.pipeline([("MULTI",), ("ZADD", "unacked_index", 1, "a"), ("HSET", "unacked", "a", 1), ("EXEC",)])


class Advice(unittest.TestCase):
    def kvctl(self, cluster, line, code=0):
        done = cluster.kvctl(*shlex.split(line), stdin="", timeout=120)
        self.assertEqual(code, done.returncode, f"{line}: {done.stdout}{done.stderr}")
        return done.stdout + done.stderr

    def finds(self, cluster, code):
        def find():
            findings = json.loads(cluster.kvctl("-o", "json", "doctor", timeout=120).stdout or "{}").get("findings", [])
            return next((finding for finding in findings if finding["code"] == code), None)
        return wait_until(f"doctor reports {code}", find, 60, 0.2)

    def test_split_proposes_and_applies_rules(self):
        with ShardedCluster(3, shards=1, **PATIENT) as cluster, cluster.followers()[0].client(60) as client:
            self.assertIn("no samples", self.kvctl(cluster, "database split 0 --dry-run"))
            self.assertIn("--yes", self.kvctl(cluster, "database split 0 --group auto", 1))
            self.kvctl(cluster, "database split 0 --group all", 2)
            use_queues(client)
            client.pipeline([("SET", f"cache:{number}", "page") for number in range(100)])
            advice = json.loads(self.kvctl(cluster, "-o json database split 0 --dry-run"))["advice"]
            self.assertEqual(["kvctl database group 0 'bull:*:' 'unacked'",
                              "kvctl database group 0 --as 'queues' 'queue:' 'queues'"], advice["commands"])
            self.assertGreater(advice["removed_percent"], 90)

            cluster.add_shard()
            self.assertNotIn("of the sampled writes", self.kvctl(cluster, "database split 0 --group auto"))
            use_queues(client)
            self.assertEqual(0, cluster.cross_shard_writes())
            wait_until("the cache is spread", lambda: all(row["keys"] > 10 for row in cluster.shards().values()))

            client.call("SELECT", 1)
            client.pipeline([("MSET", f"page:{number}", 1, f"page:{number + 100}", 1) for number in range(30)])
            self.assertIn("100 % of the sampled writes", self.kvctl(cluster, "database split 1 --group auto", 1))
            self.assertEqual([0], cluster.listing()["split"])
            self.assertRegex(self.kvctl(cluster, "database split 1"), "(?s)warning: 100 %.*database 1 is split")

    def test_doctor_advises_and_a_rebalance_separates_busy_groups(self):
        with ShardedCluster(1, shards=3, split=[0], **PATIENT) as cluster, cluster.nodes[0].client(60) as client:
            node = cluster.nodes[0]

            def owner(queue):
                slot = binascii.crc_hqx(f"bull:{queue}".encode(), 0) % 16384
                return next(shard for shard, row in cluster.shards().items()
                            if any(run["database"] == 0 and run["first"] <= slot <= run["last"] for run in row["slots"]))
            self.assertIn("no samples", self.kvctl(cluster, "rebalance --load"))
            queues = [queue for queue in "abcdefghijklmnopqrstuvwxyz" if owner(queue) == 2][:3]
            for queue in queues:
                add_jobs(client, queue, 20)
            command, = re.findall("`kvctl (.*?)`", self.finds(cluster, "ungrouped_keys")["advice"])
            self.assertEqual("database group 0 'bull:*:'", command)

            node.call("ACL", "SETUSER", "operator", "on", ">secret", "~other:*", "&*", "+@all")
            for line, code in (("database split 0 --dry-run", 0), ("database split 0 --group auto", 1), ("rebalance --load", 1)):
                self.assertNotIn("bull", self.kvctl(cluster, f"--user operator --pass secret {line}", code))
            self.assertNotIn("bull", cluster.kvctl("--user", "operator", "--pass", "secret", "doctor").stdout)

            self.kvctl(cluster, command)
            self.assertEqual(2, self.kvctl(cluster, "rebalance --load --dry-run").count("- move slots"))
            self.assertEqual([2, 2, 2], [owner(queue) for queue in queues])
            self.kvctl(cluster, "rebalance --load")
            owners = [owner(queue) for queue in queues]
            self.assertEqual([0, 1, 2], sorted(owners))
            self.assertIn("nothing to do", self.kvctl(cluster, "rebalance --load"))
            self.kvctl(cluster, "rebalance")
            self.assertEqual(owners, [owner(queue) for queue in queues])
            self.assertEqual([20] * 3, [client.call("LLEN", f"bull:{queue}:wait") for queue in queues])
            for moves in ("", "0:1", "0:16384:1", "0:1:9", "1:1:1", "0:1:1,0:1:2", ",".join(f"0:{n}:1" for n in range(17))):
                self.assertRaisesRegex(harness.ReplyError, "REFUSED", node.call, "KV.SHARD", "REBALANCE", "SLOTS", moves)

            for _ in range(30):
                client.pipeline([("GET", "hot")] * 1000)
            self.assertIn("the key hot ", self.finds(cluster, "dominant_slot")["what"])


if __name__ == "__main__":
    harness.main()
