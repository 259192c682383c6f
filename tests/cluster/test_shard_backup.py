#!/usr/bin/env python3
"""Real processes: backups, archives, import, export and forced recovery of a sharded cluster."""

import contextlib
import itertools
import os
import pathlib
import re
import shutil
import subprocess
import tarfile
import threading

import harness
import triplets
from archiving import KEYS, PATIENCE, Archive, kvctl
from harness import Client, Lost, ReplyError, Unsent, wait_until
from importing import Redis, content, every_encoding, run
from mirroring import ELECTION_MS, LIBRARY, MARKER, Background, MirrorTest
from sharding import ShardedCluster
from test_archive import rfc3339
from test_backup import WORDS, recover
from test_disk_full import fill_more, refused
from test_upgrade import RELEASE_0_2, addresses

OPTIONS = {**harness.SMALL, "retention": "256mb", "election_timeout": ELECTION_MS, "park": 30000}
# An archive and a backup with key:0 to key:29 in database 0, which is split over shards 0 and 1.
GOLDEN = pathlib.Path(__file__).resolve().parent / "golden" / "archives" / "sharded.tar.gz"
CHAIN = [f"chain:{number}" for number in range(12)]


def reshard(cluster, *operations):
    for words in operations:
        cluster.run(*words.split())


def write(cluster, *commands):
    with cluster.alive()[0].client(PATIENCE) as client:
        return run(client, commands)


def set_keys(cluster, value):
    wait_until("the keys are set", lambda: write(cluster, *(("SET", f"key:{n}", value) for n in range(30))), PATIENCE)


def keys_of(cluster):
    with cluster.alive()[0].client(PATIENCE) as client:
        return wait_until("the keys are read", lambda: content(client), PATIENCE)


def moment(cluster):
    """Returns a time between the earlier and the later writes, by the clock of every shard's leader."""
    def clocks():
        for shard in cluster.shards():
            with cluster.route(shard) as client:
                seconds, micros = map(int, client.call("TIME"))
                yield seconds * 1000 + micros // 1000
    now = wait_until("the clocks are read", lambda: max(clocks()), PATIENCE) + 1
    wait_until("all clocks have passed it", lambda: min(clocks()) > now, PATIENCE)
    return rfc3339(now)


@contextlib.contextmanager
def chain_writer(cluster):
    """Sets each key of CHAIN to 0, then each to 1, and so on, one write at a time."""
    stop = threading.Event()

    def work():
        with cluster.nodes[0].client(PATIENCE) as client, contextlib.suppress(Lost, Unsent, ReplyError):
            for value in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
                for key in CHAIN:
                    client.call("SET", key, value)
    thread = threading.Thread(target=work)
    thread.start()
    try:
        wait_until("the chain is written", lambda: cluster.nodes[0].call("GET", CHAIN[-1]), PATIENCE)
        yield
    finally:
        stop.set()
        thread.join()


@contextlib.contextmanager
def restored(source, *options, count=1):
    with ShardedCluster(count, 1, start=False, **OPTIONS) as cluster:
        members = ",".join(f"{node.name}={node.host}:{node.peer_port}" for node in cluster.nodes)
        for node in cluster.nodes:
            kvctl("backup", "restore", source, *options, "--data", node.data, "--name", node.name, "--cluster", members)
        yield cluster.start()


class ShardTest(MirrorTest):
    def setUp(self):
        self.archive = self.enterContext(Archive())
        self.file = self.archive.directory / "backup"

    def start(self, *operations, count=1, **options):
        cluster = self.enterContext(ShardedCluster(count, 1, **OPTIONS, **options))
        reshard(cluster, *operations)
        return cluster

    def assert_chain(self, cluster):
        values = [int(value) for value in wait_until("the chain is read", lambda: write(cluster, *(("GET", key) for key in CHAIN)), PATIENCE)]
        self.assertEqual(sorted(values, reverse=True), values)
        self.assertLessEqual(values[0] - values[-1], 1)


