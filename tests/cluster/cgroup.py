"""cgroup.py - memory and CPU cgroups for nodes, below the cgroup of the test itself."""

import contextlib
import itertools
import os
import pathlib
import unittest

import harness

_numbers = itertools.count()


def _own_folder(controller):
    with open("/proc/self/cgroup", encoding="ascii") as file:
        paths = dict(line.rstrip("\n").split(":", 2)[1:] for line in file)
    for controllers, path in paths.items():
        if controller in controllers.split(","):
            return f"/sys/fs/cgroup/{controller}{path}"
    return "/sys/fs/cgroup" + paths.get("", "")


class Tree:
    """A cgroup in each of several hierarchies, for a program that creates its own below. "" is the hierarchy of version 2.

    A command that begins with `prefix` runs in them."""

    def __init__(self, name, hierarchies):
        lines = pathlib.Path("/proc/self/cgroup").read_text(encoding="ascii").splitlines()
        paths = dict(line.split(":", 2)[1:] for line in lines)
        self.folders = []
        for hierarchy in hierarchies:
            mount = pathlib.Path("/sys/fs/cgroup", hierarchy.removeprefix("name=") or "unified")
            folder = pathlib.Path(f"{mount if mount.exists() else mount.parent}{paths.get(hierarchy, '')}", name)
            if not (folder.parent / "cgroup.procs").exists():
                raise FileNotFoundError(f"there is no cgroup {folder.parent}")
            folder.mkdir()
            self.folders.append(folder)
            if hierarchy == "cpuset":  # It begins without CPUs and memory.
                for setting in ("cpuset.cpus", "cpuset.mems"):
                    (folder / setting).write_bytes((folder.parent / setting).read_bytes())
        enter = 'while [ "$1" != -- ]; do echo $$ >"$1/cgroup.procs" || exit; shift; done; shift; exec "$@"'
        self.prefix = ["sh", "-c", enter, "enter", *map(str, self.folders), "--"]

    def close(self):
        """Call it after killing the program. Its other processes may take a moment to end."""

        def remove():
            for folder in self.folders:
                for path, _, _ in os.walk(folder, topdown=False):
                    os.rmdir(path)
            return True

        harness.wait_until("the cgroups are removed", remove, 60, 0.2)


class _Group:
    """Runs a node in a cgroup of version 1 or 2. Skips the test where none can be created."""

    controller = ""

    def __init__(self, node, size):
        self.node, self.size = node, size
        self.folder = os.path.join(_own_folder(self.controller), f"flashkv-test-{os.getpid()}-{next(_numbers)}")

    def _write(self, name, value):
        path = os.path.join(self.folder, name)
        if not os.path.exists(path):
            return False
        with open(path, "w", encoding="ascii") as file:
            file.write(str(value))
        return True

    def __enter__(self):
        try:
            os.mkdir(self.folder)
        except OSError as error:
            raise unittest.SkipTest(f"cannot create a cgroup: {error}") from None
        if not self.resize(self.size):
            os.rmdir(self.folder)
            raise unittest.SkipTest(f"the {self.controller} controller is not delegated to this cgroup")
        self.node.prefix = ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', self.folder]
        self.node.group = self
        return self

    def __exit__(self, *_):
        self.node.kill()
        harness.wait_until("the cgroup is removed", lambda: os.rmdir(self.folder) is None)


class MemoryGroup(_Group):
    """`size` is in bytes. The node gets no swap."""

    controller = "memory"

    def resize(self, size):
        self.size = size
        return self._write("memory.max", size) or self._write("memory.limit_in_bytes", size)

    def __enter__(self):
        if harness.SLOW > 1:
            raise unittest.SkipTest("a sanitizer multiplies the memory of a node")
        super().__enter__()
        self._write("memory.swap.max", 0)
        self._write("memory.swappiness", 0)
        return self


class CpuGroup(_Group):
    """`size` is the quota in percent of one CPU, over the kernel's default period of 100 ms."""

    controller = "cpu"

    def resize(self, size):
        self.size = size
        return self._write("cpu.max", round(1000 * size)) or self._write("cpu.cfs_quota_us", round(1000 * size))


@contextlib.contextmanager
def process_quota(pid, percent, period_us=20_000):
    """Limits a running process to `percent` of one CPU. The short period lets a short measurement span many periods."""
    parent = pathlib.Path(_own_folder("cpu"))
    folder = parent / f"flashkv-test-{os.getpid()}-{next(_numbers)}"
    quota_us = round(period_us * percent / 100)
    try:
        folder.mkdir()
    except OSError as error:
        raise unittest.SkipTest(f"cannot create a cgroup: {error}") from None
    try:
        if (folder / "cpu.max").exists():
            (folder / "cpu.max").write_text(f"{quota_us} {period_us}")
        elif (folder / "cpu.cfs_quota_us").exists():
            (folder / "cpu.cfs_period_us").write_text(str(period_us))
            (folder / "cpu.cfs_quota_us").write_text(str(quota_us))
        else:
            raise unittest.SkipTest("the cpu controller is not delegated to this cgroup")
        (folder / "cgroup.procs").write_text(str(pid))
        yield
    finally:
        for member in (folder / "cgroup.procs").read_text().split():
            with contextlib.suppress(ProcessLookupError):
                (parent / "cgroup.procs").write_text(member)
        folder.rmdir()


@contextlib.contextmanager
def limited_cluster(*sizes, kind=harness.Cluster, **options):
    """A running cluster with one node for each size. No node may have died by the end."""
    cluster = kind(len(sizes), start=False, **options)
    with contextlib.ExitStack() as groups:
        for node, size in zip(cluster.nodes, sizes, strict=True):
            groups.enter_context(MemoryGroup(node, size))
        with cluster:
            try:
                yield cluster.start()
            finally:
                dead = {node.name: node.process.returncode for node in cluster.nodes if not node.alive()}
                assert not dead, f"exit codes of nodes that died: {dead}"
