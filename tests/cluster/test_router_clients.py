"""test_router_clients.py - stale Cluster clients, frozen leaders, and the state and logs of routed connections."""

import unittest

import harness
from harness import Client, ReplyError, wait_until
from sharding import PATIENT, ShardedCluster

PATIENCE = 60.0


def fields(reply):
    return dict(zip(reply[::2], reply[1::2], strict=True))


class Base(unittest.TestCase):
    def start(self, count, **options):
        """Database 0 is in shard 1, which is on the first three nodes."""
        self.cluster = self.enterContext(ShardedCluster(count, shards=1, **{**PATIENT, **options}))
        self.nodes = self.cluster.nodes
        self.cluster.add_shard(*self.nodes[:3])
        self.run_everywhere("MOVE", 0, 1)

    def run_everywhere(self, *words):
        self.cluster.run(*words)
        version = self.cluster.listing()["version"]
        wait_until("all nodes know the map", lambda: all(
            self.cluster.listing(node)["version"] >= version for node in self.nodes), PATIENCE)

    def connect(self, node, library=None):
        client = self.enterContext(Client(node.cluster_client_port, PATIENCE))
        client.call(*(("CLIENT", "SETINFO", "LIB-NAME", library) if library else ("PING",)))
        return client

    def is_redirected(self, client, *words):
        return str(client.pipeline([words])[0]).startswith("MOVED")


class Connections(Base):
    def test_state_and_logs(self):
        self.start(4, slowlog_log_slower_than=0, slowlog_max_len=10000)
        self.nodes[0].call("ACL", "SETUSER", "limited", "on", "nopass", "+@all", "~allowed", timeout=PATIENCE)
        self.nodes[0].call("KV.BUDGET", 0, "POLICY", "allkeys-lfu", timeout=PATIENCE)
        for node in self.nodes:
            self.check_logs(node)
            self.check_no_touch(node)
        self.check_readonly(self.nodes[3])
        count = self.nodes[0].call("DBSIZE", timeout=PATIENCE)
        wait_until("MEMORY STATS counts the local replicas", lambda: [count] * 3 + [0] == [
            fields(node.call("MEMORY", "STATS"))[b"keys.count"] for node in self.nodes], PATIENCE)

    def check_logs(self, node):
        client, key = self.enterContext(node.client(PATIENCE)), node.name.encode()
        client.call("APPEND", key, "x")
        entries = wait_until("the slow log has the command", lambda: [
            entry for entry in node.call("SLOWLOG", "GET", -1) if entry[3] == [b"APPEND", key, b"x"]], PATIENCE)
        self.assertEqual(len(entries), 1)
        wait_until("the user is known", lambda: client.call("AUTH", "limited", "any"), PATIENCE)
        self.assertRaisesRegex(ReplyError, "permissions", client.call, "EVAL", "redis.call('DEL', ARGV[1])", 0, key)
        entries = wait_until("the denial is logged", lambda: [
            entry for entry in map(fields, node.call("ACL", "LOG")) if entry[b"context"] == b"lua"], PATIENCE)
        self.assertEqual([(entry[b"object"], entry[b"username"]) for entry in entries], [(key, b"limited")])

    def check_no_touch(self, node):
        client, numbers = self.enterContext(node.client(PATIENCE)), iter(range(10000))

        def only_plain_reads_count():  # Keys may share an access record, so each attempt takes new ones.
            cold, hot = (f"{node.name}:{next(numbers)}" for _ in range(2))
            client.pipeline([("CLIENT", "NO-TOUCH", "ON"), ("MSET", cold, 1, hot, 1)])
            before = client.call("OBJECT", "FREQ", cold)
            client.pipeline([*[("GET", cold)] * 50, ("CLIENT", "NO-TOUCH", "OFF"), *[("GET", hot)] * 50])
            wait_until("reads count", lambda: client.pipeline([("GET", hot), ("OBJECT", "FREQ", hot)])[1] > 0, PATIENCE)
            return client.call("OBJECT", "FREQ", hot) > before >= client.call("OBJECT", "FREQ", cold)
        wait_until("NO-TOUCH reads do not count", only_plain_reads_count, PATIENCE)

    def check_readonly(self, outsider):
        for node in self.nodes:
            self.nodes[0].call("SET", "fresh", node.name, timeout=PATIENCE)
            replies = self.connect(node, "test").pipeline([("READONLY",), ("GET", "fresh")])
            self.assertEqual(replies, ["OK", node.name.encode()])
        client = self.connect(outsider, "test")
        client.call("READONLY")
        wait_until("writes are redirected", lambda: self.is_redirected(client, "SET", "fresh", 1), PATIENCE)
        client.call("READWRITE")
        wait_until("reads are redirected", lambda: self.is_redirected(client, "GET", "fresh"), PATIENCE)