class Files(ShardTest):
    def test_a_backup_under_load_is_consistent_and_restores_onto_more_nodes(self):
        cluster = self.start("ADD", "ADD", "SPLIT 0", "MOVE 3 2")
        write(cluster, *every_encoding(600), ("SELECT", 3), ("SET", "whole", 1, "EX", 90_000), ("FUNCTION", "LOAD", LIBRARY % 42),
              ("ACL", "SETUSER", "saver", "on", ">secret", "%R~*", "+kv.backup", "+kv.index"))
        for words in (("BEGIN", 1), ("LOG", 1)):
            self.assertRaisesRegex(ReplyError, "^SHARDED", cluster.nodes[0].call, "KV.BACKUP", *words)
        with chain_writer(cluster):
            kvctl("--user", "saver", "--pass", "secret", "backup", "save", self.file, cluster=cluster)
        expected, facts = keys_of(cluster), kvctl("backup", "verify", self.file)
        self.assertEqual((3, len(expected)), (facts["shards"], facts["keys"]))
        with restored(self.file, count=4) as new:
            self.assert_same(expected, keys_of(new), ignored=b"chain:")
            self.assert_chain(new)
            self.assertEqual([4, 3, 3], [len(shard["replicas"]) for shard in new.shards().values()])
            reshard(new, "MERGE 0 1")
            self.assertEqual(42, wait_until("the function runs", lambda: new.nodes[3].call("FCALL", "answer", 1, "k"), PATIENCE))
            self.file.unlink()
            kvctl("backup", "save", self.file, "--node", "node4", cluster=new)
        with restored(self.file) as new:
            self.assert_same(expected, keys_of(new), ignored=b"chain:")

    def test_backups_during_migrations_have_each_key_once(self):
        cluster = self.start("ADD")
        write(cluster, *(("SET", f"key:{n}", n) for n in range(3000)))
        for turn in range(20 if harness.LONG else 2):
            words = "MERGE 0 0" if turn % 2 else "SPLIT 0"
            self.file.unlink(missing_ok=True)
            write(cluster, *(("DEL", key) for key in CHAIN))
            with chain_writer(cluster):
                operation = cluster.submit(*words.split())
                kvctl("backup", "save", self.file, cluster=cluster)
            cluster.wait(operation)
            self.assertEqual(3000 + len(CHAIN), kvctl("backup", "verify", self.file)["keys"])
            with restored(self.file) as new:
                self.assert_chain(new)
                wait_until("the restored migration ends", lambda: new.kvctl("database", "merge", "0", "1", timeout=PATIENCE).returncode == 0, PATIENCE)
                self.assertEqual([3000 + len(CHAIN)], write(new, ("DBSIZE",)))

    def test_a_backup_says_that_it_retries_after_a_shard_was_added(self):
        cluster = self.start("ADD")
        write(cluster, *(("SET", n, os.urandom(60_000)) for n in range(60)))
        command = [os.path.join(harness.BIN, "kvctl"), "--nodes", addresses(cluster.nodes), "backup", "save", "-"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0) as save:
            self.addCleanup(save.kill)
            first = save.stdout.read(1)  # The first cut is taken, and the full pipe blocks the rest.
            reshard(cluster, "ADD")
            rest, errors = save.communicate(timeout=PATIENCE)
        self.assertEqual(0, save.returncode, errors)
        self.assertIn(b"retrying with newer snapshots (shard 2 was added during the backup)", errors)
        self.file.write_bytes(first + rest)
        facts = kvctl("backup", "verify", self.file)
        self.assertEqual((3, 60), (facts["shards"], facts["keys"]))

    def test_a_flush_is_undone_by_time_or_by_revisions(self):
        cluster = self.start("ADD", "SPLIT 0")
        write(cluster, *every_encoding(600))
        expected, before = keys_of(cluster), moment(cluster)
        write(cluster, ("FLUSHALL",))
        kvctl("backup", "save", self.file, cluster=cluster)
        with restored(self.file, "--at", before) as new:
            self.assert_same(expected, keys_of(new))
        self.assertIn("own revisions", kvctl("import", self.file, "--rev", kvctl("backup", "verify", self.file)["revision"], cluster=cluster, code=1))

        def logged():
            lines = re.findall(r"(.*)revision before: (\d+)", cluster.nodes[0].log())
            found = {int(bool(re.search(r"shard\W+1\b", start))): revision for start, revision in lines}
            return len(found) == 2 and ",".join(f"{shard}:{revision}" for shard, revision in found.items())
        kvctl("import", self.file, "--rev", wait_until("both shards log the flush", logged, PATIENCE), cluster=cluster)
        self.assert_same(expected, keys_of(cluster))

    def test_the_golden_files_are_read_and_damage_is_reported(self):
        with tarfile.open(GOLDEN) as packed:
            packed.extractall(self.archive.directory)
        for source in (self.file, self.archive.url):
            kvctl("backup", "verify", source)
            with restored(source) as new:
                self.assertEqual(30, len(keys_of(new)))
                self.assertRegex(self.kvctl(new, "dump", self.file, pathlib.Path(new.nodes[0].data, "shard-map")),
                                 "(?s)cut shard=1.*slots database=0 .* shard=1")
        for pattern in ("*/shard-0000/cuts", "*/shards"):
            (folder,) = self.archive.path.glob(pattern)
            hidden = folder.rename(self.archive.directory / "hidden")
            self.archive.verify(code=1)
            self.archive.restore(code=1)
            self.assertFalse((self.archive.directory / "restored" / "identity").exists())
            hidden.rename(folder)
        # The last attempt has left an interrupted restore.
        self.assertEqual(2, kvctl("backup", "restore", self.file, "--data", self.archive.directory / "restored", "--name", "new")["shards"])
        for revisions in ("1:", "1:5,", "64:5", "1:5,1:6", "9:70000"):
            self.assertIn("--rev", self.archive.restore("--rev", revisions, code=2))

    def test_release_0_2_neither_saves_nor_reads_a_part(self):
        old = pathlib.Path(RELEASE_0_2, "kvctl")
        if not old.exists():
            self.skipTest("release 0.2 is not built")
        cluster = self.start("ADD")
        kvctl("backup", "save", self.file, cluster=cluster)
        for words, error in ((("save", f"{self.file}.old"), "SHARDED"), (("verify", self.file), "newer")):
            done = subprocess.run([old, "--nodes", f"127.0.0.1:{cluster.nodes[0].client_port}", "backup", *words],
                                  capture_output=True, text=True, timeout=PATIENCE, check=False)
            self.assertNotEqual(0, done.returncode)
            self.assertIn(error, done.stderr)


