#!/usr/bin/env python3
"""kvctl undo reverses what kvctl history shows, with old values from the nodes instead of a backup."""

import json
import os
import threading
from pathlib import Path

import harness
import packed
import typed
from harness import SMALL, Cluster, wait_until
from importing import REFUSED, USAGE, content, every_encoding, run
from sharding import PATIENT, ShardedCluster
from undoing import UndoTest, fill, now


class OneShard(UndoTest):
    def make_cluster(self):
        return Cluster(1, segment_size="1mb")

    def setUp(self):
        self.cluster = self.enterContext(self.make_cluster())
        self.client = self.enterContext(self.cluster.nodes[0].client(60))

    def undo_without_backup(self, *words):
        report = self.undo(self.cluster, *words)
        self.assertEqual(report["source"], "nodes")
        return report

    def other_writes(self, count=300):
        for i in range(count):
            self.client.call("SET", f"other:{i % 20}", i)
        self.client.call("DEL", *(f"other:{i}" for i in range(20)))

    def test_every_type_comes_back_after_other_writes(self):
        run(self.client, [*every_encoding(3000), ("SET", "large", os.urandom(3 << 20)), ("SET", "packed", "x" * (2 << 20)),
                          ("SET", "moved ttl", "v" * 100), ("PEXPIREAT", "moved ttl", 4_000_000_000_000)])
        before = content(self.client)
        keys = self.client.call("KEYS", "*")
        for kind in "key", "commit", "since":
            time = now(self.client)
            self.client.call("DEL", *keys)
            self.other_writes()
            self.undo_without_backup(kind, {"key": "large", "commit": self.commit(self.cluster, "large"), "since": time}[kind])
            self.assert_same(before, self.client)

    def test_a_commit_is_undone_after_later_writes_of_its_key(self):
        run(self.client, [("RPUSH", "q", 1, 2), ("DEL", "q"), ("RPUSH", "q", 3)])
        self.undo_without_backup("commit", "commit=" + self.commit(self.cluster, "q", back=1), "--overwrite", "--save-conflicts", "new:")
        self.assertEqual(run(self.client, [("LRANGE", "q", 0, -1), ("LRANGE", "new:q", 0, -1)]), [[b"1", b"2"], [b"3"]])

    def test_commits_are_undone_after_later_flushes(self):
        run(self.client, [("MSET", "a", 1, "b", 1, "c", 1), ("DEL", "c"), ("FLUSHALL",), ("SET", "x", 1), ("FLUSHALL",)])
        deletion, flush = (self.commit(self.cluster, "c", back=back) for back in (2, 1))
        self.assertEqual(self.undo(self.cluster, "commit", flush)["mistake"]["kind"], "flush")
        self.undo(self.cluster, "commit", deletion, code=REFUSED)
        self.undo(self.cluster, "commit", deletion, "--overwrite")
        self.assertEqual(self.client.call("MGET", "a", "b", "c", "x"), [b"1", b"1", b"1", None])

    def test_doctor_names_the_commit_of_an_earlier_flush(self):
        def commands():
            return list(dict.fromkeys(flush.get("undo") for flush in json.loads(self.cluster.kvctl("-o", "json", "doctor").stdout)["flushes"]))
        fill(self.client, 20)
        before = content(self.client)
        mistakes = [("FLUSHALL",)], [("FLUSHDB",)], [("MULTI",), ("FLUSHDB",), ("EXEC",)], [("SWAPDB", 0, 1)]
        for mistake in mistakes:
            known = commands()
            run(self.client, mistake)
            now(self.client)
            self.client.call("FLUSHALL")
            command = wait_until("doctor lists both flushes", lambda known=known: len(found := commands()) == len(known) + 2 and found[1], 60)
            self.assertIn("undo commit", command)
            self.undo(self.cluster, *command.split()[2:], "--overwrite")
            self.assertEqual(content(self.client), before, mistake)

    def test_the_transactions_of_one_log_entry_have_their_own_commits(self):
        def write(number):
            with self.cluster.nodes[0].client(60) as client:
                for i in range(40):
                    client.call("MSET", *(word for name in "abcd" for word in (f"{name}:{number}:{i}", 1)))
        writers = [threading.Thread(target=write, args=(number,)) for number in range(8)]
        for step in threading.Thread.start, threading.Thread.join:
            for writer in writers:
                step(writer)
        rows = [self.client.call("KV.HISTORY", f"a:{number}:{i}", "WITHCOMMIT")[0] for number in range(8) for i in range(40)]
        commits = [row[2].decode() for row in rows]
        self.assertEqual(len(set(commits)), len(commits))
        for at in range(0, len(commits), 20):
            self.undo_without_backup("commit", commits[at])
            self.assertEqual(self.client.call("EXISTS", *(f"{name}:{at // 40}:{at % 40}" for name in "abcd")), 0)
        self.assertEqual(self.client.call("DBSIZE"), 4 * (320 - 16))

    def test_changes_of_consumer_groups(self):
        run(self.client, [*(("XADD", "jobs", f"{i + 1}-1", "n", i) for i in range(6000)), ("XGROUP", "CREATE", "jobs", "g", 0),
                          ("XREADGROUP", "GROUP", "g", "w", "COUNT", 3000, "STREAMS", "jobs", ">")])
        self.other_writes()
        before = content(self.client)
        acknowledge = [("MULTI",), ("XACK", "jobs", "g", "1-1"), ("SET", "result", 1), ("EXEC",)]
        for key, mistake in ("jobs", [("XGROUP", "DESTROY", "jobs", "g")]), ("jobs", acknowledge), ("result", acknowledge):
            self.other_writes()
            run(self.client, mistake)
            self.other_writes()
            self.undo_without_backup("key", key)
            self.assertEqual(self.client.call("XPENDING", "jobs", "g")[0], 3000)
            self.assert_same(before, self.client)

    def test_fields_that_had_expired_do_not_spoil_a_hash(self):
        fields = [f"f{i}" for i in range(20000)]
        run(self.client, [("HSET", "h", "stays", 1, *(word for field in fields for word in (field, 1))),
                          ("HPEXPIRE", "h", 1, "FIELDS", len(fields), *fields), ("DEL", "h")])
        self.undo_without_backup("key", "h")
        self.assertEqual(self.client.call("HGETALL", "h"), [b"stays", b"1"])

    def test_positions_that_name_no_change(self):
        run(self.client, [("SET", "k", 1, "PX", 1)])
        wait_until("the key expires", lambda: len(self.client.call("KV.HISTORY", "k")) == 2)
        expiry = self.commit(self.cluster, "k")
        self.assertIn("expiry", self.kvctl(self.cluster, "undo", "commit", expiry, "--yes", code=REFUSED))
        self.assertIn("no transaction", self.kvctl(self.cluster, "undo", "commit", expiry + "000", "--yes", code=REFUSED))
        for text in "abc", "7", "99:65536", "1:", "-65536":
            self.kvctl(self.cluster, "undo", "commit", "--", text, code=USAGE)


