#!/usr/bin/env python3
"""What a client sets or learns through one node holds on the others, as it must behind a load balancer."""

import pathlib
import signal
import unittest

import harness
from harness import Lost, ReplyError, wait_until
from sharding import ShardedCluster

EVENTS = "notify-keyspace-events"
SETTINGS = {EVENTS: "gxE", "timeout": "900", "maxclients": "500", "slowlog-log-slower-than": "-1", "slowlog-max-len": "7",
            "latency-monitor-threshold": "55", "stream-node-max-entries": "9", "tracking-table-max-keys": "999",
            "maxmemory": "900000000", "maxmemory-policy": "volatile-ttl"}


def get(node, *names):
    words = [word.decode() for word in node.call("CONFIG", "GET", *names, timeout=30)]
    return dict(zip(words[::2], words[1::2]))


def info(client, section):
    return dict(line.split(":", 1) for line in client.call("INFO", section).decode().splitlines() if ":" in line)


class OneShard(unittest.TestCase):
    count, shards = 3, 1

    @classmethod
    def setUpClass(cls):
        split = [0] if cls.shards > 1 else []
        cls.cluster = cls.enterClassContext(ShardedCluster(cls.count, cls.shards, split, park=60000))

    def setUp(self):
        self.cluster.wait_connected()
        self.nodes = self.cluster.nodes[:self.count]
        self.admin = self.connect(self.nodes[0])

    def connect(self, node):
        return self.enterContext(node.client(30))

    def test_notifications_are_enabled_on_all_nodes(self):
        self.admin.call("CONFIG", "SET", EVENTS, "Ex")
        listeners = [self.connect(node) for node in self.nodes]
        for listener in listeners:
            listener.call("SUBSCRIBE", "__keyevent@0__:expired")
        keys = {b"session:%d" % number for number in range(10)}
        self.admin.pipeline([("SET", key, 1, "PX", 200) for key in keys])
        for listener in listeners:
            self.assertEqual(keys, {listener.read()[2] for _ in keys})

    def test_settings_and_ids_hold_after_a_restart_and_on_a_new_member(self):
        self.admin.call("CONFIG", "SET", "scrub-rate", "3mb", *(word for pair in SETTINGS.items() for word in pair))
        for node in reversed(self.nodes):
            self.assertEqual(SETTINGS["maxmemory"], info(node, "memory")["maxmemory"])
            self.assertEqual(SETTINGS, get(node, *SETTINGS))
            self.assertEqual(node is self.nodes[0], get(node, "scrub-rate") == {"scrub-rate": "3mb"})
        self.admin.call("FLUSHALL")
        ids = {node: [node.call("CLIENT", "ID") for _ in range(20)] for node in self.nodes}

        for node in self.nodes:
            node.kill()
        self.cluster.start()
        late = self.cluster.joiner("late")
        self.cluster.member("ADD", late.name, f"{late.host}:{late.peer_port}", "LEARNER")
        late.start().wait_serving(60)
        for node in self.cluster.nodes:
            self.assertEqual(SETTINGS, get(node, *SETTINGS))
            ids.setdefault(node, []).extend(node.call("CLIENT", "ID") for _ in range(20))
            self.assertEqual(sorted(ids[node]), ids[node])
        every = [number for numbers in ids.values() for number in numbers]
        self.assertEqual(len(every), len(set(every)))
        self.assertLess(max(every), 2 ** 53)

    def test_list_has_the_clients_of_all_nodes_except_on_the_cluster_port(self):
        name = "w" * 1000  # One node's lines fill more than one frame.
        for node in [self.nodes[1]] * 220 + self.nodes:
            self.connect(node).call("CLIENT", "SETNAME", name)
        field = f" name={name} ".encode()
        self.assertEqual(220 + self.count, self.admin.call("CLIENT", "LIST").count(field))
        self.assertEqual(1, self.admin.call("CLIENT", "LIST", "LADDR", f"127.0.0.1:{self.nodes[2].client_port}").count(field))
        with harness.Client(self.nodes[0].cluster_client_port, 30) as client:
            self.assertEqual(1, client.call("CLIENT", "LIST").count(field))

    def test_a_client_of_another_node_is_unblocked_and_killed(self):
        for node in self.nodes[1:]:
            client = self.connect(node)
            number = client.call("CLIENT", "ID")
            client.send("BLPOP", f"empty:{node.name}", 0)
            wait_until("it is unblocked", lambda number=number: self.admin.call("CLIENT", "UNBLOCK", number, "ERROR"))
            self.assertEqual("UNBLOCKED", client.read().code)
            self.assertEqual([1, 0], self.admin.pipeline([("CLIENT", "KILL", "ID", number)] * 2))
            self.assertRaises(Lost, client.read)

    def test_a_user_is_killed_on_all_nodes(self):
        self.admin.call("ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all")
        clients = [self.connect(node) for node in self.nodes]
        for client in clients:
            client.call("AUTH", "app", "secret")
            self.assertRaisesRegex(ReplyError, "NOPERM", client.call, "CLIENT", "TRACKING", "ON", "REDIRECT",
                                   self.admin.call("CLIENT", "ID"))
        self.assertEqual(self.count, self.admin.call("CLIENT", "KILL", "USER", "app"))
        for client in clients:
            self.assertRaises(Lost, client.read)

    def test_invalidations_are_redirected_to_another_node(self):
        for mode in (), ("BCAST", "PREFIX", "price"):
            listener, reader = self.connect(self.nodes[1]), self.connect(self.nodes[2])
            number = listener.call("CLIENT", "ID")
            listener.call("SUBSCRIBE", "__redis__:invalidate")
            reader.call("CLIENT", "TRACKING", "ON", "REDIRECT", number, *mode)
            for key in (b"price:%d" % number for number in range(6)):
                def is_invalidated(key=key, reader=reader, listener=listener):
                    reader.call("GET", key)
                    self.admin.call("SET", key, 1)
                    return listener.read()[2] == [key]  # A slow node may invalidate all keys instead.
                wait_until("the key is invalidated", is_invalidated)

    def test_each_node_reports_the_replicas_that_wait_reaches(self):
        for node in self.nodes:
            client = self.connect(node)
            wait_until("it reports two", lambda client=client: info(client, "replication")["connected_slaves"] == "2")
            self.assertEqual(["slave0", "slave1"], [name for name in info(client, "replication") if name.startswith("slave")])
            self.assertEqual(2, len(client.call("ROLE")[2]))
            self.assertEqual(["OK", 2], client.pipeline([("SET", "state", 1), ("WAIT", 2, 0)]))


