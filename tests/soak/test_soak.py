"""test_soak.py - a rehearsal of production: an upgrade, a rollback and a second upgrade, under load and faults.

The nodes have shards, TLS, encryption at rest, an archiver, a load balancer, modelled cloud volumes and several times
more data than memory. Nothing may be lost or leak, and resources must level off. Environment variables:
    SOAK_MINUTES   how long the load runs (default: 10, or 60 with --long)
    SOAK_LOAD      a factor for the request rates (default: 1)
    SOAK_DATA      the data as a multiple of a node's memory (default: 4; with less, the test runs but fails)
    SOAK_FAULTS    the faults to inject, separated by commas (default: all of nemesis.FAULTS)
"""

import collections
import contextlib
import os
import pathlib
import subprocess
import sys
import time
import types
import unittest
import unittest.mock

sys.path += [str(pathlib.Path(__file__).resolve().parents[1] / folder) for folder in ("cluster", "bench")]

import archiving
import availability
import certs
import haproxy
import harness
import leaks
import network
import space
import volumes
from availability import DEADLINE_SECONDS, Request, Timeline
from nemesis import FAULTS, RECOVERY_SECONDS, SICK_SECONDS, SICKNESSES, Nemesis, rotate_key_file
from sharding import ShardedCluster
from slow_volume import CLOUD, MIB, Volume
from test_upgrade import build_release
from trends import PERIODS, Trends, disk_usage, idle_seconds
from volumes import DATA_SIZE
from workloads import FLUSHED, Bitmaps, Cache, Ledger, ListQueue, Records, Search, StreamQueue

RELEASE = "0.5"
PREVIOUS, CURRENT = os.path.join(harness.TOP, f"build/release-{RELEASE}/bin"), None  # Values of Node.bin.
SHARDS, SEGMENT_SIZE, RETENTION = 3, 4 * MIB, 16 * MIB
OPTIONS = {"segment_size": SEGMENT_SIZE, "retention": RETENTION, "autopilot": "on", "insecure": "yes"}
# The value cache is capped, so that its growth neither looks like a leak nor hides one.
NEW_OPTIONS = {"max-cache-memory": "8mb"}
# The formula of docs/operating/tuning.md. The constant is the data of the other workloads, and the hint files.
# space.py adds what is kept for a flush or a backup, and a snapshot that is being received.
DISK_SIZE_MAX = 2 * (DATA_SIZE + 48 * MIB) + SHARDS * (2 * RETENTION + 7 * SEGMENT_SIZE)
FLUSHED_DATABASES = {kind.DATABASE for kind in FLUSHED}

QUIET_SECONDS = 10  # Between two faults. Latency is measured here.
FAULT_MEAN_SECONDS = 30  # With the recovery and the quiet period.
# A sick node has 15 s to become unready. The load balancer then needs two probes, and a client a new connection.
EVASION_SECONDS = 25
# The share of requests that the current release must serve in time: between faults, and once it has evaded a sick node.
SHARE_MIN = 0.9


def setUpModule():
    if network.is_entered():
        network.run("ip", "link", "set", "lo", "up")


