#!/usr/bin/env python3
"""F11: full disks. Writes are refused before they are in the log, reads, deletes, elections and starts go on, and
everything is as before within seconds when there is space again."""

import contextlib
import errno
import itertools
import os
import unittest

import data
import faultio
import harness
from certs import figure
from harness import SMALL, Cluster, Mount, ReplyError, wait_until
from history import Load
from test_damage import flip, shard


def refused(node):
    """True when a write is refused for want of space."""
    try:
        node.call("SET", "probe", "x" * 100)
        return False
    except ReplyError as error:
        if error.code != "NOSPACE":
            raise
        return True


def write_until_refused(node, limit=20_000):
    """Writes until NOSPACE; the number of values that were acknowledged."""
    with node.client(30) as client:
        for number in range(limit):
            try:
                client.call("SET", data.key("full", number), data.value("full", number, 16_000))
            except ReplyError as error:
                assert error.code == "NOSPACE", error
                return number
    raise AssertionError("the disk never became full")


_filler = itertools.count()


def fill_more(node, mount):
    """Takes what is left on the disk, and what compaction gave back; then adds what cannot be compacted."""
    mount.balloon(0)
    with contextlib.suppress(ReplyError):
        for number in itertools.islice(_filler, 8):
            node.call("SET", data.key("filler", number), data.value("filler", number, 16_000))


def fill_disk(node, mount):
    """Until its disk counts as full."""
    def is_full():
        fill_more(node, mount)
        return node.status()["health"] == "nospace"
    wait_until(f"the disk of {node.name} is full", is_full, 30)


class OneNode(unittest.TestCase):
    def test_f11_single_node_refuses_writes_and_recovers(self):
        folder = harness.work_directory("-mount")
        with Mount(folder, "ext4", 96 << 20) as mount, \
                Cluster(1, data_root=[mount.path], **SMALL) as cluster:
            node = cluster.nodes[0]
            data.fill(node, "early", 300, 4000)
            node.call("SET", "lock", "me")
            mount.balloon(3 << 20)
            written = write_until_refused(node)
            mount.balloon(0)
            data.verify(node, "early", 300, 4000)
            data.verify(node, "full", written, 16_000)
            self.assertTrue(refused(node))
            self.assertEqual("nospace", node.status()["health"])
            self.assertEqual(1, node.log().count("the disk is full: free or add space"))
            for work in (0, 2_000_000):  # at once, and as a job
                with self.assertRaisesRegex(ReplyError, "NOSPACE"):
                    node.call("EVAL", "redis.call('del', KEYS[1]) for _ = 1, ARGV[1] do end redis.pcall('set', 'k', 1)",
                              1, data.key("early", 0), work)
            with self.assertRaisesRegex(ReplyError, "NOSPACE"):
                node.call("SCRIPT", "LOAD", "return 1")
            # The holder of a lock can renew and release it.
            for command, *arguments in ("pexpire", 900000), ("del",):
                call = f'redis.call("{command}", KEYS[1]{", ARGV[2]" * len(arguments)})'
                script = f'if redis.call("get", KEYS[1]) == ARGV[1] then return {call} else return 0 end'
                self.assertEqual(1, node.call("EVALSHA", node.call("SCRIPT", "LOAD", script), 1, "lock", "me", *arguments))
            # Deletes go on, so that space can be made.
            self.assertEqual(1, node.call("EVAL", "return redis.call('del', KEYS[1])", 1, data.key("early", 0)))
            for number in range(1, 20):
                self.assertEqual(1, node.call("DEL", data.key("early", number)))
            self.assertEqual(0, node.call("EXISTS", data.key("early", 0)))
            self.assertEqual(1, node.call("EXISTS", data.key("early", 20)))
            # A start needs a little space, and finds it.
            mount.balloon(0)
            node.kill()
            mount.balloon(0)
            node.start().wait_serving()
            data.verify(node, "full", written, 16_000)
            # A kill ahead of the last durable mark costs a segment, whose space comes back a moment later.
            room_min = 5 * (256 << 10) // 4
            wait_until("there is room for deletes", lambda: figure(node, "disk_room_bytes") >= room_min, 20)
            self.assertEqual(1, node.call("DEL", data.key("early", 20)))
            wait_until("this run has logged it too", lambda: node.log().count("the disk is full: free or add space") >= 2, 10)
            mount.burst()
            wait_until("writes are taken again", lambda: not refused(node), 10)
            wait_until("its health is good", lambda: node.status()["health"] == "ok", 10)
            self.assertIn("the disk has space again", node.log())
            data.fill(node, "late", 100, 4000)
            node.kill()
            node.start().wait_serving()
            data.verify(node, "full", written, 16_000)
            data.verify(node, "early", 279, 4000, start=21)
            data.verify(node, "late", 100, 4000)
            self.assertEqual(0, node.call("EXISTS", *[data.key("early", n) for n in range(21)]))

    def test_f11_deletes_are_refused_before_the_log_stands_still(self):
        folder = harness.work_directory("-mount")
        with Mount(folder, "ext4", 96 << 20) as mount, Cluster(1, data_root=[mount.path], **SMALL) as cluster:
            node = cluster.nodes[0]
            count = 6000
            data.fill(node, "many", count, 10)
            # Another program takes all that deletes give back.
            deleted = 0
            fill_disk(node, mount)
            with node.client(20) as client:
                for deleted in range(count):
                    if deleted % 16 == 0:
                        mount.balloon(0)
                    try:
                        self.assertEqual(1, client.call("DEL", data.key("many", deleted)))
                    except ReplyError as error:
                        self.assertEqual("NOSPACE", error.code)
                        break
            self.assertGreater(deleted, 30)
            self.assertLess(deleted, count - 1)
            data.verify(node, "many", count - deleted, 10, start=deleted)
            # What is left is for elections.
            node.kill()
            node.start().wait_serving()
            for _ in range(3):
                self.assertEqual(0, node.terminate())
                node.start().wait_serving()
            data.verify(node, "many", count - deleted, 10, start=deleted)
            mount.burst()
            wait_until("writes are taken again", lambda: not refused(node), 10)


