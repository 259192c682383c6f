#!/usr/bin/env python3
"""Valkey GLIDE requires exactly one master among its addresses, although every standalone port accepts writes."""

import itertools
import os
import subprocess
import sys
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness  # noqa: E402
import rounds  # noqa: E402
from layout import new_cluster  # noqa: E402


class Glide(unittest.TestCase):
    def test_it_connects_to_any_one_address_and_to_all_in_any_order(self):
        folder = rounds.prepared("glide")
        with new_cluster() as cluster:
            ports = [node.client_port for node in cluster.nodes]
            cases = [("standalone", port) for port in ports]
            cases += [("standalone", *order) for order in itertools.permutations(ports)]
            cases.append(("cluster", *(node.cluster_client_port for node in cluster.nodes)))
            for number, case in enumerate(cases, 1):
                done = subprocess.run([rounds.PYTHON, "with_glide.py", *map(str, case)], cwd=folder, text=True,
                                      stdin=subprocess.DEVNULL, capture_output=True, timeout=60, check=False)
                self.assertEqual((0, [str(number)]), (done.returncode, done.stdout.split()[-1:]),
                                 f"{case}\n{done.stdout}{done.stderr}")


if __name__ == "__main__":
    harness.main()
