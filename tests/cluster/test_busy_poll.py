#!/usr/bin/env python3
"""busy-poll: a node looks for its next event in place of sleeping only while it is busy and has a processor for it."""

import os
import pathlib
import time
import unittest

import harness
from certs import figure
from harness import Cluster, ReplyError, wait_until

WINDOW_US = 1000  # the longest one, within which a client in Python answers on a busy machine, too


def seconds_of(node, name):
    return float(node.call("INFO", "cpu").decode().split(f"{name}:")[1].split()[0])


def polled_s(node):
    return seconds_of(node, "busy_poll_seconds")


def has_spare_cpu():
    """This process may use two at least, and no control group gives it less than those."""
    count = len(os.sched_getaffinity(0))
    for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        if controllers and "cpu" not in controllers.split(","):
            continue
        own = pathlib.Path("/sys/fs/cgroup", "cpu" if controllers else "", path.lstrip("/"))
        for group in (own, *own.parents):
            files = [group / name for name in ("cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us")]
            words = [word for file in files if file.exists() for word in file.read_text().split()]
            if words and words[0].isdigit() and int(words[0]) < count * int(words[1]):
                return False
    return count > 1


def chat(node, count=2000):
    with node.client() as client:
        return [client.call("INCR", "n") if i % 100 == 0 else client.call("PING") for i in range(count)]


class BusyPoll(unittest.TestCase):
    def test_busy_node_polls_and_stops_when_its_client_does(self):
        with Cluster(3, busy_poll=WINDOW_US) as cluster:
            node = cluster.leader()
            if has_spare_cpu():
                wait_until("the leader polls", lambda: chat(node) and polled_s(node) > 0, seconds=60)
            else:
                chat(node)
                self.assertEqual(0, polled_s(node))
            before = [polled_s(each) for each in cluster.nodes]
            time.sleep(3)
            # To poll ahead of each heartbeat, answer and tick would take 0.1 s and more.
            for each, was in zip(cluster.nodes, before):
                self.assertLess(polled_s(each) - was, 0.03, each.name)

    def test_it_is_off_by_default_and_can_be_changed_at_runtime(self):
        with Cluster(1) as cluster:
            node = cluster.nodes[0]
            chat(node)
            self.assertEqual((0, 0), (polled_s(node), figure(node, "busy_poll_enabled")))
            node.call("CONFIG", "SET", "busy-poll", "1ms")
            self.assertEqual(has_spare_cpu(), figure(node, "busy_poll_enabled"))
            if has_spare_cpu():
                wait_until("it polls", lambda: chat(node) and polled_s(node) > 0, seconds=60)
            node.call("CONFIG", "SET", "busy-poll", "0")
            chat(node, 100)
            before = polled_s(node)
            chat(node)
            self.assertEqual(before, polled_s(node))
            self.assertLess(before, seconds_of(node, "used_cpu_sys") + seconds_of(node, "used_cpu_user"))

    def test_values_as_people_type_them(self):
        with Cluster(1) as cluster:
            node = cluster.nodes[0]
            for text, us in (("1", 1), ("50us", 50), ("60 \u00b5s", 60), ("70\u03bcs", 70), ("0.25ms", 250),
                             ("OFF", 0), ("yes", 200), ("no", 0), ("on", 200)):
                node.call("CONFIG", "SET", "busy-poll", text.encode())
                self.assertEqual(us, int(node.call("CONFIG", "GET", "busy-poll")[1]), text)
            for text in ("1001", "2ms", "-1", "auto", "1.5"):
                with self.assertRaisesRegex(ReplyError, "0 to 1000 microseconds"):
                    node.call("CONFIG", "SET", "busy-poll", text)

    def test_node_with_one_processor_never_polls(self):
        with Cluster(1, start=False, busy_poll=WINDOW_US) as cluster:
            node = cluster.nodes[0]
            node.prefix = ["taskset", "--cpu-list", str(min(os.sched_getaffinity(0)))]
            cluster.start()
            chat(node)
            self.assertEqual((0, 0), (polled_s(node), figure(node, "busy_poll_enabled")))


if __name__ == "__main__":
    harness.main()
