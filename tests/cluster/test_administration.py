#!/usr/bin/env python3
"""Redis' administration commands and the INFO fields of dashboards, on real processes and through followers."""

import os
import time
import unittest

import harness
from harness import Cluster, ReplyError, wait_until

MIB = 1 << 20


def info(client):
    return dict(line.split(":", 1) for line in client.call("INFO").decode().splitlines() if ":" in line)


class Administration(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster())

    def setUp(self):
        self.node = self.cluster.followers()[0]
        self.client = self.enterContext(self.node.client(30))

    def test_memory_fields_agree_with_each_other_and_with_the_kernel(self):
        fields = info(self.client)
        used, peak, resident = (int(fields["used_memory" + end]) for end in ("", "_peak", "_rss"))
        self.assertEqual(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"), int(fields["total_system_memory"]))
        self.assertAlmostEqual(resident / used, float(fields["mem_fragmentation_ratio"]), delta=0.011)
        self.assertAlmostEqual(100 * used / peak, float(fields["used_memory_peak_perc"].removesuffix("%")), delta=0.011)
        self.assertEqual(used, int(fields["used_memory_dataset"]) + int(fields["used_memory_overhead"]))
        for name in ("used_memory", "used_memory_peak", "used_memory_rss", "total_system_memory", "maxmemory"):
            text = fields[name + "_human"]
            self.assertLess(float(text[:-1]), 1024.01)
            self.assertAlmostEqual(int(fields[name]) / 1024 ** "BKMGT".index(text[-1]), float(text[:-1]), delta=0.006)

    def test_peak_includes_memory_that_was_freed_before_anybody_asked(self):
        with Cluster(1) as cluster, cluster.nodes[0].client(30) as client:
            self.assertEqual(7 * MIB, len(cluster.nodes[0].call("ECHO", "x" * 7 * MIB)))

            def gap():
                fields = info(client)
                return int(fields["used_memory_peak"]) - int(fields["used_memory"])
            wait_until("the buffers are freed, and the peak stays", lambda: gap() > 6 * MIB)

    def test_memory_stats_are_those_of_the_connected_node(self):
        with self.node.client() as other:
            other.send_raw(b"*2\r\n$4\r\nECHO\r\n$%d\r\n" % (7 * MIB) + b"x" * 6 * MIB)

            def buffers():
                stats = self.client.call("MEMORY", "STATS")
                return stats[stats.index(b"clients.normal") + 1]
            wait_until("the unfinished request is counted", lambda: buffers() >= 6 * MIB)

    def test_memory_doctor_reports_a_full_index(self):
        with Cluster(1, max_index_memory="2mb") as cluster, cluster.nodes[0].client(30) as client:
            self.assertNotIn(b"max-index-memory", client.call("MEMORY", "DOCTOR"))
            client.pipeline([("SET", f"{number:01000}", 1) for number in range(4000)])
            self.assertIn(b"index is full", client.call("MEMORY", "DOCTOR"))

    def test_memory_usage_is_near_the_size_of_the_data(self):
        skewed = [os.urandom(10 if number < 1500 else 2000) for number in range(3000)]
        for command, size in ((("SET", os.urandom(MIB)), MIB), (("SET", " " * 5 * MIB), 5 * MIB),
                              (("RPUSH", *skewed), 3_000_000), (("RPUSH", *[" " * 100_000] * 40), 4_000_000),
                              (("HSET", "a", " " * MIB, "b", os.urandom(MIB)), 2 * MIB),
                              (("XADD", "*", "f", os.urandom(MIB)), MIB)):
            # The first estimate is made while the write is in flight.
            replies = self.client.pipeline([("DEL", "k"), (command[0], "k", *command[1:]), ("MEMORY", "USAGE", "k")])
            for usage in (replies[2], *(self.client.call("MEMORY", "USAGE", "k", "SAMPLES", n) for n in (0, 5, 2**63 - 1))):
                with self.subTest(command[0], size=size):
                    self.assertTrue(size <= usage <= size * 1.2, usage)

    def test_a_script_that_waits_for_bgsave_finishes(self):
        before = self.client.call("LASTSAVE")
        self.assertAlmostEqual(time.time(), before, delta=60)
        self.assertEqual("Background saving started", self.client.call("BGSAVE"))
        wait_until("LASTSAVE advances", lambda: self.client.call("LASTSAVE") > before)
        self.assertEqual("0", info(self.client)["rdb_bgsave_in_progress"])

    def test_bgrewriteaof_starts_a_compaction_that_ends(self):
        _, text = self.client.pipeline([("BGREWRITEAOF",), ("INFO", "persistence")])
        self.assertIn(b"aof_rewrite_in_progress:1", text)
        wait_until("the compaction ends", lambda: info(self.client)["aof_rewrite_in_progress"] == "0")

    def test_failover_moves_leadership_to_the_named_node(self):
        with self.assertRaisesRegex(ReplyError, "is not a replica"):
            self.client.call("FAILOVER", "TO", "127.0.0.1", 1)
        self.assertEqual("OK", self.client.call("FAILOVER", "TO", "127.0.0.1", self.node.client_port, "TIMEOUT", 5000))
        wait_until("the named node leads", lambda: self.cluster.leader() is self.node)
        self.assertEqual("OK", self.client.call("FAILOVER"))
        wait_until("another node leads", lambda: self.cluster.leader() is not self.node)

    def test_msetex_stores_large_values_under_their_own_keys(self):
        values = [os.urandom(5 * MIB), b" " * 5 * MIB]
        self.assertEqual(1, self.client.call("MSETEX", 1, "one", values[0], "EX", 1000))
        self.assertEqual(1, self.client.call("MSETEX", 2, "two", values[1], "three", values[0], "NX"))
        for key, value in (("one", values[0]), ("two", values[1]), ("three", values[0]), ("1", None)):
            self.assertTrue(self.client.call("GET", key) == value, key)
        for key in ("", "k" * 70_000):
            with self.assertRaises(ReplyError):
                self.client.call("MSETEX", 2, "unset", 1, key, 1)
        self.assertEqual(0, self.client.call("EXISTS", "unset"))

    def test_trimming_by_policy_handles_a_backlog(self):
        count = 12_000
        self.client.pipeline([("XADD", "s", number + 1, "f", "v") for number in range(count)])
        self.client.call("XGROUP", "CREATE", "s", "g", 0)
        self.client.call("XREADGROUP", "GROUP", "g", "c", "COUNT", count - 10, "STREAMS", "s", ">")
        self.client.call("XACK", "s", "g", *range(2, count, 2))
        self.assertEqual(count // 2 - 5, self.client.call("XTRIM", "s", "MAXLEN", 0, "ACKED"))
        self.assertEqual(count // 2 - 5, self.client.call("XPENDING", "s", "g")[0])
        self.client.call("XADD", "s", "DELREF", "MAXLEN", 1, "*", "f", "v")
        self.assertEqual((1, 0), (self.client.call("XLEN", "s"), self.client.call("XPENDING", "s", "g")[0]))


if __name__ == "__main__":
    harness.main()