class Archives(ShardTest):
    def test_points_are_restored_across_added_and_removed_shards(self):
        cluster, points = self.start(), {}
        archiver = self.archive.stream(cluster, "--recipient", KEYS[0][0]).wait_for()
        for operations, report in (((), "current"), (("ADD", "SPLIT 0"), "with 2 shards"), (("ADD", "MERGE 0 2"), "with 3 shards")):
            reshard(cluster, *operations)
            archiver.wait_for(report)
            set_keys(cluster, report)
            points[moment(cluster)] = keys_of(cluster)
        wait_until("the points are archived", lambda: self.archive.list()["cut_time"] > max(points), PATIENCE)
        archiver.kill()
        reshard(cluster, "REMOVE 1", "ADD", "SPLIT 0")
        set_keys(cluster, "last")
        with chain_writer(cluster):
            self.archive.stream(cluster, "--recipient", KEYS[0][0]).wait_for("archiving cluster").stop()
        self.assertEqual([0, 1, 2], [shard["id"] for shard in self.archive.verify()["clusters"][0]["shards"]])
        listed = cluster.kvctl("backup", "list", self.archive.url, timeout=PATIENCE).stdout
        self.assertLessEqual(re.search(r"whole cluster before .*\n +restorable +(\S+)", listed)[1], min(points))
        for at, expected in points.items():
            with restored(self.archive.url, "--identity", self.archive.identity, "--at", at) as new:
                self.assertEqual(expected, keys_of(new))
        newest = self.archive.restore()
        self.assertEqual(newest, self.archive.restore("--at", rfc3339(newest["time_ms"])))
        with restored(self.archive.url, "--identity", self.archive.identity) as new:
            self.assert_same(keys_of(cluster), keys_of(new), ignored=b"chain:")
            self.assert_chain(new)

    def test_a_time_near_the_end_has_all_earlier_writes(self):
        """A transaction that changes nothing logs no decision, which looks as if its coordinator's log were cut off."""
        cluster = self.start("ADD", "ADD", "SPLIT 0")
        archiver = self.archive.stream(cluster).wait_for()
        begin = int(write(cluster, ("TIME",))[0][0])
        wait_until("the log's first second has passed", lambda: int(write(cluster, ("TIME",))[0][0]) > begin + 1, PATIENCE)
        for command in *(("DEL", "absent", f"absent:{i}") for i in range(4)), *(("INCR", f"count:{i}") for i in range(6)):
            write(cluster, command)
        at = moment(cluster)
        wait_until("the point is archived", lambda: self.archive.list()["cut_time"] > at, PATIENCE)
        archiver.stop()
        with restored(self.archive.url, "--at", at) as new:
            self.assertEqual(keys_of(cluster), keys_of(new))

    def test_a_sharded_standby_follows_a_split_and_resumes(self):
        primary, standby = self.start(), self.start("ADD", "SPLIT 0", cluster_token="standby")
        ours, theirs = (self.enterContext(cluster.nodes[0].client(PATIENCE)) for cluster in (primary, standby))
        run(ours, every_encoding(600))
        archiver = self.archive.stream(primary).wait_for()
        follower = Background(self, standby, "import", self.archive.url, "--follow").wait_for("following changes")
        reshard(primary, "ADD", "SPLIT 0")
        self.catch_up(follower, ours, theirs)
        follower.stop()
        follower = Background(self, standby, "import", self.archive.url, "--follow").wait_for("following changes")
        run(ours, [("RPUSH", "list:many", "x"), ("HDEL", "hash:many", "e1"), ("DEL", "set:many"), ("XADD", "stream:many", "*", "f", "v"),
                   ("XREADGROUP", "GROUP", "g", "new", "COUNT", 2, "STREAMS", "stream:many", ">")])
        archiver.stop()
        self.assertTrue(follower.stop()["resumed"])
        self.assert_same(ours, theirs, ignored=MARKER)


