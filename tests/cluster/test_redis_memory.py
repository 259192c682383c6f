#!/usr/bin/env python3
"""A save whose key index does not fit in the free memory takes several passes, and never calls the OOM killer."""

import itertools
import os
import pathlib
import shutil
import signal
import subprocess
import threading
import types
from concurrent.futures import ThreadPoolExecutor

import every_command
import harness
from cgroup import MemoryGroup
from harness import Client, ReplyError, wait_until
from redis_files import FilesCase, helper_of, loaded, put_keys
from sharding import PATIENT, ShardedCluster

ONLY_AOF = ("--save", "", "--appendonly", "yes")
# The helper finds the machine's free memory in the file $MEMINFO.
FREE_MEMORY = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
FILE *fopen(const char *path, const char *mode)
{
    char name[17] = "";
    prctl(PR_GET_NAME, name);
    if (strstr(name, "helper") != NULL && strstr(path, "proc/meminfo") != NULL) path = getenv("MEMINFO");
    return ((FILE *(*)(const char *, const char *))dlsym(RTLD_NEXT, "fopen"))(path, mode);
}
"""


def put_collections(client, count, size):
    """Their subkeys are not in blocks yet."""
    for number in range(count):
        members = [f"{n:070}" for n in range(size)]
        words = ("SADD", f"set{number}", *members) if number % 2 else \
            ("HSET", f"hash{number}", *itertools.chain(*zip(members, members)))
        client.call(*words)


def fetch_until_mark(node, path):
    done = subprocess.run(["redis-cli", "-p", str(node.client_port), "--rdb", path], check=False, capture_output=True, timeout=120)
    assert done.returncode == 0, done.stderr


def fetch_with_size(node, path):
    """The helper encodes the file twice."""
    with node.client(120) as client:
        client.send("SYNC")
        size, _, data = client.socket.makefile("rb").read().lstrip().partition(b"\r\n")
    assert size == b"$%d" % len(data), (size, len(data))
    path.write_bytes(data)


class Passes(FilesCase):
    """With 45 MiB, a pass loads an index of about 30,000 keys."""

    def setUp(self):
        super().setUp()
        self.meminfo = self.top / "meminfo"
        self.environment = {**self.preload("free_memory", FREE_MEMORY), "MEMINFO": str(self.meminfo)}

    def leave(self, mib):
        (self.top / "next").write_text(f"MemAvailable: {mib << 10} kB\n")
        (self.top / "next").replace(self.meminfo)

    def restored(self, path):
        """The payload of each key, as a server that has loaded the file returns it."""
        folder = pathlib.Path(harness.work_directory("restored"))
        shutil.copy(path, folder / "dump.rdb")
        server = self.start("--dir", folder, "--save", "")
        found = {b"functions": server.call("FUNCTION", "DUMP"), b"indexes": sorted(server.call("FT._LIST"))}
        with Client(server.port, 60) as client:
            for database in range(16):
                client.call("SELECT", database)
                keys = client.call("KEYS", "*")
                for at in range(0, len(keys), 1000):
                    some = keys[at:at + 1000]
                    found |= zip(((database, key) for key in some), client.pipeline([("DUMP", key) for key in some]))
        server.kill()
        return found

    def test_the_file_has_the_same_data_of_every_kind(self):
        server = self.start(*ONLY_AOF, "--max-cache-memory", "0", **self.environment)
        with Client(server.port, 60) as client:
            driver = every_command.Driver(client)
            for dataset in every_command.command_cases.DATASETS:
                self.assertEqual(list(driver.run(dataset)), [])
            put_keys(server, 100_000, "x")
            client.call("SELECT", 3)
            put_collections(client, 30, 2000)
            client.call("SADD", "larger than a pass", *(f"{n:0200}" for n in range(60_000)))
        files = []
        for mib in 45, 10_000:
            self.leave(mib)
            self.assertEqual(server.call("SAVE"), "OK")
            files.append(shutil.copy(self.dump, self.top / f"{mib}.rdb"))
        self.assertRegex(server.log.read_text(), 'the index of the collection "larger than a pass" takes most')
        # Each pass selects its databases again.
        self.assertGreater(files[0].stat().st_size, files[1].stat().st_size + 8)
        in_passes, whole = map(self.restored, files)
        self.assertGreater(len(whole), 100_030)
        self.assertEqual([key for key in in_passes.keys() | whole.keys() if in_passes.get(key) != whole.get(key)], [])

    def test_the_file_of_a_split_database_is_a_consistent_cut(self):
        self.leave(45)
        cluster = ShardedCluster(1, shards=2, split=[0], max_cache_memory=0, **PATIENT)
        node = cluster.nodes[0]
        node.environment = self.environment
        self.enterContext(cluster)
        put_keys(types.SimpleNamespace(port=node.client_port), 100_000, "x")
        accounts = [f"account{n}" for n in range(20)]
        with node.client(60) as client:
            put_collections(client, 10, 2000)
            client.pipeline([("INCR", account) for account in accounts])
            stop = threading.Event()

            def write():
                while not stop.is_set():
                    client.pipeline([("MULTI",), *(("INCR", account) for account in accounts), ("EXEC",)])

            with ThreadPoolExecutor() as pool:
                writer = pool.submit(write)
                try:
                    for fetch in fetch_until_mark, fetch_with_size:
                        fetch(node, self.dump)
                        with loaded(self.dump) as redis:
                            self.assertEqual([redis.call("DBSIZE"), redis.call("SCARD", "set9")], [100_030, 2000])
                            self.assertEqual(len(set(redis.call("MGET", *accounts))), 1)
                finally:
                    stop.set()
                writer.result()

    def test_a_save_fails_if_its_memory_is_taken_meanwhile(self):
        self.leave(10_000)
        server = self.start(*ONLY_AOF, **self.environment)
        put_keys(server, 100_000, "x")
        server.call("SAVE")
        saved = self.dump.read_bytes()
        server.call("SET", "later", 1)
        helper = helper_of(server, lambda: server.call("BGSAVE"))
        self.leave(1)
        os.kill(helper, signal.SIGCONT)
        wait_until("the save fails", lambda: b"rdb_last_bgsave_status:err" in server.call("INFO"), 60)
        self.assertRegex(server.log.read_text(), "has run out of memory after using .*: add memory")
        self.assertEqual((self.dump.read_bytes(), list(self.dir.glob("**/helper/*"))), (saved, []))
        self.leave(45)
        self.assertEqual(server.call("SAVE"), "OK")


class SmallContainer(FilesCase):
    def setUp(self):
        super().setUp()
        node = types.SimpleNamespace(kill=lambda: None)  # The server has a cleanup of its own.
        self.group = self.enterContext(MemoryGroup(node, 256 << 20))
        self.prefix = node.prefix
        self.server = self.start(*ONLY_AOF)
        self.client = self.enterContext(Client(self.server.port, 120))

    def tearDown(self):
        counters = [pathlib.Path(self.group.folder, f"memory.{name}") for name in ("events", "oom_control")]
        self.assertIn("oom_kill 0\n", "".join(path.read_text() for path in counters if path.exists()))

    def test_more_data_than_memory_is_saved_beside_a_full_cache(self):
        count, value = 15_000, os.urandom(20_000)
        put_keys(self.server, 300_000, "x")
        put_keys(self.server, count, value)
        for start in range(0, count, 100):
            self.client.pipeline([("GET", f"{n:040}") for n in range(start, start + 100)] * 3)
        self.assertRegex(self.client.call("INFO"), rb"value_cache_bytes:\d{9}")
        self.assertEqual(self.client.call("SAVE"), "OK")
        self.assertGreater(self.dump.stat().st_size, count * len(value))

    def test_a_server_that_is_full_of_small_keys_is_saved_and_restored(self):
        with self.assertRaisesRegex(ReplyError, "^OOM"):
            put_keys(self.server, 10_000_000, "x" * 60)
        count = self.client.call("DBSIZE")
        self.assertGreater(count, 880_000)
        self.assertEqual(self.client.call("SAVE"), "OK")
        with loaded(self.dump) as redis:
            self.assertEqual(redis.call("DBSIZE"), count)
        self.server.kill()
        shutil.rmtree(self.dir / "flashkv-data")
        self.assertEqual(self.start().call("DBSIZE"), count)


if __name__ == "__main__":
    harness.main()
