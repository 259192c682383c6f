"""leaks.py - compares the bytes that a process has allocated after several flushes.

Unlike resident memory, they do not depend on fragmentation. tests/cluster/heap.c counts them, including those of
libraries. Most blocks of 4 KiB or more are buffers that are kept for reuse, and their total varies by megabytes with a
node's roles and its last writes. They are therefore also judged by call site: a buffer comes and goes, or grows once for
each shard, whereas a leak grows between every two flushes."""

import collections
import itertools
import mmap
import os
import struct
import subprocess
import time
from typing import NamedTuple

import faultio
import harness

SETTLE_SECONDS = 15  # A flush frees memory in the background.
INTERVALS = 3  # Between the flushes.
TOTALS, SITE, SITES_MAX = struct.Struct("4q"), struct.Struct("7q"), 8192
NO_FLOOR = 2**63 - 1


class Sample(NamedTuple):
    small: int
    large: int
    sites: collections.Counter  # By return addresses: the least bytes in large blocks since reset_floors().


class Growth(NamedTuple):
    small: int
    large: int
    steady: int  # The part of the large blocks that steady_growth() finds.


# Bounded structures still fill after the first flush, such as the list of files and the buffers of a new
# role. From a cold start, that has added up to 0.5 MiB in small blocks and 10 MiB in large ones.
TOLERANCE = Growth(small=1 << 20, large=16 << 20, steady=3 << 19)
# For a node that has not been through all faults before the first flush.
COLD_TOLERANCE = TOLERANCE._replace(steady=4 << 20)
TITLES = Growth("small blocks", "large blocks", "steadily growing call sites")


class Heap:
    """Create it before the node starts. `stack` closes it."""

    def __init__(self, node, stack):
        self.node = node
        descriptor = harness.memfd_create("heap")  # The writeback of a file on disk would stall malloc().
        stack.callback(os.close, descriptor)
        os.ftruncate(descriptor, TOTALS.size + SITES_MAX * SITE.size)
        self.counts = mmap.mmap(descriptor, 0)
        node.environment = {**node.environment, "HEAP_COUNTS": f"/proc/{os.getpid()}/fd/{descriptor}",
                            "LD_PRELOAD": f"{faultio.library('heap')} {node.environment.get('LD_PRELOAD', '')}"}

    def plant_leak(self, small, large):
        struct.pack_into("2q", self.counts, 16, small, large)

    def reset_floors(self):
        with memoryview(self.counts)[TOTALS.size:].cast("q") as words:
            for site in range(SITES_MAX):
                words[site * SITE.size // 8 + 1] = NO_FLOOR

    def after_flush(self, databases, seconds=SETTLE_SECONDS):
        """The least sizes in the `seconds` after a flush, which omits what compaction and backups use for a moment."""
        with self.node.client(90) as client:
            for database in databases:
                client.call("SELECT", database)
                client.call("FLUSHDB", "SYNC")
            client.call("SLOWLOG", "RESET")  # Its entries have between 100 bytes and 4 KiB.
        totals = []
        for _ in range(10 * seconds):
            time.sleep(0.1)
            totals.append(TOTALS.unpack_from(self.counts)[:2])
        sites = collections.Counter({tuple(frames): min(size, floor)
                                     for size, floor, *frames in SITE.iter_unpack(self.counts[TOTALS.size:])})
        sample = Sample(*map(min, zip(*totals)), sites)
        assert min(sample.small, sample.large, sites.total()) > 0, "the allocations are not counted"
        return sample

    def table(self, samples):
        """The sizes at each flush, in total and for the call sites that have grown most."""
        steady = steady_growth(samples)
        sites = sorted(steady, key=lambda site: (-steady[site], samples[0].sites[site] - samples[-1].sites[site]))
        rows = [(TITLES.small, [sample.small for sample in samples]), (TITLES.large, [sample.large for sample in samples]),
                *((f"  from {self.functions(site)}", [sample.sites[site] for sample in samples]) for site in sites[:8])]
        return "\n".join("".join(f"{size:>11}" for size in sizes) + f"  {title}" for title, sizes in rows)

    def functions(self, site):
        program = os.path.realpath(f"/proc/{self.node.process.pid}/exe")
        command = ["addr2line", "--functions", "--exe", program, *(f"{max(address - 1, 0):x}" for address in site)]
        return " < ".join(subprocess.check_output(command, text=True, timeout=60).splitlines()[::2])


def fill_recent_deletes(workload, shard_count):
    """Grows each shard's record of deleted keys to its limit of 4 MiB, which would otherwise take many minutes and look
    like a leak. The 1,024 rings of storage/recent_deletes.h have their final capacity from 129 keys on."""
    for batch in range(220 * shard_count):
        keys = [b"{%d}%d" % (batch, number) for number in range(1024)]
        workload.pipeline([("MSET", *(word for key in keys for word in (key, b""))), ("DEL", *keys)])
    workload.disconnect()


def steady_growth(samples):
    """By call site, its least growth in an interval times their number. A site that shrank in every interval counts as
    negative, because the log tail moves to another site when the node starts to lead a shard."""
    found = {}
    for site in {site for sample in samples for site in sample.sites}:
        steps = [new.sites[site] - old.sites[site] for old, new in itertools.pairwise(samples)]
        found[site] = len(steps) * (max(min(steps), 0) + min(max(steps), 0))
    return found


def growth(samples):
    first, last = samples[0], samples[-1]
    return Growth(last.small - first.small, last.large - first.large, sum(steady_growth(samples).values()))


def leaked(samples, tolerance=TOLERANCE):
    return [f"{title} grew by {size} bytes" for title, size, limit in zip(TITLES, growth(samples), tolerance) if size > limit]
