#!/usr/bin/env python3
"""A repeated copy keeps newer writes, whichever of its reads the cluster answers with an error."""

import collections

import harness
from importing import REFUSED, run
from mirroring import LIBRARY
from test_copy_conflicts import DATA, WRITES, WithRedis, data_of, index
from test_import_verify import Proxy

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
    """Counts the reads by name, and makes some of them fail."""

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


class FailedReads(WithRedis):
    def new_cluster(self):
        self.injector = self.enterContext(Injector())
        self.address = self.injector.url.removeprefix("redis://")
        cluster, client = super().new_cluster(advertise_client=self.address)
        self.injector.target = cluster.nodes[0].client_port
        return cluster, client

    def assert_kept(self, target, *command):
        def repeat(name=None, numbers=()):
            self.injector.arm(name, numbers)
            done = self.cluster.kvctl("--nodes", self.address, *map(str, command), timeout=90)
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
        self.injector.arm(b"KV.NEWER", EVERY)
        command = "--nodes", self.address, "import", self.saved(), "--prune"
        self.assertIn("OOM injected", self.ctl(*command, code=REFUSED))
        self.ctl(*command, "--overwrite")
        self.assert_same(self.theirs, self.ours)


if __name__ == "__main__":
    harness.main()