class SplitDatabase(OneShard):
    count, shards = 4, 2


class Workers(unittest.TestCase):
    def test_a_connection_to_another_node_waits_out_an_outage_too(self):
        with harness.Cluster(2) as cluster:
            cluster.wait_connected()
            leader, follower = cluster.leader(), cluster.followers()[0]
            fetcher, related, unrelated = (self.enterContext(node.client(60)) for node in (leader, follower, follower))
            for client, library in (fetcher, "jobs"), (related, "jobs"), (unrelated, "shop"):
                client.call("CLIENT", "SETINFO", "LIB-NAME", library)
            fetcher.call("BLPOP", "queue", "0.5")
            leader.kill()
            related.send("GET", "state")
            for _ in range(2):
                self.assertRaisesRegex(ReplyError, "CLUSTERDOWN", unrelated.call, "GET", "state")
            leader.start()
            self.assertIsNone(related.read())


class ManyLists(unittest.TestCase):
    def test_each_list_of_a_burst_is_complete(self):
        with harness.Cluster(2) as cluster:
            cluster.wait_connected()
            for _ in range(500):
                self.enterContext(cluster.nodes[0].client(30)).call("CLIENT", "SETNAME", "w" * 1000)
            callers = [self.enterContext(cluster.nodes[1].client(60)) for _ in range(200)]
            for caller in callers:
                caller.send("CLIENT", "LIST")
            self.assertEqual({500}, {caller.read().count(b" name=w") for caller in callers})


class ConfigurationFile(unittest.TestCase):
    def test_the_cluster_value_wins_until_it_is_removed_or_the_file_is_edited(self):
        with harness.Cluster(1, start=False) as cluster:
            node, path = cluster.nodes[0], pathlib.Path(cluster.directory, "kvnode.conf")

            def reload(length, park):
                path.write_text(f"slowlog-max-len = {length}\npark = {park}\n")
                node.process.send_signal(signal.SIGHUP)
                wait_until("it is read", lambda: get(node, "park") == {"park": str(park)})

            def expect(length):
                self.assertEqual({"slowlog-max-len": str(length)}, get(node, "slowlog-max-len"))

            path.write_text("slowlog-max-len = 5\n")
            node.options["config"] = path
            cluster.start()
            node.call("CONFIG", "SET", "slowlog-max-len", 6)
            reload(5, 3000)
            expect(6)
            node.call("CONFIG", "SET", "slowlog-max-len", "default")
            expect(5)
            node.call("CONFIG", "SET", "slowlog-max-len", 7)
            reload(8, 4000)
            expect(8)
            node.call("SET", "later", 1)
            node.kill()
            cluster.start()
            expect(8)


if __name__ == "__main__":
    harness.main()