class StaleClients(Base):
    def test_redirections_to_a_new_node_and_dbsize_after_a_merge(self):
        self.start(1)
        old = self.nodes[0]
        lettuce, unnamed, named = (self.connect(old, library) for library in ("Lettuce", None, "test"))
        new = self.cluster.joiner("node2")
        done = self.cluster.kvctl("member", "add", "node2", f"127.0.0.1:{new.peer_port}", timeout=120)
        self.assertEqual(done.returncode, 0, done.stderr)
        new.start()
        self.cluster.wait_members(90, node1="voter", node2="voter")
        wait_until("the new node is up", lambda: sum(row["up"] for row in self.cluster.listing()["nodes"]) == 2, PATIENCE)
        self.cluster.add_shard(new)
        self.run_everywhere("SPLIT", 0, "SHARDS", "1,2")
        self.enterContext(old.client(PATIENCE)).pipeline([("SET", i, i) for i in range(20)])
        masters = [self.connect(node, "test") for node in (old, new)]
        wait_until("each key is counted once", lambda: sum(each.call("DBSIZE") for each in masters) == 20, PATIENCE)
        self.run_everywhere("MERGE", 0, 2)
        for each in masters:  # Both would now count all keys.
            self.assertRaisesRegex(ReplyError, "^CLUSTERDOWN .* reload the topology", each.call, "DBSIZE")
            self.assertEqual(each.call("DBSIZE"), 20)
        self.assertEqual(self.connect(old, "test").call("DBSIZE"), 20)

        def has_grace():
            self.cluster.run("MOVE", 9, 1)
            self.cluster.run("MOVE", 9, 2)
            return self.is_redirected(named, "GET", 1) and unnamed.call("GET", 1) == b"1"
        wait_until("an unnamed client is served after a change", has_grace, PATIENCE)
        wait_until("it is redirected later", lambda: self.is_redirected(unnamed, "GET", 1), PATIENCE)
        self.assertEqual(lettuce.call("GET", 1), b"1")
        wait_until("a new Lettuce connection is redirected",
                   lambda: self.is_redirected(self.connect(old, "Lettuce"), "GET", 1), PATIENCE)


class Failures(Base):
    def test_reads_leave_a_frozen_leader(self):
        self.start(4, election_timeout=1000)
        router = self.nodes[3]
        router.terminate()
        router.start({"election-timeout": 60000})  # Its channels outlast the clients' patience.
        router.wait_serving()
        wait_until("the key is written", lambda: router.call("SET", "key", "value"), PATIENCE)
        reader, counter = (self.enterContext(Client(router.client_port, PATIENCE)) for _ in range(2))
        leader = self.cluster.shard_leader(1)
        leader.pause()
        try:
            reader.send("GET", "key")
            counter.send("DBSIZE")
            self.assertEqual([reader.read(), counter.read()], [b"value", 1])
        finally:
            leader.resume()

    def test_shard_without_a_leader_is_not_skipped(self):
        self.start(3)
        self.cluster.add_shard(self.nodes[2])
        self.run_everywhere("SPLIT", 0, "SHARDS", "1,2")
        self.nodes[2].terminate()
        for node in self.nodes[:2]:
            node.call("CONFIG", "SET", "park", 100, timeout=PATIENCE)
            wait_until("only shard 2 has no leader", lambda node=node: [True, True, False] == [
                bool(row["leader"]) for row in self.cluster.shards(node).values()], PATIENCE)
        clients = [self.connect(node, "test") for node in self.nodes[:2]]
        wait_until("one master reports the outage", lambda: any(
            str(client.pipeline([("FLUSHDB",)])[0]).startswith("CLUSTERDOWN the shard") for client in clients), PATIENCE)


if __name__ == "__main__":
    harness.main()
