#!/usr/bin/env python3
"""Executes the commands of docs/operating/undoing-a-mistake.md, and checks that imports leave no temporary data."""

import os
import re
import signal
import subprocess
import unittest
from pathlib import Path

import harness
from harness import SMALL, TOP, Cluster, spawn, wait_until
from sharding import ShardedCluster

PAGE = Path(TOP, "docs/operating/undoing-a-mistake.md")


def start_kvctl(cluster, *arguments, environment=None):
    command = [os.path.join(harness.BIN, "kvctl"), "--nodes", f"127.0.0.1:{cluster.nodes[0].client_port}", *arguments]
    return spawn(command, os.path.join(cluster.directory, "kvctl.log"), harness.clean_environment(environment))


class Undo(unittest.TestCase):
    def archive(self, cluster, write):
        """Archives the cluster while write() runs, and returns the archive's URL."""
        url = Path(cluster.directory, "archive").as_uri()
        archiver = start_kvctl(cluster, "backup", "stream", url)
        wait_until("the first snapshot", lambda: cluster.kvctl("backup", "verify", url).returncode == 0, 60, 0.2)
        write()
        archiver.terminate()
        self.assertEqual(archiver.wait(60 * harness.SLOW), 0)
        return url

    def follow_page(self, mistake, has_archive):
        listing, save, doctor, history, check, repair, restore = re.findall(r"(?m)(?:^    .+\n)+", PAGE.read_text())
        with Cluster(1, **SMALL) as cluster, Cluster(1, start=False, **SMALL) as new:
            node = cluster.nodes[0]
            variables = {"PATH": f"{harness.BIN}:{os.environ['PATH']}", "KVCTL_NODES": f"127.0.0.1:{node.client_port}"}

            def shell(block, codes=(0,)):
                done = subprocess.run(["bash", "-ec", block], cwd=cluster.directory, capture_output=True, text=True,
                                      env=harness.clean_environment(variables), timeout=60 * harness.SLOW, check=False)
                self.assertIn(done.returncode, codes, done)
                return done.stdout

            def write():
                for command in (("SET", "order:17", "paid"), mistake, ("SET", "order:18", "later")):
                    node.call(*command, timeout=60)

            if has_archive:
                first = listing.replace("s3://backups/prod", self.archive(cluster, write))
            else:
                write()
                first = save
            variables["SOURCE"] = shell(first + 'echo "$SOURCE"').splitlines()[-1]
            if mistake == ("FLUSHALL",):
                variables["REV"] = wait_until("the doctor lists the flush",
                                              lambda: re.search(r"revision\s+before:\s+(\d+)", shell(doctor, (0, 1))), 60)[1]
            else:
                variables["REV"] = str(int(shell(history).split()[0]) - 1)
            self.assertEqual(shell(check).splitlines()[-1], "paid")
            self.assertNotEqual(node.call("GET", "order:17"), b"paid")
            shell(repair)
            self.assertEqual(node.call("MGET", "order:17", "order:18"), [b"paid", b"later"])
            shell(restore.replace("10.0.1.1:7379", f"127.0.0.1:{new.nodes[0].peer_port}"))
            os.rename(Path(cluster.directory, "restored"), new.nodes[0].data)
            new.start()
            self.assertEqual(new.nodes[0].call("MGET", "order:17", "order:18"), [b"paid", None])

    def test_a_flush(self):
        for has_archive in (False, True):
            self.follow_page(("FLUSHALL",), has_archive)

    def test_a_bad_write(self):
        for has_archive in (False, True):
            self.follow_page(("SET", "order:17", "garbage"), has_archive)

    def test_temporary_stores_are_private_and_removed(self):
        with Cluster(1, **SMALL) as cluster, Cluster(1, **SMALL) as standby:
            url = self.archive(cluster, lambda: cluster.nodes[0].call("SET", "k", "v"))
            temporary = Path(cluster.directory, "tmp")
            temporary.mkdir()

            def start_import(target, *options):
                return start_kvctl(target, "import", url, *options, environment={"TMPDIR": str(temporary)})

            for number in (signal.SIGTERM, signal.SIGKILL):
                follower = start_import(standby, "--follow", "--prune")
                store = wait_until("a temporary store", lambda: list(temporary.glob("*/RESTORING")), 60)[0].parent
                self.assertEqual(store.stat().st_mode & 0o777, 0o700)
                self.assertEqual(start_import(cluster).wait(60 * harness.SLOW), 0)
                self.assertEqual(list(temporary.iterdir()), [store], "a store that is in use stays")
                follower.send_signal(number)
                follower.wait(60 * harness.SLOW)
                self.assertEqual(store.exists(), number == signal.SIGKILL)
            self.assertEqual(start_import(cluster).wait(60 * harness.SLOW), 0)
            self.assertEqual(list(temporary.iterdir()), [])

    def test_a_flush_in_a_transaction_across_shards_has_a_grace_period(self):
        keys = [f"key{i}" for i in range(20)]
        with ShardedCluster(1, shards=2, split=[0], park=60000, **SMALL) as cluster:
            node = cluster.nodes[0]
            with node.client(60) as client:
                client.pipeline([*(("SET", key, 1) for key in keys), ("MULTI",), ("FLUSHALL",), ("EXEC",), ("DBSIZE",)])

            def reports():
                found = re.findall(r"(?:shard (\d): )?FLUSHALL by .*revision before: (\d+)", node.log_tail(1000))
                return len(found) == 2 and ",".join(f"{shard or 0}:{revision}" for shard, revision in found)
            revisions = wait_until("both shards report the flush", reports)
            with node.client(60) as client:
                for i in range(500):
                    client.call("SET", "ab"[i % 2], os.urandom(50000))
            backup = os.path.join(cluster.directory, "backup")
            for command in ("backup", "save", backup), ("import", backup, "--rev", revisions):
                done = cluster.kvctl(*command, timeout=60)
                self.assertEqual(done.returncode, 0, done)
            self.assertEqual(node.call("EXISTS", *keys), len(keys))


if __name__ == "__main__":
    harness.main()
