#!/usr/bin/env python3
"""A repeated copy keeps newer writes, whichever of its requests the cluster answers with an error."""

import collections
import os

import harness
from importing import DONE, REFUSED, run
from mirroring import LIBRARY, Background
from test_copy_conflicts import DATA, WRITES, WithRedis, data_of, index
from test_import_verify import Proxy
from test_undo_repeat import SMALL

READS = (b"CONFIG", b"DBSIZE", b"DUMP", b"EXISTS", b"FT.INFO", b"FT._LIST", b"FUNCTION LIST", b"GET", b"INFO", b"KV.GET",
         b"KV.INDEX", b"KV.NEWER", b"KV.RANGE", b"KV.RECEIPTNOTE", b"LRANGE", b"PEXPIRETIME", b"SCAN", b"SMEMBERS")
EVERY = range(1_000_000)
FAILURE = harness.Client.encode(("EVAL_RO", "return redis.error_reply('OOM injected')", 0))


def parse(data):
    """Returns the words and the size of the first request, or None if it is incomplete."""
    words = []
    try:
        at = data.index(b"\n") + 1
        for _ in range(int(data[1:at])):
            start = data.index(b"\n", at) + 1
            at = start + int(data[at + 1:start]) + 2
            words.append(data[start:at - 2])
    except ValueError:
        return None
    return (words, at) if at <= len(data) else None


class Injector(Proxy):
    """Counts the requests by name, and makes some of them fail."""

    def __init__(self):
        super().__init__(0)
        self.unparsed = collections.defaultdict(bytes)
        self.arm(None, ())

    def arm(self, name, numbers):
        self.name, self.numbers, self.counts = name, numbers, collections.Counter()

    def forward(self, source, target):
        is_request = source.getsockname() == self.listener.getsockname()
        self.edit = (lambda data: b"".join(self.requests(source, data))) if is_request else bytes
        return super().forward(source, target)

    def requests(self, source, data):
        data = self.unparsed[source] + data
        while parsed := parse(data):
            words, size = parsed
            name = b" ".join(words[:2]) if words[0] == b"FUNCTION" else words[0]
            yield FAILURE if name == self.name and self.counts[name] in self.numbers else data[:size]
            self.counts[name] += 1
            data = data[size:]
        self.unparsed[source] = data


def state_of(client):
    return data_of(client), repr(client.pipeline([("FUNCTION", "LIST", "WITHCODE"), ("FT._LIST",)]))


class WithInjector(WithRedis):
    def new_cluster(self):
        self.injector = self.enterContext(Injector())
        self.address = self.injector.url.removeprefix("redis://")
        cluster, client = super().new_cluster(advertise_client=self.address, **SMALL)
        self.injector.target = cluster.nodes[0].client_port
        return cluster, client

    def inject(self, name, numbers, *command):
        self.injector.arm(name, numbers)
        done = self.cluster.kvctl("--nodes", self.address, *map(str, command), timeout=90)
        self.injector.name = None
        return done

    def assert_reported(self, code, done):
        self.assertEqual(code, done.returncode, done.stderr)
        self.assertIn("OOM injected", done.stderr)
        self.assertNotIn("release 0.6", done.stderr)


class FailedReads(WithInjector):
    def assert_kept(self, target, *command):
        def repeat(name=None, numbers=()):
            done = self.inject(name, numbers, *command)
            self.assertEqual(expected, state_of(target), (name, numbers, done.stderr))
            self.assertEqual(REFUSED, done.returncode, (name, numbers, done.stderr))
            return self.injector.counts

        expected = state_of(target)
        counts = repeat()
        self.assertIn(b"KV.RECEIPTNOTE", counts)
        for name in filter(counts.get, READS):
            for numbers in [EVERY, *([number] for number in range(min(counts[name], 12 if harness.LONG else 2)))]:
                repeat(name, numbers)
        repeat()

    def check_import(self, writes, is_file=False):
        run(self.theirs, [*DATA, ("FUNCTION", "LOAD", LIBRARY % 1)])
        command = "import", *((self.saved(),) if is_file else (self.url, "--no-follow")), "--prune"
        self.ctl(*command)
        run(self.ours, writes)
        self.assert_kept(self.ours, *command)

    def test_an_import_of_a_server(self):
        self.check_import(WRITES)

    def test_an_import_of_a_file(self):
        self.check_import(WRITES, is_file=True)

    def test_a_deleted_key(self):
        self.check_import([("DEL", "deleted")])

    def test_a_library(self):
        self.check_import([("FUNCTION", "LOAD", "REPLACE", LIBRARY % 2)])

    def test_an_index(self):
        backup = harness.work_directory("index") + "/backup"
        run(self.ours, [*DATA, index("dropped")])
        self.ctl("backup", "save", backup)
        self.ctl("import", backup, "--prune")
        run(self.ours, [("FT.DROPINDEX", "dropped"), index("created")])
        self.assert_kept(self.ours, "import", backup, "--prune")

    def test_an_interrupted_import(self):
        run(self.theirs, DATA)
        self.follow("import").kill()
        self.ours.call("DEL", "deleted")
        self.assert_kept(self.ours, "import", self.url, "--no-follow")

    def test_a_moved_database(self):
        run(self.theirs, DATA)
        self.ctl("import", self.url, "--no-follow")
        run(self.ours, WRITES)
        self.cluster.run("MOVE", 0, self.cluster.add_shard())
        self.assert_kept(self.ours, "import", self.url, "--no-follow")

    def test_an_export(self):
        run(self.ours, DATA)
        self.ctl("export", self.url, "--prune")
        run(self.theirs, WRITES)
        self.assert_kept(self.theirs, "export", self.url, "--prune")

    def test_overwriting_needs_no_receipt(self):
        run(self.theirs, DATA)
        self.ctl("import", self.saved())
        run(self.ours, WRITES)
        command = "import", self.saved(), "--prune"
        self.assert_reported(REFUSED, self.inject(b"KV.NEWER", EVERY, *command))
        self.assert_reported(DONE, self.inject(b"KV.NEWER", EVERY, *command, "--overwrite"))
        self.assert_same(self.theirs, self.ours)


