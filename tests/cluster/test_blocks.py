#!/usr/bin/env python3
"""Blocks of elements, with every feature that reads or moves stored data."""

import os
import pathlib
import random
import re
import shutil
import signal
import unittest

import data
import golden
import harness
import packed
import typed
from blocks import COUNT, TINY, VALUES, fill, verify, wait_moved
from harness import Client, Cluster, Mount, ReplyError, wait_until
from importing import content, run
from mirroring import MARKER, Background, MirrorTest
from reference import Redis
from test_catchup import INSTALLED, make_leader
from test_damage import flip, metric, sealed
from test_disk_full import fill_disk
from test_golden import FOLDER, unpack
from test_mirror import SEED

MIB = 1 << 20
PATIENT = {"election_timeout": 3000, "park": 30000}
READ = ("XREADGROUP", "GROUP", "g", "c", "COUNT")
KEYS = ("list", "stream")
ADD = "for i = ARGV[1], ARGV[2] - 1 do redis.call('XADD', 'stream', '1-' .. i, 'f', i) end"
# Too many effects for one log entry precede its changes to blocks.
LARGE_TRANSACTION = """redis.call('SET', 'first', 1) for i = 1, 34000 do redis.call('SET', 'counter', i) end
    redis.call('LTRIM', 'list', 301, -2) redis.call('LSET', 'list', 7, 'set') redis.call('XTRIM', 'stream', 'MINID', '1-302')"""


def add_backlog(client, count):
    run(client, [("RPUSH", "list", *range(count)), ("EVAL", ADD, 0, 0, count), ("XGROUP", "CREATE", "stream", "g", 0),
                 ("XGROUP", "CREATECONSUMER", "stream", "g", "c")])


def random_command(rng, values, ids):
    """`values` and `ids` were recently in the list and the stream."""
    new = [b"%d" % rng.getrandbits(40) * (800 if rng.random() < 0.01 else 1) for _ in range(rng.choice((1, 4, 9, 150)))]
    count, at = rng.choice((1, 1, 2, 3, 7, 60, 250)), rng.randrange(len(ids))
    index = rng.choice((rng.randrange(-5, 5), rng.randrange(len(values))))
    return rng.choice([
        ("LPUSH", "list", *new), ("RPUSH", "list", *new), (rng.choice(("LPOP", "RPOP")), "list", count),
        ("LTRIM", "list", *rng.choice(((count, -2), (1, -count)))), ("LSET", "list", index, new[0]),
        ("LINSERT", "list", rng.choice(("BEFORE", "AFTER")), values[index], new[0]), ("LREM", "list", 1, values[index]),
        ("LMOVE", "list", "list", *rng.sample(("LEFT", "RIGHT"), 2)), ("COPY", rng.choice(KEYS), "copy", "REPLACE"),
        ("XADD", "stream", "1-*", "f", new[0]), ("XDEL", "stream", *ids[at:at + count]), ("XTRIM", "stream", "MINID", ids[count]),
        (*READ, count, "STREAMS", "stream", ">"), ("XACK", "stream", "g", *ids[:count]),
        ("XCLAIM", "stream", "g", "d", 0, ids[at], "FORCE", "RETRYCOUNT", 1)])


def random_packed_command(rng):
    names = rng.sample(packed.NAMES, rng.choice((1, 2, 40)))
    pairs = [(name, rng.randrange(9)) for name in names]
    return rng.choice([
        ("HSET", "hash", *(word for pair in pairs for word in pair)), ("HDEL", "hash", *names), ("SADD", "set", *names),
        ("SREM", "set", *names), ("SPOP", "set", 3), ("ZADD", "zset", *(word for pair in pairs for word in pair[::-1])),
        ("ZREM", "zset", *names), ("ZREMRANGEBYRANK", "zset", 5, 9), ("APPEND", "string", names[0]),
        ("SETRANGE", "string", rng.randrange(2000), rng.choice((bytes(700), names[0]))),
        (rng.choice(("LPUSH", "RPUSH")), "list", names[0]), ("XADD", "stream", "1-*", "f", names[0])])


