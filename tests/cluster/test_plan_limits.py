"""Membership and budget changes are judged by the limits and the quorums that will result."""

import contextlib
import os
import re

import faultio
import harness
from harness import Cluster, wait_until
from sharding import ShardedCluster
from test_plans import Case, Writer, fill, key_count

LONG_KEYS = 4000  # They take about 4 MiB of the index.
TIGHT = {"max-index-memory": "4mb"}


def fill_index(node, count=LONG_KEYS):
    with node.client(60) as client:
        for first in range(0, count, 500):
            client.call("MSET", *(word for i in range(first, first + 500) for word in (f"key:{i:01000}", 1)))


def address(node):
    return f"{node.name} {node.host}:{node.peer_port}"


def attempt(node, words):
    with contextlib.suppress(harness.ReplyError):
        return node.call(*words)
    return None


class Members(Case):
    def test_a_small_member_that_starts_later_waits_for_confirmation(self):
        with ShardedCluster(1, shards=2, memory_limit="512mb") as cluster:
            node = cluster.nodes[0]
            node.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru", timeout=30)
            fill_index(node, 40_000)
            small = cluster.joiner("small")
            self.kvctl(cluster, f"member add {address(small)}")
            small.start({"memory-limit": "128mb"})
            wait_until("doctor reports it", lambda: "needs confirmation" in str(node.call("KV.DOCTOR")), 60)
            self.assertIn(("harmful", "memory_limit"), self.problems(cluster, "member promote small", 1))
            self.assertIn(("harmful", "memory_limit"), self.problems(cluster, "shard add --dry-run"))
            self.assertEqual(40_000, node.call("DBSIZE"))

            self.kvctl(cluster, "member promote small --yes")
            wait_until("keys are evicted", lambda: node.call("DBSIZE") < 40_000, 60)

    def test_a_member_that_would_stop_writes_votes_once_it_has_more_memory(self):
        with Cluster(1) as cluster:
            fill_index(cluster.nodes[0])
            small = cluster.joiner("small").start({"max-index-memory": "3mb"})
            self.assertIn("small will lack", self.kvctl(cluster, f"member add {address(small)} --wait", 1))
            small.terminate()
            small.start()
            cluster.wait_members(60, node1="voter", small="voter")

    def test_a_full_cache_accepts_an_equal_member(self):
        with Cluster(1, max_index_memory="2mb") as cluster:
            cluster.nodes[0].call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru", timeout=30)
            fill_index(cluster.nodes[0])
            self.assertLess(key_count(cluster.nodes[0]), LONG_KEYS)
            self.assertIn("equal votes", self.kvctl(cluster, f"member add {address(cluster.joiner('equal').start())} --wait"))

    def test_a_small_successor_gets_no_replica_and_the_replacement_can_be_repeated(self):
        with ShardedCluster(3, shards=2) as cluster:
            node = cluster.nodes[0]
            cluster.run("MOVE", 0, 1)
            node.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru", timeout=30)
            fill_index(node)
            cluster.nodes[2].kill()
            new = cluster.joiner("successor")
            new.name = "node3"
            replace = f"member replace {address(new)} --wait"
            wait_until("the command is interrupted", lambda: "is not replaced yet" in cluster.kvctl(
                "--timeout", "2s", *replace.split(), nodes=[node], timeout=60).stderr, 60)
            new.start(TIGHT)
            self.assertIn("node3 will lack", self.kvctl(cluster, replace, 1))
            self.assertIn("node3 will lack", self.kvctl(cluster, replace, 1))
            self.assertFalse(os.path.exists(os.path.join(new.data, "shards")))

            new.call("CONFIG", "SET", "max-index-memory", 0)
            for _ in range(2):
                self.assertIn("node3 votes", self.kvctl(cluster, replace + " --yes"))
            cluster.wait_replicas(1, "node1", "node2", "node3")
            self.assertEqual(LONG_KEYS, key_count(node))
            self.assertIn("still running", self.kvctl(cluster, "member replace node1 --wait", 1))
            self.assertIn("still running", self.kvctl(cluster, f"member replace node3 127.0.0.1:{harness.free_port()} --wait", 1))

    def test_a_successor_joins_while_its_predecessor_is_still_listed(self):
        with ShardedCluster(3, shards=3) as cluster:
            leader, lost = cluster.leader(), cluster.followers()[0]
            lost.kill()
            new = cluster.joiner(lost.name, os.path.join(cluster.directory, "new")).start()
            replace = ("KV.MEMBER", "REPLACE", *address(new).split())
            wait_until("it is accepted", lambda: "expected" in str(attempt(leader, replace)), 30)
            ids = set()

            def votes():
                attempt(leader, replace)
                with leader.client(30) as client:
                    rows = client.pipeline([("KV.MEMBER", "LIST")] * 20)[-1]
                ids.update(row[1] for row in rows)
                return [row[4:6] for row in rows] == [[b"voter", 1]] * 3
            wait_until("the successor votes", votes, 30, 0)
            self.assertEqual(4, len(ids))

    def test_a_removal_must_not_leave_the_quorum_to_a_slow_disk(self):
        with Cluster(3, start=False) as cluster:
            first, second, slow = cluster.nodes
            first.start()
            second.start()
            faults = faultio.Faults(slow)
            slow.start(environment=faults.environment).wait_serving()
            self.kvctl(cluster, "leader transfer node1")
            faults.delay(200)
            with Writer(first):
                wait_until("the leader knows", lambda: "disk_slow" in str(first.call("KV.DOCTOR")), 60)
                self.assertIn(("harmful", "unhealthy_quorum"), self.problems(cluster, "member remove node2", 1))
                self.assertNotIn("confirmation", self.kvctl(cluster, "member remove node3 --dry-run"))


