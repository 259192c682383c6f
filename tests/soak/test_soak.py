"""test_soak.py - a long run with shards, TLS, encryption at rest, the archiver, several applications and faults.

Nothing may be lost, and memory, file descriptors, disk use and latency must level off. It runs for 10 minutes, for an
hour with --long, or for SOAK_MINUTES."""

import contextlib
import os
import pathlib
import sys
import time
import unittest

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "cluster"))

import archiving
import certs
import harness
import network
from nemesis import Nemesis, rotate_key_file
from sharding import ShardedCluster
from trends import Trends
from workloads import WORKLOADS

QUIET_SECONDS = 10  # Between two faults. Latency is measured here.
# The log and the archive reach their final size within the first third of the shortest run.
# The value cache is capped, so that its growth neither looks like a leak nor hides one.
OPTIONS = {"segment_size": "4mb", "retention": "16mb", "memory_limit": "1gb", "autopilot": "on", "insecure": "yes",
           "max_cache_memory": "8mb"}
ARCHIVE_KEEP = "1m"


class Verdict(unittest.TestCase):
    def test_a_leak_fails_but_a_warm_up_or_a_sawtooth_does_not(self):
        trends = Trends()
        trends.series["leak", "memory, MiB"] = [100 + minute for minute in range(60)]
        trends.series["warm-up", "memory, MiB"] = [10 * min(minute, 20) for minute in range(60)]
        trends.series["sawtooth", "disk, MiB"] = [100 + 20 * (minute % 7) for minute in range(60)]
        self.assertEqual([text.split(":")[0] for text in trends.growing()], ["leak"])


class Soak(unittest.TestCase):
    def start_cluster(self, stack):
        links = stack.enter_context(network.Network())
        self.cluster = ShardedCluster(3, shards=3, split=[0, 1], network=links, **OPTIONS)
        authority = certs.Certs(*(f"{node.name}={node.host}" for node in self.cluster.nodes))
        self.tls = ("--tls", "--cacert", authority / "ca.crt")
        for node in self.cluster.nodes:
            authority.secure(node)
            node.options["encryption-key-file"] = pathlib.Path(node.directory, "master.key")
            rotate_key_file(node.options["encryption-key-file"])
        self.nemesis = Nemesis(self.cluster, links)
        stack.enter_context(self.cluster)
        self.archive = stack.enter_context(archiving.Archive())
        self.archiver = self.archive.stream(self.cluster, *self.tls, "--keep", ARCHIVE_KEEP,
                                            "--recipient", archiving.KEYS[0][0]).wait_for()

    def check_running(self):
        for workload in self.workloads:
            self.assertIsNone(workload.failure, f"{workload.name}: {workload.failure}")
        for node in self.cluster.nodes:
            self.assertTrue(node.alive(), node.log_tail())
        self.assertIsNone(self.archiver.process.poll())

    def inject_faults(self, minutes):
        trends, start = Trends(), time.monotonic()
        while time.monotonic() < start + 60 * minutes:
            fault = self.nemesis.inject_next()
            quiet = time.monotonic()
            time.sleep(QUIET_SECONDS)
            self.check_running()
            for node in self.cluster.nodes:
                trends.sample_process(node.name, node.process, node.data)
            trends.sample_process("archiver", self.archiver.process, self.archive.path)
            for workload in self.workloads:
                trends.sample_latency(workload, quiet)
            print(f"{quiet - start:5.0f} s {fault:<14}", *(f"{samples[-1]:.0f}" for samples in trends.series.values()))
        return trends

    def stop_workloads(self):
        for workload in self.workloads:
            workload.stopped.set()
        for workload in self.workloads:
            workload.join(120)
            self.assertFalse(workload.is_alive(), workload.name)
            print(f"{workload.name}: {workload.rounds} rounds, retries {dict(workload.retries)}")
        self.check_running()

    def verify_through(self, node):
        for workload in self.workloads:
            workload.disconnect()
            workload.nodes = [node]
            workload.verify()
            workload.disconnect()

    def verify_archive(self):
        self.archive.verify()
        key = self.archive.directory / "master.key"
        rotate_key_file(key)
        with harness.Cluster(1, start=False, encryption_key_file=key) as restored:
            (node,) = restored.nodes
            archiving.kvctl("backup", "restore", self.archive.url, "--identity", self.archive.identity,
                            "--data", node.data, "--name", node.name, "--peer", f"{node.host}:{node.peer_port}",
                            "--encryption-key-file", key)
            restored.start()
            self.verify_through(node)

    def test_nothing_is_lost_and_resources_level_off(self):
        with contextlib.ExitStack() as stack:
            self.start_cluster(stack)
            self.workloads = [kind(self.cluster.nodes) for kind in WORKLOADS]
            for workload in self.workloads:
                workload.prepare()
                workload.start()
                stack.callback(workload.stopped.set)
            trends = self.inject_faults(float(os.environ.get("SOAK_MINUTES", 60 if harness.LONG else 10)))
            self.stop_workloads()
            print(f"Faults: {dict(self.nemesis.counts)}\nMedians of each sixth of the run:\n{trends.table()}")

            self.archiver.stop()
            self.nemesis.kill(self.cluster.nodes)
            self.nemesis.wait_ready()
            for node in self.cluster.nodes:
                self.verify_through(node)
            archiving.kvctl(*self.tls, "check", cluster=self.cluster)
            self.verify_archive()
            self.assertEqual(trends.growing(), [])


if __name__ == "__main__":
    network.enter()
    harness.main()