def add_members(client, count):
    run(client, [("SADD", "members", *range(count)), ("ZADD", "scores", *(at // 2 for at in range(2 * count)))])


class BlocksTest(MirrorTest):
    def start(self, **options):
        self.cluster = self.enterContext(Cluster(1, **TINY | options))
        self.node = self.cluster.nodes[0]
        return self.enterContext(self.node.client(60))


@unittest.skipUnless(shutil.which("redis-server"), "redis-server is not installed")
class Following(BlocksTest):
    def follow(self, count, *flags, **options):
        self.ours = self.start(**options)
        redis = self.enterContext(Redis())
        self.theirs = self.enterContext(Client(redis.port, 60))
        add_backlog(self.ours, count)
        self.export = Background(self, self.cluster, "export", f"redis://127.0.0.1:{redis.port}", "--follow", *flags)
        self.catch_up(self.export, self.ours, self.theirs)

    def test_moves_forward_nothing_and_changes_are_incremental(self):
        self.follow(15_000, "--overwrite", block_entries=0)  # The test sets TTLs on the target.
        self.theirs.call("WATCH", *KEYS)
        self.ours.call("CONFIG", "SET", "block-entries", 3)
        wait_moved(self.node, 30_000)
        self.catch_up(self.export, self.ours, self.theirs)
        self.assertEqual([], self.theirs.pipeline([("MULTI",), ("EXEC",)])[1])
        run(self.theirs, [("EXPIRE", key, 90_000) for key in KEYS])  # Writing the whole key would remove this TTL.
        for lines in ("LSET list 2 x", "LPOP list 2", "LPUSH list a b c d; RPUSH list e f g h", "RPOP list 8; RPUSH list i j k l",
                      "LREM list 1 9000; LREM list 1 9001; LREM list 1 9002", "LINSERT list BEFORE 9003 y", "LTRIM list 500 -500",
                      "LTRIM list 7001 -1", "XADD stream 2-1 f v; XDEL stream 1-9000 1-9001 1-9002 1-9004", LARGE_TRANSACTION,
                      "XREADGROUP GROUP g c COUNT 300 STREAMS stream >; XTRIM stream MINID 1-900", "XTRIM stream MINID 1-7700"):
            commands = [("EVAL", lines, 0)] if lines == LARGE_TRANSACTION else [line.split() for line in lines.split(";")]
            run(self.ours, commands if len(commands) == 1 else [("MULTI",), *commands, ("EXEC",)])
            self.catch_up(self.export, self.ours, self.theirs)
            self.assertTrue(all(self.theirs.call("TTL", key) > 0 for key in KEYS), lines)
        run(self.theirs, [("PERSIST", key) for key in KEYS])
        self.export.finish()
        self.assert_same(self.ours, self.theirs)

    def test_packing_forwards_nothing_and_changes_of_packed_keys_arrive(self):
        self.follow(100, **packed.EAGER | {"block_entries": 0})
        rng, client = random.Random(SEED), self.ours
        typed.fill(self.node, 0, None, packed.rows)
        add_members(client, 6000)
        run(client, [("RPUSH", at, *range(130)) for at in range(80)])
        self.catch_up(self.export, client, self.theirs)
        self.theirs.call("WATCH", "hash", "set", "zset", "string", *KEYS)
        client.call("CONFIG", "SET", "block-entries", 32)
        packed.wait_packed(self.node, 18_000)
        self.catch_up(self.export, client, self.theirs)
        self.assertEqual([], self.theirs.pipeline([("MULTI",), ("EXEC",)])[1])

        # A delta, a range tombstone, and more rewritten blocks in one batch than a trim would have expanded.
        bulk = [("SREM", "members", *range(5000)), ("ZREMRANGEBYSCORE", "scores", 9, 5000), *(("LPUSH", at, "x") for at in range(80))]
        for number in range(200 if harness.LONG else 12):
            client.call("CONFIG", "SET", "range-tombstone-above", 2048 if number % 2 else 2)
            self.export.process.send_signal(signal.SIGSTOP)
            for commands in (bulk if number == 0 else [], [], []):
                run(client, [*commands, *(random_packed_command(rng) for _ in range(6)), ("KV.COMPACT",)])
                wait_until("the keys are packed", lambda: b"aof_rewrite_in_progress:0" in client.call("INFO"), 60)
            self.export.process.send_signal(signal.SIGCONT)
            self.catch_up(self.export, client, self.theirs)
            self.assert_same(client, self.theirs, MARKER)
        self.export.finish()

    def test_changes_arrive_in_one_batch_with_the_unpacking_of_their_keys(self):
        self.follow(100, **packed.EAGER)
        client = self.ours
        client.call("DEL", *KEYS)
        typed.fill(self.node, 0, None, packed.rows)
        packed.wait_packed(self.node)
        self.catch_up(self.export, client, self.theirs)

        self.export.process.send_signal(signal.SIGSTOP)
        client.call("CONFIG", "SET", "block-after", 600_000)

        def is_unpacked():
            run(client, [("HLEN", "hash"), ("SCARD", "set"), ("ZCARD", "zset"), ("GETBIT", "string", 9)] * 256)
            return metric(self.node, "elements") >= 4 * packed.COUNT + len(packed.TEXT) // 16

        wait_until("the keys are unpacked", is_unpacked, 60)
        typed.fill(self.node, 0, None, packed.changed_rows)
        self.export.process.send_signal(signal.SIGCONT)
        self.catch_up(self.export, client, self.theirs)
        self.assert_same(client, self.theirs, MARKER)
        for _, read, wanted in packed.changed_rows(None):
            self.assertEqual(wanted, self.theirs.call(*read))
        self.export.finish()

    def test_random_commands(self):
        self.follow(600)
        rng, client = random.Random(SEED), self.ours
        for number in range(300 if harness.LONG else 24):
            if number % 2:  # One batch then has both moves and changes.
                self.export.process.send_signal(signal.SIGSTOP)
            run(client, [("RPUSH", "list", rng.getrandbits(40)) for _ in range(client.call("LLEN", "list"), 600)])
            run(client, [("XADD", "stream", "1-*", "f", at) for at in range(client.call("XLEN", "stream"), 600)])
            values, entries = run(client, [("LRANGE", "list", 0, -1), ("XRANGE", "stream", "-", "+")])
            for _ in range(3):
                commands = [random_command(rng, values, [name for name, _ in entries]) for _ in range(6)]
                client.pipeline([*commands[:3], ("MULTI",), *commands[3:], ("EXEC",)])
            self.export.process.send_signal(signal.SIGCONT)
            self.catch_up(self.export, client, self.theirs)
            self.assert_same(client, self.theirs, MARKER)
        self.export.finish()
        self.assertGreater(metric(self.node, "blocks_written_total"), 100)


class Blocks(BlocksTest):
    def save(self):
        backup = os.path.join(self.cluster.directory, "backup")
        self.kvctl(self.cluster, "backup", "save", backup)
        return backup

    def restore(self, backup, *point):
        other = self.enterContext(Cluster(1, start=False))
        node = other.nodes[0]
        self.kvctl(other, "backup", "restore", backup, *point, "--data", node.data, "--name", node.name,
                   "--peer", f"127.0.0.1:{node.peer_port}")
        return other, node.start().wait_serving(60)

    def dump(self, cluster):
        return "".join(self.kvctl(cluster, "dump", path) for path in sorted(pathlib.Path(cluster.nodes[0].data).glob("*/*.log")))

    def test_restart_backup_restore_export_and_import(self):
        self.start()
        fill(self.node)
        self.node.kill()
        verify(self.node.start().wait_serving(60))
        backup, rdb = self.save(), os.path.join(self.cluster.directory, "dump.rdb")
        self.kvctl(self.cluster, "export", rdb, "--format", "redis")
        other, node = self.restore(backup)
        verify(node)
        for source in (rdb, backup):
            node.call("FLUSHALL", timeout=60)
            self.kvctl(other, "import", source)
            verify(node)

    def test_packed_keys_survive_backup_restore_export_and_import(self):
        client = self.start(**packed.EAGER)
        add_members(client, 6000)
        typed.fill(self.node, 0, None, packed.rows)
        packed.wait_packed(self.node, 13_000)
        client.call("CONFIG", "SET", "block-entries", 0)
        typed.fill(self.node, 0, None, packed.changed_rows)
        points = []  # Before the merge of a delta, and before the purge of a range tombstone.
        for command in (("SREM", "members", *range(9, 5000)), ("ZREMRANGEBYSCORE", "scores", 9, 5000)):
            client.call(*command)
            points.append((client.call("KV.GET", command[1])[1], content(client)))
        self.kvctl(self.cluster, "check")

        backup, rdb = self.save(), os.path.join(self.cluster.directory, "dump.rdb")
        self.kvctl(self.cluster, "export", rdb, "--format", "redis")
        for revision, state in points:
            other, node = self.restore(backup, "--rev", revision)
            with node.client(60) as theirs:
                self.assert_same(state, theirs)
                latest = [[rdb], [backup]] if revision == points[-1][0] else []
                for source in ([backup, "--rev", revision], *latest):
                    theirs.call("FLUSHALL")
                    self.kvctl(other, "import", *source)
                    self.assert_same(state, theirs)

    def test_u8_a_directory_with_keyed_blocks_and_an_unpurged_tombstone(self):
        with Cluster(1, start=False, **golden.OPTIONS) as cluster:
            node = cluster.nodes[0]
            unpack(os.path.join(FOLDER, "packed.tar.gz"), node.data)
            dump = self.dump(cluster)
            self.assertEqual({"name", "score", "position"}, set(re.findall(r"section=(\w+)-block", dump)))
            self.assertEqual(1, dump.count("chore=purge"))
            typed.verify(node.start().wait_serving(), 1, None, packed.trimmed_rows)
            packed.verify(node)
            node.call("FLUSHDB", timeout=60)
            # Two members in at most four blocks, with their masks and the marker.
            wait_until("the purge completes", lambda: metric(node, "elements") <= 9, 60)

    def test_a_restore_never_separates_a_block_from_its_deletes(self):
        self.start().call("RPUSH", "list", *range(300))
        wait_moved(self.node, 300)
        backup = self.save()
        self.node.terminate()
        revision = int(re.search(r"section=block.* revision=(\d+)", self.dump(self.cluster))[1])
        for point in (revision, revision + 1, revision + 4):
            _, node = self.restore(backup, "--rev", point)
            self.assertEqual([b"%d" % at for at in range(300)], node.call("LRANGE", "list", 0, -1, timeout=60))
            self.assertEqual(300, metric(node, "elements"))

    def test_restore_and_import_at_an_unmerged_delta_and_within_a_large_transaction(self):
        client, states = self.start(), {}
        add_backlog(client, 15_000)
        wait_moved(self.node, 30_000)
        for key, command in (("list", ("LTRIM", "list", 10_001, -2)), ("first", ("EVAL", LARGE_TRANSACTION, 0)),
                             ("stream", ("XDEL", "stream", *(f"1-{at}" for at in range(4000) if at % 7)))):
            client.call(*command)
            states[client.call("KV.GET", key)[1]] = content(client)
        backup = self.save()
        for revision, state in states.items():
            other, node = self.restore(backup, "--rev", revision)
            with node.client(60) as theirs:
                self.assert_same(state, theirs)
                theirs.call("FLUSHALL")
                self.kvctl(other, "import", backup, "--rev", revision)
                self.assert_same(state, theirs)

    def test_a_standby_follows_an_archive(self):
        ours, archive = self.start(), f"file://{harness.work_directory('archive')}"
        standby = self.enterContext(Cluster(1, cluster_token="standby", **TINY))
        theirs = self.enterContext(standby.nodes[0].client(60))
        add_backlog(ours, 1200)
        wait_moved(self.node, 2400)
        Background(self, self.cluster, "backup", "stream", archive)
        wait_until("the archive has a snapshot", lambda: self.cluster.kvctl("backup", "verify", archive, timeout=90).returncode == 0, 60, 0.2)
        follower = Background(self, standby, "import", "--follow", archive)
        self.catch_up(follower, ours, theirs)
        run(ours, [("LTRIM", "list", 301, -2), ("LINSERT", "list", "AFTER", 700, "x"), (*READ, 5, "STREAMS", "stream", ">"),
                   ("XTRIM", "stream", "MINID", "1-302"), ("XDEL", "stream", "1-700")])
        self.catch_up(follower, ours, theirs)
        follower.finish()
        self.assert_same(ours, theirs, MARKER)

    def test_a_node_joins_and_then_repairs_a_corrupt_block(self):
        client = self.start(segment_size="256kb", retention="256kb", scrub_rate="100mb", **PATIENT)
        fill(self.node)
        client.call("SWAPDB", 0, 1)
        data.fill(self.node, "k", 100, 8000)
        run(client, [("SWAPDB", 0, 1), ("KV.COMPACT",)])
        wait_until("the log is truncated", lambda: int(re.search(rb"log_first_index:(\d+)", client.call("INFO"))[1]) > 2, 60)
        new = self.cluster.joiner("node2").start()
        self.cluster.member("ADD", new.name, f"{new.host}:{new.peer_port}")
        self.cluster.wait_members(90, node1="voter", node2="voter")
        self.assertIn(INSTALLED, new.log())
        new.kill()
        for path in sealed(new, (".log", ".tab")):
            # Only in a block does one stream entry directly follow another.
            if found := re.search(rb"job 7\d;\x02\x01f\x07job", pathlib.Path(path).read_bytes()):
                flip(path, found.start())
        new.start().wait_serving(60)
        wait_until("the block is repaired", lambda: metric(new, "damage_repaired_total") > 0 == metric(new, "damaged_ranges"), 90)
        make_leader(self.cluster, new)
        wait_until("it serves the entries", lambda: verify(new) is None, 60)

    def test_f11_consumers_drain_on_a_full_disk(self):
        mount = self.enterContext(Mount(harness.work_directory("-mount"), "tmpfs", 96 * MIB))
        client = self.start(data_root=[mount.path], segment_size="1mb", compaction_rate=0)
        add_backlog(client, 300)
        wait_moved(self.node, 600)
        fill_disk(self.node, mount)
        self.assertRaisesRegex(ReplyError, "NOSPACE", client.call, "RPUSH", "list", "x")
        self.assertEqual([b"%d" % at for at in range(300)], run(client, [("LPOP", "list")] * 300))
        ids = [name for name, _ in client.call(*READ, 100, "STREAMS", "stream", ">")[0][1]]
        self.assertEqual([100, 100, 199], run(client, [("XACK", "stream", "g", *ids), ("XDEL", "stream", *ids), ("XTRIM", "stream", "MAXLEN", 1)]))

    def test_a_backlog_exceeds_the_index_limit_and_is_read_across_a_failover(self):
        count, step = 300_000, 500  # Loose entries would take several times the limit.
        cluster = self.enterContext(Cluster(3, max_index_memory="8mb", **PATIENT))
        leader, node = cluster.leader(), cluster.followers()[0]
        with leader.client(60) as client:
            client.call("XGROUP", "CREATE", "stream", "g", 0, "MKSTREAM")
            for first in range(0, count, step):
                client.call("EVAL", ADD, 0, first, first + step)

        def next_batch():
            return node.call(*READ, 5000, "STREAMS", "stream", 0, timeout=60)[0][1] or \
                node.call(*READ, 5000, "STREAMS", "stream", ">", timeout=60)[0][1]

        for first in range(0, 30_000, 5000):
            if first == 15_000:
                with leader.client() as doomed:
                    doomed.send(*READ, 5000, "STREAMS", "stream", ">")
                    leader.kill()
            entries = wait_until("entries arrive", next_batch, 60)
            self.assertTrue(entries == [[b"1-%d" % at, [b"f", b"%d" % at]] for at in range(first, first + 5000)], first)
            ids = [name for name, _ in entries]
            wait_until("they are acknowledged", lambda ids=ids: node.call("XACK", "stream", "g", *ids, timeout=60) >= 0, 60)
        self.assertEqual(count, node.call("XLEN", "stream", timeout=60))

    def test_an_entry_takes_at_most_2_bytes_of_memory(self):
        client = self.start(block_entries=256)
        count, step = 1_000_000, 10_000  # The index keeps some of the memory that a longer burst would take.
        for done in range(step, count + 1, step):
            run(client, [("RPUSH", "list", *[b"x"] * 1000)] * (step // 1000))
            wait_until("the entries are in blocks", lambda done=done: metric(self.node, "elements") < done / 256 + 400, 60)
        self.assertEqual(count, client.call("LLEN", "list"))
        self.assertLessEqual(metric(self.node, "index_memory_bytes"), 2 * count)

    def test_many_lists_that_grow_one_after_another_exceed_the_index(self):
        client = self.start(block_entries=256, block_after=60000, max_index_memory="32mb")
        for key in range(100):
            for number in range(1, 6):
                self.assertEqual(1000 * number, client.call("RPUSH", key, *[b"v" * 60] * 1000))

    def test_u8_a_directory_with_blocks(self):
        with Cluster(1, start=False, **golden.OPTIONS) as cluster:
            node = cluster.nodes[0]
            unpack(os.path.join(FOLDER, "blocks.tar.gz"), node.data)
            dump = self.dump(cluster)
            self.assertEqual(2, dump.count("section=marker"))
            self.assertIn("section=block first=1-0 last=1-2 count=3", dump)
            self.assertIn("section=mask first=1-27 last=1-29 count=3", dump)
            verify(node.start().wait_serving())
            self.assertEqual(VALUES[:19:-1], node.call("RPOP", "list", COUNT - 20, timeout=60))


if __name__ == "__main__":
    harness.main()
