"""space.py - what takes the space in a node's data directory, and its bound in docs/operating/tuning.md."""

import collections
import itertools
import pathlib
import time
from typing import NamedTuple

from harness import wait_until
from slow_volume import MIB
from trends import disk_usage

FLUSHED_FACTOR = 4
CATCH_UP_SECONDS = 120  # For compaction, after a grace period.


class Usage(NamedTuple):
    """In bytes. The other fields add up to the total."""
    total: int
    live: int
    garbage: int  # Compaction may reclaim it.
    log: int  # What is not live in the retained log, and the segments that are allocated ahead.
    history: int  # The values that the retained log has replaced.
    flush: int  # Garbage that is kept for the grace period.
    resync: int  # Garbage that is kept for a member that is behind.
    pinned: int  # Files that compaction has replaced, and that a backup or a snapshot transfer still needs.
    incoming: int  # The part of a snapshot that the node has received so far.
    hints: int
    other: int  # The reserve, search checkpoints, unfinished tables, quarantined files, and rounding to blocks.


def fields(reply):
    return {name.decode(): value for name, value in zip(reply[::2], reply[1::2])}


def shard_report(node, shard):
    with node.client(30) as client:
        client.call("KV.ROUTE", shard)
        return fields(client.call("KV.DISK"))


def incoming_size(node):
    return sum(map(disk_usage, pathlib.Path(node.data).rglob("incoming")))


def measure(node, shard_count):
    total, parts = disk_usage(node.data), collections.Counter(incoming=incoming_size(node))
    for shard in range(shard_count):
        report = wait_until(f"{node.name} reports shard {shard}", lambda shard=shard: shard_report(node, shard), 60)
        kept = {"history": report.get("history", 0), "flush": report.get("flush_held", 0),
                "resync": report.get("resync_held", 0)}
        parts.update(kept, garbage=-sum(kept.values()))
        for file in map(fields, report["files"]):
            if file["state"] == b"retired":
                parts["pinned"] += file["size"] + file["hint"]
            elif file["state"] != b"making":
                is_log = file["window"] or file["state"] != b"sealed"
                parts.update({"live": file["live"], "hints": file["hint"], "log" if is_log else "garbage": file["size"] - file["live"]})
    total = min(total, disk_usage(node.data))  # A pin may have ended meanwhile.
    parts["other"] = total - parts.total()
    return Usage(total, *(parts[name] for name in Usage._fields[1:]))


def overdue_snapshots(archive, keep_seconds, now):
    """A snapshot expires when the next one is older than --keep, and is deleted after at most as long again."""
    snapshots = archive.objects("snapshots")  # By shard and index.
    return [path for path, successor in itertools.pairwise(snapshots)
            if path.parent == successor.parent and int(successor.name.split("-")[2], 16) / 1000 < now - 2 * keep_seconds]


class Space:
    """`size_max` is the bound without a flush."""

    def __init__(self, shard_count, size_max):
        self.shard_count, self.size_max = shard_count, size_max
        self.flushed_size = 0  # The live bytes that all flushes have removed.
        self.held = collections.defaultdict(list)  # By node: (time, bytes that it may keep for a flush)
        self.samples = []  # (title, Usage, bound)

    def sample(self, node, title):
        usage, now = measure(node, self.shard_count), time.monotonic()
        self.held[node].append((now, min(usage.flush, FLUSHED_FACTOR * self.flushed_size)))
        held = max(size for moment, size in self.held[node] if moment > now - CATCH_UP_SECONDS)
        incoming = min(usage.incoming, self.size_max)  # A snapshot consists of the leader's files.
        self.samples.append((f"{title} {node.name}", usage, self.size_max + usage.pinned + held + incoming))

    def largest(self):
        return max((usage.total for _, usage, _ in self.samples), default=0)

    def exceeded(self):
        return [f"{title}: {usage.total // MIB} MiB on disk exceed the documented {bound // MIB}"
                for title, usage, bound in self.samples if usage.total > bound][:3]

    def table(self, row_count=16):
        """Each row is the sample of its period that was closest to the bound."""
        lines = [f"{'Disk, MiB':<28}" + "".join(f"{name:>9}" for name in ("bound", *Usage._fields))]
        step = len(self.samples) // row_count + 1
        for first in range(0, len(self.samples), step):
            title, usage, bound = max(self.samples[first:first + step], key=lambda sample: sample[1].total - sample[2])
            lines.append(f"{title:<28}" + "".join(f"{size // MIB:>9}" for size in (bound, *usage)))
        return "\n".join(lines)