class Verdict(unittest.TestCase):
    def test_a_leak_fails_but_a_warm_up_or_a_sawtooth_does_not(self):
        trends = Trends()
        trends.series["leak", "memory, MiB"] = [100 + minute for minute in range(60)]
        trends.series["warm-up", "memory, MiB"] = [10 * min(minute, 20) for minute in range(60)]
        trends.series["sawtooth", "memory, MiB"] = [100 + 20 * (minute % 7) for minute in range(60)]
        trends.series["backups", "memory, MiB"] = [23 if minute % 30 < 12 or minute > 47 else 11 for minute in range(60)]
        trends.series["late backup", "memory, MiB"] = [23 if minute > 47 else 11 for minute in range(60)]
        self.assertEqual([text.split(":")[0] for text in trends.growing()], ["leak"])

    def test_a_call_site_that_grows_steadily_fails_but_buffers_do_not(self):
        def verdict(**sites):
            return leaks.leaked([leaks.Sample(1, 1, collections.Counter({name: int(sizes[at] * MIB) for name, sizes in sites.items()}))
                                 for at in range(leaks.INTERVALS + 1)])
        buffers = {"reused": (0, 8, 4, 12), "per_shard": (1, 2, 3, 3), "leader": (0, 2, 4, 6), "follower": (6, 4, 2, 0)}
        self.assertEqual(verdict(**buffers), [])
        self.assertEqual(len(verdict(**buffers, first=(0, 0.3, 0.6, 0.9), second=(5, 5.3, 5.7, 6))), 1)

    def test_the_report_names_late_requests_with_their_errors_and_log_events(self):
        requests = [Request(1, 0.1, 0.1), Request(2, 3.5, 3.5, ("connection",)), Request(3), Request(20, 0.1, 0.1)]
        workload = types.SimpleNamespace(name="Cache", requests=requests, checks=[])
        log = "".join(f"{availability.time_of_day(moment)}Z info  event {moment}\n" for moment in (2, 30))
        text = availability.explain([("slow", (0, 10)), ("fast", (15, 25))], [workload], {"node1": log})
        self.assertRegex(text, r"(?s)^1 of 2 .* slow\n  Cache: 2 of 3 late .* longest 3.50 s.*'connection': 1.*event 2$")

    def test_a_stalled_client_fails_the_requests_that_it_misses(self):
        now, requests = 0, []

        def wait(seconds):
            nonlocal now
            now += max(seconds, 0)
            return now >= 100
        for due in availability.schedule(4, unittest.mock.Mock(wait=wait), requests, lambda: now):
            now += 11 if due == 50 else 0
            requests.append(Request(due, now - due))
        self.assertEqual((len(requests), availability.share(requests)), (400, 0.9))

    def test_each_workload_notices_a_lost_or_wrong_write(self):
        corruptions = {
            Ledger: lambda _: ("INCR", "account:7"),
            ListQueue: lambda _: ("RPOP", "jobs"),
            StreamQueue: lambda queue: ("XDEL", "events", next(iter(queue.jobs))),
            Cache: lambda cache: ("SET", f"page:{cache.count - 1}", cache.value(0)),
            Bitmaps: lambda _: ("BITFIELD", "bitmap:1", "INCRBY", "u1", 12345, 1),
            Search: lambda search: ("DEL", next(f"doc:{n}" for n, document in search.documents.items() if document["price"])),
            Records: lambda records: ("SET", f"record:{records.versions.index(1)}",
                                      Records([], MIB).value(records.versions.index(1))),
        }
        with harness.Cluster(1) as cluster, unittest.mock.patch.object(Search, "DOCUMENTS", 200):
            for workload in (*(kind(cluster.nodes) for kind in FLUSHED), Records(cluster.nodes, MIB)):
                with self.subTest(workload.name):
                    workload.reset()
                    while workload.rounds < 10 or (isinstance(workload, StreamQueue) and not workload.jobs):
                        workload.advance()
                    workload.verify()
                    workload.call(*corruptions[type(workload)](workload))
                    self.assertRaises(AssertionError, workload.verify)
                    workload.disconnect()

    def test_a_small_leak_fails_but_flushed_data_does_not(self):
        def allocated_after_load():
            for workload in workloads:
                workload.reset()
                for _ in range(100):
                    workload.advance()
                workload.disconnect()
            heap.reset_floors()
            return heap.after_flush(FLUSHED_DATABASES, 2)

        if harness.sanitizer_flags():
            self.skipTest("a sanitizer has its own allocator")
        with contextlib.ExitStack() as stack, harness.Cluster(1, start=False, **OPTIONS) as cluster:
            heap = leaks.Heap(cluster.nodes[0], stack)
            cluster.start()
            workloads = [kind(cluster.nodes) for kind in (Cache, ListQueue, Ledger)]
            samples = [allocated_after_load() for _ in range(leaks.INTERVALS + 1)]
            self.assertEqual(leaks.leaked(samples), [], heap.table(samples))
            del samples[:-1]
            for _ in range(leaks.INTERVALS):
                heap.plant_leak(small=400 * 1024, large=800 * 1024)
                samples.append(allocated_after_load())
            self.assertRegex(" ".join(leaks.leaked(samples)), "small blocks grew .* call sites grew", heap.table(samples))