class Transactions(ShardTest):
    def test_no_copy_has_a_part_of_a_transaction(self):
        primary, standby = self.start("ADD", "ADD", "SPLIT 0"), self.start(cluster_token="standby")
        ours, theirs = (self.enterContext(cluster.nodes[0].client(PATIENCE)) for cluster in (primary, standby))
        triplets.fill(ours)
        archiver = self.archive.stream(primary).wait_for("with 3 shards")
        exported, times, counts = self.archive.directory / "exported.rdb", [], set()
        with triplets.writers(primary.nodes[0]):
            follower = Background(self, standby, "import", self.archive.url, "--follow").wait_for("following changes")
            for _ in range(10 if harness.LONG else 1):
                times.append((triplets.check(primary.nodes[0]), moment(primary)))
            kvctl("backup", "save", self.file, cluster=primary)
            kvctl("export", exported, cluster=primary)
            wait_until("the standby advances", lambda: counts.add(triplets.check(standby.nodes[0])) or len(counts) > 1 + len(times), PATIENCE, 0.2)
        archiver.stop()
        follower.finish()
        self.assert_same(ours, theirs, ignored=MARKER)

        def check_import(*source):
            theirs.call("FLUSHALL")
            kvctl("import", *source, cluster=standby)
            self.assertEqual(3 * len(triplets.GROUPS), theirs.call("DBSIZE"))
            return triplets.check(standby.nodes[0])
        check_import(exported)
        # The other shards have transactions that shard 0 lacks at this revision.
        early = ("--rev", f"0:{kvctl('backup', 'verify', self.file)['revision'] - (3 << 16)}")
        for source in ((self.archive.url, *early), (self.file,))[:2 if harness.LONG else 1]:
            with restored(*source) as new:
                self.assertEqual(check_import(*source), triplets.check(new.nodes[0]))
        for count, at in times:
            self.assertLessEqual(count, check_import(self.archive.url, "--at", at))
            self.assertLessEqual(count, check_import(self.file, "--at", at))

    def test_f11_a_full_participant_or_coordinator_changes_no_shard(self):
        mount = self.enterContext(harness.Mount(harness.work_directory("-mount"), "tmpfs", 64 << 20))
        cluster = self.start("ADD REPLICAS node3", "MOVE 0 1", count=3, data_root=[*map(harness.work_directory, ("-1", "-2")), mount.path])
        client = self.enterContext(cluster.nodes[0].client(PATIENCE))

        def increment(*databases):
            parts = [command for database in databases for command in (("SELECT", database), ("INCR", "n"))]
            return client.pipeline([("MULTI",), *parts, ("EXEC",)])[-1]
        self.assertEqual(["OK", 1, "OK", 1], increment(0, 1))
        wait_until("shard 1 is full", lambda: fill_more(cluster.nodes[2], mount) or refused(cluster.nodes[2]), PATIENCE)
        for databases in ((0, 1), (1, 0)):
            self.assertIn("NOSPACE", str(increment(*databases)))
        self.assertEqual(["OK", 2], increment(1))
        mount.burst()
        wait_until("the shard has space", lambda: cluster.nodes[0].call("SET", "probe", 1), PATIENCE)
        self.assertEqual(["OK", 2, "OK", 3], increment(0, 1))


