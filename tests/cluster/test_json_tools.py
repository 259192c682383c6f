#!/usr/bin/env python3
"""kvctl with JSON documents and search indexes: backups, import, export, standby clusters, undo and reading keys."""

import json
import pathlib
import random

import harness
from archiving import Archive, kvctl
from harness import Client, Cluster, ReplyError
from importing import LATER, REFUSED, Redis, run
from mirroring import MARKER, Background
from sharding import PATIENT, ShardedCluster
from test_import_verify import Proxy
from test_shard_backup import restored
from test_undo import UndoTest, now

TYPE = "ReJSON-RL"
COUNT = 12
RED = sorted(b"doc:%d" % number for number in range(0, COUNT, 2))
COLORS = "ON", "JSON", "PREFIX", 1, "doc:", "SCHEMA", "$.color", "AS", "color", "TAG"
NUMBERS = "ON", "JSON", "PREFIX", 1, "doc:", "SCHEMA", "$.n", "AS", "n", "NUMERIC"


def fill(client, database=0):
    """The documents are stored in the keydir, on disk, and compressed."""
    run(client, [("SELECT", database),
                 *(("JSON.SET", f"doc:{n}", "$", json.dumps({"n": n, "color": "blue" if n % 2 else "red", "text": "é\n" * n ** 3}))
                   for n in range(COUNT)),
                 ("PEXPIREAT", "doc:2", LATER), ("JSON.SET", "number", "$", "7"), ("SET", "string", "7"),
                 ("FT.CREATE", "idx", *COLORS), ("SELECT", 0)])


def content(client, database=0):
    keys = [key for key in run(client, [("SELECT", database), ("KEYS", "*")])[1] if not key.startswith(MARKER)]
    kinds = run(client, (("TYPE", key) for key in keys))
    values = run(client, (("JSON.GET" if kind == TYPE else "GET", key) for key, kind in zip(keys, kinds, strict=True)))
    *expiries, _ = run(client, [*(("PEXPIRETIME", key) for key in keys), ("SELECT", 0)])
    return dict(zip(keys, zip(kinds, values, expiries, strict=True), strict=True))


def indexes(client, database=0):
    return sorted(name if isinstance(name, str) else name.decode()
                  for name in run(client, [("SELECT", database), ("FT._LIST",), ("SELECT", 0)])[1])


def search(client, query="@color:{red}", database=0):
    return sorted(run(client, [("SELECT", database), ("FT.SEARCH", "idx", query, "NOCONTENT"), ("SELECT", 0)])[1][1:])


def rdb_string(data):
    return b"\x80" + len(data).to_bytes(4, "big") + data


def module_id(name, version):
    letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
    number = sum(letters.index(letter) << 6 * at for at, letter in enumerate(reversed(name)))
    return b"\x81" + (number << 10 | version).to_bytes(8, "big")


def rdb_document(key, text):
    return b"\x07" + rdb_string(key) + module_id(TYPE, 3) + b"\x05" + rdb_string(text) + b"\x00"


class ToolsTest(UndoTest):
    def setUp(self):
        self.directory = pathlib.Path(harness.work_directory("json-tools"))
        self.file = self.directory / "file"
        self.source, self.ours = self.connect(self.make_source())
        fill(self.ours)

    def make_source(self):
        return Cluster(1, segment_size="1mb")

    def connect(self, cluster):
        self.enterContext(cluster)
        return cluster, self.enterContext(cluster.nodes[0].client(60))

    def make_target(self):
        self.target, self.theirs = self.connect(Cluster(1, cluster_token="target"))

    def report(self, cluster, *arguments):
        return kvctl("--timeout", f"{30 * harness.SLOW}s", *arguments, cluster=cluster)

    def restore(self, location, *options):
        cluster = self.enterContext(restored(location, *options))
        return self.enterContext(cluster.nodes[0].client(60))

    def assert_copy(self, client, expected=None):
        self.assertEqual(expected or content(self.ours), content(client))
        self.assertEqual(RED, search(client))


