#!/usr/bin/env python3
"""Known issues that need several shards or nodes."""

import os
import time

from known import PATIENCE, Case, ask, expected_failure, happens, harness, has_input, info

import network
from clockio import Clock
from harness import Client, wait_until
from importing import run
from undoing import fill


def lead(cluster, *nodes):
    """Makes these nodes the leaders of the shards 0, 1, and so on."""
    def is_settled(shard, name):
        cluster.kvctl("leader", "transfer", name, "--shard", str(shard), timeout=PATIENCE)
        return all(cluster.shards(node)[shard]["leader"] == name for node in cluster.nodes)
    for shard, node in enumerate(nodes):
        wait_until(f"{node.name} leads", lambda shard=shard, node=node: is_settled(shard, node.name), PATIENCE)


def key_of(cluster, shard):
    with cluster.route(shard) as client:
        return next(key for key in range(100) if ask(client, "EXISTS", key) == 0)


class ForgottenTopology(Case):
    def test_an_outdated_client_gets_all_keys_or_an_error(self):
        cluster = self.sharded(3, split=[0])
        first, second, _ = cluster.nodes
        fill(self.connect(first), 100)
        lead(cluster, first, first)
        with Client(first.cluster_client_port, PATIENCE) as client:
            wait_until("one master is listed", lambda: {row[2][1] for row in client.call("CLUSTER", "SLOTS")} == {first.cluster_client_port})

        for node in cluster.nodes:
            node.kill()
        lead(cluster.start(), first, second)

        def count():
            with Client(first.cluster_client_port, PATIENCE) as client:
                return ask(client, "DBSIZE")
        happens(lambda: count() in range(100), 10)
        with expected_failure(r"not found in '\d\d'"):
            self.assertRegex(str(count()), "^100$|reload the topology")


class RangeWithOldMap(Case):
    def test_a_range_is_served_during_a_snapshot_of_shard_0(self):
        cluster = self.sharded(3, retention="1mb", max_value="64kb", segment_size="256kb", ship_rate="512kb")
        first, _, late = cluster.nodes
        lead(cluster, first, first)
        client = self.connect(first)
        client.pipeline([("SET", key, 1) for key in range(8)])
        late.kill()
        cluster.run("SPLIT", 0, "CONFIRM")
        client.call("SELECT", 9)
        for start in range(0, 1000, 20):
            client.pipeline([("SET", key, os.urandom(30_000)) for key in range(start, start + 20)])

        late.start()
        wait_until("other reads are served", lambda: late.call("EXISTS", *range(8), timeout=PATIENCE) == 8, PATIENCE)
        with expected_failure("CLUSTERDOWN"):
            self.assertEqual(ask(self.connect(late), "KV.RANGE", "0", "9", "COUNT"), 8)


class SpuriousAbort(Case):
    def commit(self, client):
        return run(client, [["MULTI"], ["SET", "watched", 1], ["EXEC"]])[-1]

    def test_a_move_is_no_write(self):
        cluster = self.sharded()
        client = self.connect(cluster.nodes[0])
        client.call("SET", "watched", 0)
        client.call("WATCH", "watched")
        cluster.run("MOVE", 0, 1)
        with expected_failure("^None"):
            self.assertEqual(self.commit(client), ["OK"])

    def test_a_failover_to_a_restarted_node_is_no_write(self):
        cluster = self.cluster(3, **harness.SMALL)
        near, successor = cluster.followers()
        client = self.connect(near)
        client.call("WATCH", "watched")
        successor.kill()
        for _ in range(20):
            fill(client, 5000)
        successor.start().wait_serving()
        cluster.wait_converged()
        self.ctl(cluster, "leader", "transfer", successor.name)
        near.wait_serving()
        with expected_failure("^None"):
            self.assertEqual(self.commit(client), ["OK"])


class NeedlessRestart(Case):
    def test_the_move_of_another_database_restarts_no_script(self):
        cluster = self.sharded(split=[0], script_time_limit=60_000)
        (node,) = cluster.nodes
        script = "redis.call('del', KEYS[1], KEYS[2]) while true do end"
        client, observer = self.connect(node), self.connect(node)
        client.send("EVAL", script, 2, key_of(cluster, 0), key_of(cluster, 1))
        self.assertFalse(has_input(client, 2))
        before = info(observer)["cross_shard_restarts"]

        def restarts(seconds):
            return happens(lambda: info(observer)["cross_shard_restarts"] != before, seconds)
        self.assertFalse(restarts(2))
        cluster.submit("MOVE", 5, 1)
        with expected_failure("it restarts"):
            self.assertFalse(restarts(30), "it restarts")


class Skewed(Case):
    def start(self, split=()):
        """The wall clock of shard 0 is ahead of that of shard 1, whose only replica has the correct clock."""
        cluster = self.sharded(3, shards=1, start=False)
        ahead, behind, third = cluster.nodes
        clock = Clock(ahead)
        ahead.environment = third.environment = clock.environment
        lead(cluster.start(), ahead)
        cluster.add_shard(behind)
        for database in split:
            cluster.run("SPLIT", database)
        clock.set_ahead(PATIENCE)
        wait_until("the clock has stepped", lambda: int(ahead.call("TIME")[0]) > time.time() + PATIENCE / 2)
        return cluster, self.connect(ahead)


class ScriptTime(Skewed):
    def test_time_does_not_go_back_for_a_key(self):
        cluster, client = self.start(split=[0])
        for shard in 0, 1:
            client.call("EVAL", "redis.call('rpush', KEYS[2], redis.call('time')[1])", 2, key_of(cluster, shard), "times")
        earlier, later = map(int, client.call("LRANGE", "times", 0, -1))
        with expected_failure("not greater"):
            self.assertGreaterEqual(later, earlier)


class FlushOrder(Skewed):
    def test_undo_does_not_reverse_an_earlier_flush(self):
        cluster, client = self.start()
        cluster.run("MOVE", 1, 1)
        for database in 0, 1:
            for words in ("SELECT", database), ("SET", "key", 1), ("FLUSHDB",):
                client.call(*words)
        self.risky_ctl(cluster, "undo", "flush", "--yes")
        client.call("SELECT", 0)
        with expected_failure("^b'1'"):
            self.assertIsNone(client.call("GET", "key"))


if __name__ == "__main__":
    network.enter()
    if network.is_entered():
        network.run("ip", "link", "set", "lo", "up")
    harness.main()
