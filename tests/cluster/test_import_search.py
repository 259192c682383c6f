#!/usr/bin/env python3
"""Migrating search indexes and JSON: definitions in RDB files and in FT.INFO, newer JSON encodings, rounded doubles."""

import json
import os
import shlex
import struct

import harness
from archiving import Archive
from harness import Client, Cluster
from importing import DONE, LATER, REFUSED, Redis, run
from mirroring import Background
from test_import_verify import Proxy
from test_json_tools import TYPE, ToolsTest, content, indexes, module_id, rdb_string
from test_upgrade import TODAY, build_release, cluster_of, make_leader

RELEASE_0_4 = os.path.join(harness.TOP, "build/release-0.4/bin")
TEXT, NUMERIC, GEO, TAG, VECTOR, GEOSHAPE = (1 << bit for bit in range(6))
STORES_ALL, HAS_STOP_WORDS, HAS_SYNONYMS = 0x53, 0x8, 0x100
FILMS = """ON JSON PREFIX 2 film: 7 LANGUAGE german SCORE 0.5 FILTER @n>0 NOFREQS STOPWORDS 1 und SCHEMA
    $.t AS t TEXT WEIGHT 2.5 NOSTEM $.g AS g TAG CASESENSITIVE $.n AS n NUMERIC SORTABLE UNF $.p AS p GEO NOINDEX
    $.f AS f VECTOR FLAT 6 TYPE FLOAT16 DIM 3 DISTANCE_METRIC IP INDEXMISSING
    $.h AS h VECTOR HNSW 10 TYPE FLOAT32 DIM 2 DISTANCE_METRIC COSINE M 8 EF_CONSTRUCTION 90"""


def saved(*parts):
    """Encodes `parts` as a module saves them. A str gets a terminator."""
    def encode(part):
        if isinstance(part, float):
            return b"\x04" + struct.pack("<d", part)
        if isinstance(part, int):
            return b"\x02\x81" + part.to_bytes(8, "big", signed=True)
        return b"\x05" + rdb_string(part if isinstance(part, bytes) else part.encode() + b"\0")
    return b"".join(map(encode, parts))


def saved_films(version):
    def field(name, kind, options, *parameters):
        return saved(name, 1, "$." + name, kind, options, -1, *parameters)

    flat = (1024, 1024) if version < 25 else ()
    graph = (1024, 8, 90, 10) if version < 25 else (8, 90, 10, 0.01) + (1,) * (version >= 27)
    return (saved("films", STORES_ALL - 0x10 + HAS_STOP_WORDS, 6) + field("t", TEXT, 0x2, 0, 2.5) + field("g", TAG, 0, 3, b"\0")
            + field("n", NUMERIC, 0x21) + field("p", GEO, 0x4) + field("f", VECTOR, 0x200, 6, 0, 3, 3, 1, 0, *flat)
            + field("h", VECTOR, 0, 8, 2, 1, 0, 0, 2, 2, 0, *graph)
            + saved("JSON", 2, "film:", "7", 1, "@n>0", 0, 0, 0, 0.5, 9, *(0,) * (version >= 24), 1, b"und", 0, 1, "movies"))


def saved_hashes(name, fields, synonyms=()):
    """An index in version 25."""
    return (saved(name, STORES_ALL + HAS_SYNONYMS * bool(synonyms), len(fields)) + b"".join(saved(*field) for field in fields)
            + saved("HASH", 1, "", 0, 0, 0, 0, 1.0, 0, 0, *synonyms, 0, 0))


def search_data(version, *definitions):
    return module_id("ft_index0", version) + saved(1, len(definitions)) + b"".join(definitions) + b"\0"


def document(version, data):
    return module_id(TYPE, version) + saved(data) + b"\0"


def payload(body):
    data, crc = b"\x07" + body + b"\x0e\0", 0
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x95AC9329AC4BC9B5 * (crc & 1)
    return data + crc.to_bytes(8, "little")


def request(*words):
    encoded = [word if isinstance(word, bytes) else word.encode() for word in words]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in encoded)


def reported(*fields):
    """FT.INFO of an index of hashes."""
    return ["index_options", [], "index_definition", ["key_type", "HASH", "prefixes", ["h:"], "default_score", "1", "indexes_all", "false"],
            "attributes", [["identifier", name, "attribute", name, "type", *rest] for name, *rest in fields]]


def info(client, name):
    reply = client.call("FT.INFO", name)
    return dict(zip(reply[::2], reply[1::2], strict=True))


def definition(client, name):
    fields = info(client, name)
    return [fields.get(key) for key in ("index_options", "index_definition", "attributes", "stopwords_list", "stemming")]


