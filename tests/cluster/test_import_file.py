#!/usr/bin/env python3
"""kvctl import of files: pipes, append-only files, archives, damaged files, and collections of any size.
With --long all of it is done with Redis 8.8, too."""

import bz2
import gzip
import lzma
import os
import pathlib
import signal
import subprocess
import sys
import tarfile

import harness
from harness import Cluster, wait_until
from importing import DONE, LATER, REFUSED, USAGE, ImportTest, content, run, woven

EOF_MARK = b"0123456789abcdef" * 2 + b"00ff00ff"


class Files(ImportTest):
    def pipe(self, data, name="-", code=DONE, **environment):
        done = subprocess.run([os.path.join(harness.BIN, "kvctl"), "--nodes", f"127.0.0.1:{self.cluster.nodes[0].client_port}",
                               "import", name], input=data, capture_output=True, timeout=60, check=False,
                              env=harness.clean_environment({"TMPDIR": self.redis.directory, **environment}))
        self.assertEqual(code, done.returncode, done.stderr)
        return done.stderr.decode()

    def test_a_file_comes_through_a_pipe(self):
        self.fill()
        data = self.saved().read_bytes()
        for name, trailer in (("-", b""), ("/dev/stdin", EOF_MARK)):
            self.ours.call("FLUSHALL")
            self.pipe(data + trailer, name)
            self.assert_same()
        self.assertEqual([], list(pathlib.Path(self.redis.directory).glob("kvctl-import-*")))
        self.ours.call("FLUSHALL")
        self.assertIn("truncated", self.pipe(data[:-1], code=REFUSED))
        self.assertIn("gzip -dc", self.pipe(gzip.compress(data), code=REFUSED))
        self.assertIn("is empty", self.pipe(b"", code=USAGE))
        self.assertIn("set TMPDIR", self.pipe(data, code=REFUSED, TMPDIR=str(self.log)))
        self.assertEqual({}, content(self.ours))

    def test_a_piped_file_is_larger_than_its_window(self):
        for number in range(300):
            self.theirs.call("SET", f"key:{number}", os.urandom(600_000 if number % 100 == 0 else 5000))
        self.pipe(self.saved().read_bytes())
        self.assert_same()

    def test_a_named_pipe_is_awaited_until_a_signal(self):
        self.theirs.call("SET", "k", 1)
        fifo = pathlib.Path(self.redis.directory, "fifo")
        os.mkfifo(fifo)
        process = self.start(fifo)
        with fifo.open("wb"):
            process.send_signal(signal.SIGTERM)
            self.end(process, REFUSED)
        process = self.start(fifo)
        fifo.write_bytes(self.saved().read_bytes())
        self.end(process)
        self.assert_same()

    def test_the_eof_mark_of_replication_and_a_missing_checksum_are_accepted(self):
        self.theirs.call("SET", "k", 1)
        path = self.saved()
        sound = path.read_bytes()
        for data, has_checksum in ((sound + EOF_MARK, True), (sound[:-8] + bytes(8), False)):
            self.ours.call("FLUSHALL")
            path.write_bytes(data)
            self.assertEqual(has_checksum, "has no checksum" not in self.copy(path).stderr)
            self.assert_same()

    def test_a_damaged_or_packed_file_changes_nothing(self):
        self.theirs.call("MSET", "a", "first", "b", "second")
        path = self.saved()
        sound, archive = path.read_bytes(), path.with_suffix(".tar")
        with tarfile.open(archive, "w") as tar:
            tar.add(path, "dump.rdb")
        wrong = sound.replace(b"first", b"worst")
        for text, damaged in (("truncated", sound[:-12]), ("checksum", wrong), ("checksum", wrong + EOF_MARK),
                              ("append-only", sound + b"*1\r\n"), ("no RDB file header", sound[1:]),
                              ("follows its end", sound + sound), ("follows its end", sound + EOF_MARK[1:]),
                              ("gzip", gzip.compress(sound)), ("bzip2", bz2.compress(sound)), ("xz", lzma.compress(sound)),
                              ("tar archive", archive.read_bytes())):
            path.write_bytes(damaged)
            self.assertIn(text, self.copy(path, code=REFUSED).stderr)
        self.assertEqual({}, content(self.ours))

    def test_each_part_of_an_append_only_file_is_refused_under_any_name(self):
        for preamble in ("yes", "no"):
            redis, client = self.another_redis("--aof-use-rdb-preamble", preamble)
            run(client, [("SET", "k", "old"), ("CONFIG", "SET", "appendonly", "yes")])
            wait_until("the base is written", lambda client=client: b"aof_rewrites:1" in (info := client.call("INFO"))
                       and b"aof_rewrite_in_progress:0" in info)
            client.call("SET", "k", "new")
            directory, renamed = pathlib.Path(redis.directory, "appendonlydir"), pathlib.Path(redis.directory, "backup.rdb")
            parts = sorted(directory.iterdir())
            self.assertEqual(3, len(parts))
            for path in (directory, directory.parent, *parts):
                self.assertRegex(self.copy(path, code=REFUSED).stderr, "append-only file.*SAVE")
            for data in (*(part.read_bytes() for part in parts), parts[0].read_bytes() + parts[1].read_bytes()):
                renamed.write_bytes(data)
                self.assertRegex(self.copy(renamed, code=REFUSED).stderr, "append-only file.*SAVE")
        self.theirs.call("SET", "k", "old")  # A base that does not say what it is.
        base = self.saved().rename(pathlib.Path(self.redis.directory, "appendonly.aof.2.base.rdb"))
        self.assertIn("lacks the later writes", self.copy(base, code=REFUSED).stderr)
        self.assertEqual({}, content(self.ours))

    def test_collections_on_both_sides_of_the_size_of_a_piece(self):
        for count, size in ((512, 1), (513, 1), (1024, 1), (2, 65_000), (3, 65_000), (17, 62_000)):
            key, words = f"{count}:{size}", [str(n).ljust(size, "x") for n in range(count)]
            run(self.theirs, [("RPUSH", "l" + key, *words), ("SADD", "s" + key, *words), ("HSET", "h" + key, *woven(words, words)),
                              ("ZADD", "z" + key, *woven(range(count), words)), ("PEXPIREAT", "s" + key, LATER),
                              *(("XADD", "x" + key, "*", "f", word) for word in words[1:])])
        self.copy(self.saved())
        self.assert_same()

    def test_groups_that_make_more_changes_than_one_transaction_may(self):
        count = 17_000  # Two changes each.
        self.theirs.call("EVAL", """for i = 1, ARGV[1] do redis.call('XADD', 'pending', i, 'f', 'v') end
            redis.call('XGROUP', 'CREATE', 'consumers', 'g', 0, 'MKSTREAM')
            for i = 1, ARGV[1] do redis.call('XGROUP', 'CREATECONSUMER', 'consumers', 'g', i) end""", 0, count)
        run(self.theirs, [("XGROUP", "CREATE", "pending", "g", 0), ("XREADGROUP", "GROUP", "g", "c", "STREAMS", "pending", ">"),
                          ("XTRIM", "pending", "MAXLEN", 10)])
        self.copy(self.saved())
        self.assert_same()

    def test_groups_that_are_larger_than_a_value(self):
        self.cluster = self.enterContext(Cluster(1, max_value="1kb"))
        self.ours = self.enterContext(self.cluster.nodes[0].client(30))
        removals = {"whole": [], "trimmed": [("XTRIM", "MINID", 1100)], "emptied": [("XTRIM", "MAXLEN", 0)],
                    "holed": [("XTRIM", "MINID", 5), ("XDEL", 1200, *range(7, 1100, 2))], "unread": [("XDEL", 1199)]}
        for key, commands in removals.items():
            run(self.theirs, (("XADD", key, n, "f", n) for n in range(1, 1201)))
            for group, counts in (("a", (600, 1, 599)), ("b", (3, 0, 40)), ("idle", ())):
                self.theirs.call("XGROUP", "CREATE", key, group, 0)
                for consumer, count in enumerate(counts):
                    self.theirs.call("XGROUP", "CREATECONSUMER", key, group, consumer)
                    if count:
                        self.theirs.call("XREADGROUP", "GROUP", group, consumer, "COUNT", count, "STREAMS", key, ">")
            run(self.theirs, [("XCLAIM", key, "a", "", 0, 9, "TIME", 1000, "RETRYCOUNT", 7), ("XACK", key, "a", 3, 1199),
                              *((name, key, *rest) for name, *rest in commands)])
        run(self.theirs, (("XGROUP", "CREATE", "groups", n, n, "MKSTREAM") for n in range(600)))
        for source in ((self.saved(),), (self.url, "--no-follow")):
            self.ours.call("FLUSHALL")
            self.copy(*source)
            self.assert_same()
            self.assertGreater(self.ours.call("XPENDING", "whole", "a", 9, 9, 1)[0][2], 10 ** 12)


if "--long" in sys.argv:
    class Files88(Files):
        release = "8.8"


if __name__ == "__main__":
    harness.main()