class Shards(OneShard):
    def make_cluster(self):
        return ShardedCluster(1, shards=3, split=[0], **PATIENT)

    def test_a_position_needs_its_shard(self):
        self.assertIn("SHARD:REVISION", self.kvctl(self.cluster, "undo", "commit", 196608, "--yes", code=REFUSED))


class Memory(UndoTest):
    def test_large_replacements_are_not_all_staged_at_once(self):
        with Cluster(1) as cluster, cluster.nodes[0].client(60) as client:
            run(client, [("RPUSH", key, *(os.urandom(50000) for _ in range(100))) for key in "abc"])
            run(client, [("MULTI",), *(("LPOP", key) for key in "abc"), ("EXEC",)])
            self.undo(cluster, "key", "a")
            self.assertEqual([client.call("LLEN", key) for key in "abc"], [100] * 3)
            a, b, c = (self.commit(cluster, key, "--count", 1) for key in "abc")
            self.assertEqual(a, b)
            self.assertNotEqual(b, c)


class Compaction(UndoTest):
    def test_old_values_outlive_compactions_and_a_restart(self):
        """The value of a cold key stays in its file while the files of hot keys are compacted."""
        with Cluster(1, **{**SMALL, "retention": "4mb"}) as cluster:
            node = cluster.nodes[0]

            def churn(count):
                with node.client(60) as client:
                    for i in range(count):
                        client.call("MSET", f"hot:{i % 3}", os.urandom(50000), os.urandom(8), "cold")
            with node.client(60) as client:
                for i in range(300):
                    client.call("SET", f"order:{i}", os.urandom(10000))
                values = client.call("MGET", "order:7", "order:299")
            churn(200)
            node.call("DEL", "order:7", "order:299")
            revision = node.call("KV.HISTORY", "order:7")[0][0]
            churn(60)
            wait_until("a file is compacted", lambda: any(Path(node.data).rglob("*.tab")), 60)
            node.terminate()
            node.start()
            node.wait_serving()
            self.assertTrue(node.call("KV.GET", "order:7", "AT", revision - 1)[0] == values[0])
            self.assertEqual(self.undo(cluster, "commit", self.commit(cluster, "order:7"))["source"], "nodes")
            self.assertTrue(node.call("MGET", "order:7", "order:299") == values)

    def test_a_value_that_compaction_has_removed_is_reported(self):
        with Cluster(1, **SMALL) as cluster, cluster.nodes[0].client(60) as client:
            value = os.urandom(50000)  # Compaction leaves a table alone that has little garbage.

            def is_removed():
                """The node deletes replaced files after the compaction has ended."""
                try:
                    return not any(value in path.read_bytes() for path in Path(cluster.nodes[0].data).glob("shard-*/0*"))
                except FileNotFoundError:
                    return False
            client.call("SET", "k", value)
            for n in range(240):
                client.call("SET", n, os.urandom(50000))
            client.call("DEL", "k")
            client.call("DEL", *range(240))  # More than the limit on replaced values.
            self.kvctl(cluster, "compact")
            wait_until("no file has the value", is_removed, 20)
            output = self.kvctl(cluster, "undo", "key", "k", "--yes", code=REFUSED)
            self.assertIn("--source", output)
            self.assertIsNone(client.call("GET", "k"))


class Packed(UndoTest):
    def test_packed_keys_migrate_and_their_changes_are_undone(self):
        with ShardedCluster(1, shards=3, **PATIENT, **packed.EAGER) as cluster, cluster.nodes[0].client(60) as client:
            typed.fill(cluster.nodes[0], 0, None, packed.rows)
            packed.wait_packed(cluster.nodes[0])
            before = content(client)
            cluster.wait(cluster.submit("SPLIT", 0, "SHARDS", "0,1,2"))
            self.assertEqual(before, content(client))

            run(client, [("MULTI",), *(write for write, _, _ in packed.changed_rows(None)), ("EXEC",)])
            packed.verify(cluster.nodes[0])
            self.undo(cluster, "commit", self.commit(cluster, "hash"))
            self.assertEqual(before, content(client))
            self.kvctl(cluster, "check")


if __name__ == "__main__":
    harness.main()
