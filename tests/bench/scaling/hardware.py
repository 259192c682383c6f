"""hardware.py - what disk and loopback give without any server, in MiB/s."""

import concurrent.futures
import os
import socket
import tempfile
import time

BLOCK_SIZE = 2**20
FILE_SIZE = 32 * 2**20  # as a segment
WRITTEN_SIZE_MAX = 2**30  # by each writer


def write_synced(directory, seconds):
    block = os.urandom(BLOCK_SIZE)
    begun, written = time.monotonic(), 0
    file = None
    while not written or (time.monotonic() < begun + seconds and written < WRITTEN_SIZE_MAX):
        if written % FILE_SIZE == 0:
            if file is not None:
                os.close(file)
            file, _ = tempfile.mkstemp(dir=directory)
            os.posix_fallocate(file, 0, FILE_SIZE)
        written += os.pwrite(file, block, written % FILE_SIZE)
        os.fdatasync(file)
    os.close(file)
    return written / 2**20 / (time.monotonic() - begun)


def disk(directory, writers, seconds):
    """For each of so many writers at a time."""
    with tempfile.TemporaryDirectory(dir=directory) as folder, concurrent.futures.ThreadPoolExecutor(writers) as pool:
        return sum(pool.map(write_synced, [folder] * writers, [seconds] * writers)) / writers


def drain(sock):
    room, total = bytearray(BLOCK_SIZE), 0
    with sock:
        while size := sock.recv_into(room):
            total += size
    return total


def stolen_ticks() -> tuple[int, int]:
    """Ticks so far in which the host of a virtual machine withheld a CPU that had work, and all ticks."""
    with open("/proc/stat", encoding="ascii") as file:
        ticks = [int(word) for word in file.readline().split()[1:9]]
    return ticks[7], sum(ticks)


def stolen_since(before: tuple[int, int]) -> float:
    stolen, whole = (now - then for now, then in zip(stolen_ticks(), before))
    return stolen / whole if whole else 0


def loopback(seconds):
    """Of one TCP connection."""
    block = os.urandom(BLOCK_SIZE)
    with socket.create_server(("127.0.0.1", 0)) as listener, concurrent.futures.ThreadPoolExecutor(1) as pool:
        with socket.create_connection(listener.getsockname()) as sender:
            received = pool.submit(drain, listener.accept()[0])
            begun = time.monotonic()
            sender.sendall(block)
            while time.monotonic() < begun + seconds:
                sender.sendall(block)
        return received.result() / 2**20 / (time.monotonic() - begun)
