#!/usr/bin/env python3
"""Real processes: kvctl backup stream, list and verify on a directory, restores from it, and backup save to pipes."""

import contextlib
import ctypes
import datetime
import json
import os
import pathlib
import random
import shutil
import subprocess
import tarfile
import time
import unittest

import harness
import typed
from archiving import KEYS, PATIENCE, Archive, Archiver, command, kvctl, revision, state_of, wipe
from clockio import Clock
from harness import SMALL, Cluster, Lost, Unsent, clean_environment, wait_until
from history import Load
from sharding import ShardedCluster

OPTIONS = {**SMALL, "retention": "256mb"}
GOLDEN = pathlib.Path(__file__).resolve().parent / "golden" / "archives"


def write(node, count=1, size=100):
    with node.client(PATIENCE) as client:
        for number in range(count):
            client.call("SET", f"secret:{number}", os.urandom(size))
    return state_of(node)


def first_index(node):
    with node.client(PATIENCE) as client:
        return int(str(client.pipeline([("KV.BACKUP", "LOG", 0)])[0]).split()[-1])


def compact(node, index):
    wait_until("the node drops its log", lambda: write(node, 10, 60000) and first_index(node) > index, PATIENCE)


def check_counts(archive, counts):
    """The archive has this number of keys at each time. Keys are only added."""
    with Cluster(1, **OPTIONS) as target:
        for at, count in sorted(counts.items()):
            kvctl("import", archive.url, "--identity", archive.identity, "--at", at, cluster=target)
            assert target.nodes[0].call("DBSIZE", timeout=PATIENCE) == count, (at, count)


