#!/usr/bin/env python3
"""redis-cli --rdb: the RDB-only SYNC of a cluster."""

import os
import pathlib
import shutil
import signal
import socket
import subprocess
import time
import unittest

import harness
from certs import Certs
from harness import Cluster, ReplyError, wait_until
from redis_files import LIBRARY, content, content_through, fill, helper_of, helpers_of, loaded, persistence
from sharding import PATIENT, ShardedCluster

OPTIONS = ("REPLCONF", "capa", "eof", "rdb-only", 1)


def redis_cli(port, *words):
    return subprocess.run(["redis-cli", "-p", str(port), *map(str, words)], capture_output=True, text=True, timeout=120,
                          check=False, stdin=subprocess.DEVNULL)


def drain(client):
    """Everything until the node closes the connection."""
    data = bytes(client.buffer)
    while chunk := client.socket.recv(1 << 20):
        data += chunk
    return data


@unittest.skipUnless(shutil.which("redis-cli"), "needs redis-cli")
class Case(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(harness.work_directory("sync"))
        self.file = self.folder / "dump.rdb"

    def fetch(self, port, *flags, option="--rdb"):
        done = redis_cli(port, *flags, option, self.file)
        self.assertEqual(done.returncode, 0, done.stderr)
        with loaded(self.file) as redis:
            self.assertEqual(redis.call("FCALL", "answer", 0), 42)
            return content(redis)


class Clusters(Case):
    def test_every_node_sends_all_shards(self):
        with ShardedCluster(4, shards=2, split=[0], io_threads=2, **PATIENT) as cluster:
            first = cluster.nodes[0]
            first.port = first.client_port
            fill(first)
            for node in cluster.nodes:
                first.call("SET", f"before {node.name}", 1, timeout=60)
                self.assertEqual(self.fetch(node.client_port), content(first))
                self.assertEqual(self.fetch(node.client_port, option="--functions-rdb"), {})
            self.assertLess(len(cluster.shards()[1]["replicas"]), len(cluster.nodes))

    def test_tls_permissions_and_encryption(self):
        certs = Certs("node1", "node2", "node3")
        key = self.folder / "key"
        key.write_text(os.urandom(32).hex())
        key.chmod(0o600)
        cluster = certs.cluster(3, encryption_key_file=key, tls_auth_clients="optional", **PATIENT)
        for node in cluster.nodes:
            node.tls = certs.context()
        with cluster, cluster.leader().client(60) as client:
            client.call("FUNCTION", "LOAD", LIBRARY)
            client.call("SET", "key", "value")
            for name, *rules in (("backup", "%R~*", "+sync", "+replconf"), ("some", "~app:*", "+@all"),
                                 ("writer", "%W~*", "+@all"), ("app", "~*", "+@all", "-@admin")):
                client.call("ACL", "SETUSER", name, "on", ">secret", *rules)
            port, tls = cluster.followers()[0].client_port, ("--tls", "--cacert", certs / "ca.crt")
            client.call("ACL", "SETUSER", "default", ">other")
            self.assertEqual(self.fetch(port, *tls, "--user", "backup", "--pass", "secret"), content_through(client))
            for user in ("some", "writer", "app"):
                done = redis_cli(port, *tls, "--user", user, "--pass", "secret", "--rdb", self.file)
                self.assertEqual((done.returncode, "NOPERM" in done.stderr), (1, True), done.stderr)
            self.assertIn("NOAUTH", redis_cli(port, *tls, "--rdb", self.file).stderr)

    def test_the_last_save_is_the_last_backup(self):
        with Cluster(1) as cluster:
            node = cluster.nodes[0]
            node.call("FUNCTION", "LOAD", LIBRARY)
            for back_up in (lambda: self.fetch(node.client_port),
                            lambda: cluster.kvctl("backup", "save", str(self.folder / "backup")).check_returncode()):
                before = int(persistence(node)["rdb_last_save_time"])
                node.call("BGSAVE")
                wait_until("LASTSAVE advances", lambda before=before: node.call("LASTSAVE") > before + 1)
                self.fetch(node.client_port, option="--functions-rdb")
                self.assertEqual(int(persistence(node)["rdb_last_save_time"]), before)
                back_up()
                self.assertIn(int(persistence(node)["rdb_last_save_time"]), range(before + 1, int(time.time()) + 2))

    def test_cluster_backup(self):
        with Cluster(1, cluster_client=f"127.0.0.1:{(port := harness.free_port())}") as cluster:
            cluster.nodes[0].call("SET", "key", "value")
            done = redis_cli(port, "--cluster", "backup", f"127.0.0.1:{port}", self.folder)
            self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
            (path,) = self.folder.glob("*.rdb")
            with loaded(path) as redis:
                self.assertEqual(redis.call("GET", "key"), b"value")


class Interruptions(Case):
    @classmethod
    def setUpClass(cls):
        cls.node = cls.enterClassContext(Cluster(1)).nodes[0]
        cls.node.call("FUNCTION", "LOAD", LIBRARY)
        for number in range(24):
            cls.node.call("SET", number, os.urandom(1 << 20), timeout=60)

    def start_transfer(self, *login):
        client = self.enterContext(self.node.client(60))
        client.pipeline([*login, OPTIONS])
        client.send("SYNC")
        while b"REDIS" not in client.buffer:
            client.buffer += client.socket.recv(100)
        return client, client.buffer.split(b"$EOF:")[1][:40]

    def test_a_plain_sync_gets_the_size_first_and_no_replication(self):
        with self.node.client(60) as client:
            self.assertRaisesRegex(ReplyError, "does not replicate", client.call, "REPLCONF", "ACK", 0)
            client.send("SYNC")
            head, data = drain(client).lstrip(b"\n").split(b"\r\n", 1)
        self.assertEqual(head, b"$%d" % len(data))
        self.file.write_bytes(data)
        with loaded(self.file) as redis:
            self.assertEqual(redis.call("DBSIZE"), 24)

    def test_a_slow_client_costs_no_memory_and_the_next_one_waits(self):
        slow, mark = self.start_transfer()
        waiting = self.enterContext(self.node.client(60))
        waiting.call(*OPTIONS)
        waiting.send("SYNC")
        self.assertEqual(waiting.socket.recv(1), b"\n")
        sizes = [int(field[5:]) for field in self.node.call("CLIENT", "LIST").split() if field.startswith(b"omem=")]
        self.assertLess(max(sizes), 1 << 20)
        self.assertTrue(drain(slow).endswith(mark))
        self.assertGreater(len(drain(waiting)), 24 << 20)

    def test_a_client_that_leaves_ends_the_export(self):
        self.start_transfer()[0].close()
        wait_until("the helper has ended", lambda: not helpers_of(self.node), 60)
        self.assertEqual(list(pathlib.Path(self.node.data).glob("helper/*")), [])
        self.assertEqual(len(self.fetch(self.node.client_port)), 24)

    def test_a_revoked_permission_ends_the_transfer(self):
        self.node.call("ACL", "SETUSER", "backup", "on", "nopass", "~*", "+@all")
        client, mark = self.start_transfer(("AUTH", "backup", "x"))
        self.node.call("ACL", "SETUSER", "backup", "resetkeys")
        data = drain(client)
        self.assertEqual((data.count(mark), len(data) < 24 << 20), (1, True))

    def test_a_failure_is_never_a_complete_file(self):
        client, mark = self.start_transfer()
        os.kill(helpers_of(self.node)[0], signal.SIGKILL)
        self.assertEqual(drain(client).count(mark), 1)
        with self.node.client(60) as client:
            client.call(*OPTIONS)
            os.kill(helper_of(self.node, lambda: client.send("SYNC")), signal.SIGKILL)
            client.socket.shutdown(socket.SHUT_WR)
            self.assertRegex(drain(client), b"^\n*-ERR cannot make the RDB file")


if __name__ == "__main__":
    harness.main()