class ThreeNodes(unittest.TestCase):
    """Each node has a small file system of its own."""

    def setUp(self):
        self.stack = contextlib.ExitStack()
        self.addCleanup(self.stack.close)
        mounts = [self.stack.enter_context(Mount(harness.work_directory(f"-mount{number}"), "ext4", 80 << 20))
                  for number in range(3)]
        self.cluster = self.stack.enter_context(Cluster(data_root=[mount.path for mount in mounts], **SMALL))
        self.mounts = dict(zip(self.cluster.nodes, mounts))

    def test_f11_one_full_disk_costs_nobody_a_write(self):
        cluster = self.cluster
        with Load(cluster.nodes, clients=4, value_size=2000) as load:
            load.wait_ok(100)
            follower = cluster.followers()[0]
            fill_disk(follower, self.mounts[follower])
            load.wait_ok(200)
            self.mounts[follower].burst()
            wait_until("the follower has room", lambda: follower.status()["health"] == "ok", 10)
            leader = cluster.leader()

            def has_handed_over():
                fill_more(leader, self.mounts[leader])
                return cluster.leader() is not leader
            wait_until("another node leads", has_handed_over, 30)
            self.assertIn("transferring leadership to a node with free space", leader.log())
            begin = len(load.operations)
            load.wait_ok(200)
            refusals = [op for op in load.operations[begin:] if "NOSPACE" in op.note]
            self.assertFalse(refusals, "a majority has room")
            self.assertTrue(refused(cluster.leader()) is False)
            self.mounts[leader].burst()
            wait_until("it has room again", lambda: leader.status()["health"] == "ok", 10)
            self.assertEqual(3, len(cluster.alive()))
            cluster.wait_converged()
            load.check(cluster.nodes)

    def test_f11_all_disks_full(self):
        cluster = self.cluster
        data.fill(cluster.nodes[0], "early", 200, 4000)

        def are_full():
            for mount in self.mounts.values():
                fill_more(cluster.nodes[0], mount)
            return refused(cluster.leader())
        wait_until("all disks are full", are_full, 30)
        self.assertTrue(all(refused(node) for node in cluster.nodes))
        data.verify(cluster.nodes[1], "early", 200, 4000)
        self.assertEqual(1, cluster.nodes[2].call("DEL", data.key("early", 0)))
        self.assertIn(b"flashkv_disk_full 1", cluster.leader().http("/metrics")[1])
        # A leader is elected, and a node can start.
        leader = cluster.leader()
        leader.kill()
        wait_until("another node leads", lambda: cluster.leader() is not leader, 15)
        self.assertEqual(1, cluster.leader().call("DEL", data.key("early", 1)))
        leader.start().wait_serving()
        # A start gives back a little of what the log had reserved; somebody else takes it.
        wait_until("all disks are full again", are_full, 30)
        for mount in self.mounts.values():
            mount.burst()
        wait_until("writes are taken again", lambda: not any(refused(node) for node in cluster.nodes), 10)
        data.fill(cluster.nodes[0], "late", 100, 4000)
        cluster.wait_converged()
        for node in cluster.nodes:
            data.verify(node, "early", 198, 4000, start=2)
            data.verify(node, "late", 100, 4000)