class Scenarios:
    """These run on a whole and on a split database."""

    def test_a_backup_is_restored_and_imported(self):
        self.report(self.source, "backup", "save", self.file)
        kvctl("backup", "verify", self.file)
        self.assert_copy(self.restore(self.file))
        self.make_target()
        run(self.theirs, [("SET", "doc:0", "another type"), ("JSON.SET", "doc:1", "$", "1"), ("EXPIRE", "doc:1", 9000),
                          ("JSON.SET", "string", "$", "7"), ("SET", "number", "7")])
        report = self.report(self.target, "import", self.file)
        self.assertEqual((COUNT + 2, 1), (report["verified"], report["indexes"]))
        self.assert_copy(self.theirs)

    def test_a_standby_follows_documents_and_indexes(self):
        self.make_target()
        archive = self.enterContext(Archive())
        archive.stream(self.source).wait_for()

        def follow(*options):
            return Background(self, self.target, "import", "--follow", *options, archive.url)

        self.theirs.call("FT.CREATE", "own", *NUMBERS)
        self.assertIn("it has search indexes", str(follow().result(REFUSED)))
        follower = follow("--prune").wait_for("following changes")
        self.assertEqual(["idx"], indexes(self.theirs))
        run(self.ours, [("JSON.SET", "doc:2", "$.n", "99"), ("PEXPIREAT", "doc:3", LATER), ("DEL", "doc:5"), ("DEL", "string"),
                        ("JSON.SET", "string", "$", "[]"), ("SET", "number", 7), ("FT.CREATE", "second", *NUMBERS)])
        self.catch_up(follower, self.ours, self.theirs)
        self.assert_copy(self.theirs)
        self.assertEqual(["idx", "second"], indexes(self.theirs))
        follower.kill()
        run(self.ours, [("FT.DROPINDEX", "second"), ("FT.DROPINDEX", "idx"), ("FT.CREATE", "idx", *NUMBERS)])
        follower = follow().wait_for("following changes")
        self.catch_up(follower, self.ours, self.theirs)
        self.assertEqual((["idx"], [b"doc:2"]), (indexes(self.theirs), search(self.theirs, "@n:[99 99]")))
        self.theirs.call("FT.DROPINDEX", "idx")
        self.assertIn("search indexes differ", str(follower.stop(REFUSED)))

    def test_regular_expressions_and_functions(self):
        self.assertEqual(b'["red"]', self.ours.call("JSON.GET", "doc:2", '$[?(@ =~ "(?i)^R.d$")]'))
        self.ours.call("JSON.SET", "slow", "$", json.dumps(["a", "a" * 60 + "!"]))
        self.assertRaisesRegex(ReplyError, "TOOBIG", self.ours.call, "JSON.DEL", "slow", '$[?(@ =~ "(a+)+\\\\Z")]')
        self.assertEqual(2, self.ours.call("JSON.ARRLEN", "slow"))
        load = "FT.AGGREGATE", "idx", "*", "LOAD", 4, "@color", "$.n", "AS", "n", "FILTER", "@n == 3", "APPLY"
        rows = self.ours.call(*load, "format('%s %s', upper(@color), timefmt(@n * 86400, '%F'))", "AS", "x")
        self.assertEqual(b"BLUE 1970-01-04", rows[1][-1])
        self.assertRaisesRegex(ReplyError, "Not enough arguments", self.ours.call, *load, "format('%s')", "AS", "x")

    def test_undo(self):
        before = content(self.ours)
        self.ours.call("FLUSHALL")
        self.assertEqual([], search(self.ours))
        self.assertEqual(len(before), self.undo(self.source, "flush")["restored"])
        self.assert_copy(self.ours, before)
        self.ours.call("JSON.SET", "doc:2", "$.color", '"green"')
        self.assertEqual(1, self.undo(self.source, "key", "doc:2")["restored"])
        self.assert_copy(self.ours, before)
        time = now(self.ours)
        run(self.ours, [("SET", "doc:4", "x"), ("PERSIST", "doc:2"), ("JSON.SET", "doc:new", "$", '{"color":"red"}')])
        self.undo(self.source, "since", time, "--prefix", "doc:")
        self.assert_copy(self.ours, before)


class Split(Scenarios, ToolsTest):
    def make_source(self):
        return ShardedCluster(1, 2, split=[0], **PATIENT)