class FailedReceipts(WithInjector):
    def test_an_import_stops_and_resumes(self):
        run(self.theirs, DATA)
        command = "import", self.saved()
        self.inject(None, (), *command).check_returncode()
        count = self.injector.counts[b"KV.RECEIPT"]
        self.assertGreater(count, 2)
        for number in range(count):
            self.ours.call("FLUSHALL")
            self.assert_reported(REFUSED, self.inject(b"KV.RECEIPT", [number], *command))
            was_copied = self.ours.call("DEL", "deleted")
            self.ctl(*command, "--keep-newer")
            self.assertEqual([None if was_copied else b"old", b"old"], self.ours.call("MGET", "deleted", "set"), number)

    def test_an_import_finishes_without_the_receipt_of_another_shard(self):
        self.cluster.run("MOVE", 5, self.cluster.add_shard())
        run(self.theirs, [*DATA, ("SELECT", 5), *DATA])
        command = "import", self.url, "--no-follow"
        done = self.inject(b"KV.RECEIPT", range(5, len(EVERY), 16), *command)
        self.assertIn("database 5: OOM injected", done.stderr)
        self.ours.call("SELECT", 5)
        self.assertEqual((DONE, b"old"), (done.returncode, self.ours.call("GET", "set")), done.stderr)

        expected = self.write(self.ours)
        self.ctl(*command, code=REFUSED)
        self.assertEqual(expected, data_of(self.ours))

    def test_an_export_finishes(self):
        run(self.ours, DATA)
        self.assert_reported(DONE, self.inject(b"KV.RECEIPT", EVERY, "export", self.url, "--prune"))
        self.assert_same(self.ours, self.theirs)

    def drop_log(self):
        for _ in range(80):
            self.ours.call("SET", "churn", os.urandom(50000))
        self.ours.call("DEL", "churn")
        self.ctl("compact")

    def test_an_undo_stops_and_resumes(self):
        backup = harness.work_directory("undo") + "/backup"
        expected = self.write(self.ours, DATA)
        self.ours.call("FLUSHDB")
        self.ctl("backup", "save", backup)
        command = "undo", "flush", "--source", backup, "--yes", "--overwrite"
        self.assert_reported(REFUSED, self.inject(b"KV.NEWER", EVERY, *command))
        self.assertEqual({}, data_of(self.ours))

        # The receipt is written last.
        self.assert_reported(REFUSED, self.inject(b"KV.RECEIPT", EVERY, *command))
        self.assertEqual(expected, data_of(self.ours))
        expected = self.write(self.ours)
        for failures, code in ((EVERY, REFUSED), ((), DONE), ((), DONE)):
            self.drop_log()
            done = self.inject(b"KV.RECEIPT", failures, *command)
            self.assertIn("is gone", done.stderr)
            self.assertEqual((code, expected), (done.returncode, data_of(self.ours)), done.stderr)

    def test_a_follower_stops_if_it_cannot_raise_the_tokens(self):
        primary, client = WithRedis.new_cluster(self, cluster_token="primary")
        archive = f"file://{harness.work_directory('archive')}"
        run(client, DATA)
        Background(self, primary, "backup", "stream", archive)
        harness.wait_until("the archive is usable", lambda: self.cluster.kvctl("import", archive, "--dry-run").returncode == DONE, 60, 0.2)
        self.assert_reported(REFUSED, self.inject(b"KV.FENCE", [0], "import", "--follow", archive))
        Background(self, self.cluster, "import", "--follow", archive).wait_for("following changes").stop()
        self.assertGreater(self.ours.call("KV.LOCK", "lock", 1000, "me"), 1 << 32)


if __name__ == "__main__":
    harness.main()