class MigrationTest(ToolsTest):
    def migrate(self, cluster, *arguments, code=DONE):
        """Returns the numbers of copied and skipped indexes, and the messages."""
        rows = [json.loads(line) for line in self.kvctl(cluster, "-o", "json", "import", *arguments, code=code).splitlines()]
        totals = next(row for row in rows if "copied" in row)
        messages = (row.get("note") or row["error"]["message"] for row in rows if row is not totals)
        return (totals["indexes"], totals["indexes_skipped"]), "\n".join(messages)

    def assert_defined(self, client, name, arguments):
        client.call("FT.CREATE", "expected", *arguments.split())
        self.assertEqual(definition(client, "expected"), definition(client, name))
        client.call("FT.DROPINDEX", "expected")


class Files(MigrationTest):
    def load(self, data, *options, keys=b"", code=DONE):
        self.file.write_bytes(b"REDIS0012\xf7" + data + keys + b"\xff" + bytes(8))
        return self.migrate(self.source, self.file, *options, code=code)

    def test_each_encoding_gives_the_same_index_and_alias(self):
        film = b"\x07\x06film:1" + document(4, b"\xa2\x61n\x07\x61h\xd8\x54\x44\x00\x3c\x00\xb8")
        for version in range(23, 28):
            for _ in range(2):
                self.assertEqual((1, 0), self.load(search_data(version, saved_films(version)), keys=film)[0])
            self.assert_defined(self.ours, "films", FILMS)
            self.assertEqual([1, b"film:1", [b"$", b'{"n":7,"h":[1.0,-0.5]}']], self.ours.call("FT.SEARCH", "movies", "@n:[7 7]"))
            self.ours.call("FT.DROPINDEX", "films", "DD")

    def test_a_rejected_definition_is_printed_whole_and_the_others_are_created(self):
        fields = [(f'my "field" {number}', 0, NUMERIC, 0, -1) for number in range(99)]
        vamana = "v", 0, VECTOR, 0, -1, 16, 2, 3, 1024, 0, 4, 0, 0, 0, 32, 200, 0, 10, 0.01
        data = search_data(25, saved_hashes("shapes", [*fields, ("s", 0, GEOSHAPE, 0, -1, 0)]), saved_hashes("graph", [vamana]))
        self.assertEqual((1, 1), self.load(data, "--dry-run", code=REFUSED)[0])
        self.assertEqual(["idx"], indexes(self.ours))
        _, messages = self.load(data, code=REFUSED)
        self.assertRegex(messages, "\"shapes\": .*'GEOSHAPE'")
        self.assert_defined(self.ours, "graph", "SCHEMA v VECTOR HNSW 6 TYPE FLOAT32 DIM 4 DISTANCE_METRIC L2")
        command = shlex.split(messages.split("import again: ")[1].splitlines()[0])
        self.assertEqual(['my "field" 98', "NUMERIC", "s", "GEOSHAPE", "FLAT"], command[-5:])
        self.ours.call(*command[:-3])
        self.assertIn("keeps its definition", self.load(data)[1])
        self.load(data, "--prune", "--yes", code=REFUSED)
        self.assertEqual(["graph", "idx", "shapes"], indexes(self.ours))

    def test_the_options_select_and_replace_indexes(self):
        data = search_data(25, saved_hashes("idx", [("n", 0, NUMERIC, 0, -1)]))
        key, before = b"\x00\x01k\x01v", definition(self.ours, "idx")
        self.assertIn("not imported with --prefix", self.load(data, "--prefix", "k", "--prune", keys=key)[1])
        self.assertIn("keeps its definition", self.load(data)[1])
        self.load(data, "--source-db", 0, "--db", 4)
        self.load(data, "--source-db", 1, "--db", 5)
        self.assertEqual((before, ["idx"], []), (definition(self.ours, "idx"), indexes(self.ours, 4), indexes(self.ours, 5)))
        self.load(data, "--prune", "--yes")
        self.assert_defined(self.ours, "idx", "SCHEMA n NUMERIC")

    def test_an_index_that_precedes_a_flush_is_replaced(self):
        self.ours.call("FLUSHDB")
        self.assertEqual((1, 0), self.load(search_data(25, saved_hashes("idx", [("n", 0, NUMERIC, 0, -1)])))[0])
        self.assert_defined(self.ours, "idx", "SCHEMA n NUMERIC")

    def test_version_1_is_no_copy(self):
        data = search_data(25, saved_hashes("i", [("t", 0, TEXT, 0, -1, 0, 1.0)]))
        self.ours.call(*"FT.CREATE i VERSION 1 SCHEMA t TEXT".split())
        counts, messages = self.load(data)
        self.assertEqual((0, 0), counts)
        self.assertIn("stemming", messages)
        self.load(data, "--prune", "--yes")
        self.assert_defined(self.ours, "i", "SCHEMA t TEXT")

        build_release("release-0.4")
        mixed = self.enterContext(cluster_of(TODAY, TODAY, RELEASE_0_4, cluster_token="mixed")).start()
        client = self.enterContext(mixed.nodes[0].client(60))
        for leader in mixed.nodes[::2]:
            make_leader(mixed, leader)
            self.assertIn("release 0.5", self.migrate(mixed, self.file, code=REFUSED)[1])
            client.call(*"FT.CREATE i SCHEMA t TEXT".split())
            self.assertEqual((0, 1), self.migrate(mixed, self.file, "--prune", code=REFUSED)[0])
            self.assertEqual("OK", client.call("FT.DROPINDEX", "i"))

    def test_a_file_lacks_the_default_dialect(self):
        self.assertIn("does not reveal its default dialect", self.load(search_data(25, saved_films(25)))[1])

    def test_omissions_are_named(self):
        counts, messages = self.load(search_data(25, saved_hashes("cars", [("t", 0, TEXT, 0, -1, 0, 1.0)], (1, "auto", 1, "g"))), code=REFUSED)
        self.assertEqual((1, 1), counts)
        self.assertIn('the synonyms of the search index "cars"', messages)
        for version in (24, 28):
            self.assertIn(f"encoding version {version}", self.load(search_data(version, saved_films(27)), code=REFUSED)[1])
        counts, messages = self.load(search_data(28), keys=b"\x07\x01k" + document(5, b"?"), code=REFUSED)
        self.assertEqual((0, 0), counts)
        self.assertIn("a JSON document in encoding version 5", messages)


