"""cgroup.py - memory cgroups for nodes, below the cgroup of the test itself."""

import contextlib
import itertools
import os
import unittest

import harness

_numbers = itertools.count()


def _own_folder():
    with open("/proc/self/cgroup", encoding="ascii") as file:
        paths = dict(line.rstrip("\n").split(":", 2)[1:] for line in file)
    return "/sys/fs/cgroup/memory" + paths["memory"] if "memory" in paths else "/sys/fs/cgroup" + paths.get("", "")


class MemoryGroup:
    """Runs a node in a cgroup of version 1 or 2, without swap. Skips the test where none can be created."""

    def __init__(self, node, size):
        self.node, self.size = node, size
        self.folder = os.path.join(_own_folder(), f"flashkv-test-{os.getpid()}-{next(_numbers)}")

    def _write(self, name, value):
        path = os.path.join(self.folder, name)
        if not os.path.exists(path):
            return False
        with open(path, "w", encoding="ascii") as file:
            file.write(str(value))
        return True

    def resize(self, size):
        self.size = size
        return self._write("memory.max", size) or self._write("memory.limit_in_bytes", size)

    def __enter__(self):
        if harness.SLOW > 1:
            raise unittest.SkipTest("a sanitizer multiplies the memory of a node")
        try:
            os.mkdir(self.folder)
        except OSError as error:
            raise unittest.SkipTest(f"cannot create a cgroup: {error}") from None
        if not self.resize(self.size):
            os.rmdir(self.folder)
            raise unittest.SkipTest("the memory controller is not delegated to this cgroup")
        self._write("memory.swap.max", 0)
        self._write("memory.swappiness", 0)
        self.node.prefix = ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', self.folder]
        self.node.group = self
        return self

    def __exit__(self, *_):
        self.node.kill()
        harness.wait_until("the cgroup is removed", lambda: os.rmdir(self.folder) is None)


@contextlib.contextmanager
def limited_cluster(*sizes, **options):
    """A running cluster with one node for each size. No node may have died by the end."""
    cluster = harness.Cluster(len(sizes), start=False, **options)
    with contextlib.ExitStack() as groups:
        for node, size in zip(cluster.nodes, sizes, strict=True):
            groups.enter_context(MemoryGroup(node, size))
        with cluster:
            try:
                yield cluster.start()
            finally:
                dead = {node.name: node.process.returncode for node in cluster.nodes if not node.alive()}
                assert not dead, f"exit codes of nodes that died: {dead}"
