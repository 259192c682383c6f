#!/usr/bin/env python3
"""redis-server mode on the directories of release 0.5, which has neither loaded nor updated Redis' files."""

import os
import subprocess
import unittest

import harness
from harness import Client, free_port, wait_until
from redis_files import FilesCase, loaded
from sharding import PATIENT, ShardedCluster
from test_upgrade import build_release

RELEASE_0_5 = os.path.join(harness.TOP, "build/release-0.5/bin")
AOF = ("--appendonly", "yes")


def setUpModule():
    if not os.path.exists(os.path.join(RELEASE_0_5, "kvctl")):
        build_release("release-0.5")


class Upgrade(FilesCase):
    def start_old(self, *flags, **more):
        program, self.program = self.program, self.top / "old" / "redis-server"
        if not self.program.exists():
            self.program.parent.mkdir()
            self.program.symlink_to(os.path.join(RELEASE_0_5, "kvnode"))
        try:
            return self.start(*flags, **more)
        finally:
            self.program = program

    def import_with_old(self, *flags, port=None):
        """The procedure in the manual of 0.5."""
        self.place(key="from Redis")
        server = self.start_old("--ignore-redis-files", "yes", *flags, port=port)
        subprocess.run([os.path.join(RELEASE_0_5, "kvctl"), "--nodes", f"127.0.0.1:{server.port}", "import", self.dump],
                       check=True, capture_output=True, timeout=60)
        server.call("SET", "key", "written later")
        server.call("SAVE")
        return server

    def assert_kept(self, *flags, **more):
        server = self.start(*flags, **more)
        self.assertEqual(server.call("GET", "key"), b"written later")
        server.kill()

    def test_the_files_of_the_import_never_replace_the_data(self):
        for number, (flags, copy) in enumerate((((), None), ((), ["cp", "-r"]), (AOF, ["cp", "-r"]),
                                                (("--ignore-redis-files", "yes"), None), (("--data", "named"), ["cp", "-r"]))):
            with self.subTest(flags=flags, copy=copy):
                self.dir = self.top / f"volume{number}"
                self.dir.mkdir()
                self.dump = self.dir / "dump.rdb"
                (self.dir / "appendonly.aof").write_bytes(Client.encode(["SET", "key", "from the AOF"]))
                old = self.import_with_old(*flags)
                old.kill()
                original = self.dump.read_bytes()
                if copy:
                    self.copy_volume(copy)
                    self.dump.touch()
                where = flags if "--data" in flags else ()
                self.assert_kept(*where, "--save", "")
                self.assert_kept(*flags, port=None if copy else old.port)
                self.copy_volume(["cp", "-r"])
                self.assert_kept(*where, *AOF)
                self.start(*where).stop()
                self.assertIn(b"written later", self.dump.read_bytes())
                self.assertIn(original, [path.read_bytes() for path in self.dir.glob("flashkv-data/replaced/*")])

    def test_the_first_start_refreshes_the_file_and_restores_work_afterwards(self):
        self.import_with_old().stop()
        original = self.dump.read_bytes()
        server = self.start()
        wait_until("the file is refreshed", lambda: self.dump.exists() and b"written later" in self.dump.read_bytes(), 60)
        server.stop()
        self.dump.write_bytes(original)
        self.assert_kept()
        self.place(key="restored")
        self.assertEqual(self.start().call("GET", "key"), b"restored")

    def test_the_old_append_only_file_is_not_loaded_when_it_is_put_back(self):
        aof, commands = self.dir / "appendonly.aof", Client.encode(["SET", "key", "from the AOF"])
        aof.write_bytes(commands)
        self.import_with_old(*AOF).stop()
        self.start(*AOF).stop()
        aof.write_bytes(commands)
        self.assert_kept(*AOF)

    def test_an_import_after_a_rollback_is_not_repeated(self):
        old = self.start_old()
        old.call("SET", "first", 1)
        old.stop()
        new = self.start()
        new.stop()  # Without a write, which would prevent the rollback.
        old = self.import_with_old(port=new.port)
        self.assertEqual(old.call("GET", "first"), b"1")
        old.stop()
        self.assert_kept(port=old.port)

    def test_copies_for_other_ports_are_neither_used_nor_lost(self):
        first, second = free_port(), free_port()
        for port in (first, second):
            old = self.start_old(*AOF, port=port)
            old.call("SET", "port", port)
            old.stop()
        for port in (second, first, None):
            server = self.start(*AOF, port=port)
            self.assertEqual(int(server.call("GET", "port")), second)
            server.stop()
        (replaced,) = self.dir.glob("flashkv-data/replaced/*-data")
        self.assertEqual(int(self.start("--data", replaced, *AOF).call("GET", "port")), first)

    def test_servers_that_shared_a_directory_keep_their_data(self):
        servers = [self.start_old() for _ in range(2)]
        for old in servers:
            old.call("SET", "port", old.port)
        for old in servers:
            old.stop()
        for old in servers * 2:
            server = self.start(port=old.port)
            self.assertEqual(int(server.call("GET", "port")), old.port)
            server.stop()


class RollingUpgrade(unittest.TestCase):
    def test_a_new_node_sends_an_rdb_file_among_nodes_of_0_5(self):
        cluster = ShardedCluster(4, shards=2, split=[0], start=False, **PATIENT)
        *old, new = cluster.nodes
        for node in old:
            node.bin = RELEASE_0_5
        path = os.path.join(cluster.directory, "dump.rdb")
        with cluster:
            cluster.start()
            cluster.kvctl("leader", "transfer", old[0].name).check_returncode()
            with old[0].client(60) as client:
                client.pipeline([("SET", number, number) for number in range(50)])
            subprocess.run(["redis-cli", "-p", str(new.client_port), "--rdb", path], check=True, capture_output=True, timeout=120)
            with loaded(path) as redis:
                self.assertEqual(redis.call("DBSIZE"), 50)


if __name__ == "__main__":
    harness.main()