class Servers(MigrationTest):
    def mock(self, port, replacements):
        """The URL of a proxy that applies the current `replacements`, and hides that a node is FlashKV."""
        def edit(data):
            for old, new in [(b"flashkv_version", b"another_version"), *replacements.items()]:
                data = data.replace(old, new)
            return data
        return self.enterContext(Proxy(port, edit=edit)).url

    def start_redis(self):
        self.redis, self.replacements = self.enterContext(Redis(None, ())), {}
        return self.mock(self.redis.port, self.replacements)

    def answer(self, command, reply):
        self.replacements[request(*command.split())] = request("EVAL", "return cjson.decode(ARGV[1])", "0", json.dumps(reply))

    def define(self, **replies):
        for name, reply in replies.items():
            self.answer(f"FT.INFO {name}", reply)
        self.answer("FT._LIST", list(replies))

    def test_all_options_and_documents_in_an_unknown_encoding_are_copied(self):
        self.make_target()
        run(self.ours, [("FT.CREATE", "films", *FILMS.split()), ("FT.ALIASADD", "movies", "films")])
        url = self.mock(self.source.nodes[0].client_port,
                        {request("DUMP", key): request("ECHO", payload(document(5, b"?"))) for key in ("doc:2", "doc:7")})
        for _ in range(2):
            self.assertEqual((2, 0), self.migrate(self.target, url, "--no-follow")[0])
        self.assert_copy(self.theirs)
        self.assert_defined(self.theirs, "movies", FILMS)

    def test_the_replies_of_old_and_new_releases(self):
        url = self.start_redis()
        rule = ["key_type", "HASH", "prefixes", [""], "language_field", "__language", "payload_field", "__payload"]
        self.define(v2_0=["index_definition", rule, "fields", [["type", "type", "TAG", "SEPARATOR", ";", "SORTABLE"]], "stopwords_list", []],
                    v2_6=reported(("v", "VECTOR")), hidden={"err": "NOPERM no"},
                    v8=reported(("v", "VECTOR", "algorithm", "SVS-VAMANA", "data_type", "FLOAT32", "dim", 4, "distance_metric", "L2",
                                 "graph_max_degree", 32)))
        self.answer("FT.ALIASLIST v8", ["newest"])
        self.answer("FT.SYNDUMP v2_0", ["auto", ["g"]])
        counts, messages = self.migrate(self.source, url, "--no-follow", code=REFUSED)
        self.assertEqual((2, 3), counts)
        for part in ("omits the format of its vectors", "refuses FT.INFO: NOPERM", "add any with FT.ALIASADD", "the synonyms of"):
            self.assertEqual(1, messages.count(part), messages)
        self.assert_defined(self.ours, "v2_0", "SCORE 0 STOPWORDS 0 SCHEMA type TAG SEPARATOR ; SORTABLE")
        self.assert_defined(self.ours, "newest", "PREFIX 1 h: SCHEMA v VECTOR HNSW 6 TYPE FLOAT32 DIM 4 DISTANCE_METRIC L2")
        self.answer("FT._LIST", {"err": "NOPERM no"})
        self.assertIn("+FT._LIST", self.migrate(self.source, url, "--no-follow", code=REFUSED)[1])
        self.answer("INFO modules", "search_number_of_indexes:0\r\n")
        self.migrate(self.source, url, "--no-follow")

    def test_another_default_dialect_fails_the_import(self):
        def migrate(code):
            return self.migrate(self.source, url, "--no-follow", code=code)[1]

        url = self.start_redis()
        self.answer("FT.CONFIG GET DEFAULT_DIALECT", [["DEFAULT_DIALECT", "2"]])
        self.assertNotIn("dialect", migrate(DONE))
        self.define(numbers=reported(("n", "NUMERIC")))
        self.assertEqual(1, migrate(REFUSED).count("CONFIG SET search-default-dialect 2"))
        self.ours.call("CONFIG", "SET", "search-default-dialect", 2)
        self.assertNotIn("dialect", migrate(DONE))
        self.answer("FT.CONFIG GET DEFAULT_DIALECT", {"err": "ERR unknown command"})
        self.assertIn("does not reveal its default dialect", migrate(DONE))
        for dialect, advice in ("1", "CONFIG SET search-default-dialect 1"), ("3", "only dialects 1 and 2"):
            self.answer("CONFIG GET search-default-dialect", ["search-default-dialect", dialect])
            self.assertIn(advice, migrate(REFUSED))

    def test_changes_while_following_arrive_before_the_end(self):
        url = self.start_redis()
        self.define(altered=reported(("n", "NUMERIC")), dropped=reported(("n", "NUMERIC")))
        follower = Background(self, self.source, "import", url, "--follow").wait_for("following changes")
        self.assertEqual(["altered", "dropped", "idx"], indexes(self.ours))
        with Client(self.redis.port, 30) as client:
            client.call("HSET", "h:1", "m", 5)
        self.define(altered=reported(("n", "NUMERIC"), ("m", "NUMERIC")), created=reported(("n", "NUMERIC")))
        self.assertEqual(2, follower.stop()["indexes"])
        self.assertEqual(["altered", "created", "idx"], indexes(self.ours))
        self.assertEqual([1, b"h:1"], self.ours.call("FT.SEARCH", "altered", "@m:[5 5]", "NOCONTENT"))

    def test_an_index_that_does_not_fit_fails_the_import_from_any_source(self):
        small, client = self.connect(Cluster(1, cluster_token="small", segment_size="1mb", max_index_memory="4mb"))
        hashes = [("HSET", f"h:{n}", "t", " ".join(f"{n}x{k}" for k in range(300))) for n in range(600)]
        run(client, hashes)
        run(self.ours, [("FLUSHDB",), "FT.CREATE idx SCHEMA t TEXT".split()])
        backup, url = self.directory / "backup", self.start_redis()
        self.report(self.source, "backup", "save", backup)
        self.define(idx=reported(("t", "TEXT")))
        self.file.write_bytes(b"REDIS0012\xf7" + search_data(25, saved_hashes("idx", [("t", 0, TEXT, 0, -1, 0, 1.0)])) + b"\xff" + bytes(8))
        for source in [backup], [self.file], [url, "--no-follow"]:
            self.assertIn("do not fit in the target's memory", self.migrate(small, *source, code=REFUSED)[1])
            self.assertRaisesRegex(harness.ReplyError, "OOM", client.call, "FT.SEARCH", "idx", "*")
            client.call("FT.DROPINDEX", "idx")

        client.call("FLUSHDB")
        run(self.ours, hashes)
        self.report(self.source, "backup", "save", self.directory / "large")
        self.assertRegex(self.kvctl(small, "import", self.directory / "large", code=REFUSED), "OOM|do not fit")

    def test_an_export_tolerates_only_rounding(self):
        self.make_target()
        text = r'{"v":[0.12345678901234566,-1.2345678901234568e-30],"s":"\",0.22345678901234567,","i":9007199254740993}'
        run(self.ours, [("FLUSHALL",), ("JSON.SET", "k", "$", text), ("PEXPIREAT", "k", LATER)])
        rounding = {b"0.12345678901234566": b"0.12345678901234569", b"568e-30": b"565e-30"}
        port = self.target.nodes[0].client_port
        self.assertEqual(1, self.report(self.source, "export", self.mock(port, rounding))["verified"])
        self.assertNotEqual(content(self.ours), content(self.theirs))
        for old, new in ((b"565e-30", b"595e-30"), (b"0.22345678901234567", b"0.22345678901234569"), (b"740993}", b"740992}"),
                         (b'"v"', b'"w"'), (b"%d" % LATER, b"%d" % (LATER + 5000))):
            output = self.kvctl(self.source, "export", self.mock(port, rounding | {old: new}), "--prune", code=REFUSED)
            self.assertIn('differs from the source: "k"', output)


