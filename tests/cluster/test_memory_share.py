#!/usr/bin/env python3
"""Relative values of memory-limit, on a real node in a cgroup."""

import os
import re
import unittest

import harness
from cgroup import limited_cluster

MIB = 1 << 20


def limit_of(node):
    return int(re.search(rb"\nmemory_limit:(\d+)", node.call("INFO", "memory", timeout=60))[1])


def wait_for_limit(node, size):
    harness.wait_until(f"the memory limit is {size}", lambda: limit_of(node) == size, 60)


class MemoryShare(unittest.TestCase):
    def test_a_percentage_leaves_the_whole_cgroup_and_a_divisor_splits_it(self):
        with limited_cluster(256 * MIB, memory_limit="30%") as cluster:
            node = cluster.nodes[0]
            self.assertEqual(limit_of(node), 256 * MIB)
            node.group.resize(384 * MIB)
            wait_for_limit(node, 384 * MIB)
            node.call("CONFIG", "SET", "memory-limit", "auto/2")
            wait_for_limit(node, 192 * MIB)
            self.assertEqual(node.call("CONFIG", "GET", "max-inflight")[1], b"3mb")

    def test_a_percentage_applies_to_the_ram_of_the_machine(self):
        ram = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
        with harness.Cluster(1, memory_limit="30%") as cluster:
            self.assertIn(limit_of(cluster.nodes[0]), range(256 * MIB, ram * 30 // 100 + 1))


if __name__ == "__main__":
    harness.main()
