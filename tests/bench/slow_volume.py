"""slow_volume.py - an ext4 file system with the latency, IOPS and bandwidth of a cloud volume.

It is on a loop device with direct I/O, over a file that slow_volume.c serves from memory. The kernel's page cache,
journal and block queue are therefore real. Needs root, /dev/fuse and libfuse3-dev.
"""

import atexit
import contextlib
import functools
import mmap
import os
import pathlib
import shutil
import struct
import subprocess
import unittest
from collections.abc import Iterator
from typing import Any, NamedTuple

import harness
from cgroup import MemoryGroup
from sharding import ShardedCluster

MIB = 1 << 20
TRIPLE = struct.Struct("3Q")


class Limits(NamedTuple):
    """0 means no limit."""
    latency_us: int = 0
    iops: int = 0
    bytes_per_second: int = 0


class Counts(NamedTuple):
    reads: int
    writes: int
    size: int


CLOUD = Limits(1000, 3000, 125_000_000)


def output_of(*words: object) -> str:
    return subprocess.check_output([str(word) for word in words], text=True, timeout=120).strip()


@functools.cache
def server_program() -> str:
    folder = harness.work_directory("-server")
    atexit.register(shutil.rmtree, folder, True)
    output_of("cc", "-O2", "-Wall", "-D_GNU_SOURCE", "-o", f"{folder}/server", pathlib.Path(__file__).with_suffix(".c"), "-lfuse3")
    return f"{folder}/server"


class Volume:
    """Has no limits at first. `stack` removes it."""

    def __init__(self, size: int, stack: contextlib.ExitStack) -> None:
        if not (harness.is_root() and os.path.exists("/dev/fuse") and harness.enter_mount_namespace()):
            raise unittest.SkipTest("a slow volume needs root and /dev/fuse")
        folder = pathlib.Path(harness.work_directory("-volume"))
        stack.callback(shutil.rmtree, folder)
        image, control, self.path = folder / "image", folder / "control", folder / "mount"
        image.touch()
        self.path.mkdir()

        # A page of a file on disk would stall the server during its writeback.
        descriptor = harness.memfd_create("control")
        stack.callback(os.close, descriptor)
        os.ftruncate(descriptor, 2 * TRIPLE.size)
        self.control = mmap.mmap(descriptor, 0)
        control.symlink_to(f"/proc/{os.getpid()}/fd/{descriptor}")

        server = harness.spawn(["nice", "-n", "-15", server_program(), image, control, str(size)], folder / "log",
                               start_new_session=True)
        stack.callback(server.wait)
        stack.callback(server.kill)
        harness.wait_until("the volume is served", lambda: image.stat().st_size == size, 120)
        stack.callback(output_of, "umount", "--lazy", image)
        self.mount(image, stack)
        stack.callback(self.limit, Limits())

    def mount(self, image: pathlib.Path, stack: contextlib.ExitStack) -> None:
        device = output_of("losetup", "--direct-io=on", "--show", "--find", image)
        try:
            output_of("mkfs.ext4", "-q", "-b", 4096, "-m", 0, "-T", "largefile", "-N", 8192,
                      "-E", "nodiscard,lazy_itable_init=0,lazy_journal_init=1", device)
            output_of("blockdev", "--setra", 256, device)
            output_of("mount", device, self.path)
            stack.callback(output_of, "umount", self.path)
        finally:
            output_of("losetup", "--detach", device)  # The kernel defers this until the unmount.

    def limit(self, limits: Limits) -> None:
        TRIPLE.pack_into(self.control, 0, *limits)

    def counts(self) -> Counts:
        return Counts(*TRIPLE.unpack_from(self.control, TRIPLE.size))

    def drop_page_cache(self) -> None:
        for path in self.path.rglob("*.*"):
            with contextlib.suppress(FileNotFoundError, IsADirectoryError), path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@contextlib.contextmanager
def cluster_on_volumes(count: int, memory: int, size: int, shards: int = 1, **options: Any) -> Iterator[Any]:
    """Starts nodes that each have a memory cgroup and a `volume`. With shards, database 0 is split."""
    with contextlib.ExitStack() as stack:
        volumes = [Volume(size, stack) for _ in range(count)]
        cluster = stack.enter_context(ShardedCluster(
            count, shards, split=[0] if shards > 1 else [], start=False, data_root=[volume.path for volume in volumes],
            **{"segment_size": None, **options}))
        for node, volume in zip(cluster.nodes, volumes, strict=True):
            node.volume = volume
            stack.enter_context(MemoryGroup(node, memory))
        yield cluster.start()