class Clusters(MigrationTest):
    def setUp(self):
        super().setUp()
        self.make_target()
        run(self.ours, [("FT.CREATE", "old", "VERSION", 1, "SCHEMA", "t", "TEXT"), ("FT.CREATE", "new", "SCHEMA", "t", "TEXT"),
                        ("FT.ALIASADD", "moves", "old"), ("FT.ALIASADD", "stays", "new"), ("FT.ALIASADD", "goes", "old"),
                        ("FT.ALIASADD", "ended", "idx"), ("FT.DROPINDEX", "idx"), ("FT.CREATE", "idx", *FILMS.split()), ("HSET", "h", "t", "wars")])

    def assert_same_indexes(self):
        def describe(client):
            return {name: (definition(client, name), info(client, name)["aliases"]) for name in indexes(client)}

        self.assertEqual(describe(self.ours), describe(self.theirs))
        self.assertEqual([0, 1], [self.theirs.call("FT.SEARCH", name, "war")[0] for name in ("old", "stays")])

    def test_a_backup_keeps_versions_and_aliases(self):
        self.report(self.source, "backup", "save", self.file)
        self.migrate(self.target, self.file)
        self.assert_same_indexes()

    def test_a_backup_replaces_indexes_that_precede_a_flush_and_a_rerun_adds_aliases(self):
        self.report(self.source, "backup", "save", self.file)
        self.theirs.call("FT.CREATE", "new", "SCHEMA", "stale", "TAG")
        self.theirs.call("FLUSHDB")
        for options in ((), ("--overwrite",)):
            self.assertEqual((3, 0), self.migrate(self.target, self.file, *options)[0])
            self.assert_same_indexes()
            self.theirs.call("FT.ALIASDEL", "stays")

    def test_a_backup_with_another_default_dialect_fails_the_import(self):
        self.ours.call("CONFIG", "SET", "search-default-dialect", 2)
        self.report(self.source, "backup", "save", self.file)
        self.assertIn("CONFIG SET search-default-dialect 2", self.migrate(self.target, self.file, code=REFUSED)[1])
        self.assert_same_indexes()
        self.theirs.call("CONFIG", "SET", "search-default-dialect", 2)
        self.migrate(self.target, self.file)

    def test_a_standby_reports_a_change_of_the_default_dialect(self):
        archive = self.enterContext(Archive())
        archive.stream(self.source).wait_for()
        follower = Background(self, self.target, "import", "--follow", archive.url).wait_for("following changes")
        self.ours.call("CONFIG", "SET", "search-default-dialect", 2)
        follower.wait_for("CONFIG SET search-default-dialect 2")
        self.theirs.call("CONFIG", "SET", "search-default-dialect", 2)
        follower.finish()

    def test_release_0_4_receives_only_its_own_version(self):
        build_release("release-0.4")
        old = self.enterContext(cluster_of(RELEASE_0_4, cluster_token="old")).start()
        run(self.ours, [("SELECT", 1), ("SET", "k", 1), ("FT.CREATE", "plain", "VERSION", 1, "SCHEMA", "t", "TEXT")])
        self.report(self.source, "backup", "save", self.file)
        self.migrate(old, self.file, "--source-db", 1, "--prune")
        self.assertEqual(["plain"], indexes(self.enterContext(old.nodes[0].client(60)), 1))
        self.assertIn("upgrade the target", self.kvctl(old, "import", self.file, code=REFUSED))

    def test_a_standby_follows_aliases_and_added_fields(self):
        archive = self.enterContext(Archive())
        archive.stream(self.source).wait_for()
        follower = Background(self, self.target, "import", "--follow", archive.url).wait_for("following changes")
        for change in (("FT.ALIASUPDATE", "moves", "new"), ("FT.ALIASDEL", "goes"), ("FT.ALTER", "new", "SCHEMA", "ADD", "n", "NUMERIC")):
            self.ours.call(*change)
            self.catch_up(follower, self.ours, self.theirs)
            self.assert_same_indexes()
        follower.finish()


if __name__ == "__main__":
    harness.main()
