"""nemesis.py - the faults and operations of the soak test, one at a time.

A restart would hide a leak, so the first node is never restarted."""

import collections
import contextlib
import os
import pathlib
import random
import secrets
import signal
import time

import faultio
from harness import wait_until

FAULT_SECONDS = 4
RECOVERY_SECONDS = 90


def rotate_key_file(path):
    """Puts a new master key before the previous one."""
    previous = path.read_text().split()[:1] if path.exists() else []
    new = path.with_suffix(".new")
    new.touch(0o600)
    new.write_text("\n".join([secrets.token_hex(32), *previous, ""]))
    new.replace(path)


class Nemesis:
    """Create it before the nodes start."""

    def __init__(self, cluster, network):
        self.cluster, self.network = cluster, network
        self.disks = [faultio.Faults(node) for node in cluster.nodes]
        for node, disk in zip(cluster.nodes, self.disks):
            node.environment = disk.environment
        self.counts = collections.Counter()
        self.due = []

    def inject_next(self):
        """Every fault occurs once before any repeats. Returns its name when all nodes are ready again."""
        if not self.due:
            self.due = [self.kill_one, self.kill_majority, self.restart, self.pause, self.partition, self.slow_disk,
                        self.corrupt, self.rotate_key, self.migrate]
            random.shuffle(self.due)
        fault = self.due.pop()
        fault()
        self.counts[fault.__name__] += 1
        self.wait_ready()
        return fault.__name__

    def wait_ready(self):
        for node in self.cluster.nodes:
            node.wait_serving(RECOVERY_SECONDS)
            wait_until(f"{node.name} is ready", lambda node=node: node.http("/readyz")[0] == 200, RECOVERY_SECONDS, 0.3)

    def kill(self, nodes):
        for node in nodes:
            assert node.alive(), node.log_tail()
            node.kill()
        time.sleep(FAULT_SECONDS)
        for node in nodes:
            node.start()

    def kill_one(self):
        self.kill(random.sample(self.cluster.nodes[1:], 1))

    def kill_majority(self):
        self.kill(self.cluster.nodes[1:])

    def restart(self):
        node = random.choice(self.cluster.nodes[1:])
        assert node.terminate(RECOVERY_SECONDS) == 0, node.log_tail()
        node.start()

    def pause(self):
        node = random.choice(self.cluster.nodes)
        node.pause()
        time.sleep(FAULT_SECONDS)
        node.resume()

    def partition(self):
        self.network.isolate(random.choice(self.cluster.nodes))
        time.sleep(FAULT_SECONDS)
        self.network.heal()

    def slow_disk(self):
        disk = random.choice(self.disks)
        disk.delay(200)
        time.sleep(FAULT_SECONDS)
        assert disk.hits > 0
        disk.disarm()

    def corrupt(self):
        """Flips a bit in the oldest segment of a shard. It is always the same node, so an intact copy remains."""
        shard = random.choice(sorted(pathlib.Path(self.cluster.nodes[-1].data).rglob("MANIFEST"))).parent
        for path in sorted(shard.glob("*.log")):
            with contextlib.suppress(FileNotFoundError), open(path, "r+b") as file:  # Compaction may remove it.
                offset = random.randrange(os.fstat(file.fileno()).st_size)
                os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, offset)[0] ^ 0x10]), offset)
                return
        raise AssertionError(f"{shard} has no segment")

    def rotate_key(self):
        def key_id():
            return next(line for line in node.call("INFO", "everything").split() if line.startswith(b"encryption_key_id:"))
        node = random.choice(self.cluster.nodes)
        previous = key_id()
        rotate_key_file(node.options["encryption-key-file"])
        node.process.send_signal(signal.SIGHUP)
        wait_until("the key is rotated", lambda: key_id() != previous, RECOVERY_SECONDS, 0.3)

    def migrate(self):
        """Moves the main database's slots off one shard, and back."""
        for shards in (random.sample("012", 2), "012"):
            self.cluster.run("SPLIT", 0, "SHARDS", ",".join(shards), seconds=300)