class Soak(unittest.TestCase):
    maxDiff = None

    def setUp(self):
        self.seconds = 60 * float(os.environ.get("SOAK_MINUTES", 60 if harness.LONG else 10))
        self.load = float(os.environ.get("SOAK_LOAD", 1))
        self.faults = os.environ.get("SOAK_FAULTS", ",".join(FAULTS)).split(",")
        self.assertLessEqual(set(self.faults), set(FAULTS))
        self.keep_seconds = max(150, round(self.seconds / 4))  # The archiver takes a full snapshot this often.
        self.phases, self.events, self.evasions = Timeline(), Timeline(), Timeline()
        self.quiet_periods = []  # (title, span)
        self.cached_size = 0  # The most that a node has had between faults.
        self.space = space.Space(SHARDS, DISK_SIZE_MAX)
        self.created = time.monotonic()
        haproxy.program()
        build_release(f"release-{RELEASE}")

    def log(self, text):
        print(f"{time.strftime('%H:%M:%S', time.gmtime())} {time.monotonic() - self.created:5.0f} s {text}")

    # ---- the deployment

    def start_cluster(self, stack):
        links = stack.enter_context(network.Network())
        disks = [Volume(volumes.VOLUME_SIZE, stack) for _ in range(3)]
        self.cluster = ShardedCluster(3, shards=SHARDS, split=[0, Cache.DATABASE, Records.DATABASE], network=links,
                                      start=False, data_root=[disk.path for disk in disks], **OPTIONS)
        authority = certs.Certs(*(f"{node.name}={node.host},{haproxy.HOST}" for node in self.cluster.nodes))
        self.tls = ("--tls", "--cacert", authority / "ca.crt")
        for node, disk in zip(self.cluster.nodes, disks):
            node.bin, node.volume = PREVIOUS, disk
            volumes.confine(node, stack)
            authority.secure(node)
            node.options["encryption-key-file"] = pathlib.Path(node.directory, "master.key")
            rotate_key_file(node.options["encryption-key-file"])
        self.nemesis = Nemesis(self.cluster, links, self.faults)
        self.heap = leaks.Heap(self.cluster.nodes[0], stack)
        stack.enter_context(self.cluster).start()
        self.balancer = haproxy.Balancer(self.cluster, authority, stack)
        self.archive = stack.enter_context(archiving.Archive())

    def kvctl_command(self, release, *arguments):
        return [os.path.join(release or harness.BIN, "kvctl"), *archiving.command(self.cluster, *self.tls, *arguments)[1:]]

    def start_archiver(self, release):
        command = self.kvctl_command(release, "backup", "stream", self.archive.url, "--keep", f"{self.keep_seconds}s",
                                     "--recipient", archiving.KEYS[0][0])
        self.archiver = archiving.Archiver(command, self.archive.directory / f"archiver{len(self.archive.archivers)}.log")
        self.archive.archivers.append(self.archiver)

    def releases(self):
        return {frozenset([PREVIOUS]): RELEASE, frozenset([CURRENT]): "current"}.get(
            frozenset(node.bin for node in self.cluster.nodes), "mixed")

    # ---- the applications

    def create_workloads(self, stack):
        self.flushed = [kind([self.balancer] if kind.IS_BALANCED else self.cluster.nodes) for kind in FLUSHED]
        self.workloads = [*self.flushed, Records([self.balancer], DATA_SIZE)]
        for workload in self.workloads:
            stack.callback(workload.stopped.set)

    def start_workloads(self):
        for workload in self.workloads:
            workload.start(self.load)

    def stop_workloads(self):
        for workload in self.workloads:
            workload.stopped.set()
        for workload in self.workloads:
            workload.thread.join(RECOVERY_SECONDS)
            self.assertFalse(workload.thread.is_alive(), workload.name)
        self.check_running()

    def check_running(self):
        for workload in self.workloads:
            self.assertIsNone(workload.failure, f"{workload.name}: {workload.failure}")
        for node in self.cluster.nodes:
            self.assertTrue(node.alive(), node.log_tail())
        self.assertIsNone(self.archiver.process.poll())
        self.assertIsNone(self.balancer.process.poll())

    def verify_through(self, nodes, workloads):
        for node in nodes:
            for workload in workloads:
                with unittest.mock.patch.object(workload, "nodes", [node]):
                    workload.verify()
                    workload.disconnect()
            self.log(f"verified through {node.name}")

    # ---- the phases

    def record(self, event, begin, releases):
        """Ends an event with a quiet period, and returns the span of that."""
        self.events.add(f"{releases}: {event}", begin)
        self.log(f"{releases}: {event} took {time.monotonic() - begin:.0f} s")
        self.heap.reset_floors()
        quiet, idle = time.monotonic(), idle_seconds()
        time.sleep(QUIET_SECONDS)
        self.events.add(f"{self.releases()}: between faults", quiet)
        span = (quiet, time.monotonic())
        idle_share = (idle_seconds() - idle) / (span[1] - span[0])
        self.quiet_periods.append((f"{self.releases()}, after {event}; the CPUs were {idle_share:.0%} idle", span))

        time.sleep(DEADLINE_SECONDS)  # Neither measuring nor the next fault may delay the last requests of the span.
        self.check_running()
        for node in self.cluster.nodes:
            self.cached_size = max(self.cached_size, volumes.cached_size(node.data))
            self.space.sample(node, f"{time.monotonic() - self.created:5.0f} s {self.releases()}")
        return span

    def inject_fault(self):
        begin = time.monotonic()
        fault = self.nemesis.inject_next()
        if fault in SICKNESSES:
            self.evasions.spans[f"{self.releases()}: {fault}"].append((begin + EVASION_SECONDS, begin + SICK_SECONDS))
        return self.record(fault, begin, self.releases())

    def inject_faults(self, share):
        """Fills the next `share` of the run. What exceeds it is taken from the following one."""
        self.deadline += share * self.seconds
        while time.monotonic() < self.deadline:
            self.inject_fault()

    @contextlib.contextmanager
    def phase(self, name):
        begin = time.monotonic()
        self.log(f"--- {name}")
        try:
            yield
        finally:
            self.phases.add(name, begin)

    def roll(self, release):
        """Steps 2 to 4 of docs/operating/upgrading.md, with faults while the releases are mixed."""
        for node in self.cluster.nodes:
            begin = time.monotonic()
            self.assertEqual(node.terminate(RECOVERY_SECONDS), 0, node.log_tail())
            node.bin = release
            node.options.update(NEW_OPTIONS if release is CURRENT else dict.fromkeys(NEW_OPTIONS))
            node.start()
            self.nemesis.wait_ready()
            self.record("restart with the other release", begin, "mixed")
            if self.releases() == "mixed":
                self.inject_faults(0.03)
        self.archiver.stop()
        self.start_archiver(release)

    def upgrade_status(self):
        return archiving.kvctl(*self.tls, "upgrade", "status", cluster=self.cluster)

    def save_backup(self):
        begin, path = time.monotonic(), self.archive.directory / "backup"
        done = subprocess.run(self.kvctl_command(PREVIOUS, "backup", "save", path, "--recipient", archiving.KEYS[0][0]),
                              env=harness.clean_environment(), capture_output=True, text=True, timeout=600, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)
        path.unlink()
        self.record("backup", begin, RELEASE)

    def upgrade(self):
        self.roll(CURRENT)
        self.assertEqual(self.upgrade_status()["rollback_release"], RELEASE)

    def change_releases(self):
        self.deadline = time.monotonic()
        with self.phase(f"release {RELEASE}"):
            self.inject_faults(0.14)
        with self.phase("upgrade"):
            self.save_backup()
            self.upgrade()
        with self.phase("upgraded, not finalized"):
            self.inject_faults(0.08)
        with self.phase("rollback"):
            self.roll(PREVIOUS)
        with self.phase("rolled back"):
            self.inject_faults(0.05)
        with self.phase("second upgrade"):
            self.upgrade()
        with self.phase("finalized"):
            begin = time.monotonic()
            archiving.kvctl(*self.tls, "upgrade", "finalize", "--yes", cluster=self.cluster)
            self.assertFalse(self.upgrade_status()["can_roll_back"])
            self.record("finalize", begin, self.releases())
            self.nemesis.due.clear()
            self.inject_faults(0.15)  # Meanwhile the first node makes the allocations that occur only once.

    def run_steadily(self, trends):
        """One interval between two flushes. If there is time, each has the same faults, so that they are comparable."""
        seconds = 0.4 * self.seconds / leaks.INTERVALS
        cycles = int(seconds / (FAULT_MEAN_SECONDS * len(self.faults)))
        deadline, count = time.monotonic() + (0 if cycles else seconds), 0
        if cycles:
            self.nemesis.due.clear()
        with self.phase("finalized"):
            while time.monotonic() < deadline or count < max(cycles * len(self.faults), PERIODS // leaks.INTERVALS):
                span = self.inject_fault()
                count += 1
                for node in self.cluster.nodes:
                    trends.sample_process(node.name, node.process, node.data, node is not self.heap.node)
                trends.sample_process("archiver", self.archiver.process, self.archive.path)
                for workload in self.workloads:
                    trends.sample_latency(workload, span)

    def fill_recent_deletes(self):
        """Then runs the load until the log tail and the buffers are as before any other flush."""
        self.stop_workloads()
        leaks.fill_recent_deletes(self.flushed[0], SHARDS)
        self.start_workloads()
        time.sleep(QUIET_SECONDS)
        self.heap.reset_floors()
        time.sleep(QUIET_SECONDS)

    def flush(self):
        """Verifies and flushes all but the records, and fills it again. Returns the first node's allocated bytes."""
        self.stop_workloads()
        self.verify_through(self.cluster.nodes, self.flushed)
        live_size = space.measure(self.heap.node, SHARDS).live
        sample = self.heap.after_flush(FLUSHED_DATABASES)
        self.space.flushed_size += live_size - space.measure(self.heap.node, SHARDS).live
        self.log(f"allocated after a flush: {sample.small} bytes in small blocks, {sample.large} in large ones")
        for workload in self.flushed:
            workload.reset()
        self.start_workloads()
        return sample

    def look_for_leaks(self):
        """Returns what has grown."""
        self.fill_recent_deletes()
        trends, samples = Trends(), [self.flush()]
        process, begin = self.heap.node.process, time.monotonic()
        for _ in range(leaks.INTERVALS):
            self.run_steadily(trends)
            samples.append(self.flush())
        self.assertIs(self.heap.node.process, process)

        days = (time.monotonic() - begin) / 86400
        tolerance = leaks.TOLERANCE if self.seconds >= 3600 else leaks.COLD_TOLERANCE
        print(f"\nAllocated bytes after each flush:\n{self.heap.table(samples)}")
        for title, size, limit in zip(leaks.TITLES, leaks.growth(samples), tolerance):
            print(f"Growth of {title}: {size} bytes. The tolerance is {limit}, or {limit / MIB / days:.0f} MiB a day.")
        print(f"\nMedians of each sixth of the time between the first and the last flush:\n{trends.table()}\n")
        return [*leaks.leaked(samples, tolerance), *trends.growing()]

    # ---- the verdict

    def report(self):
        everything = [(0, time.monotonic())]
        by_workload = {workload.name: workload.requests for workload in self.workloads}
        total = {"total": availability.due_within(self.workloads, everything),
                 "through the load balancer": availability.due_within(self.balanced(), everything)}
        for title, groups in (("Workload", {**total, **by_workload}), ("Phase", self.phases.requests(self.workloads)),
                              ("Event", dict(sorted(self.events.requests(self.workloads).items()))),
                              (f"Balanced, from {EVASION_SECONDS} s into a sickness",
                               dict(sorted(self.evasions.requests(self.balanced()).items())))):
            print(f"\n{availability.table(title, groups)}")
        logs = {node.name: node.log() for node in self.cluster.nodes}
        print(f"\n{availability.explain(self.quiet_periods, self.workloads, logs)}\n\n{self.space.table()}")
        print(f"\nFaults: {dict(self.nemesis.counts)}")
        print("Retries:", {workload.name: dict(workload.retries) for workload in self.workloads})
        print(f"MiB per node: {DATA_SIZE // MIB} of records, {volumes.MEMORY // MIB} of memory, at most "
              f"{self.cached_size // MIB} in the page cache and {self.space.largest() // MIB} on disk")

    def balanced(self):
        return [workload for workload in self.workloads if workload.IS_BALANCED]

    def unavailable(self):
        groups = {"current: between faults": self.events.requests(self.workloads)["current: between faults"],
                  **self.evasions.requests(self.balanced())}
        return [f"{name}: {availability.share(requests):.1%} in time" for name, requests in groups.items()
                if name.startswith("current") and availability.share(requests) < SHARE_MIN]

    def wait_reclaimed(self, first_snapshots):
        """Stops the archiver once it has pruned the archive. The nodes must then delete the files that it has pinned."""
        now = time.time()
        harness.wait_until("the archive is pruned", lambda: not any(path.exists() for path in first_snapshots) and
                           not space.overdue_snapshots(self.archive, self.keep_seconds, now), 3 * self.keep_seconds, 1)
        self.archiver.wait_for().stop()
        harness.wait_until("no files are pinned", lambda: not any(
            space.measure(node, SHARDS).pinned for node in self.cluster.nodes), RECOVERY_SECONDS, 1)
        harness.wait_until("no received files are left over",
                           lambda: not any(map(space.incoming_size, self.cluster.nodes)), RECOVERY_SECONDS, 1)

    def verify_archive(self):
        self.archive.verify()
        key = self.archive.directory / "master.key"
        rotate_key_file(key)
        with harness.Cluster(1, start=False, encryption_key_file=key) as restored:
            (node,) = restored.nodes
            archiving.kvctl("backup", "restore", self.archive.url, "--identity", self.archive.identity,
                            "--data", node.data, "--name", node.name, "--peer", f"{node.host}:{node.peer_port}",
                            "--encryption-key-file", key)
            node.start().wait_serving(RECOVERY_SECONDS)
            self.verify_through([node], self.workloads)

    def test_nothing_is_lost_and_resources_level_off(self):
        with contextlib.ExitStack() as stack:
            self.start_cluster(stack)
            self.create_workloads(stack)
            self.log("loading")
            for workload in self.workloads:
                workload.reset()
            for node in self.cluster.nodes:
                self.assertGreaterEqual(disk_usage(node.data), DATA_SIZE)
                node.volume.limit(CLOUD)
            self.start_archiver(PREVIOUS)
            self.archiver.wait_for()
            first_snapshots = self.archive.objects("snapshots")
            self.assertEqual(len(first_snapshots), SHARDS)

            self.start_workloads()
            try:
                self.change_releases()
                growing = self.look_for_leaks()
                with self.phase("finalized"):
                    self.inject_fault()
                self.stop_workloads()
            finally:
                self.report()

            self.wait_reclaimed(first_snapshots)
            self.nemesis.kill(self.cluster.nodes)
            self.nemesis.wait_ready()
            self.verify_through(self.cluster.nodes, self.workloads)
            archiving.kvctl(*self.tls, "check", cluster=self.cluster)
            self.verify_archive()
            self.log("nothing is lost")

            problems = {
                "there is too little data for a rehearsal": DATA_SIZE < volumes.DATA_RATIO_MIN * volumes.MEMORY,
                "the page cache holds more than a node's memory": self.cached_size > volumes.MEMORY,
            }
            self.assertEqual([*filter(problems.get, problems), *self.space.exceeded(), *growing, *self.unavailable()], [])


if __name__ == "__main__":
    network.enter()
    harness.main()
