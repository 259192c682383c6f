#!/usr/bin/env python3
"""kvctl, the Cluster topology and monitoring in a cluster with several shards."""

import json
import pathlib
import re
import unittest

import harness
from harness import Client, wait_until
from sharding import PATIENT, ShardedCluster

KEYS = [f"key:{number:03}" for number in range(300)]


def fill(cluster):
    def attempt():
        with cluster.nodes[0].client(30) as client:
            return set(client.pipeline([("SET", key, key) for key in KEYS])) == {"OK"}
    wait_until("the keys are written", attempt, 60)


def info(node, *sections):
    return dict(re.findall(r"(?m)^([^#:\s]+):(.*)\r$", node.call("INFO", *sections).decode()))


def cluster_call(node, *command):
    with Client(node.cluster_client_port, 30) as client:
        return client.call(*command)


def eventually(what, condition):
    return wait_until(what, condition, 60, 0.2)


class Tools(unittest.TestCase):
    def kvctl(self, cluster, line, code=0):
        done = cluster.kvctl(*line.split(), timeout=120)
        self.assertEqual(code, done.returncode, f"{line}: {done.stdout}{done.stderr}")
        return done.stdout + done.stderr

    def retried(self, cluster, line):
        """The output of a command that an election may disturb."""
        def attempt():
            done = cluster.kvctl(*line.split(), timeout=120)
            return done.returncode == 0 and done.stdout
        return eventually(line, attempt)

    def listed(self, cluster):
        return {shard["id"]: shard for shard in json.loads(self.retried(cluster, "-o json shard list"))["shards"]}

    def finds(self, cluster, code, text=""):
        def find():
            findings = json.loads(cluster.kvctl("-o", "json", "doctor", timeout=120).stdout or "{}").get("findings", [])
            return any(finding["code"] == code and text in finding["what"] for finding in findings)
        eventually(f"doctor reports {code} {text}", find)

    def test_kvctl_splits_merges_and_removes(self):
        with ShardedCluster(3, shards=1, **PATIENT) as cluster:
            fill(cluster)
            cluster.nodes[0].call("SADD", "key:*set", "a", "b", timeout=60)
            scans = ["scan", "scan --keys --reverse --limit 7", "scan --prefix key:* --elements", "scan --from key:1 --to key:2"]
            whole = [self.kvctl(cluster, line) for line in scans]
            self.assertIn("nothing to do", self.kvctl(cluster, "rebalance"))
            self.assertIn("nothing was changed", self.kvctl(cluster, "shard add --dry-run"))
            self.assertEqual([0], list(self.listed(cluster)))
            self.assertIn("shard 1 is ready", self.kvctl(cluster, "shard add"))
            for line, code in (("database move 16 1", 2), ("database split 0 --shards x", 2), ("shard remove one", 2),
                               ("database move 0 7", 1), ("shard remove 0", 1), ("shard add --replicas nobody", 1),
                               ("status --shard 7", 1), ("leader 7", 1), ("database split 0 --shards 1,1", 1)):
                self.kvctl(cluster, line, code)
            for line in ("leader transfer node9 --shard 1", "disk node9 --shard 1"):
                self.assertIn("has no replica on a node of this name", self.kvctl(cluster, line, 1))
            self.assertIn("database 0 is split", self.kvctl(cluster, "database split 0"))
            self.assertEqual(whole, [self.kvctl(cluster, line) for line in scans])
            self.assertIn("split", self.kvctl(cluster, "scan --rev 5", 1))
            self.assertRegex(self.retried(cluster, "status"), r"\n +1 +active .* db 0 \(8192 slots\)\n")
            checked = json.loads(self.retried(cluster, "-o json check"))
            self.assertEqual([(0, "equal"), (1, "equal")], [(one["shard"], one["result"]) for one in checked["shards"]])
            self.assertEqual(2, len({one["nodes"][0]["state_hash"] for one in checked["shards"]}))
            compacted = [json.loads(line) for line in self.retried(cluster, "-o json compact node2").splitlines()]
            self.assertEqual([("node2", 0), ("node2", 1)], [(one["node"], one["shard"]) for one in compacted])
            for name in ("node2", "node3"):
                eventually(f"{name} leads shard 1", lambda name=name: (
                    self.retried(cluster, f"leader transfer {name} --shard 1")
                    and self.retried(cluster, "leader 1").split()[0] == name == cluster.shard_leader(1).name))
            self.assertEqual("0\n1\n", eventually("ids", lambda: cluster.kvctl("complete", "--", "check", "--shard", "").stdout))
            self.assertTrue(json.loads(self.kvctl(cluster, "-o json database merge 0 1"))["ok"])
            self.assertEqual([{"database": 0, "first": 0, "last": 16383}], self.listed(cluster)[1]["slots"])
            self.kvctl(cluster, "database split 3")
            self.kvctl(cluster, "shard remove 1")
            self.assertEqual([0], list(self.listed(cluster)))
            self.assertIn("db 0-2, db 3 (split, all 16384 slots), db 4-15", self.retried(cluster, "shard list"))
            self.assertEqual(whole[0], self.kvctl(cluster, "scan"))

    def test_kvctl_waits_through_a_failover(self):
        with ShardedCluster(3, shards=1) as cluster:
            # A rebalance cannot proceed while the only replica of a shard is down.
            host = cluster.nodes[2]
            cluster.add_shard(host)
            host.kill()
            eventually("shard 1 has no leader", lambda: not any(cluster.shards(node)[1]["leader"] for node in cluster.alive()))
            eventually("kvctl stops waiting", lambda: "continues in the cluster" in cluster.kvctl(
                "--timeout", "2000", "rebalance").stderr)
            self.kvctl(cluster, "shard cancel")
            self.assertIn("failed: cancelled", self.retried(cluster, "shard list"))
            log = pathlib.Path(cluster.directory, "kvctl.log")
            kvctl = harness.spawn([f"{harness.BIN}/kvctl", "--nodes", f"127.0.0.1:{cluster.nodes[0].client_port}", "rebalance"],
                                  log, harness.clean_environment())
            eventually("kvctl has printed the plan", log.read_text)
            leader = cluster.leader()
            leader.kill()
            host.start()
            leader.start()
            self.assertEqual(0, kvctl.wait(120 * harness.SLOW), log.read_text())
            self.assertIn("the cluster is balanced", log.read_text())

    def test_a_replacement_is_complete_when_its_replicas_vote(self):
        with ShardedCluster(3, shards=3) as cluster:
            cluster.nodes[2].kill()
            eventually("all shards have new leaders", lambda: all(
                shard["leader"] in ("node1", "node2") for node in cluster.alive() for shard in cluster.shards(node).values()))
            eventually("node3 is known to be down", lambda: all(
                row["up"] == (row["name"] != "node3") for node in cluster.alive() for row in cluster.listing(node)["nodes"]))
            new = cluster.joiner("node3", f"{cluster.directory}/new")
            new.start()
            self.kvctl(cluster, f"member replace node3 127.0.0.1:{new.peer_port} --wait")
            self.assertEqual([["node1", "node2", "node3"]] * 3,
                             [sorted(shard["replicas"]) for shard in self.listed(cluster).values()])

    def is_topology_consistent(self, cluster, node):
        """All descriptions agree with each other and with the leaders."""
        masters = {}
        for shard in cluster.shards(node).values():
            for run in shard["slots"]:
                if run["database"] == 0 and shard["leader"]:
                    port = cluster.node(shard["leader"]).cluster_client_port
                    masters.update(dict.fromkeys(range(run["first"], run["last"] + 1), port))
        by_slots = {slot: row[2][1] for row in cluster_call(node, "CLUSTER", "SLOTS") for slot in range(row[0], row[1] + 1)}
        lines = [line.split() for line in cluster_call(node, "CLUSTER", "NODES").decode().splitlines()]
        by_nodes = {slot: int(line[1].split("@")[1]) for line in lines for run in line[8:]
                    for slot in range(int(run.split("-")[0]), int(run.split("-")[-1]) + 1)}
        self.assertLessEqual({line[3] for line in lines}, {"-"} | {line[0] for line in lines if "master" in line[2]})
        groups = cluster_call(node, "CLUSTER", "SHARDS")
        by_shards = {slot: group[3][0][3] for group in groups for first, last in zip(group[1][::2], group[1][1::2], strict=True)
                     for slot in range(first, last + 1)}
        is_master = node.cluster_client_port in masters.values()
        return (masters == by_slots == by_nodes == by_shards and sum(len(group[3]) for group in groups) == len(cluster.nodes)
                and is_master == (cluster_call(node, "ROLE")[0] == b"master")
                and b"cluster_size:%d\r" % len(groups) in cluster_call(node, "CLUSTER", "INFO")
                and cluster_call(node, "DBSIZE") == sum(map(int, re.findall(rb"db0:keys=(\d+)", cluster_call(node, "INFO")))))

    def check_statistics(self, cluster):
        for node in cluster.nodes:
            eventually("INFO has all keys", lambda node=node: info(node, "keyspace").get("db0") == "keys=300,expires=0,avg_ttl=0,subexpiry=0")
            node.call("CONFIG", "SET", "slowlog-log-slower-than", 0)
        node = cluster.nodes[3]
        eventually("metrics", lambda: sum(map(int, re.findall(rb'\nflashkv_shard_keys{.*} (\d+)', node.http("/metrics")[1]))) == 300)
        self.assertEqual(["shard0", "shard1", "shard2"], list(info(node, "shards")))
        self.assertEqual([0, 1, 2], [shard["id"] for shard in json.loads(node.http("/status", 60)[1])["shards"]])
        eventually("top", lambda: re.search(r"\n2 +3/3 +1\d\d .* node\d +\d+ db 0 \(\d+ slots\)", cluster.kvctl("top", "--once").stdout))
        eventually("the slow log", lambda: node.call("STRLEN", KEYS[0]) and any(
            entry[3][0] == b"STRLEN" for other in cluster.nodes for entry in other.call("SLOWLOG", "GET", 128)))

    def test_zones_rebalance_topology_and_drain(self):
        zones = {f"node{number}": {"zone": zone} for number, zone in enumerate("aabc", 1)}
        with ShardedCluster(4, shards=1, node_options=zones, **PATIENT) as cluster:
            fill(cluster)
            self.kvctl(cluster, "shard add --replicas node1,node2,node3")
            self.kvctl(cluster, "database split 0")
            self.finds(cluster, "shard_zones", "Shard 1 has")
            self.finds(cluster, "data_in_shard_0", "all 4 nodes")
            self.kvctl(cluster, "rebalance")
            shards = self.listed(cluster)
            self.assertEqual([["node1", "node3", "node4"], ["node2", "node3", "node4"]],
                             sorted(sorted(shards[number]["replicas"]) for number in (1, 2)))
            eventually("a further rebalance does nothing", lambda: "nothing to do" in self.retried(cluster, "rebalance"))
            eventually("both findings end", lambda: not re.search("shard_zones|data_in_shard_0", cluster.kvctl("-o", "json", "doctor").stdout))
            for node in cluster.nodes:
                eventually("the topology is consistent", lambda node=node: self.is_topology_consistent(cluster, node))
            self.check_statistics(cluster)
            self.kvctl(cluster, "member remove node1")
            self.assertEqual([["node2", "node3", "node4"]] * 2, [sorted(self.listed(cluster)[number]["replicas"]) for number in (1, 2)])

    def test_a_shard_without_a_quorum(self):
        with ShardedCluster(3, shards=1) as cluster:
            first, second, third = cluster.nodes
            cluster.add_shard(first, second)
            self.finds(cluster, "shard_under_replicated")
            for node in cluster.nodes:
                eventually("the node is ready", lambda node=node: node.http("/readyz")[0] == 200)
            second.kill()
            self.finds(cluster, "shard_no_leader", "Shard 1 has no leader")

            def status_names_the_shard():
                done = cluster.kvctl("status", timeout=120)
                return done.returncode == 3 and "shard 1 has no leader" in done.stdout + done.stderr
            eventually("kvctl status fails for shard 1", status_names_the_shard)
            eventually("the metric", lambda: b'flashkv_shard_has_leader{shard="1"} 0' in third.http("/metrics")[1])
            # A running node keeps serving the other shards. A restarted one holds up a rolling restart.
            eventually("the node stays ready", lambda: first.http("/readyz")[0] == 200)
            first.kill()
            first.start()
            eventually("the node waits for its replica", lambda: first.http("/readyz")[1].startswith(b"shard 1: no leader"))
            self.assertEqual(503, first.http("/readyz", 60)[0])
            second.start()
            for node in cluster.nodes:
                eventually("the node is ready", lambda node=node: node.http("/readyz")[0] == 200)


if __name__ == "__main__":
    harness.main()