class Restarts(Case):
    def test_doctor_names_a_voter_that_returns_with_less_memory(self):
        with Cluster(3, memory_limit="512mb") as cluster:
            leader, small = cluster.leader(), cluster.followers()[0]
            leader.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru", timeout=30)
            fill_index(leader, 45_000)
            small.terminate()
            small.start({"memory-limit": "128mb"})
            wait_until("doctor reports it", lambda: f"{small.name} now allows only 40.0 MiB" in str(leader.call("KV.DOCTOR")), 60)
            self.assertTrue("index_limit_dropped" in str(leader.call("KV.DOCTOR")))
            small.call("CONFIG", "SET", "memory-limit", "512mb")
            wait_until("the finding ends", lambda: "index_limit_dropped" not in str(leader.call("KV.DOCTOR")), 60)

    def test_doctor_counts_the_keys_that_a_restarted_leader_evicts(self):
        with ShardedCluster(1, shards=2, max_index_memory="4mb") as cluster:
            node = cluster.nodes[0]
            cluster.run("MOVE", 0, 1)
            node.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru", timeout=30)
            fill_index(node, 2 * LONG_KEYS)
            self.assertNotIn("index_limit_dropped", str(node.call("KV.DOCTOR")))
            node.terminate()
            node.start({"max-index-memory": "2mb"}).wait_serving()

            def is_reported():
                count = re.search(rb"evicted_keys:(\d+)", node.call("INFO", "stats"))[1].decode()
                return f"Shard 1: {count} keys were evicted" in str(node.call("KV.DOCTOR"))
            wait_until("doctor reports it", is_reported, 60)


class Budgets(Case):
    TYPO = "database set 0 --max-bytes 512 --policy allkeys-lru"

    def test_only_eviction_needs_confirmation(self):
        with ShardedCluster(1, shards=2) as cluster:
            node = cluster.nodes[0]
            cluster.run("MOVE", 0, 1)
            fill(node, 100)
            self.assertIn(("harmful", "budget"), self.problems(cluster, self.TYPO, 1))
            self.kvctl(cluster, "database set 1 --max-bytes 512 --policy allkeys-lru")
            self.kvctl(cluster, "database set 0 --max-bytes 512 --policy volatile-lru")
            self.kvctl(cluster, "database set 0 --policy noeviction")
            node.call("EXPIRE", "key:0", 1000)
            node.call("CONFIG", "SET", "maxmemory-policy", "volatile-ttl", timeout=30)
            self.assertIn(("harmful", "budget"), self.problems(cluster, "database set 0 --policy default", 1))
            self.assertEqual(100, key_count(node))

            self.kvctl(cluster, self.TYPO + " --yes")
            wait_until("keys are evicted", lambda: key_count(node) == 0, 60)

    def test_a_policy_for_a_full_index_needs_confirmation(self):
        with Cluster(1) as cluster:
            fill_index(cluster.nodes[0])
            cluster.nodes[0].call("CONFIG", "SET", "max-index-memory", "4mb")
            line = "database set 0 --policy allkeys-lru"
            wait_until("the limit is reported", lambda: "will lack" in self.kvctl(cluster, line + " --dry-run"))
            self.assertIn(("harmful", "memory_limit"), self.problems(cluster, line, 1))

    def test_a_user_without_the_plan_command_is_asked_too(self):
        with Cluster(1) as cluster:
            fill(cluster.nodes[0], 100)
            cluster.nodes[0].call("ACL", "SETUSER", "default", "-kv.shard")
            self.assertEqual({("harmful", "budget")}, self.problems(cluster, self.TYPO, 1))
            self.assertEqual(set(), self.problems(cluster, "database set 0 --max-bytes 512mb --policy allkeys-lru"))
            self.assertEqual(100, key_count(cluster.nodes[0]))


if __name__ == "__main__":
    harness.main()