class FullFollower(unittest.TestCase):
    def test_f11_compact_names_a_follower_that_has_no_space_to_compact(self):
        with Mount(harness.work_directory("-mount"), "tmpfs", 40 << 20) as mount, Cluster(
                data_root=[harness.work_directory("-1"), harness.work_directory("-2"), mount.path], **SMALL) as cluster:
            leader, _, follower = cluster.nodes
            wait_until("node1 leads", lambda: cluster.kvctl("leader", "transfer", leader.name).returncode == 0, 30)
            follower.call("CONFIG", "SET", "compaction-rate", 0)
            with leader.client(30) as client:
                for number in range(300):
                    client.call("SET", f"key{number}", os.urandom(16_000))
                client.call("DEL", *(f"key{number}" for number in range(300) if number % 4 != 0))
                cluster.wait_converged()

                def has_fallen_behind():
                    mount.balloon(0)
                    client.call("SET", f"filler{next(_filler)}", os.urandom(16_000))
                    return leader.status()["applied"] > follower.status()["applied"] + 100
                wait_until("the follower has used up its reserve", has_fallen_behind, 60, 0)

            self.assertEqual("nospace", follower.status()["health"])
            done = cluster.kvctl("compact", follower.name, timeout=50)
            self.assertEqual(1, done.returncode, done.stdout)
            self.assertIn(f"{follower.name}: its disk is too full to compact", done.stderr)

            mount.burst()
            cluster.wait_converged()
            self.assertEqual(0, cluster.kvctl("compact", follower.name, timeout=60).returncode)


class FailingCompaction(unittest.TestCase):
    def test_compact_reports_failures_although_the_disk_has_space(self):
        with Cluster(1, start=False, compaction_rate=0, **SMALL) as cluster:
            (node,) = cluster.nodes
            faults = faultio.Faults(node)
            node.environment = faults.environment
            with cluster.start().leader().client(30) as client:
                for number in range(300):
                    client.call("SET", f"key{number}", os.urandom(16_000))
                client.call("DEL", *(f"key{number}" for number in range(300) if number % 4 != 0))

            faults.arm(faultio.WRITE, faultio.ERROR_EVER, 1, errno.ENOSPC, name=".tab")
            done = cluster.kvctl("compact", timeout=50)
            self.assertEqual(1, done.returncode, done.stdout)
            self.assertIn(f"{node.name}: compaction keeps failing", done.stderr)

            faults.disarm()
            self.assertEqual(0, cluster.kvctl("compact", timeout=60).returncode)


class Damaged(unittest.TestCase):
    def test_f11_a_start_that_finds_damage_waits_for_space(self):
        """What jepsen/run found with bit-flip and disk-full at one node. On tmpfs, which can be full to the last block."""
        others = [harness.work_directory(f"-other{number}") for number in range(2)]
        with Mount(harness.work_directory("-mount"), "tmpfs", 48 << 20) as mount, \
                Cluster(data_root=[mount.path, *others], **SMALL) as cluster:
            node = cluster.nodes[0]
            data.fill(node, "early", 300, 4000)
            wait_until("a segment is sealed", lambda: os.path.exists(shard(node, "MANIFEST")))
            self.assertEqual(0, node.terminate())
            flip(shard(node, "MANIFEST"), 40)
            mount.balloon(-4096)

            def start_and_wait():
                said = len(node.log())
                node.start()
                wait_until("it says why it waits", lambda: "the node waits: free or add space" in node.log()[said:])
            start_and_wait()
            self.assertIn("MANIFEST: its checksum is wrong; a quarantine cannot begin: no space", node.log())
            self.assertEqual(0, node.terminate())
            start_and_wait()
            mount.burst()
            wait_until("it has the state of the others", lambda: "the quarantine is over" in node.log(), 60)
            cluster.wait_converged()
            data.verify(node, "early", 300, 4000)


class Snapshots(unittest.TestCase):
    def test_flushed_data_and_the_retained_log_yield_to_a_follower_without_room(self):
        with Mount(harness.work_directory("-mount"), "tmpfs", 64 << 20) as mount, \
                Cluster(3, data_root=[harness.work_directory("-a"), harness.work_directory("-b"), mount.path],
                        segment_size="1mb", retention="8mb") as cluster:
            cluster.nodes[2].terminate()
            leader = cluster.leader(60)
            data.fill(leader, "flushed", 200, 100_000)
            leader.call("FLUSHALL", timeout=30)
            data.fill(leader, "kept", 10, 1000)
            mount.balloon(6 << 20)
            cluster.nodes[2].start()
            cluster.wait_converged(60)
            self.assertIn("no disk space for it", cluster.nodes[2].log())
            data.verify(cluster.nodes[2], "kept", 10, 1000)


if __name__ == "__main__":
    harness.main()