class Whole(Scenarios, ToolsTest):
    def test_a_point_in_time_has_its_documents_and_indexes(self):
        archive = self.enterContext(Archive())
        archive.stream(self.source).wait_for()
        self.ours.call("JSON.SET", "doc:1", "$.n", "-1")
        before, revision = content(self.ours), self.ours.call("KV.GET", "doc:1")[1]
        self.ours.call("FT.DROPINDEX", "idx", "DD")
        archive.wait_shipped(self.source.nodes[0])
        self.assert_copy(self.restore(archive.url, "--rev", revision), before)
        self.report(self.source, "import", archive.url, "--rev", revision)
        self.assert_copy(self.ours, before)

    def test_the_selection_decides_which_indexes_are_imported(self):
        fill(self.ours, 3)
        self.report(self.source, "backup", "save", self.file)
        self.make_target()
        self.assertIn("not imported with --prefix: 2 search indexes", self.kvctl(self.target, "import", self.file, "--prefix", "doc:1"))
        self.assertEqual(2, self.report(self.target, "import", self.file, "--dry-run")["indexes"])
        run(self.theirs, [("FT.CREATE", "stays", *NUMBERS), ("SELECT", 5), ("FT.CREATE", "idx", *NUMBERS), ("FT.CREATE", "extra", *NUMBERS)])
        move = "import", self.file, "--source-db", 3, "--db", 5
        self.assertIn("keeps its definition", self.kvctl(self.target, *move))
        self.assertEqual([b"doc:1"], search(self.theirs, "@n:[1 1]", 5))
        self.kvctl(self.target, *move, "--prune")
        self.assertEqual([["stays"], [], ["idx"]], [indexes(self.theirs, database) for database in (0, 3, 5)])
        self.assertEqual((content(self.ours, 3), RED), (content(self.theirs, 5), search(self.theirs, database=5)))

    def test_an_rdb_file_has_the_documents_but_no_indexes(self):
        large = json.dumps([random.Random(1).randbytes(2_200_000).hex()])  # Too large to be verified with DUMP.
        self.ours.call("JSON.SET", "large", "$", large)
        self.assertIn("not exported: 1 search indexes", self.kvctl(self.source, "export", self.file))
        self.assertIn(b"\x07\x06number" + module_id(TYPE, 3) + b"\x05", self.file.read_bytes())
        self.make_target()
        self.assertEqual(COUNT + 3, self.report(self.target, "import", self.file)["verified"])
        self.assertEqual([], indexes(self.theirs))
        self.theirs.call("FT.CREATE", "idx", *COLORS)
        self.assert_copy(self.theirs)

    def test_the_spelling_of_a_document_is_no_difference(self):
        search_data = b"\xf7" + module_id("ft_index0", 25) + b"\x02\x02\x02\x01\x00"
        self.file.write_bytes(b"REDIS0011" + search_data + rdb_document(b"spaced", b'{ "a" : [1, "\\u0041\\/"] }')
                              + rdb_document(b"invalid", b'{"a":') + rdb_document(b"deep", b"[" * 200 + b"]" * 200) + b"\xff" + bytes(8))
        output = self.kvctl(self.source, "-o", "json", "import", self.file, code=REFUSED)
        report = next(row for row in map(json.loads, output.splitlines()) if "copied" in row)
        self.assertEqual((1, 1, 2), (report["copied"], report["verified"], report["skipped"]))
        self.assertEqual(2, output.count("it is not valid JSON"))
        self.assertIn("cannot read their definitions", output)
        self.assertEqual([b'{"a":[1,"A/"]}', 0], run(self.ours, [("JSON.GET", "spaced"), ("EXISTS", "invalid", "deep")]))

    def as_redis(self, cluster):
        """The URL of a mock of Redis with JSON and search: a node whose INFO lacks FlashKV's version."""
        return self.enterContext(Proxy(cluster.nodes[0].client_port,
                                       edit=lambda data: data.replace(b"flashkv_version", b"another_version"))).url

    def test_a_running_server_is_imported(self):
        self.make_target()
        self.assertIn("search indexes: 1 copied", self.kvctl(self.target, "import", self.as_redis(self.source), "--no-follow"))
        self.assert_copy(self.theirs)

    def test_an_export_follows_documents(self):
        self.make_target()
        follower = Background(self, self.source, "export", self.as_redis(self.target), "--follow").wait_for("following changes")
        run(self.ours, [("JSON.SET", "doc:2", "$.n", "99"), ("PEXPIREAT", "doc:3", LATER), ("RENAME", "doc:4", "string")])
        self.catch_up(follower, self.ours, self.theirs)
        follower.finish()
        self.assertEqual(1, follower.log().count("not exported: 1 search indexes"))
        self.assertEqual((content(self.ours), []), (content(self.theirs), indexes(self.theirs)))

    def test_a_server_without_json_is_left_unchanged(self):
        with Redis(None, ()) as redis, Client(redis.port, 30) as client:
            self.assertRaises(ReplyError, client.call, "JSON.GET", "own")
            client.call("SET", "own", 1)
            output = self.kvctl(self.source, "export", f"redis://127.0.0.1:{redis.port}", "--prune", code=REFUSED)
            self.assertIn("is a JSON document, which the target cannot store", output)
            self.assertEqual([b"own"], client.call("KEYS", "*"))

    def test_commands_that_read_keys_show_the_text_and_the_type(self):
        def rows(*arguments):
            return [json.loads(line) for line in self.kvctl(self.source, "-o", "json", *arguments).splitlines()]

        revision = self.ours.call("KV.GET", "doc:2")[1]
        run(self.ours, [("JSON.SET", "number", "$", "[8]"), ("JSON.SET", "number", "$", "[9]")])
        for arguments in (("get", "number"), ("scan", "--prefix", "n"), ("scan", "--prefix", "n", "--elements"),
                          ("history", "number", "--count", 1)):
            self.assertEqual([(TYPE, "[9]")], [(row["type"], row["value"]) for row in rows(*arguments)], arguments)
        self.assertNotIn("type", rows("get", "string")[0])
        self.assertEqual("[9]", self.kvctl(self.source, "get", "number", "--raw"))
        self.assertEqual("number\t[9]\nstring\t7\n", self.kvctl(self.source, "scan", "--from", "n"))
        changes = [row for row in rows("watch", "n", "--from", revision, "--limit", 3) if "event" in row]
        self.assertEqual([(TYPE, text) for text in ("7", "[8]", "[9]")], [(row["type"], row["value"]) for row in changes])
        self.kvctl(self.source, "check")
        self.source.nodes[0].terminate()
        files = pathlib.Path(self.source.nodes[0].data, "shard-0000").glob("*.log")
        self.assertRegex(self.kvctl(self.source, "dump", "--values", *files), rf"number.*{TYPE}.*\[9\]")


if __name__ == "__main__":
    harness.main()
