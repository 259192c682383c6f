#!/usr/bin/env python3
"""kvctl undo, the commands of docs/operating/undoing-a-mistake.md, and the temporary data of imports."""

import os
import pty
import re
import signal
import time
import unittest
from pathlib import Path

import harness
from archiving import Archive
from clockio import Clock
from harness import SMALL, TOP, Cluster, wait_until
from importing import REFUSED, USAGE, content, every_encoding, run
from mirroring import Background
from sharding import PATIENT, ShardedCluster
from undoing import DELETE_ALL, UndoTest, fill, now, start_kvctl

PAGE = Path(TOP, "docs/operating/undoing-a-mistake.md")


class OneShard(UndoTest):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(1, segment_size="1mb"))
        self.client = self.enterContext(self.cluster.nodes[0].client(60))

    def test_the_commands_of_the_page(self):
        commands = re.findall(r"(?m)^    kvctl undo (.*?) +#", PAGE.read_text())
        mistakes = [("FLUSHALL",), ("DEL", "order:3", "order:17"), ("DEL", "order:17"), ("SET", "order:5", "bad")]
        for command, mistake in zip(commands, mistakes, strict=True):
            fill(self.client, 20)
            before, time = content(self.client), now(self.client)
            self.client.call(*mistake)
            words = command.replace("10m", time).split()
            if words[0] == "commit":
                words[1] = self.commit(self.cluster, "order:17")
            self.assertIn("--yes", self.kvctl(self.cluster, "undo", *words, code=REFUSED))
            self.assertIn("order:", self.kvctl(self.cluster, "undo", *words, "--dry-run"))
            self.assertNotEqual(content(self.client), before)
            self.kvctl(self.cluster, "undo", *words, "--yes")
            self.assertEqual(content(self.client), before)

    def test_a_flush_of_every_type_keeps_later_changes_unless_told_otherwise(self):
        run(self.client, [*every_encoding(600), ("SELECT", 3), ("MSET", "a", 1, "b", 2, "c", 3, "d", 4), ("SELECT", 0)])
        before = content(self.client)
        run(self.client, [("FLUSHALL",), ("SELECT", 3), ("MSET", "a", "new", "b", "new", "c", 3, "new", 1), ("DEL", "b")])
        later = content(self.client)
        report = self.undo(self.cluster, "flush", code=REFUSED)
        self.assertEqual(report["conflicts"], [{"db": 3, "key": key, "action": "keep"} for key in "ab"])
        self.assertEqual((report["keys"], report["changed_since"], report["restored"]), (len(before), 2, len(before) - 3))
        self.assert_same({**{name: value for name, value in before.items() if name != (3, b"b")}, **later}, self.client)
        self.assertEqual(self.undo(self.cluster, "flush", "--keep-newer")["restored"], 0)
        self.assertEqual(self.undo(self.cluster, "flush", "--overwrite")["restored"], 2)
        self.assert_same({**later, **before}, self.client)

    def test_db_selects_the_flush_and_the_keys(self):
        run(self.client, [("SET", "a", 1), ("SELECT", 1), ("SET", "b", 1), ("FLUSHALL",), ("SELECT", 2), ("SET", "c", 1), ("FLUSHDB",)])
        self.undo(self.cluster, "flush", "--db", 1)
        self.assertEqual(list(content(self.client)), [(1, b"b")])
        self.assertIn("no flush", self.kvctl(self.cluster, "undo", "flush", "--db", 5, "--yes", code=REFUSED))

    def test_a_flush_that_was_sent_twice(self):
        run(self.client, [("MSET", "a", 1, "b", 1), ("FLUSHALL",), ("SET", "a", 2), ("DEL", "a")])
        now(self.client)
        self.client.call("FLUSHALL")
        self.undo(self.cluster, "flush", "--keep-newer")
        self.assertEqual(self.client.call("MGET", "a", "b"), [None, b"1"])

    def test_repeating_with_overwrite_restores_the_kept_keys(self):
        run(self.client, [("MSET", "a", 1, "b", 1), ("MSET", "a", "bad", "b", "bad"), ("SET", "b", "later")])
        self.undo(self.cluster, "key", "a", "--keep-newer")
        self.undo(self.cluster, "key", "a", "--overwrite")
        self.assertEqual(self.client.call("MGET", "a", "b"), [b"1", b"1"])

    def test_since_includes_the_time_that_history_shows(self):
        self.client.call("SET", "k", "good")
        now(self.client)
        self.client.call("SET", "k", "bad")
        time = re.search(r"\d{4}-\S+Z", self.kvctl(self.cluster, "history", "k"))[0]
        self.assertIn("not a pattern", self.kvctl(self.cluster, "undo", "since", time, "--prefix", "k*", code=REFUSED))
        self.undo(self.cluster, "since", time)
        self.assertEqual(self.client.call("GET", "k"), b"good")

    def test_ctrl_c_declines(self):
        run(self.client, [("SET", "k", 1), ("FLUSHALL",)])
        ours, theirs = pty.openpty()
        process = start_kvctl(self.cluster, "undo", "flush", stdin=theirs)
        wait_until("kvctl asks", lambda: "[y/N]" in Path(self.cluster.directory, "kvctl.log").read_text(), 60)
        wait_until("kvctl waits", lambda: ") S " in Path(f"/proc/{process.pid}/stat").read_text(), 60)
        process.send_signal(signal.SIGINT)
        self.assertEqual((process.wait(60 * harness.SLOW), self.client.call("DBSIZE")), (REFUSED, 0))
        os.close(ours)
        os.close(theirs)

    def test_a_swap(self):
        run(self.client, [("MSET", "both", 0, "zero", 0), ("SELECT", 1), ("MSET", "both", 1, "one", 1)])
        before = content(self.client)
        run(self.client, [("SWAPDB", 0, 1), ("SET", "later", 1)])
        self.undo(self.cluster, "flush", "--db", 1)
        self.assertEqual(self.client.call("DEL", "later"), 1)
        self.assertEqual(content(self.client), before)

    def test_a_large_script_is_undone_after_an_interruption_and_then_redone(self):
        fill(self.client, 40000)
        run(self.client, [("EVAL", DELETE_ALL, 0, "order:*"), ("SET", "order:39999", "later")])
        first = Background(self, self.cluster, "undo", "key", "order:0", "--keep-newer", "--yes")
        first.wait("the key is back", lambda: self.client.call("EXISTS", "order:0"))
        first.kill()
        self.assertLess(self.client.call("DBSIZE"), 40000)
        self.client.call("DEL", "order:1")
        self.assertTrue(self.undo(self.cluster, "key", "order:0", "--keep-newer")["resumed"])
        self.assertEqual(run(self.client, [("DBSIZE",), ("MGET", "order:1", "order:2", "order:39999")]),
                         [39999, [None, b"good", b"later"]])
        self.assertEqual(self.undo(self.cluster, "key", "order:20000", code=REFUSED)["mistake"]["kind"], "undo")
        self.undo(self.cluster, "commit", self.commit(self.cluster, "order:20000"), "--keep-newer")
        self.assertEqual(self.client.call("KEYS", "*"), [b"order:39999"])

    def test_writes_during_the_undo_are_kept(self):
        run(self.client, [("MSET", "a", 1, "b", 1, "c", 1), ("XADD", "s", "1-1", "f", 1), ("XADD", "s", "2-1", "f", 2),
                          ("XGROUP", "CREATE", "s", "g", 0), ("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">"),
                          ("MULTI",), ("DEL", "a", "b", "c"), ("XDEL", "s", "1-1"), ("EXEC",)])
        output = self.undo_with_pause(self.cluster, ("key", "c", "--keep-newer"), lambda: run(
            self.client, [("MSET", "a", 2, "b", 2), ("DEL", "b"), ("XACK", "s", "g", "2-1")]))
        self.assertIn("3 kept", output)
        self.assertEqual(run(self.client, [("MGET", "a", "b", "c"), ("XLEN", "s")]), [[b"2", None, b"1"], 1])

    def test_expiry_is_no_later_change(self):
        run(self.client, [("SET", "k", "v"), ("PEXPIRE", "k", 1)])
        wait_until("the key expires", lambda: self.client.call("DBSIZE") == 0)
        self.undo(self.cluster, "key", "k")
        self.assertEqual(run(self.client, [("GET", "k"), ("TTL", "k")]), [b"v", -1])

    def test_since_covers_only_its_prefixes(self):
        run(self.client, [("MSET", "a:1", 1, "a:2", 1, "b:1", 1, "c:1", 1), ("SELECT", 1), ("SET", "a:1", 1), ("SELECT", 0)])
        before, time = content(self.client), now(self.client)
        run(self.client, [("FLUSHALL",), ("MSET", "a:1", 2, "b:new", 2, "c:new", 2)])
        expected = {**before, (0, b"c:new"): content(self.client)[0, b"c:new"]}
        del expected[0, b"c:1"]
        report = self.undo(self.cluster, "since", time, "--prefix", "a:", "--prefix", "b:")
        self.assertEqual((report["restored"], report["deleted"]), (4, 1))
        self.assertEqual(content(self.client), expected)

    def test_doubtful_requests_change_nothing(self):
        run(self.client, [("SET", "k", 1), ("FLUSHALL",)])
        self.assertIn("did not exist", self.kvctl(self.cluster, "undo", "key", "typo", "--yes", code=REFUSED))
        self.assertIn("future", self.kvctl(self.cluster, "undo", "since", "2100-01-01T00:00:00Z", "--yes", code=USAGE))
        self.kvctl(self.cluster, "undo", "since", "1d", "--yes", code=REFUSED)
        with Cluster(1, cluster_token="other", **SMALL) as other:
            backup = os.path.join(other.directory, "backup")
            self.kvctl(other, "backup", "save", backup)
            self.assertIn("kvctl import", self.kvctl(self.cluster, "undo", "flush", "--source", backup, "--yes", code=REFUSED))
        self.assertEqual(self.client.call("DBSIZE"), 0)


class Sources(UndoTest):
    def churn(self, cluster, client):
        """Makes the node drop its log and its old values."""
        for _ in range(80):
            client.call("SET", "churn", os.urandom(50000))
        self.kvctl(cluster, "compact")
        client.call("DEL", "churn")

    def test_an_archive_or_a_backup_replaces_a_compacted_log(self):
        with Cluster(1, **SMALL) as cluster, cluster.nodes[0].client(60) as client, Archive() as archive:
            backup = os.path.join(cluster.directory, "backup")
            archiver = archive.stream(cluster).wait_for()
            fill(client, 10)
            before, time = content(client), now(client)
            run(client, [("MULTI",), ("DEL", "order:1", "order:2"), ("MSET", "order:3", "bad", "order:4", "bad"), ("EXEC",)])
            archiver.stop()
            self.kvctl(cluster, "backup", "save", backup)
            client.call("MSET", "order:2", "later", "order:4", "later")
            self.churn(cluster, client)
            for words in ("key", "order:1"), ("since", time):
                self.assertIn("--source", self.kvctl(cluster, "undo", *words, "--yes", code=REFUSED))
            self.assertIn("changed", self.kvctl(cluster, "undo", "key", "order:4", "--source", backup, "--yes", code=REFUSED))
            self.assertEqual(self.undo(cluster, "key", "order:1", "--source", archive.url, "--keep-newer")["changed_since"], 2)
            self.assertEqual(client.call("MGET", *(f"order:{i}" for i in range(1, 5))), [b"good", b"later", b"good", b"later"])
            self.undo(cluster, "since", time, "--source", backup)
            self.assertEqual(content(client), before)

    def test_a_backup_from_before_the_mistake_continues_in_the_log(self):
        with Cluster(1, segment_size="1mb") as cluster, cluster.nodes[0].client(60) as client:
            backup = os.path.join(cluster.directory, "backup")
            client.call("MSET", "a", 1, "b", 1)
            self.kvctl(cluster, "backup", "save", backup)
            client.call("SET", "b", 2)
            before, time = content(client), now(client)
            for words in ("key", "a"), ("since", time):
                client.call("DEL", "a", "b")
                self.undo(cluster, *words, "--source", backup)
                self.assertEqual(content(client), before)

    def test_a_backup_that_ends_before_the_mistake_does_not_undo_an_older_one(self):
        with Cluster(1, **SMALL) as cluster, cluster.nodes[0].client(60) as client:
            backup = os.path.join(cluster.directory, "backup")
            run(client, [("SET", "a", 1), ("FLUSHALL",), ("SET", "b", 2), ("SELECT", 1), ("SET", "k", 1), ("DEL", "k")])
            self.kvctl(cluster, "backup", "save", backup)
            client.call("SET", "k", 2)
            self.churn(cluster, client)
            run(client, [("DEL", "k"), ("SELECT", 0), ("FLUSHDB",)])
            wait_until("doctor lists the flush", lambda: "FLUSHDB" in cluster.kvctl("doctor").stdout, 60)
            for words in ("flush",), ("key", "k", "--db", 1):
                self.assertIn("its log ends", self.kvctl(cluster, "undo", *words, "--source", backup, "--yes", code=REFUSED))

            client.call("ACL", "SETUSER", "default", "-kv.history")
            self.assertIn("NOPERM", self.kvctl(cluster, "undo", "key", "k", "--db", 1, "--source", backup, "--yes", code=REFUSED))

    def test_a_flush_outlives_the_compaction_of_later_writes(self):
        with Cluster(1, **SMALL) as cluster, cluster.nodes[0].client(60) as client:
            fill(client, 1000, value="v" * 1000)
            run(client, [("FLUSHALL",), ("SET", "order:1", "later")])
            for _ in range(150):
                client.call("SET", "churn", os.urandom(50000))
            wait_until("the log has a gap", lambda: "is gone" in self.kvctl(cluster, "undo", "flush", "--dry-run"), 60)
            self.assertIn("\n  and 995 more\n", self.kvctl(cluster, "undo", "flush", "--dry-run", "--keep-newer"))
            self.assertEqual(self.undo(cluster, "flush", "--keep-newer")["restored"], 999)
            self.assertEqual(client.call("GET", "order:1"), b"later")


class Shards(UndoTest):
    def test_transactions_across_shards_after_slots_have_moved(self):
        with ShardedCluster(1, shards=3, split=[0], **PATIENT) as cluster, cluster.nodes[0].client(60) as client:
            fill(client, 50)
            run(client, [("SELECT", 1), ("SET", "other", 1), ("SELECT", 0)])
            before = content(client)
            mistakes = [(("key", "order:7"), [("DEL", *(f"order:{i}" for i in range(50)))]),
                        (("flush",), [("FLUSHALL",)]),
                        (("flush",), [("MULTI",), ("FLUSHDB",), ("EXEC",)]),
                        (("flush",), [("SWAPDB", 0, 1)])]
            for words, commands in mistakes:
                run(client, commands)
                cluster.run("MERGE", 0, 2)
                client.call("SET", "order:3", "later")
                cluster.run("SPLIT", 0)
                self.assertEqual(self.undo(cluster, *words, "--keep-newer", "--save-conflicts", "old:")["changed_since"], 1, commands)
                self.assertEqual(client.call("GETDEL", "old:order:3"), b"good")
                self.assertEqual(client.call("SET", "order:3", "good", "GET"), b"later")
                self.assertEqual(content(client), before, commands)

    def test_a_large_transaction_across_shards(self):
        with ShardedCluster(1, shards=2, split=[0], **PATIENT) as cluster, cluster.nodes[0].client(60) as client:
            fill(client, 60)
            before = content(client)
            client.call("MSET", *(word for i in range(60) for word in (f"order:{i}", os.urandom(800_000))))
            self.undo(cluster, "key", "order:1")
            self.assertEqual(content(client), before)

    def test_only_an_archive_has_the_log_of_a_removed_shard(self):
        with ShardedCluster(1, shards=3, split=[0], **PATIENT) as cluster, cluster.nodes[0].client(60) as client, \
                Archive() as archive:
            archive.stream(cluster).wait_for()
            fill(client, 50)
            before = content(client)
            client.call("DEL", *(f"order:{i}" for i in range(50)))
            time = now(client)
            wait_until("the deletion is archived", lambda: cluster.kvctl(
                "undo", "since", time, "--source", archive.url, "--dry-run").returncode == 0, 60)
            cluster.run("MERGE", 0, 0)
            cluster.run("REMOVE", 2)
            for i in range(3):
                self.assertIn("--source", self.kvctl(cluster, "undo", "key", f"order:{i}", "--yes", code=REFUSED))
            self.undo(cluster, "key", "order:1", "--source", archive.url)
            self.assertEqual(content(client), before)

    def test_writes_to_a_shard_that_is_added_during_the_undo_are_kept(self):
        with ShardedCluster(1, shards=1, **PATIENT) as cluster, cluster.nodes[0].client(60) as client:
            run(client, [("MSET", "a", 1, "b", 1), ("FLUSHALL",)])

            def move():
                cluster.run("MOVE", 0, cluster.add_shard())
                run(client, [("SET", "a", 2), ("DEL", "a")])
            self.undo_with_pause(cluster, ("flush",), move, code=REFUSED)
            self.assertEqual(client.call("MGET", "a", "b"), [None, b"1"])

    def test_the_log_orders_flushes_whose_timestamps_disagree(self):
        for shard in range(2):
            with self.subTest(shard=shard), ShardedCluster(1, shards=2, split=[0], start=False, **PATIENT) as cluster:
                clock = Clock(cluster.nodes[0])
                cluster.nodes[0].environment = clock.environment
                clock.set_ahead(3600)
                with cluster.start().nodes[0].client(60) as client, cluster.route(shard) as routed:
                    fill(client, 50)
                    run(client, [("FLUSHDB",), ("MSET", "a", 1, "b", 1)])
                    clock.set_ahead(0)
                    wait_until("the shard's time follows", lambda: int(routed.call("TIME")[0]) < time.time() + 300)
                    routed.call("FLUSHDB")
                    self.assertEqual(self.undo(cluster, "flush")["keys"], 1)
                    self.assertEqual(client.call("DBSIZE"), 2)

    def test_the_flushes_of_a_cluster_client_are_one_mistake(self):
        with ShardedCluster(1, shards=2, split=[0], **PATIENT) as cluster, cluster.nodes[0].client(60) as client:
            fill(client, 50)
            for shard in range(2):
                with cluster.route(shard) as routed:
                    routed.call("FLUSHDB")
            self.assertEqual(self.undo(cluster, "flush")["restored"], 50)
            run(client, [("FLUSHDB",), ("MSET", "a", 1, "b", 1)])
            with cluster.route(1) as routed:
                routed.call("FLUSHDB")
            self.assertEqual(self.undo(cluster, "flush")["keys"], 1, "an earlier flush of the same slots stays")
            for shard in range(2):
                cluster.run("MERGE", 0, shard)
                run(client, [("FLUSHDB",), ("SET", "a", 1)])
            self.assertEqual(self.undo(cluster, "flush")["keys"], 1, "also if they have moved since")


class Imports(unittest.TestCase):
    def archive(self, cluster, write):
        """Archives the cluster while write() runs, and returns the archive's URL."""
        url = Path(cluster.directory, "archive").as_uri()
        archiver = start_kvctl(cluster, "backup", "stream", url)
        wait_until("the first snapshot", lambda: cluster.kvctl("backup", "verify", url).returncode == 0, 60, 0.2)
        write()
        archiver.terminate()
        self.assertEqual(archiver.wait(60 * harness.SLOW), 0)
        return url

    def test_temporary_stores_are_private_and_removed(self):
        with Cluster(1, **SMALL) as cluster, Cluster(1, **SMALL) as standby:
            url = self.archive(cluster, lambda: cluster.nodes[0].call("SET", "k", "v"))
            temporary = Path(cluster.directory, "tmp")
            temporary.mkdir()

            def start_import(target, *options):
                return start_kvctl(target, "import", url, *options, environment={"TMPDIR": str(temporary)})

            for number in (signal.SIGTERM, signal.SIGKILL):
                log = Path(standby.directory, "kvctl.log")
                log.write_text("")
                follower = start_import(standby, "--follow", "--prune")
                wait_until("kvctl follows", lambda log=log: "following changes" in log.read_text(), 60)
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