class WithRedis(ShardTest):
    def setUp(self):
        if not shutil.which("redis-server"):
            self.skipTest("redis-server is not installed")
        super().setUp()
        self.cluster = self.start("ADD", "SPLIT 0")
        port = self.enterContext(Redis(None, ())).port
        self.url = f"redis://127.0.0.1:{port}"
        self.ours, self.theirs = self.enterContext(self.cluster.nodes[0].client(PATIENCE)), self.enterContext(Client(port, PATIENCE))

    def test_a_server_and_an_exported_file_are_imported(self):
        run(self.theirs, every_encoding(600))
        self.kvctl(self.cluster, "import", self.url, "--no-follow", "--keep")
        self.theirs.call("DEL", "string1", "string2", "set:many")
        self.kvctl(self.cluster, "import", self.url, "--no-follow")
        self.assert_same(self.theirs, self.ours)
        self.kvctl(self.cluster, "export", self.file, "--format", "redis")
        self.ours.call("FLUSHALL")
        self.kvctl(self.cluster, "import", self.file)
        self.assert_same(self.theirs, self.ours)

    def test_maxmemory_is_checked_for_each_shard(self):
        self.ours.call("CONFIG", "SET", "maxmemory", "400kb")
        for tag, code in (("{one}", 1), ("", 0)):
            run(self.theirs, [("FLUSHALL",), *(("SET", f"{tag}{n}", os.urandom(1000)) for n in range(600))])
            self.assertEqual(code == 1, "maxmemory of shard" in self.kvctl(self.cluster, "import", self.url, "--no-follow", code=code))
            self.assertEqual(0 if code else 600, self.ours.call("DBSIZE"))

    def test_an_export_follows_a_flush_and_a_merge(self):
        set_keys(self.cluster, "flushed")
        follower = Background(self, self.cluster, "export", self.url, "--follow").wait_for("following changes")
        run(self.ours, [("FLUSHDB",), *every_encoding(600)])
        self.catch_up(follower, self.ours, self.theirs)
        self.assert_same(self.ours, self.theirs, ignored=MARKER)
        reshard(self.cluster, "MERGE 0 1")
        self.catch_up(follower, self.ours, self.theirs)
        self.ours.call("LPOP", "list:many")
        follower.stop()
        self.assert_same(self.ours, self.theirs)


class Recovery(ShardTest):
    def recover(self, node, *options, code=0):
        done = recover(node.data, "--force", *options, words=WORDS.format(node.name) + "\n")
        self.assertEqual(code, done.returncode, done)
        return done.stderr

    def test_a_shard_and_then_the_cluster_are_recovered(self):
        # Both replicas of shard 1 have every acknowledged write.
        cluster = self.start("ADD REPLICAS node2,node3", "MOVE 0 1", count=3)
        first, second, third = cluster.nodes
        set_keys(cluster, 1)
        expected = keys_of(cluster)
        second.kill()
        third.kill()
        self.assertIn("no replica of shard 2", self.recover(second, "--shard", "2", code=2))
        self.recover(second, "--shard", "1")
        second.start()
        self.assertEqual(expected, keys_of(cluster))
        cluster.wait_replicas(1, "node2")
        kvctl("backup", "save", self.file, cluster=cluster)

        first.kill()
        second.kill()
        self.assertIn("copy the directory shards/1", self.recover(first, code=2))
        shutil.copytree(pathlib.Path(second.data, "shards", "1"), pathlib.Path(first.data, "shards", "1"))
        self.recover(first)
        first.start().wait_serving(PATIENCE)
        reshard(cluster, "SPLIT 0")
        self.assertEqual(expected, keys_of(cluster))


if __name__ == "__main__":
    harness.main()
