#!/usr/bin/env python3
"""INFO has every field of Redis 7.4, and the values follow what happens. So do used_memory and OBJECT IDLETIME."""

import os
import shutil
import sys
import time
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness
import info_fields
import redis_mode
from harness import Client, Cluster, ReplyError, wait_until
from sharding import ShardedCluster

KIB, MIB = 1 << 10, 1 << 20


def info(client):
    return {name: value for fields in info_fields.parse(client.call("INFO")).values() for name, value in fields.items()}


def number(client, name):
    return float(info(client)[name])


def keyspace(client):
    return {name: int(value) for name, value in (pair.split("=") for pair in info(client)["db0"].split(","))}


class Checks(unittest.TestCase):
    def assert_complete(self, client, role, lacking=()):
        client.pipeline(info_fields.PREPARATION)
        wanted = {line for line in info_fields.recorded(role) if line.split()[0] not in lacking and line.split()[1] not in lacking}
        self.assertGreater(len(wanted), 200)
        # Other shards report once per second.
        wait_until("the key is counted", lambda: "db0" in info(client))
        self.assertEqual(wanted - set(info_fields.describe(client)), set())
        names = [name for fields in info_fields.parse(client.call("INFO", "everything")).values() for name in fields]
        self.assertEqual(len(names), len(set(names)))

    def fill(self, client, size=20 * KIB, prefix=""):
        """Writes until that fails. Returns the keys."""
        keys = []
        while len(keys) < 200_000:
            batch = [f"{prefix}{len(keys) + at}" for at in range(10 if size > KIB else 1000)]
            keys += batch
            errors = [reply for reply in client.pipeline([("SET", key, os.urandom(size)) for key in batch])
                      if isinstance(reply, ReplyError)]
            if errors:
                self.assertRegex(str(errors[0]), "^OOM")
                return keys
        self.fail("there was no OOM")

    def await_fill_level(self, clients, low, high):
        for client in clients:
            def is_within(client=client):
                fields = info(client)
                return low <= int(fields["used_memory"]) / int(fields["maxmemory"]) <= high
            wait_until(f"used_memory is {low} to {high} of maxmemory", is_within)

    def assert_predicts_oom(self, writer, clients, **how):
        self.await_fill_level(clients, 0, 0.05)
        keys = self.fill(writer, **how)
        self.await_fill_level(clients, 0.95, 1.25)
        for at in range(0, len(keys), 5000):
            writer.call("DEL", *keys[at:at + 5000])
        self.await_fill_level(clients, 0, 0.05)

        for client in clients:
            fields = info(client)
            stats = client.call("MEMORY", "STATS")
            stats = dict(zip(stats[::2], stats[1::2], strict=True))
            self.assertGreaterEqual(int(fields["used_memory_peak"]), 0.95 * int(fields["maxmemory"]))
            self.assertEqual(int(fields["used_memory"]), int(fields["used_memory_dataset"]) + int(fields["used_memory_overhead"]))
            self.assertEqual((stats[b"total.allocated"], stats[b"peak.allocated"]),
                             (int(fields["used_memory"]), int(fields["used_memory_peak"])))
            self.assertGreater(int(fields["used_memory_allocated"]), MIB // 2)
            self.assertAlmostEqual(float(fields["mem_fragmentation_ratio"]),
                                   int(fields["used_memory_rss"]) / int(fields["used_memory_allocated"]), delta=0.011)


class RedisServer(Checks, redis_mode.Case):
    def connect(self, *flags, **more):
        self.server = self.start(*flags, **more)
        return self.enterContext(Client(self.server.port, 30))

    def test_has_every_field_and_names_its_files(self):
        (self.dir / "redis.conf").write_text("appendonly yes\n")
        client = self.connect(file="redis.conf")
        self.assert_complete(client, "master", ["slave0"])
        fields = info(client)
        self.assertEqual(fields["config_file"], os.path.realpath(self.dir / "redis.conf"))
        self.assertEqual(fields["executable"], os.path.realpath(self.program))
        self.assertEqual(fields["listener0"], f"name=tcp,bind=127.0.0.1,port={self.server.port}")

    def test_counts_the_children_that_save_and_load(self):
        client = self.connect()
        client.pipeline([("MSET", "a", 1, "b", 2), ("SAVE",)])
        self.assertEqual(number(client, "total_forks"), 1)
        self.assertGreater(number(client, "latest_fork_usec"), 0)
        self.assertGreater(number(client, "used_cpu_user_children") + number(client, "used_cpu_sys_children"), 0)
        (self.top / "other").mkdir()
        shutil.copy(self.dir / "dump.rdb", self.top / "other")
        self.assertEqual(number(self.connect("--dir", self.top / "other"), "rdb_last_load_keys_loaded"), 2)

    def test_used_memory_predicts_oom(self):
        client = self.connect("--maxmemory", "4mb")
        self.assert_predicts_oom(client, [client])
        self.fill(client)
        wait_until("the excess is timed", lambda: 100 < number(client, "current_eviction_exceeded_time") <=
                   number(client, "total_eviction_exceeded_time"))


class OneNode(Checks):
    def test_counters_follow_what_happens(self):
        with Cluster(1) as cluster, cluster.nodes[0].client(30) as client, cluster.nodes[0].client() as blocked:
            before = info(client)
            library = "#!lua name=l\n" + "".join(f"redis.register_function('{name}', function() end)\n" for name in "fg")
            blocked.send("BLPOP", "nothing", 99)
            client.pipeline([("SET", "long", 1, "EX", 3000), ("SET", "short", 1, "EX", 1000), ("FUNCTION", "LOAD", library),
                             ("HSET", "hash", "a", 1, "b", 2, "c", 3), ("HPEXPIRE", "hash", 1, "FIELDS", 2, "a", "b"),
                             ("HEXPIRE", "hash", 9999, "FIELDS", 1, "c"), ("ECHO", "x" * MIB), ("BGREWRITEAOF",)])
            client.call("RESTORE", "copy", 0, client.call("DUMP", "long"))
            client.pipeline([("EVAL", f"return {at}", 0) for at in range(1100)])
            client.call("EVAL", "for i = 1, 20000 do redis.call('set', i, 1, 'px', 1) end", 0)
            wait_until("all have expired", lambda: number(client, "expired_keys") == 20000, 30)

            fields = info(client)
            exact = {"number_of_functions": 2, "number_of_libraries": 1, "expired_subkeys": 2, "clients_in_timeout_table": 1,
                     "dump_payload_sanitizations": 1, "aof_rewrites_consecutive_failures": 0}
            self.assertEqual({name: int(fields[name]) for name in exact}, exact)
            for name in ("evicted_scripts", "used_memory_scripts_eval", "used_memory_functions", "total_reads_processed",
                         "total_writes_processed", "reply_buffer_expands", "reply_buffer_shrinks", "eventloop_cycles",
                         "eventloop_duration_sum", "eventloop_duration_cmd_sum", "expired_time_cap_reached_count",
                         "expire_cycle_cpu_milliseconds", "used_cpu_user_main_thread", "repl_backlog_histlen"):
                self.assertGreater(float(fields[name]), float(before[name]), name)
            self.assertAlmostEqual(keyspace(client)["avg_ttl"], 2_000_000, delta=60_000)
            self.assertEqual(keyspace(client)["subexpiry"], 1)
            self.assertLess(abs(int(fields["lru_clock"]) - time.time() % 2**24), 60)

            cluster.nodes[0].terminate()
            cluster.start()
            wait_until("the keys are loaded", lambda: number(cluster.nodes[0], "rdb_last_load_keys_loaded") == 4)

    def test_used_memory_predicts_a_full_index(self):
        with Cluster(1, max_index_memory="4mb") as cluster, cluster.nodes[0].client(30) as client:
            client.call("CONFIG", "SET", "maxmemory", "1gb")
            self.assert_predicts_oom(client, [client], size=1)


class ThreeNodes(Checks):
    def setUp(self):
        self.cluster = self.enterContext(self.new_cluster())
        self.clients = [self.enterContext(node.client(30)) for node in self.cluster.followers() + [self.cluster.leader()]]

    def new_cluster(self):
        return Cluster(3)

    def leaders(self):
        return [self.cluster.leader()]

    def test_has_every_field(self):
        # A command counts on the node that executes it.
        for client in self.clients:
            self.assert_complete(client, "master", ["Commandstats", "Latencystats", "Errorstats"])
        self.assertGreater(number(self.clients[0], "total_net_repl_input_bytes"), 0)
        self.assertAlmostEqual(keyspace(self.clients[0])["avg_ttl"], 9_999_000, delta=60_000)
        leaders = self.leaders()
        with Client(next(node for node in self.cluster.nodes if node not in leaders).cluster_client_port) as replica:
            self.assertEqual(info(replica)["role"], "slave")
            wanted = {line for line in info_fields.recorded("replica") if line.startswith("Replication")}
            self.assertEqual(wanted - set(info_fields.describe(replica)), set())

    def test_used_memory_predicts_oom_at_maxmemory_and_at_a_budget(self):
        writer = self.clients[0]
        writer.call("CONFIG", "SET", "maxmemory", "2mb")
        wait_until("all nodes know", lambda: all(number(client, "maxmemory") for client in self.clients))
        self.assert_predicts_oom(writer, self.clients)
        # With shards, a budget covers all of them. The second is never reached, because maxmemory is.
        for size in MIB + MIB // 2, 100 * MIB:
            writer.call("KV.BUDGET", 0, "MAXBYTES", size)
            wait_until("all nodes know", lambda size=size: all(number(client, "maxmemory") == size for client in self.clients))
            self.assert_predicts_oom(writer, self.clients)

    def test_idle_times_count_reads_on_every_node_and_survive_a_failover(self):
        first, second, leader = self.clients
        keys = {kind: [f"{kind}{at}" for at in range(4)] for kind in ("unused", "forwarded", "local", "peeked")}
        first.pipeline([("SET", key, 1) for names in keys.values() for key in names])
        time.sleep(3.5)
        second.call("READONLY")
        first.pipeline([("GET", key) for key in keys["forwarded"]])
        second.pipeline([("GET", key) for key in keys["local"]])
        leader.pipeline([(command, key) for key in keys["peeked"] for command in ("EXISTS", "TTL", "TYPE")])
        read = time.monotonic()

        def is_right(client):
            idle = {kind: client.pipeline([("OBJECT", "IDLETIME", key) for key in names]) for kind, names in keys.items()}
            if any(isinstance(reply, ReplyError) for replies in idle.values() for reply in replies):
                return False
            used = max(idle["forwarded"] + idle["local"])
            return used <= time.monotonic() - read + 2 and min(idle["unused"] + idle["peeked"]) >= used + 2

        time.sleep(0.6)  # For the reports.
        for client in self.clients:
            wait_until("the idle times are right", lambda client=client: is_right(client))
        self.cluster.leader().kill()
        wait_until("they are right on the new leader", lambda: is_right(first), 30)


class Shards(ThreeNodes):
    def new_cluster(self):
        return ShardedCluster(3, 2, [0])

    def leaders(self):
        return [self.cluster.shard_leader(shard) for shard in (0, 1)]


if __name__ == "__main__":
    harness.main()