def rfc3339(ms):
    return datetime.datetime.fromtimestamp(ms // 1000, datetime.timezone.utc).strftime(f"%FT%T.{ms % 1000:03}Z")


class Faults(unittest.TestCase):
    def test_a_fault_run_restores_to_the_clusters_state_hashes(self):
        fill = "for i = 1, 40000 do redis.call('set', 'large:' .. i, ARGV[1]) end return 1"
        options = ("--snapshot-interval", "4s", "--recipient", KEYS[0][0])
        states = set()
        with Cluster(retention="4gb", park=30000) as cluster, Archive() as archive:
            archivers = [archive.stream(cluster, *options).wait_for() for _ in range(2)]
            with Load(cluster.nodes, clients=2, pause=0.01, value_size=200) as load:
                for turn in range(10 if harness.LONG else 2):
                    leader = cluster.leader(PATIENCE)
                    writes = [("SELECT", turn + 1), *(row[0] for row in [*typed.rows("t"), *typed.stream_rows("t")]),
                              ("SET", "big", os.urandom(2_500_000)), ("SWAPDB", 1, 2)]
                    with contextlib.suppress(Lost, Unsent), leader.client(PATIENCE) as client:
                        client.pipeline(writes)
                        states.add(state_of(leader))
                        client.send(*(("FLUSHDB",) if turn % 2 else ("EVAL", fill, 0, turn)))
                        states.update(state_of(leader) for _ in range(3))
                        client.read()
                    archivers[turn % 2].kill()
                    leader.kill()
                    load.wait_ok(10, PATIENCE)
                    states.add(archive.wait_shipped(cluster.leader(PATIENCE)))
                    leader.start().wait_serving(PATIENCE)
                    archivers[turn % 2] = archive.stream(cluster, *options, "--timeout", "60s").wait_for()
                    archive.verify()
            last = state_of(cluster.leader(PATIENCE))
            for archiver in archivers:
                archiver.stop()
            self.assertEqual([], archive.verify()["clusters"][0]["gaps"])
            for state in [last, *random.sample(sorted(states), min(len(states), 40 if harness.LONG else 4))]:
                archive.check(state)

    def test_the_log_is_read_from_another_node_while_one_hangs(self):
        with Cluster(**OPTIONS) as cluster, Archive() as archive:
            archiver = archive.stream(cluster).wait_for()
            for node in cluster.nodes if harness.LONG else cluster.followers():
                other = cluster.nodes[cluster.nodes.index(node) - 1]
                node.pause()
                wait_until("a write succeeds", lambda other=other: other.call("INCR", "n", timeout=2), PATIENCE)
                state = archive.wait_shipped(other)
                node.resume()
            archiver.stop()
            archive.check(state)

    def test_an_archive_that_disappears_is_reported_and_started_again(self):
        with Cluster(1, **OPTIONS) as cluster, Archive() as archive:
            archiver = archive.stream(cluster).wait_for()
            archive.path.rename(archive.directory / "moved")
            state = write(cluster.nodes[0])
            archiver.stop()
            self.assertIn("objects have disappeared", archiver.log())
            self.assertGreaterEqual(archive.restore()["index"], state[0])

    def test_a_store_outage_is_retried_and_fails_a_stop(self):
        with Cluster(1, **OPTIONS) as cluster, Archive() as archive:
            node = cluster.nodes[0]

            def point_at(target):
                (archive.directory / "link").symlink_to(target)
                (archive.directory / "link").replace(archive.path)
            (archive.directory / "real").mkdir()
            point_at("real")
            first = archive.stream(cluster).wait_for()
            second = archive.stream(cluster, "--timeout", "5s" if harness.SLOW == 1 else "15s").wait_for()
            point_at(archive.identity)
            state = write(node)
            first.wait_for("archiving the log failed, retrying")
            second.stop(code=3)
            self.assertIn("may not be archived", second.log())
            point_at("real")
            first.wait_for("archiving the log resumed").stop()
            archive.check(state)

    def test_falling_behind_records_a_gap(self):
        with Cluster(1, **SMALL) as cluster, Archive() as archive:
            node = cluster.nodes[0]
            archiver = archive.stream(cluster).wait_for()
            write(node)
            before = archive.wait_shipped(node)
            with archiver.paused():
                lost = write(node, 40, 60000)
                compact(node, lost[0])
            archiver.wait_for("recorded a gap")
            wait_until("there is a new snapshot", lambda: len(archive.objects("/snapshots")) > 1, PATIENCE)
            after = write(node)
            archiver.stop()
            (listing,) = archive.verify()["clusters"]
            self.assertEqual(2, len(listing["ranges"]))
            self.assertTrue(any(gap["first_index"] <= lost[0] <= gap["last_index"] for gap in listing["gaps"]), listing)
            archive.check(before)
            archive.check(after)
            for point in (("--rev", revision(lost[0])), ("--at", rfc3339(listing["ranges"][0]["last_time_ms"] + 1))):
                self.assertIn("cannot restore that point", archive.restore(*point, code=1))


class Objects(unittest.TestCase):
    def test_each_deleted_or_corrupt_object_is_found(self):
        with Cluster(1, **OPTIONS) as cluster, Archive() as archive:
            node = cluster.nodes[0]
            write(node)
            # Each change of recipients takes a full snapshot.
            for recipients in ((), ("--recipient", KEYS[0][0]), ("--recipient", KEYS[1][0])):
                archiver = archive.stream(cluster, *recipients).wait_for()
                write(node, 3)
                archiver.stop()
            self.assertEqual(3, len(archive.objects("/snapshots")))
            self.assertEqual(len(archive.objects()), archive.verify()["objects"])
            newest = archive.restore()
            self.assertEqual(1, len(archive.objects("/journal")), "a stop compacts the journal")
            for path in archive.objects():
                good = path.read_bytes()
                at = random.randrange(len(good))
                for bad in (None, good[:at] + bytes([good[at] ^ 1]) + good[at + 1:], *[good[:at]] * harness.LONG):
                    if bad is None and path.parent.name == "keeps":  # No restore needs it.
                        continue
                    with self.subTest(path=path, at=at, deleted=bad is None):
                        path.unlink() if bad is None else path.write_bytes(bad)
                        self.assertRegex(archive.verify(code=1), "missing|corrupt")
                        restored = archive.restore(code=None)
                        if not isinstance(restored, str):
                            self.assertEqual((newest["index"], newest["state_hash"]),
                                             (restored["index"], restored["state_hash"]))
                path.write_bytes(good)
            archive.objects("/snapshots")[-1].write_bytes(b"")
            self.assertEqual(newest["state_hash"], archive.restore()["state_hash"], "an earlier snapshot is used")

    def test_encryption_needs_only_the_public_key(self):
        with Cluster(1, **OPTIONS) as cluster, Archive() as archive:
            node = cluster.nodes[0]
            for key in (KEYS[0], KEYS[0], KEYS[1]):
                write(node)
                archiver = archive.stream(cluster, "--recipient", key[0]).wait_for()
                state = write(node)
                archiver.stop()
            self.assertEqual([True, True], [snapshot["encrypted"] for snapshot in archive.list()["snapshots"]])
            self.assertFalse([path for path in archive.objects() if b"secret" in path.read_bytes()])
            self.assertIn("--identity", kvctl("backup", "verify", archive.url, code=1))
            self.assertIn("give --recipient", kvctl("backup", "stream", archive.url, cluster=cluster, code=2))
            archive.use_keys(KEYS[1])
            archive.check(state)
            archive.use_keys(KEYS[0])
            archive.restore(code=1)

    def test_snapshots_are_incremental_and_pruning_keeps_the_window(self):
        with Cluster(1, **OPTIONS) as cluster, Archive() as archive:
            node = cluster.nodes[0]
            archiver = archive.stream(cluster, "--snapshot-interval", "1s").wait_for()
            wait_until("a second snapshot", lambda: write(node) and len(archive.objects("/snapshots")) > 1, PATIENCE)
            archiver.stop()
            old = [*archive.objects("/files"), archive.objects("/snapshots")[0], archive.objects("/log")[0]]
            self.assertEqual(1, len({path.name[:16] for path in archive.objects("/files")}), "one generation")
            foreign = [path.with_name(path.name + ".copy") for path in old]
            for path in foreign:
                path.write_text("not ours")
            archiver = archive.stream(cluster, "--keep", "1s").wait_for()
            self.assertRegex(archiver.log(), r"--keep is shorter.* up to [1-9]\d* of the present snapshots")
            self.assertIn(f"points from {archive.list()['ranges'][0]['first_time']} to", archiver.log())
            count = len(archive.objects("/snapshots"))
            wait_until("more snapshots", lambda: write(node) and len(archive.objects("/snapshots")) > count + 2, PATIENCE)
            archiver.stop()
            self.assertEqual([], archive.objects("/floors"), "a shorter --keep waits")
            archiver = archive.stream(cluster, "--keep", "1s", "--yes").wait_for()
            wait_until("old objects are pruned", lambda: write(node) and not any(map(os.path.exists, old)), PATIENCE)
            state = write(node)
            archiver.stop()
            self.assertTrue(all(map(os.path.exists, foreign)))
            window = archive.verify()["clusters"][0]["ranges"][0]
            self.assertGreaterEqual(window["last_time_ms"] - window["first_time_ms"], 1000)
            archive.restore("--at", window["first_time"])
            archive.check(state)
            self.assertIn(window["first_time"], archive.restore("--at", "1h", code=1))

    def test_a_large_value_spans_replies_and_parts(self):
        size = (64 if harness.LONG else 17) << 20
        with Cluster(1, max_value="64mb") as cluster, Archive() as archive:
            node = cluster.nodes[0]
            archive.stream(cluster).wait_for().stop()
            state = write(node, 1, size)
            node.terminate()  # The record now comes from disk.
            node.start().wait_serving(PATIENCE)
            archiver = archive.stream(cluster, "--recipient", KEYS[0][0]).wait_for()
            after_snapshot = state_of(node)
            archiver.stop()
            archive.check(state)
            archive.check(after_snapshot)
            archive.verify()

    def test_replay_rejects_a_state_hash_that_differs_from_the_clusters(self):
        xxh3 = ctypes.CDLL("libxxhash.so.0").XXH3_64bits_withSeed
        xxh3.restype, xxh3.argtypes = ctypes.c_uint64, (ctypes.c_char_p, ctypes.c_size_t, ctypes.c_uint64)
        with Cluster(1) as cluster, Archive() as archive:
            archiver = archive.stream(cluster).wait_for()
            write(cluster.nodes[0], 1, 1 << 20)  # This bypasses the journal, so its object has the hash in its header.
            point = ("--rev", revision(archive.wait_shipped(cluster.nodes[0])[0]))
            archiver.stop()
            archive.restore(*point)
            for path in archive.objects("/log"):
                data, name = path.read_bytes(), bytes(path.relative_to(archive.path))
                body = data[16:24] + b"mismatch" + data[32:]
                checksum = xxh3(body, len(body), xxh3(name, len(name), 0))
                path.write_bytes(data[:8] + checksum.to_bytes(8, "little") + body)
            self.assertIn("state hash", archive.restore(*point, code=1))
            self.assertIn("state hash", kvctl("--timeout", "60s", "import", archive.url, *point, cluster=cluster, code=1))

    def test_the_golden_archive_restores(self):
        with Archive() as archive, tarfile.open(GOLDEN / "v1.tar.gz") as packed:
            packed.extraction_filter = getattr(tarfile, "data_filter", None)
            packed.extractall(archive.directory)
            self.assertEqual(len(archive.objects()), archive.verify()["objects"])
            for state in json.loads((archive.directory / "states.json").read_text()):
                archive.check(state)

    def test_an_archive_of_release_0_3_stays_readable_by_that_release_until_it_is_converted(self):
        old = os.path.join(harness.TOP, "build/release-0.3/bin/kvctl")
        if not os.path.exists(old):
            self.skipTest("release 0.3 is not built")
        with ShardedCluster(1, 1, **OPTIONS) as cluster, Cluster(1, **OPTIONS) as standby, Archive() as archive:
            counts = {}

            def start_old(target, *words):
                archive.archivers.append(Archiver([old, *command(target, *words)[1:]], archive.directory / f"{words[0]}.log"))
                return archive.archivers[-1]

            def write_and_stop(archiver):
                with cluster.nodes[0].client(PATIENCE) as client:
                    client.pipeline([("SET", f"{len(counts)}:{number}", 1) for number in range(20)])
                archiver.stop()
                counts[archive.list()["cut_time"]] = 20 * (len(counts) + 1)

            def read_with_old(code):
                for words in (("list",), ("verify",), ("restore", "--data", archive.directory / f"old{code}", "--name", "old")):
                    done = subprocess.run([old, "backup", words[0], archive.url, *words[1:]], capture_output=True, text=True,
                                          timeout=PATIENCE, check=False)
                    self.assertEqual((code, code != 0), (done.returncode, "upgrade kvctl" in done.stderr), done)

            def wait_followed(key):
                wait_until("the standby has the key", lambda: standby.nodes[0].call("EXISTS", key), PATIENCE)

            start_old(cluster, "backup", "stream", archive.url).wait_for().stop()
            follower = start_old(standby, "import", archive.url, "--follow").wait_for("following changes")
            archiver = archive.stream(cluster).wait_for()
            cluster.nodes[0].call("SET", "0:0", 1, timeout=PATIENCE)
            wait_followed("0:0")

            # Each release continues what the other has written, also with shards.
            cluster.run("ADD")
            cluster.run("SPLIT", "0")
            write_and_stop(archiver.wait_for("with 2 shards"))
            (archive.directory / "backup.log").unlink()
            write_and_stop(start_old(cluster, "backup", "stream", archive.url).wait_for())
            write_and_stop(archive.stream(cluster).wait_for())
            wait_followed("2:19")
            read_with_old(0)

            archiver = archive.stream(cluster).wait_for()
            write_and_stop(archive.stream(cluster, "--format", 3).wait_for())
            follower.wait_for("upgrade kvctl")
            write_and_stop(archiver.wait_for("continuing in format 3"))
            archive.verify()
            check_counts(archive, counts)
            read_with_old(1)

    def test_the_golden_archive_of_version_3_restores(self):
        with Archive() as archive, tarfile.open(GOLDEN / "v3.tar.gz") as packed:
            packed.extraction_filter = getattr(tarfile, "data_filter", None)
            packed.extractall(archive.directory)
            archive.verify()
            check_counts(archive, json.loads((archive.directory / "counts.json").read_text()))
            archive.objects("/journal")[-1].write_bytes(b"")
            self.assertIn("corrupt", archive.restore(code=1))


class Times(unittest.TestCase):
    def test_an_idle_archive_advances_and_a_stopped_one_names_its_end(self):
        with Cluster(1, **OPTIONS) as cluster, Archive() as archive:
            archiver = archive.stream(cluster).wait_for()
            state = write(cluster.nodes[0])
            times = {}

            def advances_without_entries():
                span = archive.list()["ranges"][0]
                return span["last_time_ms"] >= times.setdefault(span["last_index"], span["last_time_ms"]) + 2000
            wait_until("the restorable time advances", advances_without_entries, PATIENCE, 0.5)
            # This time is always after the archive's end, so only a restore that waits can succeed.
            wait_until("the present is restored", lambda: isinstance(archive.restore("--at", "0s", code=None), dict), PATIENCE)
            archiver.stop()
            message = archive.restore("--at", rfc3339(int(time.time() + 60) * 1000), code=1)
            self.assertIn("is after its end", message)
            self.assertGreaterEqual(archive.restore(*message.split()[-2:])["index"], state[0])

    def test_a_time_that_occurred_twice_means_the_first_despite_a_later_snapshot(self):
        with Cluster(1, start=False, **OPTIONS) as cluster, Archive() as archive:
            node = cluster.nodes[0]
            clock = Clock(node)
            node.environment = clock.environment
            cluster.start()

            def write_at(ahead):
                clock.set_ahead(ahead)
                wait_until("the cluster's time follows", lambda: abs(int(node.call("TIME")[0]) - time.time() - ahead) < 300, PATIENCE)
                return write(node)
            write(node)
            archiver = archive.stream(cluster).wait_for()
            good = write_at(3600)
            point = rfc3339(int(time.time() + 5400) * 1000)
            bad = write_at(7200)
            write_at(1800)
            archiver.stop()
            archiver = archive.stream(cluster, "--snapshot-interval", "10m").wait_for("archived a snapshot")
            last = write_at(7200)
            archiver.stop()
            self.assertIn(archive.restore("--at", point)["index"], range(good[0], bad[0]))
            archive.check(last)


class Histories(unittest.TestCase):
    def test_a_running_archiver_notices_a_wiped_cluster_that_has_overtaken_it(self):
        with Cluster(1, **OPTIONS) as cluster, Archive() as archive:
            node = cluster.nodes[0]
            archiver = archive.stream(cluster).wait_for()
            write(node)
            old = archive.wait_shipped(node)
            with archiver.paused():
                wipe(node)
                new = write(node, old[0] + 30)
            archiver.wait_for("created again")
            self.assertEqual(1, archiver.process.wait(PATIENCE))
            self.assertLess(archive.log_index(), new[0])
            archive.check(old)

    def test_a_log_that_cannot_be_compared_is_not_continued(self):
        with Cluster(1, **SMALL) as cluster, Archive() as archive:
            node = cluster.nodes[0]
            archive.stream(cluster).wait_for().stop()
            wipe(node)
            compact(node, archive.log_index() + 1)
            node.call("CONFIG", "SET", "retention", "256mb", timeout=PATIENCE)
            kvctl("backup", "save", archive.directory / "saved", cluster=cluster)  # Lets compaction finish.
            # The old history's log ends exactly where the node's begins.
            path, index = archive.objects("/log")[-1], first_index(node)
            path.rename(path.with_name(f"{index - 1:016x}{path.name[16:]}"))
            archive.stream(cluster).wait_for(f"recorded a gap: the entries {index} ")

    def test_a_restored_cluster_shares_the_url_and_a_wiped_one_is_refused(self):
        with Cluster(1, **OPTIONS) as cluster, Archive() as archive:
            node = cluster.nodes[0]
            archiver = archive.stream(cluster).wait_for()
            old = write(node, 3)
            archiver.stop()
            listing = archive.list()
            self.assertGreater(listing["ranges"][0]["first_time_ms"], 0, "an empty cluster's snapshot has a time")
            wipe(node)
            write(node, 30)
            self.assertIn("another history", kvctl("backup", "stream", archive.url, cluster=cluster, code=1))
            self.assertEqual(listing, archive.list())
            node.kill()
            shutil.rmtree(node.data)
            kvctl("backup", "restore", archive.url, "--data", node.data, "--name", node.name, "--peer",
                  f"127.0.0.1:{node.peer_port}")
            node.start().wait_serving(PATIENCE)
            write(node)
            archiver = archive.stream(cluster).wait_for()
            new = write(node, 3)
            archiver.stop()
            (other,) = [found for found in archive.verify()["clusters"] if found != listing]
            self.assertIn("--source-cluster", archive.restore(code=1))
            self.assertIn("--source-cluster", archive.restore("--rev", revision(old[0]), code=1))
            for state, history in ((old, listing), (new, other)):
                archive.check(state, "--source-cluster", history["cluster"])
                span = history["ranges"][0]
                self.assertEqual(span["last_index"], archive.restore("--at", span["last_time"])["index"])

    def test_release_0_2_can_be_saved_but_not_streamed(self):
        old = os.path.join(harness.TOP, "build/release-0.2/bin")
        if not os.path.isdir(old):
            self.skipTest("release 0.2 is not built")
        with Cluster(1, start=False, **SMALL) as cluster, Archive() as archive:
            cluster.nodes[0].bin = old
            cluster.start()
            cluster.nodes[0].call("SET", "key", "value", timeout=PATIENCE)
            self.assertIn("upgrade the nodes", kvctl("backup", "stream", archive.url, cluster=cluster, code=1))
            kvctl("backup", "save", archive.directory / "saved", cluster=cluster)
            self.assertEqual(1, kvctl("backup", "verify", archive.directory / "saved")["keys"])

    def test_misconfiguration_fails_at_startup(self):
        with Cluster(1, **OPTIONS) as cluster, Archive() as archive:
            for options in (("--keep", "3600"), ("--keep", "0s"), ("--snapshot-interval", "soon"), ("--recipient", "age1x")):
                kvctl("backup", "stream", archive.url, *options, cluster=cluster, code=2)
            self.assertIn(str(archive.identity), kvctl("backup", "stream", f"file://{archive.identity}/x", cluster=cluster, code=None))
            cluster.nodes[0].call("ACL", "SETUSER", "default", "-kv.backup", timeout=PATIENCE)
            self.assertIn("NOPERM", kvctl("backup", "stream", archive.url, cluster=cluster, code=1))
            self.assertIn("no archive", kvctl("backup", "list", archive.url, code=1))


class Save(unittest.TestCase):
    def test_pipes_terminals_and_encryption(self):
        with Cluster(1, **OPTIONS) as cluster, Archive() as archive:
            write(cluster.nodes[0], 10, 60000)
            path, fifo = archive.directory / "saved", archive.directory / "fifo"

            def save(*arguments, stdout=subprocess.PIPE):
                return subprocess.run(command(cluster, "-o", "json", "backup", "save", *arguments), stdout=stdout,
                                      stderr=subprocess.PIPE, env=clean_environment(), timeout=PATIENCE, check=False)

            def check(done, is_encrypted=False):
                self.assertEqual(0, done.returncode, done.stderr)
                self.assertEqual(is_encrypted, b"secret" not in path.read_bytes())
                self.assertEqual(10, kvctl("backup", "verify", path, "--identity", archive.identity)["keys"])
                path.unlink()
            done = save("-")
            self.assertEqual(path.write_bytes(done.stdout), json.loads(done.stderr.splitlines()[-1])["bytes"])
            check(done)
            with open(path, "wb") as file:
                check(save("/dev/stdout", "--recipient", KEYS[0][0], stdout=file), True)
            check(save(path, "--recipient", KEYS[1][0]), True)
            os.mkfifo(fifo)
            reader = harness.spawn(["cat", fifo], path)
            done = save(fifo)
            reader.wait(PATIENCE)
            check(done)
            (closed, broken), (master, terminal), full = os.pipe(), os.openpty(), os.open("/dev/full", os.O_WRONLY)
            os.close(closed)
            # The failures outnumber the node's backup slots, so each must release its own.
            for fd, code, text in [(terminal, 2, b"terminal"), (full, 1, b"No space")] + [(broken, 1, b"Broken pipe")] * 4:
                done = save("-", stdout=fd)
                self.assertEqual((code, True), (done.returncode, text in done.stderr), done)
            for fd in (broken, master, terminal, full):
                os.close(fd)

    def test_a_stream_survives_a_restart_of_its_node(self):
        with Cluster(**OPTIONS) as cluster, Archive() as archive:
            wait_until("the keys are written", lambda: write(cluster.nodes[0], 20, 60000), PATIENCE)
            with subprocess.Popen(command(cluster, "backup", "save", "-"), stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                                  env=clean_environment(), bufsize=0) as process:
                start = process.stdout.read(1)  # The full pipe now holds the save in its first file.
                for node in cluster.nodes:
                    node.kill()
                cluster.start()
                rest, log = process.communicate(timeout=PATIENCE * harness.SLOW)
            self.assertEqual((0, True), (process.returncode, b"retrying the save" in log), log)
            (archive.directory / "saved").write_bytes(start + rest)
            self.assertEqual(20, kvctl("backup", "verify", archive.directory / "saved")["keys"])


if __name__ == "__main__":
    harness.main()
